//! Validates the result of a plugin's export `settle`.
//!
//! `settle` says what the upstream's response means for the key: the outcome is final and is stored, the key is
//! released so that a retry runs again, or the outcome is unknown.

use std::time::Duration;

use oncegate_core::{Meaning, may_release};

use crate::base::bindings::oncegate::plugin::types as wire;
use crate::base::error::DeriveError;
use crate::output::decision::{
    accept_attributes, accept_retention, attributes_size, check_size, invalid_output,
};

/// What an upstream response means for the key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settlement {
    /// Never [`Meaning::Release`] for a success, or for a redirect other than 307 and 308.
    pub meaning: Meaning,
    /// Whether the response itself is stored.
    pub keep: bool,
    /// How long to keep the finished record; not yet clamped to the route's bounds.
    pub retention: Option<Duration>,
    /// Printable, for logs and traces.
    pub attributes: Vec<(String, String)>,
}

/// Validates a guest's settlement of a response with this status.
pub(crate) fn accept(
    settlement: wire::Settlement,
    status: u16,
    bytes_max: usize,
) -> Result<Settlement, DeriveError> {
    let wire::Settlement { meaning, keep, retention_ms, attributes } = settlement;
    check_size(attributes_size(&attributes), bytes_max)?;
    let meaning = match meaning {
        wire::Meaning::Store => Meaning::Store,
        wire::Meaning::Release if !may_release(status) => {
            return invalid_output(format!(
                "it releases the key after status {status}; a success or a redirect means that \
                 the request was executed, so a retry would run it again"
            ));
        }
        wire::Meaning::Release => Meaning::Release,
        wire::Meaning::Unknown => Meaning::Unknown,
    };
    let retention = accept_retention(retention_ms);
    Ok(Settlement { meaning, keep, retention, attributes: accept_attributes(attributes) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_meaning(meaning: wire::Meaning) -> wire::Settlement {
        wire::Settlement { meaning, keep: true, retention_ms: None, attributes: vec![] }
    }

    #[test]
    fn a_success_is_never_released() {
        let release = |status| {
            accept(with_meaning(wire::Meaning::Release), status, 100)
                .map(|settlement| settlement.meaning)
        };
        for status in [200, 201, 204, 302, 303, 399] {
            assert!(matches!(release(status), Err(DeriveError::InvalidOutput(_))), "{status}");
        }
        for status in [307, 308, 400, 409, 429, 500, 503] {
            assert_eq!(release(status), Ok(Meaning::Release), "{status}");
        }
        assert!(accept(with_meaning(wire::Meaning::Store), 200, 100).is_ok());
        assert!(accept(with_meaning(wire::Meaning::Unknown), 200, 100).is_ok());
    }

    #[test]
    fn retention_and_attributes_are_bounded() {
        let settled = |retention_ms, value: &str| {
            let attributes = vec![("a".to_owned(), value.to_owned())];
            let settlement =
                wire::Settlement { retention_ms, attributes, ..with_meaning(wire::Meaning::Store) };
            accept(settlement, 200, 100)
        };
        let accepted = settled(Some(0), "a\nb").expect("accepted");
        assert_eq!(accepted.retention, None, "left to the route");
        assert_eq!(accepted.attributes, [("a".to_owned(), "a b".to_owned())]);
        assert!(settled(None, &"x".repeat(100)).is_err());
    }
}
