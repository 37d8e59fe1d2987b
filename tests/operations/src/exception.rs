//! The cases in which the manual allows harm. Each quotes its sentence, and a test looks for it on its page.

/// Defines the enum and its quotes together.
macro_rules! exceptions {
    ($($name:ident: $page:literal, $sentence:literal;)*) => {
        /// A documented case in which a retry runs again, or a new operation does not run.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Exception {
            $(#[doc = $sentence] $name,)*
        }

        impl Exception {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// The page below `docs/`, and the words on it.
            pub fn quote(self) -> (&'static str, &'static str) {
                match self {
                    $(Self::$name => ($page, $sentence),)*
                }
            }
        }
    };
}

exceptions! {
    // A retry runs again.
    Unguarded: "reference/routing.md", "can match an unguarded route";
    Unprotected: "reference/policy.md", "a request without a key runs each time";
    Shadow: "reference/policy.md", "| `mode = \"shadow\"` | every request runs |";
    Expired: "guarantees.md", "After the retention, which is 24 hours by default, the same key runs again.";
    OtherKeyOrCaller: "reference/scopes.md", "A retry must have the same scope as its first attempt.";
    Declined: "reference/scopes.md", "After any 4xx, so does a retry";
    NewGuardUndone: "reference/overlaps.md", "The policy returns to the routes that it had just before the guard was added.";
    Forgotten: "reference/policy.md", "a retry from before a change of keys runs again";
    PassedBy: "reference/overlaps.md", "A request that has passed a record by has only the record of the new rule.";
    OverlapEnded: "reference/overlaps.md", "After `until`, only the route's own rule protects requests.";
    OverlapRetention: "reference/overlaps.md", "A request that only the old rule protects runs again after the old rule's retention.";
    RolledBack: "reference/overlaps.md", "A retry must then have the same key and caller under the earlier rule.";
    RolledBackRetention: "reference/overlaps.md", "Retries are then found for the retention of that rule.";
    GatewayBehind: "reference/overlaps.md", "A gateway that still has the earlier policy misses the requests that only the newer one protects.";
    RollbackUnderWay: "reference/overlaps.md", "Until all gateways have the earlier policy, a retry can go to a gateway that does not recognise its first attempt.";
    EmptyStore: "reference/overlaps.md", "If another gateway still serves the earlier policy, the two miss each other's records.";

    // A new operation does not run.
    DeliberateRepeat: "reference/built-in-plugins.md", "it repeats an earlier request on purpose";
    SharedScope: "reference/scopes.md", "Two callers send the same key and request, and have the same scope.";
    NotCompared: "reference/built-in-plugins.md", "it differs only in something that the policy does not compare";
    Unverified: "reference/scopes.md", "Two callers whom the gateway cannot verify send the same key and request";
    OldRuleMerges: "reference/overlaps.md", "is a retry, because the record does not say whose it is";
    EqualKeys: "reference/overlaps.md", "One rule's key can equal another's.";
    WiderOverlap: "reference/overlaps.md", "Such an overlap grows if you later give its route more requests";
    OverlapAsWritten: "reference/overlaps.md", "It then applies as it is written, although its rule has never served.";
    TriedVersionKept: "reference/overlaps.md", "The overlap has the rule as it has served last";
    OtherSpelling: "reference/overlaps.md", "An old rule can also apply to its path in another letter case";
    MachineUnderOldRule: "reference/overlaps.md", "If its table leaves out `scope_fallback`, an old rule with an authenticator also applies to machine tokens";
    TenantAdded: "reference/scopes.md", "Until it expires, it matches requests for every tenant of its user.";
    OptionalScopeAdded: "reference/scopes.md", "Until it expires, it matches requests for every account of its caller.";
    GuestsShareReceipt: "reference/scopes.md", "A receipt belongs to the machine, so use random keys.";

    // A request is refused.
    NotAuthenticated: "reference/scopes.md", "An unauthenticated request never gets a stored response.";
    RefusedByOldAuthenticator: "reference/overlaps.md", "if neither rule lists its header in `scope_fallback`";
    Revoked: "reference/scopes.md", "A retry with the revoked credential finds that record, and gets the authenticator's refusal.";
    CredentialBecameScope: "reference/scopes.md", "a retry that finds only the credential's record gets 422";
    HeldForAccount: "reference/scopes.md", "If the caller is a credential that the route's authenticator does not know, a gateway with the old policy refuses the retry";
    HeldForTenant: "reference/overlaps.md", "A request in which an old rule finds such a record can get 422";
    TenantRolledBack: "reference/scopes.md", "A retry can get the same 422 after a rollback";
    RecordOfUser: "reference/overlaps.md", "A caller of the route's `scope_fallback` who finds such a record gets 401";
    WrongSignature: "reference/overlaps.md", "with a wrong signature, the request is refused";
    Occupied: "reference/overlaps.md", "No request runs without a record of its own.";
    OtherFingerprint: "reference/overlaps.md", "A retry whose record has the old fingerprint then gets 422.";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_has_the_sentence_of_each_exception() {
        for exception in Exception::ALL {
            let (page, sentence) = exception.quote();
            let path = format!("{}/../../docs/{page}", env!("CARGO_MANIFEST_DIR"));
            let text = std::fs::read_to_string(path).expect("a page");
            assert!(text.contains(sentence), "{exception:?}: docs/{page} lacks: {sentence}");
        }
    }
}
