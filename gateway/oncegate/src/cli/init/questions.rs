//! The questions of `oncegate init`. They go to standard error, so that the policy can go to standard
//! output.

use std::io::{self, BufRead as _, Read as _, Write as _};

use oncegate_config::terminal::print_stderr;
use oncegate_policy::init::RECIPES;

use crate::cli::failure::Failure;

/// The longest line that a terminal delivers.
const ANSWER_BYTES_MAX: u64 = 4096;

pub(super) struct Question {
    /// The option that answers it.
    option: &'static str,
    text: &'static str,
    /// Lines to show below the text.
    choices: Option<fn() -> String>,
    example: &'static str,
    /// Whether an empty answer takes the example.
    has_default: bool,
}

pub(super) const UPSTREAM: Question = Question {
    option: "--upstream",
    text: "Where does your application listen?",
    choices: None,
    example: "http://127.0.0.1:3000",
    has_default: false,
};

pub(super) const API: Question = Question {
    option: "--api",
    text: "Which recipe fits your API? Separate several with commas. NAME:/PATH names another path.",
    choices: Some(recipes),
    example: "json",
    has_default: true,
};

pub(super) const SENDER: Question = Question {
    option: "--sender",
    text: "\
Who sends the webhooks?
  standard (Standard Webhooks and Svix), github, paypal, shopify, slack, square or stripe",
    choices: None,
    example: "standard",
    has_default: true,
};

/// This question has no default, because a wrong choice lets one caller get the responses of another.
pub(super) const CALLER: Question = Question {
    option: "--caller",
    text: "\
What identifies a caller? A header and a cookie may be combined, with a comma.
  jwt            the user in a token of an OpenID provider, also after a refresh
  authorization  the header Authorization, with a token that does not change between retries
  header:NAME    another header, such as header:X-Api-Key
  cookie:NAME    a cookie that a browser has before it signs in, such as cookie:csrftoken
  anyone         nobody signs in, and callers may see each other's responses",
    choices: None,
    example: "authorization",
    has_default: false,
};

pub(super) const ISSUER: Question = Question {
    option: "--issuer",
    text: "Who issues the tokens? Give the URL exactly as they have it in `iss`.",
    choices: None,
    example: "https://id.example.com/",
    has_default: false,
};

pub(super) const AUDIENCE: Question = Question {
    option: "--audience",
    text: "What do the tokens for your API have in `aud`?",
    choices: None,
    example: "https://api.example.com",
    has_default: false,
};

impl Question {
    /// The error for a missing option when nobody can be asked.
    pub(super) fn missing(&self) -> String {
        let Self { option, example, .. } = self;
        format!("{option}: is required without a terminal, as in `{option} {example}`")
    }

    /// Reads the option's value. Without one, asks until the answer is valid.
    pub(super) fn answer<T>(
        &self,
        given: Option<&str>,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Result<T, Failure> {
        if let Some(given) = given {
            return parse(given)
                .map_err(|rule| Failure::Invalid(format!("{}: {rule}", self.option)));
        }
        let hint = if self.has_default { "default" } else { "for example" };
        print_stderr(format_args!("\n{}", self.text));
        if let Some(choices) = self.choices {
            print_stderr(choices());
        }
        loop {
            let line = read_line(&format!("({hint}: {}) > ", self.example))?;
            match parse(if line.is_empty() && self.has_default { self.example } else { &line }) {
                Ok(answer) => return Ok(answer),
                Err(rule) => print_stderr(format_args!("{}: {rule}", self.option)),
            }
        }
    }
}

/// One line for each recipe.
pub(super) fn recipes() -> String {
    let width = RECIPES.iter().map(|recipe| recipe.name.len()).max().unwrap_or(0);
    let lines =
        RECIPES.iter().map(|recipe| format!("  {:width$}  {}", recipe.name, recipe.summary()));
    lines.collect::<Vec<_>>().join("\n")
}

/// Anything but yes is no.
pub(super) fn confirm(question: &str) -> Result<bool, Failure> {
    let answer = read_line(&format!("{question} [y/N] "))?;
    Ok(["y", "yes"].contains(&answer.to_ascii_lowercase().as_str()))
}

fn read_line(prompt: &str) -> Result<String, Failure> {
    io::stderr().write_all(prompt.as_bytes())?;
    let mut line = Vec::new();
    match io::stdin().lock().take(ANSWER_BYTES_MAX).read_until(b'\n', &mut line)? {
        0 => Err(Failure::Invalid("\nthe input has ended: nothing was written".to_owned())),
        _ => Ok(String::from_utf8_lossy(&line).trim().to_owned()),
    }
}
