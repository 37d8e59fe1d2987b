//! Reads a SOAP envelope in one pass: its WS-Addressing headers, its fault code, and a canonical form of its
//! Body.
//!
//! The *canonical form* goes into the fingerprint, so that a retry matches even if its XML is serialised
//! differently. It has namespaces in place of prefixes, sorted attributes and unescaped text. It has no
//! comments, no white space between elements, and no `wsu:Id`, which a WS-Security signer generates for each
//! attempt. The function `write` describes its format.

use std::ops::Range;

use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::{BytesRef, BytesStart, Event};
use quick_xml::name::{NamespaceResolver, QName, ResolveResult};
use quick_xml::{NsReader, XmlVersion};

pub(crate) const SOAP_1_1: &str = "http://schemas.xmlsoap.org/soap/envelope/";
pub(crate) const SOAP_1_2: &str = "http://www.w3.org/2003/05/soap-envelope";

/// WS-Addressing 1.0, and the submission of 2004 that older services use.
const ADDRESSING: [&str; 2] =
    ["http://www.w3.org/2005/08/addressing", "http://schemas.xmlsoap.org/ws/2004/08/addressing"];
const SECURITY_UTILITY: &str =
    "http://docs.oasis-open.org/wss/2004/01/oasis-200401-wss-wssecurity-utility-1.0.xsd";

const DEPTH_MAX: usize = 256;
const ATTRIBUTES_MAX: usize = 256;
/// Together with `quick_xml`'s limit of 128 namespace bindings, these two limits bound the work for one name.
/// The canonical form also needs the index of a namespace to fit in one byte.
const NAMESPACES_MAX: usize = 256;
const NAMESPACE_BYTES_MAX: usize = 2048;

const MALFORMED: &str = "The body is not well-formed XML.";
const NOT_SOAP: &str = "The body must be one SOAP 1.1 or 1.2 Envelope with one Body.";
const NOT_UTF_8: &str = "The envelope must be encoded in UTF-8.";

/// Why an envelope cannot be read, as a message for the client.
pub(crate) type Unreadable = &'static str;

/// A namespace and a local name.
pub(crate) type Name = (String, String);

/// An element without children.
#[derive(Debug)]
pub(crate) struct Leaf {
    /// The element's text, without white space around it.
    pub(crate) text: String,
    /// The offsets of the whole element, and of what is between its tags.
    pub(crate) outer: Range<usize>,
    pub(crate) inner: Range<usize>,
}

#[derive(Debug, Default)]
pub(crate) struct Envelope {
    /// [`SOAP_1_1`] or [`SOAP_1_2`].
    pub(crate) version: Option<&'static str>,
    /// The namespace of the `MessageID`.
    pub(crate) addressing: Option<&'static str>,
    pub(crate) message_ids: Vec<Leaf>,
    pub(crate) actions: Vec<Leaf>,
    pub(crate) relates_to: Vec<Leaf>,
    /// The elements with the name that the configuration gives for the key.
    pub(crate) keys: Vec<Leaf>,
    pub(crate) is_fault: bool,
    /// The code of a fault, followed by its subcodes.
    pub(crate) fault_codes: Vec<Name>,
    /// The canonical form of the Body.
    pub(crate) body: Vec<u8>,
    /// Set if reading stopped at an error. The other fields then have what was read before it, because a
    /// refusal needs the version and the `MessageID`.
    pub(crate) error: Option<Unreadable>,
}

/// What an element is to this plugin.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Envelope,
    Header,
    Body,
    MessageId,
    Action,
    RelatesTo,
    Fault,
    /// SOAP 1.2's `Code` or `Subcode`.
    CodeHolder,
    /// The element whose text is a fault code: SOAP 1.1's `faultcode`, or SOAP 1.2's `Value`.
    Code,
    Other,
}

/// An element whose start tag has been read, but not yet its end tag.
struct Open {
    role: Role,
    is_key: bool,
    is_in_body: bool,
    has_children: bool,
    start_tag: Range<usize>,
}

struct Reader<'a> {
    envelope: Envelope,
    key: Option<&'a Name>,
    /// The elements around the current position, beginning with the Envelope.
    open: Vec<Open>,
    /// The text since the last tag.
    text: String,
    /// The namespaces that the Body has used so far. The canonical form has each one in full only once, and
    /// then refers to it by its index here.
    namespaces: Vec<String>,
    has_body: bool,
    /// Whether to stop at the first child of the Body, unless that is a fault.
    stops_early: bool,
}

impl Envelope {
    /// `key` names an element, at any depth, whose text is wanted.
    pub(crate) fn read(bytes: &[u8], key: Option<&Name>) -> Self {
        Self::read_with(bytes, key, false)
    }

    /// Reads only the headers and a fault, so a large Body costs little.
    pub(crate) fn read_start(bytes: &[u8]) -> Self {
        Self::read_with(bytes, None, true)
    }

    fn read_with(bytes: &[u8], key: Option<&Name>, stops_early: bool) -> Self {
        let mut reader = Reader {
            envelope: Self::default(),
            key,
            open: Vec::new(),
            text: String::new(),
            namespaces: Vec::new(),
            has_body: false,
            stops_early,
        };
        let error = reader.read(bytes).err();
        Self { error, ..reader.envelope }
    }
}

pub(crate) fn is_utf_8(charset: &str) -> bool {
    ["utf-8", "utf8", "us-ascii"].iter().any(|name| name.eq_ignore_ascii_case(charset))
}

impl Reader<'_> {
    fn read(&mut self, bytes: &[u8]) -> Result<(), Unreadable> {
        let text = str::from_utf8(bytes).map_err(|_| NOT_UTF_8)?.trim_start_matches('\u{feff}');
        // The length of the byte order mark. Ranges must refer to `bytes`, which includes it.
        let offset = bytes.len() - text.len();
        let mut xml = NsReader::from_str(text);
        // `<a/>` is then reported like `<a></a>`, so `Event::Empty` never occurs.
        xml.config_mut().expand_empty_elements = true;
        loop {
            // Index 0 is the Envelope, 1 the Header or the Body, and 2 a child of that.
            let is_in_content = self.open.get(2).is_some_and(|open| open.is_in_body);
            if self.stops_early && is_in_content && !self.envelope.is_fault {
                return Ok(());
            }
            let start = offset + xml.buffer_position() as usize;
            let event = xml.read_event().map_err(|_| MALFORMED)?;
            let tag = start..offset + xml.buffer_position() as usize;
            match event {
                Event::Start(element) => self.start(&element, tag, xml.resolver())?,
                Event::End(_) => self.end(tag, xml.resolver())?,
                Event::Text(text) => self.text.push_str(&text.xml10_content()),
                Event::CData(text) => self.text.push_str(&text.xml10_content()),
                Event::GeneralRef(reference) => self.push_reference(&reference).ok_or(MALFORMED)?,
                Event::Decl(declaration) => match declaration.encoding() {
                    Some(Ok(name)) if is_utf_8(&name) => {}
                    Some(_) => return Err(NOT_UTF_8),
                    None => {}
                },
                Event::DocType(_) => return Err("A SOAP envelope must not have a DTD."),
                Event::Comment(_) | Event::PI(_) | Event::Empty(_) => {}
                Event::Eof if !self.open.is_empty() || !is_blank(&self.text) => {
                    return Err(MALFORMED);
                }
                Event::Eof => return self.has_body.then_some(()).ok_or(NOT_SOAP),
            }
        }
    }

    /// Appends the character that a reference such as `&#233;` or `&amp;` stands for. `None` if it is invalid.
    fn push_reference(&mut self, reference: &BytesRef<'_>) -> Option<()> {
        match reference.resolve_char_ref().ok()? {
            Some(character) => self.text.push(character),
            None => self.text.push_str(resolve_xml_entity(reference)?),
        }
        Some(())
    }

    /// Handles a start tag.
    fn start(
        &mut self,
        element: &BytesStart<'_>,
        start_tag: Range<usize>,
        resolver: &NamespaceResolver,
    ) -> Result<(), Unreadable> {
        if self.open.len() == DEPTH_MAX {
            return Err("Elements may be nested at most 256 levels deep.");
        }
        let (namespace, local) = resolver.resolve_element(element.name());
        let (namespace, local) = (bound(namespace)?, local.into_inner());
        let role = self.role_of(namespace, local)?;
        let is_in_body = role == Role::Body || self.open.last().is_some_and(|open| open.is_in_body);
        if let Some(parent) = self.open.last_mut() {
            parent.has_children = true;
        }
        if is_in_body {
            // Text before a child element, as in `<a>text<b/></a>`.
            if role != Role::Body && !is_blank(&self.text) {
                write(&mut self.envelope.body, b'"', &self.text);
            }
            self.write_name(b'<', namespace, local)?;
            self.write_attributes(element, resolver)?;
        }
        self.text.clear();
        let is_key = self.key.is_some_and(|key| key.0 == namespace && key.1 == local);
        self.open.push(Open { role, is_key, is_in_body, has_children: false, start_tag });
        Ok(())
    }

    /// The role of an element that starts now, from its name and its parent's role. This also records the SOAP
    /// version, the WS-Addressing namespace, and whether there is a Body and a fault.
    fn role_of(&mut self, namespace: &str, local: &str) -> Result<Role, Unreadable> {
        let envelope = &mut self.envelope;
        // A root element. It must be a SOAP Envelope, with no other element or text before it.
        let Some(parent) = self.open.last() else {
            let version = [SOAP_1_1, SOAP_1_2].into_iter().find(|known| *known == namespace);
            let is_first = envelope.version.is_none() && is_blank(&self.text);
            envelope.version = Some(version.filter(|_| is_first).ok_or(NOT_SOAP)?);
            return (local == "Envelope").then_some(Role::Envelope).ok_or(NOT_SOAP);
        };
        let is_soap = envelope.version == Some(namespace);
        let addressing = || ADDRESSING.into_iter().find(|known| *known == namespace);
        Ok(match (parent.role, local) {
            (Role::Envelope, "Header") if is_soap => Role::Header,
            (Role::Envelope, "Body") if is_soap && !self.has_body => {
                self.has_body = true;
                Role::Body
            }
            // A lenient server might mistake any other child for the Body.
            (Role::Envelope, _) => return Err(NOT_SOAP),
            (Role::Header, "MessageID") if addressing().is_some() => {
                envelope.addressing = addressing();
                Role::MessageId
            }
            (Role::Header, "Action") if addressing().is_some() => Role::Action,
            (Role::Header, "RelatesTo") if addressing().is_some() => Role::RelatesTo,
            (Role::Body, "Fault") if is_soap => {
                envelope.is_fault = true;
                Role::Fault
            }
            (Role::Fault, "Code") | (Role::CodeHolder, "Subcode") => Role::CodeHolder,
            (Role::Fault, "faultcode") | (Role::CodeHolder, "Value") => Role::Code,
            _ => Role::Other,
        })
    }

    /// Handles an end tag, whose offsets are `tag`.
    fn end(&mut self, tag: Range<usize>, resolver: &NamespaceResolver) -> Result<(), Unreadable> {
        let open = self.open.pop().ok_or(MALFORMED)?;
        let (envelope, text) = (&mut self.envelope, self.text.trim_ascii());
        if open.is_in_body {
            // White space after the last child is only indentation. In an element without children it is
            // content.
            let is_layout = open.has_children && text.is_empty();
            write(&mut envelope.body, b'>', if is_layout { "" } else { &self.text });
        }
        if open.has_children && (open.is_key || open.role == Role::MessageId) {
            return Err("The element with the key or the MessageID must contain only text.");
        }
        let leaf = || Leaf {
            text: text.into(),
            outer: open.start_tag.start..tag.end,
            inner: open.start_tag.end..tag.start,
        };
        if open.is_key {
            envelope.keys.push(leaf());
        }
        match open.role {
            Role::MessageId => envelope.message_ids.push(leaf()),
            Role::Action => envelope.actions.push(leaf()),
            Role::RelatesTo => envelope.relates_to.push(leaf()),
            Role::Code => {
                // A fault code is a qualified name such as `soap:Client`. An undeclared prefix counts as none.
                let (namespace, local) = resolver.resolve_element(QName(text));
                let namespace = bound(namespace).unwrap_or_default();
                envelope.fault_codes.push((namespace.into(), local.into_inner().into()));
            }
            Role::Envelope
            | Role::Header
            | Role::Body
            | Role::Fault
            | Role::CodeHolder
            | Role::Other => {}
        }
        self.text.clear();
        Ok(())
    }

    /// Appends the name of an element or attribute to the canonical form: its local name, and then one byte
    /// with the index of its namespace. A namespace that is new is written in full before that.
    fn write_name(&mut self, kind: u8, namespace: &str, local: &str) -> Result<(), Unreadable> {
        let known_index = self.namespaces.iter().position(|known| known == namespace);
        if known_index.is_none() {
            if self.namespaces.len() == NAMESPACES_MAX {
                return Err("The Body may use at most 256 namespaces.");
            }
            self.namespaces.push(namespace.into());
            write(&mut self.envelope.body, b':', namespace);
        }
        write(&mut self.envelope.body, kind, local);
        self.envelope.body.push(known_index.unwrap_or(self.namespaces.len() - 1) as u8);
        Ok(())
    }

    /// Appends the attributes to the canonical form, sorted, and without `xmlns` declarations and `wsu:Id`.
    fn write_attributes(
        &mut self,
        element: &BytesStart<'_>,
        resolver: &NamespaceResolver,
    ) -> Result<(), Unreadable> {
        let mut attributes = Vec::new();
        for (index, attribute) in element.attributes().enumerate() {
            if index == ATTRIBUTES_MAX {
                return Err("An element may have at most 256 attributes.");
            }
            let attribute = attribute.map_err(|_| MALFORMED)?;
            if attribute.key.as_namespace_binding().is_some() {
                continue;
            }
            let (namespace, local) = resolver.resolve_attribute(attribute.key);
            let name = (bound(namespace)?, local.into_inner());
            let value = attribute.normalized_value(XmlVersion::Implicit1_0);
            if name != (SECURITY_UTILITY, "Id") {
                attributes.push((name, value.map_err(|_| MALFORMED)?));
            }
        }
        attributes.sort_unstable();
        for ((namespace, local), value) in attributes {
            self.write_name(b'@', namespace, local)?;
            write(&mut self.envelope.body, b'=', &value);
        }
        Ok(())
    }
}

/// The namespace that a name's prefix is bound to, or `""` for a name without a namespace.
fn bound(namespace: ResolveResult<'_>) -> Result<&str, Unreadable> {
    match namespace {
        ResolveResult::Bound(name) if name.0.len() <= NAMESPACE_BYTES_MAX => Ok(name.0),
        ResolveResult::Bound(_) => Err("The name of a namespace may have at most 2048 bytes."),
        ResolveResult::Unbound => Ok(""),
        ResolveResult::Unknown(_) => Err("The envelope uses a prefix that it does not declare."),
    }
}

fn is_blank(text: &str) -> bool {
    text.trim_ascii().is_empty()
}

/// Appends one item of the canonical form: the byte `kind`, the text, and the terminator 0xff, which never
/// occurs in UTF-8. The kinds are:
///
/// - `<`: the name of an element;
/// - `@` and `=`: the name and the value of an attribute;
/// - `:`: a namespace, at its first use;
/// - `"`: text before a child element;
/// - `>`: the end of an element, with the text before its end tag.
fn write(out: &mut Vec<u8>, kind: u8, text: &str) {
    out.push(kind);
    out.extend_from_slice(text.as_bytes());
    out.push(0xff);
}

#[cfg(test)]
mod tests;
