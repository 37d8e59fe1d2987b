//! The problems that a gateway reports about itself to operators, in the field `problems` of `GET /status`.
//!
//! They are not error responses. Those are in `problem.rs`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Something that is wrong now.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct CurrentProblem {
    /// Stable. The manual lists the codes, and a later release may add more.
    pub code: String,
    pub severity: Severity,
    /// Null unless the problem is about one route.
    pub operation: Option<String>,
    /// What the gateway has seen, in human-readable form.
    pub evidence: String,
    /// What to do, in human-readable form.
    pub advice: String,
}

/// `critical`: requests fail, or run without the protection that the policy promises. `warning`:
/// that can happen, or somebody has to act. `notice`: it is normal after the first startup or
/// during a deployment.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    Critical,
    Warning,
    Notice,
    // Stands for any severity that a newer gateway sends and this release does not know.
    #[serde(other)]
    #[schemars(skip)]
    Other,
}

impl CurrentProblem {
    pub fn new(
        severity: Severity,
        code: &str,
        evidence: impl Into<String>,
        advice: impl Into<String>,
    ) -> Self {
        let evidence = evidence.into();
        let advice = advice.into();
        Self { code: code.to_owned(), severity, operation: None, evidence, advice }
    }

    /// Attributes the problem to the route with this operation name.
    #[must_use]
    pub fn of_route(self, operation: &str) -> Self {
        Self { operation: Some(operation.to_owned()), ..self }
    }
}

impl Severity {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Notice => "notice",
            Self::Other => "other",
        }
    }
}
