//! The name of every metadata value. Other releases read and write them, so no text here ever changes.

/// When which policies have used the store.
pub const POLICY_HISTORY: &str = "register";
/// With a digest: the key rules of one set of policies.
pub const RULES_PREFIX: &str = "rules-";
/// The gateways that use the store.
pub const MEMBER_LIST: &str = "fleet";
/// With a digest: the settings of a policy, as gateways compare them.
pub const PROFILE_PREFIX: &str = "profile-";
/// Which operations have confirmed their receipts, or failed to.
pub const RECEIPTS: &str = "receipts";
/// Which endpoints have had protected writes. Only warnings depend on it.
pub const PROTECTED_ENDPOINTS: &str = "protected-endpoints";
/// With 32 hexadecimal digits: what one caller has been told.
pub const DELIVERIES_PREFIX: &str = "deliveries-";
/// The head of the index of unknown outcomes.
pub const UNKNOWN_HEAD: &str = "unknown-head";
/// With two hexadecimal digits: one bucket of that index.
pub const UNKNOWN_BUCKET_PREFIX: &str = "unknown-";
/// The lock of the gateway that scans for unknown outcomes.
pub const SCAN_LOCK: &str = "unknown-scan";
/// With an operation: the lock of the gateway that probes its keys.
pub const PROBE_LOCK_PREFIX: &str = "unknown-probes-";
/// With two hexadecimal digits: who has resolved which records.
pub const RESOLVERS_PREFIX: &str = "resolvers-";
/// With an identity and a fence: tells a late owner that its record was removed.
pub const REMOVED_PREFIX: &str = "removed-";
/// With an identity and a fence: tells a late owner that its answer was erased.
pub const ERASED_PREFIX: &str = "erased-";
/// With one digit: a copy of the mark that closes the store for executions.
pub const MOVE_MARK_PREFIX: &str = "move-";
/// The lock of the command that copies or moves the store.
pub const MOVE_LOCK: &str = "move-lock";
/// In an embedded store: its gateway's namespace.
pub const NAMESPACE: &str = "namespace";
/// Tells a backup of an embedded store from the original.
pub const BACKUP: &str = "backup";
