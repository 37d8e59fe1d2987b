//! What the gateway's own crates share. These names may change in any release.

use oncegate_policy::internal::PolicySet;

use crate::upstream::UpstreamClient;

/// [`UpstreamClient::adopt`] for the product's own type of policy.
pub fn adopt(client: &UpstreamClient, policy: &PolicySet) {
    client.switch_to(policy);
}
