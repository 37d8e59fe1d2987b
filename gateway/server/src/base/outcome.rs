//! The outcome of a request. One enum gives the names for header, metric, log and tests.

/// Defines the enum, its list and its names together.
macro_rules! outcomes {
    ($($(#[$doc:meta])* $variant:ident $name:literal)*) => {
        /// Exactly one of these is counted for every request that reached the gateway.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub(crate) enum Outcome {
            $($(#[$doc])* $variant,)*
        }

        impl Outcome {
            pub(crate) const ALL: [Self; [$($name),*].len()] = [$(Self::$variant),*];

            /// The stable name: metric label, log field and `Idempotency-Status` value.
            pub(crate) fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }

            /// The metric label, with the prefix `shadow-` on a shadow route.
            pub(crate) fn name(self, is_shadow: bool) -> &'static str {
                if !is_shadow {
                    return self.as_str();
                }
                match self {
                    $(Self::$variant => concat!("shadow-", $name),)*
                }
            }
        }
    };
}

outcomes! {
    /// Executed now, with a response that is final.
    Fresh "fresh"
    /// Given the stored response of an earlier execution.
    Replayed "replayed"
    /// Told that an earlier attempt still runs.
    InProgress "in-progress"
    /// Refused: the key was used for another request.
    Mismatch "mismatch"
    /// Refused: no key, no scope, a malformed key or body, too large.
    Invalid "invalid"
    /// Sent, now or earlier, and may have run.
    Unknown "unknown"
    /// Sent with a receipt, and not confirmed yet. A retry is sent again.
    Unconfirmed "unconfirmed"
    /// Not executed; the key is free again.
    Released "released"
    /// Executed earlier; the response was not kept.
    Tombstone "tombstone"
    /// Refused: executed earlier, and its record has expired.
    Expired "expired"
    /// Forwarded on a guarded route without protection, because the policy says so.
    Unprotected "unprotected"
    /// Refused: the store could not say whether the operation already ran.
    StoreError "store-error"
    /// Refused: a plugin failed.
    PluginError "plugin-error"
    /// Refused: the authentication service did not answer.
    AuthError "auth-error"
    /// Refused by a plugin's own decision.
    Refused "refused"
    /// `answer_within` has passed. The execution continues.
    StillRunning "still-running"
    /// Executed now, but the response could not be stored.
    NotStored "not-stored"
    /// The client disconnected before the response. A started execution continues.
    ClientGone "client-gone"
    /// Not guarded: passed through.
    Passed "passed"
    /// Not guarded, and the upstream could not answer.
    PassFailed "pass-failed"
    NoRoute "no-route"
    /// Refused before the reservation: the gateway or the scope is at its limit.
    Overloaded "overloaded"
    /// A failure in the gateway's own code.
    Internal "internal"
}

impl Outcome {
    /// The reverse of [`Outcome::as_str`], for the header of an inner gateway.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|outcome| outcome.as_str() == text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_outcome_has_a_name_of_its_own() {
        for outcome in Outcome::ALL {
            assert_eq!(Outcome::parse(outcome.as_str()), Some(outcome));
            assert_eq!(Some(outcome.as_str()), outcome.name(true).strip_prefix("shadow-"));
        }
        assert_eq!(Outcome::parse("nonsense"), None);
    }
}
