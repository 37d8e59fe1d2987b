//! What a policy defines under a name, for its routes to use: upstreams, authenticators and plugins.

pub(crate) mod authenticator;
pub(crate) mod credentials;
pub(crate) mod endpoint;
pub(crate) mod plugin;
pub(crate) mod plugin_properties;
pub(crate) mod tenant;
pub(crate) mod upstream;
pub(crate) mod url;
pub(crate) mod verify;

pub use self::authenticator::{
    AuthMethod, Authenticator, ForwardAuth, Jwt, JwtKeys, PrincipalSource,
};
pub use self::credentials::{ApiKeys, CertificateName, JwtAlgorithm};
pub use self::endpoint::{Balance, CaFile, Endpoint, HealthCheck, Protocol, UpstreamTls};
pub use self::plugin::{BUILTINS, Component, FormerComponent, FormerVersion, PluginSpec};
pub use self::plugin_properties::{
    KeyKind, OptionalScope, PluginProperties, Redelivery, TestRequest,
};
pub use self::tenant::{TenantField, USUAL_TENANT_CLAIMS};
pub use self::upstream::Upstream;
pub use self::url::split_url;
pub use self::verify::{SignatureScheme, Verify};
