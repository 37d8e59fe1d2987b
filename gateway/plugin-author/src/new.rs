//! `oncegate plugin new`: writes a working plugin in the author's language.
//!
//! The files come from `plugins/templates`. Languages that need generated bindings get those of
//! `plugins/bindings`, so that no generator has to be installed. The next steps are printed from
//! the first block of commands in the template's README, and the tests run these same commands.
//!
//! The templates' name, `order-key`, is replaced with the name of the directory.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Args;
use oncegate_config::terminal::output;

use crate::build_steps;
use crate::failure::Failure;
use crate::interface;
use crate::names::Names;
use crate::templates::{Language, Template};

#[derive(Args)]
pub(crate) struct New {
    /// The language to write it in.
    #[arg(long, value_enum)]
    lang: Language,
    /// Create a plugin that interprets the responses of your API and asks it about requests whose
    /// response was lost, instead of a plugin that finds keys. Available for go and c.
    #[arg(long)]
    answers: bool,
    /// Where to put it: a directory that does not exist, or is empty.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

impl New {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let path = self.directory.display();
        if fs::read_dir(&self.directory).is_ok_and(|mut entries| entries.next().is_some()) {
            return Err(Failure::Invalid(format!("{path}: is not empty; nothing was written")));
        }
        let names = Names::of(&self.directory)?;
        let Template { common, own, bindings } = self.template()?;
        for (name, content) in common.iter().chain(own) {
            write(&self.directory.join(name), &names.substitute(content))?;
        }
        write(&self.directory.join("wit/plugin.wit"), interface::WIT.as_bytes())?;
        for (name, content) in bindings {
            write(&self.directory.join("gateway").join(name), &names.substitute(content))?;
        }
        write!(output(), "{}", next_steps(&self.directory)?)?;
        Ok(())
    }

    fn template(&self) -> Result<Template, Failure> {
        if !self.answers {
            return Ok(self.lang.template());
        }
        self.lang.answers().ok_or_else(|| {
            let rule = "--answers: only go and c have such a template; in another language, build for the \
                        world `answers` of wit/plugin.wit";
            Failure::Invalid(rule.to_owned())
        })
    }
}

fn write(path: &Path, content: &[u8]) -> anyhow::Result<()> {
    let result =
        path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(path, content));
    result.with_context(|| format!("{} cannot be written", path.display()))
}

/// The commands of the README, ready to be pasted or piped into a shell.
fn next_steps(directory: &Path) -> anyhow::Result<String> {
    let readme = fs::read_to_string(directory.join("README.md"))?;
    let quoted = directory.display().to_string().replace('\'', r"'\''");
    Ok(format!("cd '{quoted}'\n{}", build_steps::commands(&readme).unwrap_or_default()))
}
