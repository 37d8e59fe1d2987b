//! A key rule, and the identity that it gives a request. See `docs/reference/scopes.md` and `docs/reference/keys.md`.

use crate::request::{
    Body, Credential, Endpoint, Issuer, Request, Sent, Signature, Tenant, Token, restricted,
};

/// The key settings of a route, or of an overlap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// `operation`.
    pub operation: String,
    /// `key`. The first plugin that finds a key wins.
    pub keys: Vec<KeySource>,
    /// `scope`.
    pub scope: Scope,
    /// `scope_fallback`.
    pub fallback: Vec<Credential>,
    /// `fingerprint`.
    pub fingerprint: Fingerprint,
}

/// A key plugin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeySource {
    /// The client's key, in `Idempotency-Key`.
    KeyHeader,
    /// The same, with the header `X-Shop` as `optional_scope`.
    KeyHeaderForShop,
    /// The client's key, in `X-Order-Key`.
    OrderHeader,
    /// Derived from the field `id`.
    OrderId,
    /// Derived from the path parameter `id` of `/orders/{id}`, and the field `id`.
    OrderInPath,
    /// Made from the content: method, path and body.
    Content,
    /// The same, and the header `X-Shop`.
    ContentAndShop,
    /// The id of a webhook's delivery. The plugin has `verify`.
    SignedDelivery,
}

/// How a rule tells callers apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Scope {
    /// It does not.
    Shared,
    /// By the value of a header or a cookie.
    Header(Credential),
    /// By an authenticator that knows whose API key it is.
    Partners,
    /// By a `forward` authenticator, whose service knows whose API key it is, and may revoke it.
    Members,
    /// By an authenticator that verifies the tokens of one issuer, and has so many entries in `tenant`.
    Users { issuer: Issuer, claims: usize },
}

/// What must be equal in two requests with one key, beside method, path and query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fingerprint {
    /// The whole body.
    Raw,
    /// The body without `sent_at`.
    WithoutSentAt,
    /// The whole body, and the header `X-Shop`.
    WithShop,
}

/// Two requests with the same identity have the same record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) operation: String,
    pub(crate) caller: Caller,
    /// The value of `optional_scope`.
    pub(crate) shop: Option<&'static str>,
    pub(crate) key: Key,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Caller {
    Everybody,
    /// Nobody has verified these values.
    Credentials(Vec<Sent>),
    Partner(&'static str),
    Member(&'static str),
    User {
        issuer: Issuer,
        name: &'static str,
        tenant: Tenant,
    },
    /// `guest` has the other entries of `scope_fallback`, if there are any.
    Machine {
        issuer: Issuer,
        has_subject: bool,
        guest: Option<Vec<Sent>>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Key {
    /// The header does not matter.
    Sent(u32),
    OrderId(u32),
    OrderInPath(&'static str, u32),
    Content {
        method: &'static str,
        path: &'static str,
        body: Body,
        shop: Option<&'static str>,
    },
    /// The endpoint is part of a webhook's scope.
    Delivery {
        id: u32,
        host: &'static str,
        path: &'static str,
    },
}

impl Rule {
    /// Whether it finds a key and a caller in the request.
    pub fn protects(&self, request: &Request) -> bool {
        self.identity(request).is_some()
    }

    /// `None` if the rule finds no key or no caller in the request, or refuses it.
    pub(crate) fn identity(&self, request: &Request) -> Option<Identity> {
        let key = self.key(request)?;
        let mut caller = self.caller(request)?;
        if let Caller::Machine { has_subject: true, guest, .. } = &mut caller {
            guest.take_if(|_| !matches!(key, Key::Content { .. }));
        }
        // Every signed-out visitor sends the same placeholder, and may send the same content.
        let is_placeholder =
            caller == Caller::Credentials(vec![Sent::Authorization(Token::Placeholder)]);
        if is_placeholder && matches!(key, Key::Content { .. }) {
            return None;
        }
        let shop =
            request.shop.filter(|_| self.source(request) == Some(KeySource::KeyHeaderForShop));
        Some(Identity { operation: self.operation.clone(), caller, shop, key })
    }

    /// The plugin that finds the request's key.
    pub(crate) fn source(&self, request: &Request) -> Option<KeySource> {
        self.keys.iter().copied().find(|source| source.key(request).is_some())
    }

    /// The identity that the request of a partner or a member also has, because it would have that after a revocation.
    pub(crate) fn identity_of_credential(&self, request: &Request) -> Option<Identity> {
        let own = self.identity(request)?;
        let caller = self.caller_by_fallback(request)?;
        let can_be_revoked = matches!(own.caller, Caller::Partner(_) | Caller::Member(_));
        can_be_revoked.then_some(Identity { caller, ..own })
    }

    /// `None` if the rule finds no key in the request, or refuses its signature.
    pub(crate) fn key(&self, request: &Request) -> Option<Key> {
        if self.verifies_signatures() && request.signature != Signature::Valid {
            return None;
        }
        self.keys.iter().find_map(|source| source.key(request))
    }

    /// Whether it finds two different callers. The guest of a machine, the shop and the endpoint of a webhook count
    /// only if the same plugin finds both keys.
    pub(crate) fn tells_callers_apart(&self, one: &Request, other: &Request) -> bool {
        let has_one_source = self.source(one) == self.source(other);
        let caller = |request| {
            let Identity { mut caller, shop, key, .. } = self.identity(request)?;
            if let Caller::Machine { guest, .. } = &mut caller {
                guest.take_if(|_| !has_one_source);
            }
            if let Caller::Credentials(all) = &mut caller {
                all.iter_mut().for_each(|sent| *sent = sent.by_subject());
            }
            let endpoint = match key {
                Key::Delivery { host, path, .. } if has_one_source => Some((host, path)),
                Key::Delivery { .. }
                | Key::Sent(_)
                | Key::OrderId(_)
                | Key::OrderInPath(..)
                | Key::Content { .. } => None,
            };
            Some((caller, shop.filter(|_| has_one_source), endpoint))
        };
        caller(one).zip(caller(other)).is_some_and(|(one, other)| one != other)
    }

    /// The identity that it would give a machine token if it had a `scope_fallback`.
    pub(crate) fn identity_of_machine(&self, request: &Request) -> Option<Identity> {
        let with_fallback = Self { fallback: vec![Credential::Authorization], ..self.clone() };
        with_fallback.identity(request).filter(|identity| {
            matches!(identity.caller, Caller::Machine { has_subject: false, .. })
        })
    }

    pub(crate) fn caller(&self, request: &Request) -> Option<Caller> {
        match self.scope {
            Scope::Shared => Some(Caller::Everybody),
            Scope::Header(header) => match request.value_of(header) {
                Some(value) => Some(Caller::Credentials(vec![value])),
                None => self.caller_by_fallback(request),
            },
            Scope::Partners => match request.api_key {
                Some(key) => Some(Caller::Partner(key.owner)),
                None => self.caller_by_fallback(request),
            },
            Scope::Members => match request.api_key.filter(|_| !request.is_revoked) {
                Some(key) => Some(Caller::Member(key.owner)),
                None => self.caller_by_fallback(request),
            },
            Scope::Users { issuer, claims } => match request.token {
                Some(Token::User { issuer: of, name, tenant, .. }) if of == issuer => {
                    Some(Caller::User { issuer, name, tenant: restricted(tenant, claims) })
                }
                Some(Token::Machine { issuer: of, has_subject, .. }) if of == issuer => {
                    self.machine(issuer, has_subject, request)
                }
                // The authenticator does not accept the token, and the fallback does not list it.
                Some(_) if !self.fallback.contains(&Credential::Authorization) => None,
                Some(_) | None => self.caller_by_fallback(request),
            },
        }
    }

    pub(crate) fn caller_by_fallback(&self, request: &Request) -> Option<Caller> {
        let sent: Vec<Sent> =
            self.fallback.iter().filter_map(|entry| request.value_of(*entry)).collect();
        (!sent.is_empty()).then_some(Caller::Credentials(sent))
    }

    /// Only a route with `scope_fallback` accepts a machine token without `sub`.
    fn machine(&self, issuer: Issuer, has_subject: bool, request: &Request) -> Option<Caller> {
        let mut others = self.fallback.clone();
        others.retain(|entry| *entry != Credential::Authorization);
        let sent = others.iter().filter_map(|entry| request.value_of(*entry));
        let guest = (!others.is_empty()).then(|| sent.collect());
        let is_accepted = has_subject || !self.fallback.is_empty();
        is_accepted.then_some(Caller::Machine { issuer, has_subject, guest })
    }

    pub(crate) fn verifies_signatures(&self) -> bool {
        self.keys.contains(&KeySource::SignedDelivery)
    }

    pub(crate) fn derives_keys(&self) -> bool {
        self.keys.iter().any(|source| !source.is_sent())
    }

    /// Whether this old rule may give one identity to requests that `new` tells apart.
    pub(crate) fn may_merge(&self, new: &Self) -> bool {
        let has_lost_fallback = !self.fallback.is_empty() && self.fallback != new.fallback;
        self.keys != new.keys || !new.scope.extends(self.scope) || has_lost_fallback
    }

    /// Whether this old rule can mistake a new operation for a retry, even if its client sends a new key.
    pub(crate) fn can_mistake(&self, new: &Self) -> bool {
        self.may_merge(new) && (self.derives_keys() || self.scope == Scope::Shared)
    }

    /// Whether this is the rule `served`, as an overlap repeats it.
    pub(crate) fn repeats(&self, served: &Self) -> bool {
        self.operation == served.operation
            && self.keys.len() >= served.keys.len()
            && self.keys.iter().zip(&served.keys).all(|(own, earlier)| own.extends(*earlier))
            && self.scope.extends(served.scope)
    }
}

impl Caller {
    /// Whether an authenticator has identified it.
    pub(crate) fn is_verified(&self) -> bool {
        !matches!(self, Self::Everybody | Self::Credentials(_))
    }
}

impl Scope {
    pub(crate) fn has_authenticator(self) -> bool {
        self.credential().is_some()
    }

    /// Whether it is the same as `earlier`, except that it may have more entries in `tenant`.
    pub(crate) fn extends(self, earlier: Self) -> bool {
        match (self, earlier) {
            (Self::Users { issuer, claims }, Self::Users { issuer: former, claims: fewer }) => {
                issuer == former && claims >= fewer
            }
            _ => self == earlier,
        }
    }

    /// The credential that its authenticator reads.
    pub(crate) fn credential(self) -> Option<Credential> {
        match self {
            Self::Shared | Self::Header(_) => None,
            Self::Partners | Self::Members => Some(Credential::ApiKey),
            Self::Users { .. } => Some(Credential::Authorization),
        }
    }
}

impl KeySource {
    /// Whether it takes the key that the client has sent.
    pub(crate) fn is_sent(self) -> bool {
        matches!(self, Self::KeyHeader | Self::KeyHeaderForShop | Self::OrderHeader)
    }

    /// Whether it is the same as `earlier`, except that it may have got an `optional_scope`.
    fn extends(self, earlier: Self) -> bool {
        self == earlier || (self, earlier) == (Self::KeyHeaderForShop, Self::KeyHeader)
    }

    fn key(self, request: &Request) -> Option<Key> {
        let Endpoint { host, method, path } = request.endpoint;
        let content = |shop| Key::Content { method, path, body: request.body, shop };
        match self {
            Self::KeyHeader | Self::KeyHeaderForShop => request.key.map(Key::Sent),
            Self::OrderHeader => request.order_key.map(Key::Sent),
            Self::OrderId => Some(Key::OrderId(request.body.id)),
            Self::OrderInPath => {
                path.strip_prefix("/orders/").map(|id| Key::OrderInPath(id, request.body.id))
            }
            Self::Content => Some(content(None)),
            Self::ContentAndShop => request.shop.map(|shop| content(Some(shop))),
            Self::SignedDelivery => request.delivery.map(|id| Key::Delivery { id, host, path }),
        }
    }
}

impl Fingerprint {
    /// No fingerprint has the host.
    pub(crate) fn is_equal(self, one: &Request, other: &Request) -> bool {
        let compared = |request: &Request| {
            let Endpoint { method, path, .. } = request.endpoint;
            match self {
                Self::Raw => (method, path, request.body, None),
                Self::WithoutSentAt => (method, path, Body { sent_at: 0, ..request.body }, None),
                Self::WithShop => (method, path, request.body, request.shop),
            }
        };
        one.coupon == other.coupon && compared(one) == compared(other)
    }
}
