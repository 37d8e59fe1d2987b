//! Parses the line that a client program prints for a response (see `program.rs`).

use std::fmt;

use serde_json::Value;

/// What a client library returned.
#[derive(Clone, Debug)]
pub(crate) enum Returned {
    /// The result of the operation, as far as the client can see.
    Result(Response),
    /// The server rejected the request.
    Refusal(Response),
    /// There was no response.
    Nothing(String),
}

#[derive(Clone, Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) outcome: String,
    pub(crate) text: String,
}

/// Parses a line into the request id and the result.
pub(crate) fn parse(line: &str) -> Option<(usize, Returned)> {
    let mut parts = line.splitn(4, '\t');
    let mut part = || parts.next();
    let (id, status) = (part()?.parse().ok()?, part()?.parse().ok()?);
    let (outcome, text) = (part()?.to_owned(), part()?.to_owned());
    let told = match status {
        0 => Returned::Nothing(text),
        1..400 => Returned::Result(Response { status, outcome, text }),
        400.. => Returned::Refusal(Response { status, outcome, text }),
    };
    Some((id, told))
}

impl Returned {
    /// Whether this is the response of the execution with this number.
    pub(crate) fn is_result_of(&self, run: usize) -> bool {
        let Self::Result(response) = self else { return false };
        let text: Value = serde_json::from_str(&response.text).unwrap_or_default();
        text["run"] == run && ["fresh", "replayed"].contains(&response.outcome.as_str())
    }
}

impl fmt::Display for Returned {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (word, Response { status, outcome, text }) = match self {
            Self::Result(response) => ("a result", response),
            Self::Refusal(response) => ("a refusal", response),
            Self::Nothing(error) => return write!(out, "no answer ({error})"),
        };
        write!(out, "{word} ({status} {outcome:?} {text})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_client_programs_are_read_part_by_part() {
        let told = |line| parse(line).map(|(id, told)| (id, told.to_string()));
        let done = (7, "a result (201 \"fresh\" {\"run\":1})".to_owned());
        assert_eq!(told("7\t201\tfresh\t{\"run\":1}"), Some(done));
        assert_eq!(told("8\t409\t\t-"), Some((8, "a refusal (409 \"\" -)".to_owned())));
        let nothing = (9, "no answer (reset\tby peer)".to_owned());
        assert_eq!(told("9\t0\t\treset\tby peer"), Some(nothing));
        for wrong in ["", "a warning", "7\t201\tfresh", "7\tmaybe\t-\t", "x\t201\t-\t"] {
            assert_eq!(told(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn a_result_belongs_to_the_execution_that_it_names() {
        let told = |line| parse(line).expect("a line").1;
        assert!(told("1\t201\treplayed\t{\"run\":2}").is_result_of(2));
        for other in
            ["1\t201\tfresh\t{\"run\":1}", "1\t201\t\t{\"run\":2}", "1\t422\tfresh\t{\"run\":2}"]
        {
            assert!(!told(other).is_result_of(2), "{other}");
        }
    }
}
