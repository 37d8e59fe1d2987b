//! The errors of commands. Each variant has its own exit code.

use oncegate_config::error::Problems;

pub(super) enum Failure {
    /// Invalid input, with one error on each line. Exit code 2.
    Invalid(String),
    /// The gateway is not in the required state: a record is missing or has changed, for example.
    /// Exit code 3.
    UnexpectedState(String),
    /// A failure at run time. Exit code 1.
    Failed(anyhow::Error),
}

impl From<Problems> for Failure {
    fn from(problems: Problems) -> Self {
        Self::Invalid(problems.to_string())
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        match error.downcast::<Problems>() {
            Ok(problems) => problems.into(),
            Err(error) => Self::Failed(error),
        }
    }
}

impl From<oncegate_plugin_author::Failure> for Failure {
    fn from(failure: oncegate_plugin_author::Failure) -> Self {
        match failure {
            oncegate_plugin_author::Failure::Invalid(reasons) => Self::Invalid(reasons),
            oncegate_plugin_author::Failure::Failed(error) => Self::Failed(error),
        }
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::Failed(error.into())
    }
}
