//! Writes the `[auth.users]` table for `oncegate init`.
//!
//! A credential can change between a request and its retry, as a refreshed token does. This authenticator finds the
//! user behind the credential, so that both attempts have the same scope.
//!
//! Nothing is fetched here, so a policy can be written where the identity provider cannot be reached. Each error of
//! a `parse` function is worded to follow the option's name.

use oncegate_config::format::quoted;
use toml_edit::Array;

use super::answers::Caller;
use crate::definitions::credentials::ALGORITHMS;
use crate::definitions::endpoint::Endpoint;
use crate::definitions::tenant::{TenantField, USUAL_TENANT_CLAIMS};
use crate::definitions::url::split_url;
use crate::loading::quick::PRIVATE_NETWORKS;
use crate::values::address::is_public;
use crate::values::json::JsonPointer;

/// The name of the authenticator.
pub(super) const NAME: &str = "users";
/// The name of the provider's upstream.
const PROVIDER: &str = "identity";

/// How the gateway learns who is signed in.
pub enum UserCheck {
    /// It verifies a JWT of this issuer, for one of these audiences.
    Jwt(Issuer, Vec<String>),
    /// It asks an endpoint, and reads the user from this field of the response. The default is `/sub` if the
    /// endpoint's path contains `userinfo`, and otherwise `/id`.
    Userinfo(Userinfo, Option<JsonPointer>),
}

/// An OpenID provider.
pub struct Issuer {
    /// The issuer's URL, exactly as its tokens have it in `iss`.
    url: String,
    endpoint: Endpoint,
    discovery_path: String,
}

/// An endpoint that describes the signed-in user.
pub struct Userinfo {
    /// `None` for the application itself.
    endpoint: Option<Endpoint>,
    path: String,
}

/// Whether the caller needs [`UserCheck::Jwt`].
pub fn is_jwt(caller: &Caller) -> bool {
    caller.is_jwt
}

impl Issuer {
    /// Reads the `iss` of a provider's tokens.
    pub fn parse(text: &str) -> Result<Self, String> {
        let url = text.trim();
        let (endpoint, path) = split_url(url).filter(|(_, path)| !path.contains('?')).ok_or(
            "must be the URL that your tokens have as `iss`. If `iss` is not a URL, as with Stytch and Descope, give \
             the provider's URL, and then set `issuer` and `keys.path` in the policy. If your tokens are not JWTs, \
             use `--caller authorization --userinfo /me`",
        )?;
        check_transport(&endpoint)?;
        if path.contains("/.well-known/") {
            return Err("must be the `iss` of your tokens, without `/.well-known/…`".to_owned());
        }
        if endpoint.host == "login.microsoftonline.com"
            && matches!(path.split('/').nth(1), Some("common" | "organizations" | "consumers"))
        {
            return Err(
                "must have the id of one tenant, as `iss` has. For users of many tenants, \
                        use `--caller authorization --userinfo /me`"
                    .to_owned(),
            );
        }
        // OpenID Connect Discovery 1.0, section 4.1.
        let discovery_path =
            format!("{}/.well-known/openid-configuration", path.trim_end_matches('/'));
        Ok(Self { url: url.to_owned(), endpoint, discovery_path })
    }
}

impl Userinfo {
    /// Reads a path of the application, or a URL.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.starts_with('/') {
            return Ok(Self { endpoint: None, path: text.to_owned() });
        }
        let (endpoint, path) =
            split_url(text).ok_or("must be a path of your application, such as /me, or a URL")?;
        check_transport(&endpoint)?;
        Ok(Self { endpoint: Some(endpoint), path: path.to_owned() })
    }

    /// Whether it is a provider's endpoint, which responds with the claims of a token.
    fn is_openid(&self) -> bool {
        self.endpoint.is_some() && self.path.to_ascii_lowercase().contains("userinfo")
    }
}

/// The TOML text of the authenticator, and of the provider's upstream if it needs one. `app` is the name of the
/// application's upstream.
pub(super) fn text(
    check: &UserCheck,
    tenant: &[TenantField],
    caller: &Caller,
    app: &str,
) -> String {
    let named = tenant.iter().map(TenantField::name);
    let further: Vec<&str> = named.clone().filter(|it| !USUAL_TENANT_CLAIMS.contains(it)).collect();
    let with_usual_claims = tenant_line(USUAL_TENANT_CLAIMS.iter().chain(&further).copied());

    let (table, endpoint) = match check {
        UserCheck::Jwt(issuer, audiences) => {
            let tenant = match further.is_empty() {
                true => "# A user has separate keys in each organization that a claim such as org_id names. For an \
                         unusual\n# claim, see `init --tenant`.\n"
                    .to_owned(),
                false => with_usual_claims,
            };
            (jwt(issuer, audiences) + &tenant, Some(&issuer.endpoint))
        }
        UserCheck::Userinfo(userinfo, field) => {
            let tenant = match (userinfo.is_openid(), tenant.is_empty()) {
                (true, _) => with_usual_claims,
                (false, false) => tenant_line(named),
                // A write can change what the application reports, for example by creating an organization. A
                // guessed field would then make its retry another caller's request.
                (false, true) => {
                    "# If a user can act for several organizations, set the field that identifies \
                                  the current one:\n\
                                  # tenant = [\"/organization/id\"]\n"
                        .to_owned()
                }
            };
            (forward(userinfo, field.as_ref(), caller, app) + &tenant, userinfo.endpoint.as_ref())
        }
    };
    table + &endpoint.map(provider).unwrap_or_default()
}

fn tenant_line<'a>(fields: impl Iterator<Item = &'a str>) -> String {
    format!(
        "# A user has separate keys in each organization or tenant that one of these fields identifies.\n\
         tenant = {}\n",
        Array::from_iter(fields)
    )
}

/// The text of an authenticator that verifies JWTs.
fn jwt(issuer: &Issuer, audiences: &[String]) -> String {
    let mut text = format!(
        "\n# A key belongs to the user in the token, also after a refresh. The provider's public keys are\n\
         # found by OpenID discovery. A key with an expired token gets 401.\n\
         [auth.{NAME}.jwt]\nkeys = {{ upstream = {}, path = {} }}\nalgorithms = {}\n\
         issuer = {}  # exactly the `iss` of a token\naudience = {}\n",
        quoted(PROVIDER),
        quoted(&issuer.discovery_path),
        ALGORITHMS.iter().map(|(name, _)| *name).collect::<Array>(),
        quoted(&issuer.url),
        audiences.iter().map(String::as_str).collect::<Array>(),
    );
    let is_cognito = issuer.endpoint.host.trim_start_matches("issuer-").starts_with("cognito-idp.");
    // Cognito's access tokens have the id of the app client in `client_id`. Such an id is never a URL.
    if is_cognito && !audiences.iter().any(|audience| audience.contains("://")) {
        text += "audience_claim = \"client_id\"  # for Cognito's access tokens; its ID tokens have \"aud\"\n";
    }
    text
}

/// The text of an authenticator that asks an endpoint who the user is.
fn forward(userinfo: &Userinfo, field: Option<&JsonPointer>, caller: &Caller, app: &str) -> String {
    let field =
        field.map_or(if userinfo.is_openid() { "/sub" } else { "/id" }, JsonPointer::as_str);
    let headers = [caller.header.as_deref(), caller.cookie.as_ref().map(|_| "Cookie")];
    format!(
        "\n# Before each write with a key, the gateway asks this endpoint who the user is. A key belongs to that\n\
         # user, also with a new token or session.\n\
         [auth.{NAME}.forward]\nupstream = {}\npath = {}\nheaders = {}\n\
         principal = {}  # a field that no two users share\n\
         raw_path = true  # this endpoint has no rules for paths, so a path may have `%2F`\n",
        quoted(if userinfo.endpoint.is_some() { PROVIDER } else { app }),
        quoted(&userinfo.path),
        headers.into_iter().flatten().collect::<Array>(),
        quoted(&format!("json:{field}")),
    )
}

/// The text of the upstream for the identity provider.
fn provider(endpoint: &Endpoint) -> String {
    let mut text = format!(
        "\n[upstream.{PROVIDER}]\nendpoints = [{}]\n\
         forwarded_headers = false  # it gets its own name as Host\n",
        quoted(&endpoint.to_string())
    );
    if endpoint.has_private_name() {
        let networks: Array = PRIVATE_NETWORKS.iter().copied().collect();
        text += &format!("allow_addresses = {networks}  # the name is private\n");
    }
    text
}

/// Refuses plain HTTP, unless the endpoint is on this machine or in a private network.
fn check_transport(endpoint: &Endpoint) -> Result<(), &'static str> {
    let is_private = endpoint.is_localhost()
        || endpoint.has_private_name()
        || endpoint.address().is_some_and(|address| !is_public(address));
    match endpoint.tls || is_private {
        true => Ok(()),
        false => Err(
            "must begin with https:// outside your own network: anybody on the way could pose as a user",
        ),
    }
}
