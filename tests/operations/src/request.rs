//! A request, reduced to the parts that a policy can look at.

/// Where a request goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The header `Host`.
    pub host: &'static str,
    /// `POST` or `PUT`.
    pub method: &'static str,
    /// The path.
    pub path: &'static str,
}

/// A write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    /// Where it goes.
    pub endpoint: Endpoint,
    /// The query parameter `coupon`.
    pub coupon: Option<u32>,
    /// The header `Idempotency-Key`.
    pub key: Option<u32>,
    /// The header `X-Order-Key`.
    pub order_key: Option<u32>,
    /// The id of a webhook's delivery.
    pub delivery: Option<u32>,
    /// The signature of a webhook.
    pub signature: Signature,
    /// The header `X-Account`.
    pub account: Option<&'static str>,
    /// The header `X-Api-Key`.
    pub api_key: Option<ApiKey>,
    /// Whether the identity service refuses that key now. The API and the file of partners still accept it.
    pub is_revoked: bool,
    /// The header `Authorization`.
    pub token: Option<Token>,
    /// The cookie `cart`.
    pub cart: Option<&'static str>,
    /// The header `X-Shop`.
    pub shop: Option<&'static str>,
    /// The JSON body.
    pub body: Body,
}

/// The fields of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Body {
    /// The number of the order.
    pub id: u32,
    /// What is charged.
    pub amount: u32,
    /// A field that a client may change in a retry.
    pub sent_at: u32,
}

/// Whether a request is signed by the sender of webhooks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signature {
    /// It has no signature header.
    Missing,
    /// It is signed with the sender's secret.
    Valid,
    /// It is signed with another secret.
    Wrong,
}

/// One of the keys of a partner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApiKey {
    /// The partner.
    pub owner: &'static str,
    /// It changes when the partner rotates its key.
    pub serial: u8,
}

/// An identity provider.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Issuer {
    /// One provider.
    North,
    /// Another one, with its own signing key.
    South,
}

/// The claims `org` and `team` of a user's token.
pub type Tenant = [Option<&'static str>; 2];

/// A bearer token. `serial` changes when the client refreshes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Token {
    /// That of a user, who may act for an organization.
    User { issuer: Issuer, name: &'static str, tenant: Tenant, serial: u8 },
    /// That of a storefront, which sends it for all its guests. Some providers give it a `sub`.
    Machine { issuer: Issuer, has_subject: bool, serial: u8 },
    /// `Bearer null`.
    Placeholder,
}

/// A header or cookie that can be a scope, or an entry of `scope_fallback`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Credential {
    /// `X-Account`.
    Account,
    /// `X-Api-Key`.
    ApiKey,
    /// `Authorization`.
    Authorization,
    /// The cookie `cart`.
    Cart,
}

/// The value of a [`Credential`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sent {
    Account(&'static str),
    ApiKey(ApiKey),
    Authorization(Token),
    Cart(&'static str),
}

/// Whether the key with this number looks random. The others look like those of a counter.
pub fn is_random(key: u32) -> bool {
    key % 4 < 2
}

/// The tenant as an authenticator sees it that reads only the first `claims`.
pub(crate) fn restricted(tenant: Tenant, claims: usize) -> Tenant {
    std::array::from_fn(|index| tenant[index].filter(|_| index < claims))
}

impl Sent {
    /// The same without what a gateway ignores in a JWT that it does not verify. The simulation's claims for the
    /// tenant are none of the usual ones.
    pub(crate) fn by_subject(self) -> Self {
        match self {
            Self::Authorization(Token::User { issuer, name, .. }) => {
                Self::Authorization(Token::User { issuer, name, tenant: [None; 2], serial: 0 })
            }
            Self::Authorization(Token::Machine { issuer, has_subject: true, .. }) => {
                Self::Authorization(Token::Machine { issuer, has_subject: true, serial: 0 })
            }
            Self::Authorization(_) | Self::Account(_) | Self::ApiKey(_) | Self::Cart(_) => self,
        }
    }
}

impl Endpoint {
    /// Whether its path has a capital letter or a trailing slash, which no route has.
    pub(crate) fn is_variant(self) -> bool {
        ["/Pay", "/pay/"].contains(&self.path)
    }

    /// If it is a variant: the same with each other spelling of its path that clients send.
    pub(crate) fn other_spellings(self) -> impl Iterator<Item = Self> {
        let all = ["/pay", "/Pay", "/pay/"].into_iter().map(move |path| Self { path, ..self });
        all.filter(move |other| self.is_variant() && *other != self)
    }
}

impl Request {
    pub(crate) fn without_trailing_slash(mut self) -> Self {
        self.endpoint.path = self.endpoint.path.trim_end_matches('/');
        self
    }

    pub(crate) fn value_of(&self, credential: Credential) -> Option<Sent> {
        match credential {
            Credential::Account => self.account.map(Sent::Account),
            Credential::ApiKey => self.api_key.map(Sent::ApiKey),
            Credential::Authorization => self.token.map(Sent::Authorization),
            Credential::Cart => self.cart.map(Sent::Cart),
        }
    }
}
