//! The exported functions that take the released types of a policy. They convert them to the product's own.

use oncegate_policy::PolicySet;

use crate::upstream::UpstreamClient;

impl UpstreamClient {
    /// Switches to a new policy. Unchanged upstreams keep their connections. Removed upstreams lose
    /// them when their last request ends.
    pub fn adopt(&self, policy: &PolicySet) {
        self.switch_to(&policy.into());
    }
}
