//! The settings that say where an event goes and what is sent with it: paths, topics and headers.

use std::str::FromStr;

use http::uri::PathAndQuery;
use http::{HeaderName, HeaderValue};
use oncegate_config::error::Place;
use oncegate_config::form::Form;
use oncegate_config::reader::{Field, List, Named, Node, Read, Report};
use oncegate_config::scalar::parsed;

use super::gateway::Gateway;
use crate::event::Event;
use crate::outgoing::{Outgoing, is_reserved};
use crate::template::{EventField, Template, is_topic};

/// The method and the path of a request.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    pub(crate) method: Template,
    pub(crate) path: Template,
}

/// Routes of the gateway, by the type of events.
#[derive(Clone, Debug, Default)]
pub(crate) struct Paths {
    default: Option<Route>,
    by_type: Vec<(String, Route)>,
}

impl Paths {
    pub(super) fn new(
        default: Field<RequestPath>,
        by_type: Field<Named<RequestPath>>,
        method: &RequestMethod,
    ) -> Self {
        let route = |request_path: RequestPath| Route {
            method: request_path.method.unwrap_or_else(|| method.0.clone()),
            path: request_path.path,
        };
        let by_type = by_type.value().map(|named| named.0).unwrap_or_default();
        let by_type = by_type
            .into_iter()
            .filter_map(|(name, _, request_path)| Some((name, route(request_path?))));
        Self { default: default.value().map(route), by_type: by_type.collect() }
    }

    /// The route for this event type, or else the default route.
    pub(crate) fn of(&self, event_type: &str) -> Option<&Route> {
        let for_type = self.by_type.iter().find(|(name, _)| name == event_type);
        for_type.map(|(_, route)| route).or(self.default.as_ref())
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Route> {
        self.default.iter().chain(self.by_type.iter().map(|(_, route)| route))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.default.is_none() && self.by_type.is_empty()
    }
}

/// A path, which may begin with a method and a space.
#[derive(Clone, Debug)]
pub(crate) struct RequestPath {
    method: Option<Template>,
    path: Template,
}

impl Read for RequestPath {
    fn read(node: &Node<'_>) -> Option<Self> {
        const WANTED: &str = "a path such as \"/v1/charges\"";
        parsed(node, WANTED, |text| {
            let (method, path) = match text.split_once(' ').filter(|_| !text.starts_with('/')) {
                Some((name, path)) => (Some(method(name)?), Template::parse(path)?),
                None => (None, Template::parse(text)?),
            };
            match path.as_str().starts_with('/')
                && PathAndQuery::from_str(&path.sample("x")).is_ok()
            {
                true => Ok(Self { method, path }),
                false => Err(format!("must be {WANTED}, not {text:?}")),
            }
        })
    }

    fn form() -> Form {
        Form::text("path", r"^(\S+ )?/")
    }
}

/// A method that a route can guard, or a placeholder.
#[derive(Clone, Debug)]
pub(crate) struct RequestMethod(Template);

impl Read for RequestMethod {
    fn read(node: &Node<'_>) -> Option<Self> {
        parsed(node, "a method", |text| method(text).map(Self))
    }

    fn form() -> Form {
        String::form().called("method")
    }
}

fn method(text: &str) -> Result<Template, String> {
    let method = Template::parse(text)?;
    if method.is_fixed() {
        method.method(&Event::default())?;
    }
    Ok(method)
}

/// The name of a topic, with placeholders.
#[derive(Clone, Debug)]
pub(crate) struct TopicName(pub(crate) Template);

impl Read for TopicName {
    fn read(node: &Node<'_>) -> Option<Self> {
        const WANTED: &str = "the name of a topic: up to 249 letters, digits, `.`, `_` and `-`";
        parsed(node, WANTED, |text| {
            let topic = Some(Template::parse(text)?).filter(|topic| is_topic(&topic.sample("x")));
            topic.map(Self).ok_or_else(|| format!("must be {WANTED}, not {text:?}"))
        })
    }

    fn form() -> Form {
        String::form()
    }
}

impl Read for Template {
    fn read(node: &Node<'_>) -> Option<Self> {
        parsed(node, "text", Self::parse)
    }

    fn form() -> Form {
        String::form()
    }
}

/// The fields `pass_headers` and `headers` of a job.
pub(super) struct HeaderFields {
    pub(super) passed: Field<List<String>>,
    pub(super) added: Field<Named<Template>>,
}

impl HeaderFields {
    /// Builds the `Outgoing` settings of a job, and reports headers that a request cannot have. `passed` is
    /// the default of `pass_headers`.
    pub(super) fn outgoing(
        self,
        (consumer, content_type): (String, HeaderValue),
        passed: &[&str],
        gateway: Option<&Gateway>,
        report: &Report,
    ) -> Outgoing {
        let check = |name: &str, place: &Place| {
            let Some(gateway) = gateway else { return };
            let is_credential = name.eq_ignore_ascii_case(gateway.credential_header.as_str());
            if HeaderName::from_str(name).is_err() {
                report.problem(place, format!("must name an HTTP header, not {name:?}"));
            } else if is_credential || is_reserved(name) {
                report.problem(
                    place,
                    format!("must not name `{name}`: oncegate-events sets it, or leaves it out"),
                );
            }
        };
        let pass_headers = match self.passed.given() {
            Some(list) => {
                list.value.items.iter().for_each(|name| check(name, &list.place));
                list.value.items
            }
            None => passed.iter().map(|name| (*name).to_owned()).collect(),
        };
        let added = self.added.value().map(|named| named.0).unwrap_or_default();
        let headers = added.into_iter().filter_map(|(name, place, value)| {
            check(&name, &place);
            Some((name, value?))
        });
        Outgoing {
            consumer,
            content_type,
            pass_headers,
            headers: headers.collect(),
            is_cloudevents: false,
        }
    }
}

/// The fields of an event that a job's templates name.
pub(super) fn named_fields<'a>(
    destination_templates: Vec<&'a Template>,
    outgoing: &'a Outgoing,
) -> impl Iterator<Item = &'a EventField> {
    let headers = outgoing.headers.iter().map(|(_, value)| value);
    destination_templates.into_iter().chain(headers).flat_map(Template::fields)
}
