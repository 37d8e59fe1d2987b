//! The state of the gateway's TLS certificates, as the admin API lists it in the field `certificates` of
//! `GET /status`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::values::Time;

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct Certificate {
    /// The file of the certificate. If `tls.directory` or `tls.client_ca` cannot be used, it is that path.
    pub file: String,
    /// The DNS names and addresses of the certificate that is served.
    pub names: Vec<String>,
    /// When that certificate expires. Null if nothing from this file is served.
    pub not_after: Option<Time>,
    /// Null where `not_after` is null.
    pub state: Option<CertificateState>,
    /// Set while the file has content that is not used.
    pub failed_renewal: Option<FailedRenewal>,
}

/// `expires-soon`: less than 14 days and less than a sixth of its life are left.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(inline)]
pub enum CertificateState {
    Valid,
    ExpiresSoon,
    Expired,
    NotYetValid,
    // Stands for any state that a newer gateway sends and this release does not know.
    #[serde(other)]
    #[schemars(skip)]
    Other,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct FailedRenewal {
    /// When the gateway first found this reason.
    pub at: Time,
    /// A human-readable description.
    pub reason: String,
}
