//! The requests of a sequence, and their near twins.

use std::collections::BTreeSet;
use std::fmt;

use oncegate_test_support::Request;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, IteratorRandom as _};

use crate::misconfigure::api::GRPC;
use crate::misconfigure::recipes::{Client, JSON, KEY_HEADER, TOKEN};
use crate::misconfigure::site::uuid;

const HOST: &str = "shop.example";
pub(super) const OTHER_HOST: &str = "eu.shop.example";

/// The client of the routes that are not from a recipe. Each of their rules finds a key in its requests.
static STORE_CLIENT: Client = Client {
    path: "/",
    headers: &[JSON, TOKEN, (KEY_HEADER, "{id}")],
    body: r#"{"id":"{id}","note":"{text}"}"#,
};

/// Where a client sends its requests. It goes on doing so after the route has moved or gone.
#[derive(Clone)]
pub(super) struct Endpoint {
    pub(super) client: &'static Client,
    pub(super) method: &'static str,
    pub(super) host: &'static str,
    pub(super) path: String,
}

#[derive(Default)]
pub(super) struct Clients {
    pub(super) endpoints: Vec<Endpoint>,
    /// The headers that changes have introduced.
    headers: BTreeSet<(Role, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Key,
    Caller,
    Other,
}

/// How a request differs from an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Twin {
    Retry,
    All(Role),
    One(Role),
    Without(Role),
    /// In the id that the body has.
    Id,
    /// In another value of the body.
    Text,
    Endpoint,
}

/// A request. Its keys and callers are unique, so only its own twins can be mistaken for it.
#[derive(Clone)]
pub(super) struct Write {
    pub(super) endpoint: Endpoint,
    headers: Vec<(Role, String, String)>,
    id: String,
    text: &'static str,
}

impl Endpoint {
    pub(super) fn at(path: &str) -> Self {
        Self { client: &STORE_CLIENT, method: "POST", host: HOST, path: path.to_owned() }
    }

    pub(super) fn is_grpc(&self) -> bool {
        self.client.headers.contains(&("Content-Type", GRPC))
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}{}", self.host, self.path)
    }

    pub(super) fn is_at(&self, other: &Self) -> bool {
        (self.method, self.host, &self.path) == (other.method, other.host, &other.path)
    }
}

impl Clients {
    pub(super) fn add(&mut self, new: Endpoint) {
        if !self.endpoints.iter().any(|it| it.is_at(&new) && std::ptr::eq(it.client, new.client)) {
            self.endpoints.push(new);
        }
    }

    pub(super) fn add_key_header(&mut self, number: usize) -> String {
        let name = format!("X-Key-{number}");
        self.headers.insert((Role::Key, name.clone()));
        name
    }

    pub(super) fn add_caller_header(&mut self, number: usize) -> String {
        let name = format!("X-Account-{number}");
        self.headers.insert((Role::Caller, name.clone()));
        name
    }

    pub(super) fn use_grpc(&self) -> bool {
        self.endpoints.iter().any(Endpoint::is_grpc)
    }

    /// Some writes lack a key or a credential, as those of a client that knows only the old or the new policy.
    pub(super) fn write(&self, endpoint: &Endpoint, random: &mut StdRng) -> Write {
        let own = endpoint.client.headers.iter().map(|&(name, template)| {
            let role = match (template.contains("{id}"), template.contains("{caller}")) {
                (true, _) => Role::Key,
                (false, true) => Role::Caller,
                (false, false) => Role::Other,
            };
            (role, name.to_owned(), template.replace("{id}", &uuid()).replace("{caller}", &uuid()))
        });
        let added = self.headers.iter().map(|(role, name)| (*role, name.clone(), uuid()));
        let mut headers: Vec<_> = own.chain(added).collect();
        if random.random_ratio(1, 3) {
            headers.retain(|(role, ..)| *role == Role::Other || random.random_ratio(2, 3));
        }
        Write { endpoint: endpoint.clone(), headers, id: uuid(), text: "first" }
    }

    pub(super) fn twin(&self, original: &Write, twin: Twin, random: &mut StdRng) -> Write {
        let mut write = original.clone();
        let headers = write.headers.iter_mut();
        let renew = |(.., value): &mut (Role, String, String)| {
            let new = uuid();
            value.replace_range(value.len() - new.len().., &new);
        };
        match twin {
            Twin::Retry => {}
            Twin::All(role) => headers.filter(|it| it.0 == role).for_each(renew),
            Twin::One(role) => {
                headers.filter(|it| it.0 == role).choose(random).into_iter().for_each(renew)
            }
            Twin::Without(role) => write.headers.retain(|it| it.0 != role),
            Twin::Id => write.id = uuid(),
            Twin::Text => write.text = "second",
            Twin::Endpoint => {
                let other = self.endpoints.choose(random).unwrap_or(&original.endpoint);
                write.endpoint = Endpoint { client: original.endpoint.client, ..other.clone() };
            }
        }
        write
    }
}

impl Write {
    /// Whether both have a key from their client, and agree in all keys and callers.
    pub(super) fn has_key_of(&self, other: &Self) -> bool {
        self.headers.iter().any(|(role, ..)| *role == Role::Key) && self.headers == other.headers
    }

    /// Whether both have the same id in their body.
    pub(super) fn has_id_of(&self, other: &Self) -> bool {
        self.id == other.id
    }

    pub(super) fn has_callers_of(&self, other: &Self) -> bool {
        self.headers_for(Role::Caller).eq(other.headers_for(Role::Caller))
    }

    /// Whether both have the same endpoint and body, and a key in common.
    pub(super) fn repeats(&self, other: &Self) -> bool {
        self.endpoint.is_at(&other.endpoint)
            && (&self.id, self.text) == (&other.id, other.text)
            && self.headers_for(Role::Key).any(|key| other.headers.contains(key))
    }

    fn headers_for(&self, role: Role) -> impl Iterator<Item = &(Role, String, String)> {
        self.headers.iter().filter(move |header| header.0 == role)
    }

    pub(super) fn without_headers(endpoint: Endpoint) -> Self {
        Self { endpoint, headers: Vec::new(), id: uuid(), text: "first" }
    }

    pub(super) fn request(&self) -> Request {
        let Endpoint { client, method, host, path } = &self.endpoint;
        let mut request = Request::new(method, path).body(client.content(&self.id, self.text));
        // The HTTP/2 client sends the gateway's address as the host.
        if !self.endpoint.is_grpc() {
            request = request.header("Host", host);
        }
        self.headers.iter().fold(request, |request, (_, name, value)| request.header(name, value))
    }
}

impl fmt::Display for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.endpoint.method, self.endpoint.url())?;
        for (_, name, value) in &self.headers {
            write!(f, " | {name}: {value}")?;
        }
        let body = self.endpoint.client.content(&self.id, self.text);
        write!(f, " | {}", String::from_utf8_lossy(&body).replace(char::is_control, ""))
    }
}
