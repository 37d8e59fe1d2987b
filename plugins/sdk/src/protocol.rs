//! The optional exports of a *protocol plugin*, with one trait for each. Such a plugin understands the client's
//! protocol, such as JSON-RPC: it interprets responses, writes refusals, and adapts replays to a retry.
//!
//! Needs the feature `protocol`. List the traits that the plugin implements in its export: `export!(Rpc,
//! interpret, refuse, remember, adapt)`. The world `protocol` in `plugin.wit` has the rules and limits. A
//! *message* is the body of an ordinary response, or one event or line of a stream.

#[doc(hidden)]
pub mod bindings;

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

pub use self::bindings::types::{Edit, GatewayRefusal, Interpretation, Replay, Response};
use crate::{Manifest, Meaning, Plugin};

/// A plugin that says what the upstream's messages mean.
pub trait Interpret: Plugin {
    /// What the current message means, which [`answer`](crate::answer) shows. `None` gives the
    /// message no meaning. After an error the outcome is unknown.
    fn interpret(&self) -> Result<Option<Interpretation>, String>;
}

/// A plugin that writes the gateway's refusals.
pub trait Refuse: Plugin {
    /// The refusal in the client's protocol; `None` leaves it to the route.
    fn refuse(&self, why: &GatewayRefusal) -> Result<Option<Response>, String>;
}

/// A plugin that stores data from the first request, for use in its replays.
pub trait Remember: Plugin {
    /// What [`Adapt::adapt`] gets as `remembered`.
    fn remember(&self) -> Result<Vec<u8>, String>;
}

/// A plugin that edits a replayed response so that it matches the retry.
pub trait Adapt: Plugin {
    /// The changes to the current message, which [`answer`](crate::answer) shows.
    fn adapt(&self, about: &Replay) -> Result<Vec<Edit>, String>;
}

impl Manifest {
    /// Asks for the one message of a gRPC, gRPC-Web or Connect call as the body, and includes
    /// [`Manifest::reads_body`]. Without exactly one message, [`body`](crate::body) returns
    /// `NotForm`.
    #[must_use]
    pub fn reads_message(mut self) -> Self {
        self.attributes.push(("body".into(), "message".into()));
        self.reads_body()
    }
}

/// The meaning of a message. `last` says that it completes its stream.
pub fn interpretation(meaning: Meaning, last: bool) -> Interpretation {
    Interpretation { meaning, last, attributes: Vec::new() }
}

/// A response whose only header is `Content-Type`.
pub fn response(status: u16, content_type: &str, body: impl Into<Vec<u8>>) -> Response {
    Response {
        status,
        headers: vec![("content-type".into(), content_type.into())],
        body: body.into(),
        attributes: Vec::new(),
    }
}

/// Adds one export of a protocol plugin. Only [`export`](crate::export) may call this macro, because it uses
/// the `Exported` and `PLUGIN` that are defined there.
#[doc(hidden)]
#[macro_export]
macro_rules! export_protocol {
    (interpret $plugin:ty) => {
        impl $crate::protocol::bindings::interpret::Guest for Exported {
            fn interpret()
            -> Result<Option<$crate::protocol::Interpretation>, $crate::alloc::string::String> {
                <$plugin as $crate::protocol::Interpret>::interpret(PLUGIN.configured()?)
            }
        }

        $crate::protocol::bindings::interpret::export_interpret!(
            Exported with_types_in $crate::protocol::bindings::interpret
        );
    };
    (refuse $plugin:ty) => {
        impl $crate::protocol::bindings::refuse::Guest for Exported {
            fn refuse(
                why: $crate::protocol::GatewayRefusal,
            ) -> Result<Option<$crate::protocol::Response>, $crate::alloc::string::String> {
                <$plugin as $crate::protocol::Refuse>::refuse(PLUGIN.configured()?, &why)
            }
        }

        $crate::protocol::bindings::refuse::export_refuse!(
            Exported with_types_in $crate::protocol::bindings::refuse
        );
    };
    (remember $plugin:ty) => {
        impl $crate::protocol::bindings::remember::Guest for Exported {
            fn remember() -> Result<$crate::alloc::vec::Vec<u8>, $crate::alloc::string::String> {
                <$plugin as $crate::protocol::Remember>::remember(PLUGIN.configured()?)
            }
        }

        $crate::protocol::bindings::remember::export_remember!(
            Exported with_types_in $crate::protocol::bindings::remember
        );
    };
    (adapt $plugin:ty) => {
        impl $crate::protocol::bindings::adapt::Guest for Exported {
            fn adapt(
                about: $crate::protocol::Replay,
            ) -> Result<$crate::alloc::vec::Vec<$crate::protocol::Edit>, $crate::alloc::string::String>
            {
                <$plugin as $crate::protocol::Adapt>::adapt(PLUGIN.configured()?, &about)
            }
        }

        $crate::protocol::bindings::adapt::export_adapt!(
            Exported with_types_in $crate::protocol::bindings::adapt
        );
    };
}
