//! The type of a conformance test case, and how cases are grouped and ranked in reports.

use serde::Serialize;

use crate::level::Level;
use crate::trial::{Finding, Trial};

/// One case.
#[derive(Debug)]
pub struct Case {
    /// Its name in `--only`, in reports, and in the example server's `--mistake`.
    pub id: &'static str,
    /// The group under which reports list it.
    pub group: Group,
    /// The lowest level that requires this case to pass.
    pub level: Level,
    /// The worst that can happen to clients if it fails.
    pub harm: Harm,
    /// The behaviour that it tests, as a sentence for reports.
    pub says: &'static str,
    /// The sentence of a specification, or the failure, that it comes from.
    pub source: &'static str,
    /// The URL of `source`.
    pub link: &'static str,
    /// Runs the test.
    pub run: fn(&Trial<'_>) -> Finding,
}

impl Case {
    /// Whether a server can reach this case's level although the case does not apply to it. Optional cases
    /// cover features that not every server has.
    pub fn is_optional(&self) -> bool {
        const OPTIONAL: [&str; 6] = [
            "draft-error",
            "draft-missing-key",
            "key-two-values",
            "key-on-reads",
            "body-other-path",
            "time-over",
        ];
        self.group == Group::Tenants || OPTIONAL.contains(&self.id)
    }
}

/// What a failure can do to clients, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Harm {
    /// A client gets the response of another.
    Leak,
    /// An operation runs twice.
    Twice,
    /// An operation looks done, and has not run.
    Lost,
    /// A client cannot get its result.
    Blocked,
    /// A response is not as clients expect it.
    #[serde(rename = "answer")]
    Response,
}

impl Harm {
    /// In words, for reports.
    pub fn risk(self) -> &'static str {
        match self {
            Self::Leak => "a client can get the response of another",
            Self::Twice => "an operation can run twice",
            Self::Lost => "an operation can be lost",
            Self::Blocked => "a client can be left without its result",
            Self::Response => "a client can misread a response",
        }
    }
}

/// What cases are about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Group {
    /// What the IETF draft asks for.
    Draft,
    /// Valid and invalid keys.
    Keys,
    /// The same key with another request.
    Body,
    /// Requests at the same time.
    Together,
    /// Connections that are cut.
    Cut,
    /// What the response to a retry looks like.
    Replay,
    /// Retries after a while.
    Time,
    /// Several clients of one server.
    Tenants,
}

impl Group {
    /// The name, as `--only` takes it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Draft => "draft",
            Self::Keys => "keys",
            Self::Body => "body",
            Self::Together => "together",
            Self::Cut => "cut",
            Self::Replay => "replay",
            Self::Time => "time",
            Self::Tenants => "tenants",
        }
    }

    /// The heading in reports.
    pub fn title(self) -> &'static str {
        match self {
            Self::Draft => "What the IETF draft asks for",
            Self::Keys => "Keys and their syntax",
            Self::Body => "The same key with another request",
            Self::Together => "Requests at the same time",
            Self::Cut => "Connections that are cut",
            Self::Replay => "The response to a retry",
            Self::Time => "Retries after a while",
            Self::Tenants => "Several clients",
        }
    }
}

/// The latest text of the draft that the cases were written from.
pub(super) const DRAFT: &str =
    "https://datatracker.ietf.org/doc/html/draft-ietf-httpapi-idempotency-key-header-06";
