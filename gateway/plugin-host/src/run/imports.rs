//! The host functions that a plugin (the WebAssembly *guest*) may import, and the check that it imports nothing
//! else. With them, a plugin reads the request and the upstream's response, uses tools such as hashing, and logs.
//!
//! Every function counts its call, takes time proportional to its input, and returns copies. No
//! guest pointers occur here: the component model lifts and checks every value first.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use hmac::Mac;
use http::HeaderMap;
use oncegate_core::hex;
use regex::{Regex, RegexBuilder};
use sha2::{Digest, Sha256};
use wasmtime::component::Component;
use wasmtime::{Engine, ResourceLimiter};

use crate::base::bindings::oncegate::plugin::body::BodyError;
use crate::base::bindings::oncegate::plugin::{
    answer, body, log, protocol_types, request, tools, types,
};
use crate::base::error::{Abort, LoadError};
use crate::base::limits::Limits;
use crate::base::manifest::Needs;
use crate::base::source::Wasi;
use crate::body::canonical::{Flaw, Json, JsonError, Pointer, Text};
use crate::messages::cut_read::{Message, Missed};
use crate::messages::guest_log::GuestLog;
use crate::messages::warnings::Warning;
use crate::parts::hmac_with;
use crate::request::{BodyCache, Content, Request, Response};
use crate::run::environment::Environment;
use crate::run::frozen::{self, FrozenWasi};
use crate::run::time_limit::{TimeLimit, thread_cpu_time};

/// Bytes that a guest gets from one `read` or one JSON value.
const READ_BYTES_MAX: usize = 64 * 1024;
/// The time for a JSON lookup in a large body is *excused*, which means that it does not count against the guest's
/// time limit. That holds only for pointers up to this length, because a guest could otherwise run for long.
const EXCUSED_POINTER_BYTES_MAX: usize = 256;
/// JSON text that a guest may hand over.
const JSON_BYTES_MAX: usize = 1024 * 1024;
/// This and the next two limits bound a regular expression's match. It takes time up to the product of the sizes of
/// pattern and text, and cannot be interrupted.
const PATTERN_BYTES_MAX: usize = 1024;
const PATTERN_COMPILED_BYTES_MAX: usize = 64 * 1024;
const TEXT_BYTES_MAX: usize = 8 * 1024;

/// The host's data for one instance.
pub(crate) struct HostState {
    pub(crate) environment: Arc<Environment>,
    /// The limits of the current call.
    pub(crate) limits: Limits,
    pub(crate) memory: MemoryLimiter,
    pub(crate) time_limit: TimeLimit,
    /// The request of the current call.
    request: Option<Arc<Request>>,
    needs: Needs,
    /// The upstream response of the current call.
    response: Option<Arc<Response>>,
    /// Whether the current call is to an export of a protocol plugin. Those read JSON with `json_by_outline`.
    is_protocol_call: bool,
    /// Only with `wasi = "frozen"`. Boxed, because most instances have none.
    frozen: Option<Box<FrozenWasi>>,
    /// How many more host functions the guest may call.
    calls_left: u32,
    /// The bytes of the request's body that the guest has asked for and not received (see `cut_read`).
    missed_of_request: Missed,
    /// The same for the response's body.
    missed_of_response: Missed,
    log: GuestLog,
}

impl HostState {
    pub(crate) fn new(environment: Arc<Environment>, limits: &Limits) -> Self {
        let frozen =
            environment.frozen_time.map(|frozen_time| Box::new(FrozenWasi::new(frozen_time)));
        Self {
            environment,
            limits: limits.clone(),
            memory: MemoryLimiter {
                bytes: 0,
                has_grown: false,
                max: limits.memory_bytes,
                elements: 0,
                elements_max: limits.table_elements,
                denied: false,
            },
            time_limit: TimeLimit::start(limits),
            request: None,
            needs: Needs::default(),
            response: None,
            is_protocol_call: false,
            frozen,
            calls_left: limits.host_calls,
            missed_of_request: Missed::default(),
            missed_of_response: Missed::default(),
            log: GuestLog::default(),
        }
    }

    /// Lets the guest read this request, as far as its manifest declares.
    pub(crate) fn bind_request(&mut self, request: Arc<Request>, needs: Needs) {
        self.request = Some(request);
        self.needs = needs;
    }

    /// Resets the host's side for the next call. The guest keeps its memory.
    pub(crate) fn renew(&mut self, limits: &Limits) {
        self.limits = limits.clone();
        self.time_limit = TimeLimit::start(limits);
        self.unbind();
        self.calls_left = limits.host_calls;
        self.log = GuestLog::default();
        self.memory.denied = false;
    }

    /// Lets the guest read this upstream response.
    pub(crate) fn bind_response(&mut self, response: Arc<Response>) {
        self.response = Some(response);
    }

    /// Lets an export of the world `protocol` read this request and this message.
    pub(crate) fn bind_protocol(
        &mut self,
        request: Arc<Request>,
        needs: Needs,
        response: Option<Arc<Response>>,
    ) {
        self.bind_request(request, needs);
        self.response = response;
        self.is_protocol_call = true;
    }

    /// Drops the request and the response of a call.
    fn unbind(&mut self) {
        self.log.end(&self.environment.name, self.request.as_deref());
        if let Some(request) = self.request.take() {
            request.cache.trim_outline();
        }
        self.response = None;
        self.is_protocol_call = false;
    }

    /// Ends a call, and warns if the guest has read only the beginning of a body. There is no warning for a call
    /// that was stopped (`has_returned` is false), because it might have read the rest later.
    pub(crate) fn end_call(&mut self, has_returned: bool) {
        let missed = [self.missed_of_request.end(), self.missed_of_response.end()];
        for (message, is_missed) in Message::ALL.into_iter().zip(missed) {
            if is_missed && has_returned {
                self.add_warning(Warning::CutRead(message));
            }
        }
        self.unbind();
    }

    pub(crate) fn frozen(&mut self) -> Result<&mut FrozenWasi, Abort> {
        self.frozen.as_deref_mut().ok_or(Abort::UnsupportedWasi)
    }

    /// Logs a line that the guest printed. Most languages print a traceback this way.
    pub(crate) fn log_output(&mut self, line: &str) {
        self.log.write_output(&self.environment.name, self.request.as_deref(), line);
    }

    /// The guest's last error message, which may explain a trap.
    pub(crate) fn last_error(&self) -> &str {
        self.log.last_error()
    }

    fn add_warning(&self, warning: Warning) {
        self.environment.warnings.add(&self.environment.name, warning);
    }

    /// Counts a call of a host function, and aborts the guest if it exceeds the limit.
    pub(crate) fn count_call(&mut self) -> Result<(), Abort> {
        self.calls_left = self.calls_left.checked_sub(1).ok_or(Abort::TooManyHostCalls)?;
        Ok(())
    }

    fn request(&mut self) -> Result<&Request, Abort> {
        self.count_call()?;
        self.request.as_deref().ok_or(Abort::WrongPhase)
    }

    /// The request, if the guest may read its body. The outer error aborts the guest, and the inner one is returned
    /// to it.
    fn body(&mut self) -> Result<Result<&Request, BodyError>, Abort> {
        self.body_if(|_| true)
    }

    /// As [`Self::body`], for the fields of a form. With a media type other than `form-data` and
    /// `x-www-form-urlencoded`, there are no fields whatever the body is, so the body does not count as read.
    fn form_body(&mut self) -> Result<Result<&Request, BodyError>, Abort> {
        let is_form = |media: &str| media.to_ascii_lowercase().contains("form-");
        self.body_if(|request| request.content_type().is_some_and(is_form))
    }

    /// As `body`. `depends_on_body` says whether the result of the guest's call depends on the body. If it does,
    /// the body is marked as read (see `Request::body_was_read`).
    fn body_if(
        &mut self,
        depends_on_body: impl FnOnce(&Request) -> bool,
    ) -> Result<Result<&Request, BodyError>, Abort> {
        if !self.needs.body && self.request.is_some() {
            self.add_warning(Warning::BodyNotDeclared);
        }
        let declared = self.needs.body;
        let request = self.request()?;
        if declared && depends_on_body(request) {
            request.cache.was_read.store(true, std::sync::atomic::Ordering::Relaxed);
        }
        Ok(match request.cache.content {
            _ if !declared => Err(BodyError::NotBuffered),
            Content::Body | Content::Message => Ok(request),
            Content::NoMessage => Err(BodyError::NotForm),
        })
    }

    /// Warns of an invalid pointer. Plugins tend to report that error as an invalid body.
    fn check_pointer(&self, pointer: &str) {
        if Pointer::parse(pointer).is_none() {
            self.add_warning(Warning::BadPointer(pointer.to_owned()));
        }
    }

    fn response(&mut self) -> Result<&Response, Abort> {
        self.count_call()?;
        self.response.as_deref().ok_or(Abort::WrongPhase)
    }

    /// The response and its body, unless the body was too large to buffer.
    fn response_with_body(&mut self) -> Result<Result<(&Response, &[u8]), BodyError>, Abort> {
        let response = self.response()?;
        Ok(response.body.as_deref().map(|body| (response, body)).ok_or(BodyError::NotBuffered))
    }
}

impl Drop for HostState {
    fn drop(&mut self) {
        if let Some(line) = self.frozen.as_deref_mut().and_then(FrozenWasi::end_line) {
            self.log_output(&line);
        }
    }
}

/// Limits the total size of an instance's memories and tables. To wasmtime, the garbage-collected
/// heap is one more memory. The limiter remembers a denial, because the trap that follows does not
/// name the cause.
pub(crate) struct MemoryLimiter {
    pub(crate) bytes: usize,
    /// Whether a memory has grown beyond its initial size.
    pub(crate) has_grown: bool,
    max: usize,
    /// Elements of all tables.
    elements: usize,
    elements_max: usize,
    pub(crate) denied: bool,
}

impl ResourceLimiter for MemoryLimiter {
    fn memory_growing(
        &mut self,
        current: usize,
        desired: usize,
        _maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        let bytes = self.bytes.saturating_add(desired.saturating_sub(current));
        if bytes > self.max {
            self.denied = true;
            return Ok(false);
        }
        self.bytes = bytes;
        self.has_grown |= current > 0;
        Ok(true)
    }

    fn table_growing(
        &mut self,
        current: usize,
        desired: usize,
        _maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        let elements = self.elements.saturating_add(desired.saturating_sub(current));
        if elements > self.elements_max {
            self.denied = true;
            return Ok(false);
        }
        self.elements = elements;
        Ok(true)
    }
}

impl types::Host for HostState {}

impl protocol_types::Host for HostState {}

impl request::Host for HostState {
    fn method(&mut self) -> wasmtime::Result<String> {
        Ok(self.request()?.method.clone())
    }

    fn route(&mut self) -> wasmtime::Result<String> {
        Ok(self.request()?.route.clone())
    }

    fn scheme(&mut self) -> wasmtime::Result<String> {
        Ok(self.request()?.scheme.clone())
    }

    fn authority(&mut self) -> wasmtime::Result<String> {
        Ok(self.request()?.authority.clone())
    }

    fn path(&mut self) -> wasmtime::Result<String> {
        Ok(self.request()?.path.clone())
    }

    fn path_param(&mut self, name: String) -> wasmtime::Result<Option<String>> {
        Ok(self.request()?.path_param(&name).map(Into::into))
    }

    fn query(&mut self) -> wasmtime::Result<Option<String>> {
        Ok(self.request()?.query.clone())
    }

    fn query_param(&mut self, name: String) -> wasmtime::Result<Vec<String>> {
        let values = self.request()?.query_param(&name);
        Ok(values.iter().map(|value| String::from_utf8_lossy(value).into_owned()).collect())
    }

    fn header_names(&mut self) -> wasmtime::Result<Vec<String>> {
        Ok(names(&self.request()?.headers))
    }

    fn header(&mut self, name: String) -> wasmtime::Result<Option<String>> {
        Ok(first_line(&self.request()?.headers, &name))
    }

    fn header_values(&mut self, name: String) -> wasmtime::Result<Vec<Vec<u8>>> {
        Ok(lines(&self.request()?.headers, &name))
    }

    fn principal(&mut self) -> wasmtime::Result<Option<String>> {
        let declared = self.needs.principal;
        let principal = self.request()?.principal.clone();
        // Returning `None` would silently give all callers one key.
        if declared { Ok(principal) } else { Err(Abort::NotDeclared.into()) }
    }
}

fn names(headers: &HeaderMap) -> Vec<String> {
    let mut names: Vec<String> = headers.keys().map(|name| name.as_str().into()).collect();
    names.sort_unstable();
    names
}

fn first_line(headers: &HeaderMap, name: &str) -> Option<String> {
    std::str::from_utf8(headers.get(name)?.as_bytes()).ok().map(Into::into)
}

fn lines(headers: &HeaderMap, name: &str) -> Vec<Vec<u8>> {
    headers.get_all(name).iter().map(|line| line.as_bytes().to_vec()).collect()
}

impl body::Host for HostState {
    fn size(&mut self) -> wasmtime::Result<Result<u64, BodyError>> {
        Ok(self.body()?.map(|request| request.body.len() as u64))
    }

    fn content_type(&mut self) -> wasmtime::Result<Option<String>> {
        Ok(self.request()?.content_type().map(Into::into))
    }

    fn sha256(&mut self) -> wasmtime::Result<Result<Vec<u8>, BodyError>> {
        Ok(self.body()?.map(|request| request.cache.sha256(&request.body).to_vec()))
    }

    fn read_all(&mut self) -> wasmtime::Result<Result<Vec<u8>, BodyError>> {
        self.missed_of_request = Missed::default();
        Ok(self.body()?.map(|request| request.body.to_vec()))
    }

    fn read(&mut self, offset: u64, len: u32) -> wasmtime::Result<Result<Vec<u8>, BodyError>> {
        let body = self.body()?.map(|request| request.body.clone());
        Ok(body.map(|body| read_piece(&body, offset, len, &mut self.missed_of_request)))
    }

    fn json(&mut self, pointer: String) -> wasmtime::Result<Result<Option<String>, BodyError>> {
        self.check_pointer(&pointer);
        let is_protocol_call = self.is_protocol_call;
        let mut excused = Duration::ZERO;
        let value = self.body()?.and_then(|request| match is_protocol_call {
            true => json_by_outline(&request.cache, &request.body, &pointer),
            false => json_at(&request.cache, &request.body, &pointer, &mut excused),
        });
        self.time_limit.excuse(excused);
        Ok(value)
    }

    fn json_sha256(&mut self) -> wasmtime::Result<Result<Vec<u8>, BodyError>> {
        Ok(self.body()?.and_then(|request| {
            let mut hash = Sha256::new();
            request.cache.strict_json(&request.body)?.root().write(&mut |piece| hash.update(piece));
            Ok(hash.finalize().to_vec())
        }))
    }

    fn form_names(&mut self) -> wasmtime::Result<Result<Vec<String>, BodyError>> {
        Ok(self.form_body()?.and_then(|request| {
            let mut names = BTreeSet::new();
            let mut bytes_left = READ_BYTES_MAX;
            for field in request.form().ok_or(BodyError::NotForm)?.fields() {
                let name = field.name(READ_BYTES_MAX).ok_or(BodyError::TooLarge)?;
                if !names.contains(&name) {
                    bytes_left = bytes_left.checked_sub(name.len()).ok_or(BodyError::TooLarge)?;
                    names.insert(name);
                }
            }
            Ok(names.into_iter().map(String::from).collect())
        }))
    }

    fn form_field(&mut self, name: String) -> wasmtime::Result<Result<Vec<Vec<u8>>, BodyError>> {
        Ok(self.form_body()?.and_then(|request| {
            let mut values = Vec::new();
            let mut bytes_left = READ_BYTES_MAX;
            let fields = request.form().ok_or(BodyError::NotForm)?.fields();
            for field in fields.filter(|field| field.is_named(&name)) {
                let value = field.value();
                if value.len() > bytes_left {
                    return Err(BodyError::TooLarge);
                }
                bytes_left -= value.len();
                values.push(value.into_owned());
            }
            Ok(values)
        }))
    }
}

impl answer::Host for HostState {
    fn status(&mut self) -> wasmtime::Result<u16> {
        Ok(self.response()?.status)
    }

    fn header_names(&mut self) -> wasmtime::Result<Vec<String>> {
        Ok(names(&self.response()?.headers))
    }

    fn header(&mut self, name: String) -> wasmtime::Result<Option<String>> {
        Ok(first_line(&self.response()?.headers, &name))
    }

    fn header_values(&mut self, name: String) -> wasmtime::Result<Vec<Vec<u8>>> {
        Ok(lines(&self.response()?.headers, &name))
    }

    fn size(&mut self) -> wasmtime::Result<Result<u64, BodyError>> {
        Ok(self.response_with_body()?.map(|(_, body)| body.len() as u64))
    }

    fn sha256(&mut self) -> wasmtime::Result<Result<Vec<u8>, BodyError>> {
        Ok(self.response_with_body()?.map(|(response, body)| response.cache.sha256(body).to_vec()))
    }

    fn read_all(&mut self) -> wasmtime::Result<Result<Vec<u8>, BodyError>> {
        self.missed_of_response = Missed::default();
        Ok(self.response_with_body()?.map(|(_, body)| body.to_vec()))
    }

    fn read(&mut self, offset: u64, len: u32) -> wasmtime::Result<Result<Vec<u8>, BodyError>> {
        let body = self.response()?.body.clone().ok_or(BodyError::NotBuffered);
        Ok(body.map(|body| read_piece(&body, offset, len, &mut self.missed_of_response)))
    }

    fn json(&mut self, pointer: String) -> wasmtime::Result<Result<Option<String>, BodyError>> {
        self.check_pointer(&pointer);
        let is_protocol_call = self.is_protocol_call;
        let mut excused = Duration::ZERO;
        let value =
            self.response_with_body()?.and_then(|(response, body)| match is_protocol_call {
                true => json_by_outline(&response.cache, body, &pointer),
                false => json_at(&response.cache, body, &pointer, &mut excused),
            });
        self.time_limit.excuse(excused);
        Ok(value)
    }
}

/// The value at `pointer` as canonical text. Flaws elsewhere in the body do not matter.
///
/// `excused` gets the CPU time for parsing and indexing a large body. Each is done only once, and must not
/// make the guest time out.
fn json_at(
    cache: &BodyCache,
    body: &[u8],
    pointer: &str,
    excused: &mut Duration,
) -> Result<Option<String>, BodyError> {
    let is_excused = body.len() > READ_BYTES_MAX && pointer.len() <= EXCUSED_POINTER_BYTES_MAX;
    let pointer = Pointer::parse(pointer).ok_or(BodyError::BadPointer)?;
    let began = is_excused.then(thread_cpu_time).flatten();
    let field = cache.json_field(body, pointer)?;
    let value = field.as_ref().and_then(|(json, at)| json.at(at));
    *excused = began.and_then(|began| thread_cpu_time()?.checked_sub(began)).unwrap_or_default();
    let Some(value) = value else { return Ok(None) };
    let Some(flaw) = cache.has_lenient_json().then(|| value.flaw()).flatten() else {
        return bounded_text(value).map(Some);
    };
    cache.flaw.get_or_init(|| flaw);
    Err(match flaw {
        // `too-large` tells the guest that the value exists. It can still use the value as a part of a key.
        Flaw::Unwritable | Flaw::TooDeep => BodyError::TooLarge,
        Flaw::Repeated => BodyError::DuplicateName,
        Flaw::NotJson => BodyError::NotJson,
    })
}

/// Like [`json_at`], but parses only the value itself.
fn json_by_outline(
    cache: &BodyCache,
    body: &[u8],
    pointer: &str,
) -> Result<Option<String>, BodyError> {
    let pointer = Pointer::parse(pointer).ok_or(BodyError::BadPointer)?;
    let Some(span) = cache.span(body, &pointer)? else { return Ok(None) };
    if span.len() > READ_BYTES_MAX {
        return Err(BodyError::TooLarge);
    }
    match Json::parse(&body[span]) {
        Ok(value) => bounded_text(value.root()).map(Some),
        // The value has no canonical text, for example because of half a surrogate pair. The error `not-json` would
        // wrongly tell the guest that the value does not exist.
        Err(JsonError::NotJson) => Err(BodyError::TooLarge),
        Err(error) => Err(error.into()),
    }
}

fn bounded_text(value: Text<'_>) -> Result<String, BodyError> {
    if value.length() > READ_BYTES_MAX { Err(BodyError::TooLarge) } else { Ok(value.to_text()) }
}

fn read_piece(body: &[u8], offset: u64, len: u32, missed: &mut Missed) -> Vec<u8> {
    let piece = slice(body, offset, len);
    missed.note(offset, len.into(), piece.len(), body.len());
    piece.to_vec()
}

/// Up to `len` bytes from `offset`, and at most [`READ_BYTES_MAX`].
fn slice(bytes: &[u8], offset: u64, len: u32) -> &[u8] {
    let start = usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
    let rest = &bytes[start..];
    &rest[..rest.len().min(len as usize).min(READ_BYTES_MAX)]
}

impl From<JsonError> for BodyError {
    fn from(error: JsonError) -> Self {
        match error {
            JsonError::NotJson => Self::NotJson,
            JsonError::DuplicateName => Self::DuplicateName,
            JsonError::TooDeep => Self::TooLarge,
        }
    }
}

impl tools::Host for HostState {
    fn sha256(&mut self, data: Vec<u8>) -> wasmtime::Result<Vec<u8>> {
        self.count_call()?;
        Ok(Sha256::digest(data).to_vec())
    }

    fn hmac_sha256(
        &mut self,
        secret: String,
        data: Vec<u8>,
    ) -> wasmtime::Result<Result<Vec<u8>, String>> {
        self.count_call()?;
        let Some(bytes) = self.environment.secrets.get(&secret) else {
            return Ok(Err(format!("there is no secret named {secret:?}")));
        };
        Ok(Ok(hmac_with(bytes).chain_update(data).finalize().into_bytes().to_vec()))
    }

    fn canonical_json(&mut self, json: String) -> wasmtime::Result<Result<String, String>> {
        self.count_call()?;
        Ok(parse_json(&json).map(|json| json.root().to_text()))
    }

    fn json_pointer(
        &mut self,
        json: String,
        pointer: String,
    ) -> wasmtime::Result<Result<Option<String>, String>> {
        self.count_call()?;
        self.check_pointer(&pointer);
        Ok(parse_json(&json).and_then(|json| {
            let pointer = Pointer::parse(&pointer)
                .ok_or_else(|| format!("{pointer:?} is not a JSON pointer"))?;
            Ok(json.at(&pointer).map(Text::to_text))
        }))
    }

    fn regex_captures(
        &mut self,
        pattern: String,
        text: String,
    ) -> wasmtime::Result<Result<Option<Vec<Option<String>>>, String>> {
        self.count_call()?;
        Ok(captures(&self.environment, &pattern, &text))
    }

    fn hex(&mut self, data: Vec<u8>) -> wasmtime::Result<String> {
        self.count_call()?;
        Ok(hex(&data))
    }
}

fn parse_json(text: &str) -> Result<Json, String> {
    if text.len() > JSON_BYTES_MAX {
        return Err(format!(
            "the text has {} bytes, but at most {JSON_BYTES_MAX} can be read",
            text.len()
        ));
    }
    Json::parse(text.as_bytes()).map_err(|error| error.to_string())
}

fn captures(
    environment: &Environment,
    pattern: &str,
    text: &str,
) -> Result<Option<Vec<Option<String>>>, String> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(format!(
            "the text has {} bytes, but at most {TEXT_BYTES_MAX} can be matched",
            text.len()
        ));
    }
    let regex = environment.patterns.get(pattern, || compile(pattern))?;
    Ok(regex
        .captures(text)
        .map(|found| found.iter().map(|group| group.map(|group| group.as_str().into())).collect()))
}

fn compile(pattern: &str) -> Result<Regex, String> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(format!("a pattern may have at most {PATTERN_BYTES_MAX} bytes"));
    }
    RegexBuilder::new(pattern)
        .size_limit(PATTERN_COMPILED_BYTES_MAX)
        .dfa_size_limit(PATTERN_COMPILED_BYTES_MAX)
        .build()
        .map_err(|error| error.to_string())
}

impl log::Host for HostState {
    fn write(&mut self, level: log::Level, message: String) -> wasmtime::Result<()> {
        // A print in a loop must not make a call fail. The time limit still applies.
        if level != log::Level::Debug {
            self.count_call()?;
        }
        self.log.write(&self.environment.name, self.request.as_deref(), level, &message);
        Ok(())
    }
}

/// Checks that a component imports only this interface, in any version 1.x, and frozen WASI if its
/// policy grants that.
pub(crate) fn check_imports(
    engine: &Engine,
    component: &Component,
    wasi: Wasi,
) -> Result<(), LoadError> {
    let is_allowed =
        |name: &str| is_plugin_interface(name) || (wasi == Wasi::Frozen && frozen::provides(name));
    match component.component_type().imports(engine).find(|(name, _)| !is_allowed(name)) {
        None => Ok(()),
        Some((name, _)) => {
            Err(LoadError::ForbiddenImport { import: name.into(), hint: hint(name) })
        }
    }
}

pub(crate) fn is_plugin_interface(import: &str) -> bool {
    import.starts_with("oncegate:plugin/")
        && import.split_once('@').is_some_and(|(_, version)| version.starts_with("1."))
}

/// Advice on how to build without this import.
pub(crate) fn hint(import: &str) -> &'static str {
    if import.starts_with("oncegate:plugin/") {
        "build it against version 1 of the interface"
    } else if frozen::provides(import) {
        "build without WASI. Rust: target wasm32-unknown-unknown; componentize-js: `-d stdio random \
         clocks http fetch-event`; componentize-qjs and componentize-py: `--stub-wasi`; other \
         toolchains: build a core module, and run `oncegate plugin componentize` on it. If that \
         is not possible, set `wasi = \"frozen\"` for the plugin (`oncegate plugin`: `--frozen-wasi`)"
    } else if import.starts_with("wasi:") {
        "even frozen WASI has only version 0.2 of cli, clocks, filesystem, io, random and sockets. \
         Build for WASI 0.2 without this interface (componentize-js: `-d http fetch-event`), or \
         build a core module, and run `oncegate plugin componentize` on it"
    } else {
        "remove this import; the gateway gives plugins only the request, the body, tools and a log"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_interface_may_be_imported() {
        for ours in ["oncegate:plugin/request@1.0.0", "oncegate:plugin/later@1.7.3"] {
            assert!(is_plugin_interface(ours), "{ours}");
        }
        for other in [
            "wasi:clocks/wall-clock@0.2.6",
            "oncegate:plugin/request@2.0.0",
            "oncegate:plugin/request",
            "oncegate:plugin/request@10.0.0",
            "oncegate:plugins/request@1.0.0",
            "env",
        ] {
            assert!(!is_plugin_interface(other), "{other}");
        }
    }

    fn state(host_calls: u32) -> HostState {
        let secrets = [("k".to_owned(), b"Jefe".to_vec())].into();
        let environment = Environment {
            time_slices: Default::default(),
            slot_waiters: Default::default(),
            name: "test".into(),
            config: "{}".into(),
            secrets: Arc::new(secrets),
            patterns: Default::default(),
            warnings: Default::default(),
            frozen_time: None,
        };
        let limits = Limits { memory_bytes: 1024, host_calls, ..Limits::default() };
        HostState::new(Arc::new(environment), &limits)
    }

    fn bound(body: &str, needs: Needs) -> HostState {
        let mut request = Request {
            method: "POST".into(),
            query: Some("a=1&a=%FF".into()),
            principal: Some("alice".into()),
            body: body.to_owned().into(),
            ..Request::default()
        };
        for (name, value) in [("x-b", &b"1"[..]), ("x-a", b"\xff"), ("x-b", b"2")] {
            let value = http::HeaderValue::from_bytes(value).expect("a header value");
            request.headers.append(name, value);
        }
        let mut state = state(100);
        state.bind_request(Arc::new(request), needs);
        state
    }

    const ALL: Needs = Needs { body: true, principal: true };

    #[track_caller]
    fn assert_aborted<T: std::fmt::Debug>(response: wasmtime::Result<T>, expected: Abort) {
        let error = response.expect_err("a stop");
        assert_eq!(error.downcast_ref::<Abort>(), Some(&expected));
    }

    #[test]
    fn there_is_no_request_before_derive() {
        assert_aborted(request::Host::method(&mut state(9)), Abort::WrongPhase);
        assert_aborted(body::Host::size(&mut state(9)), Abort::WrongPhase);
        assert!(tools::Host::hex(&mut state(9), vec![1]).is_ok());
    }

    #[test]
    fn calls_are_counted() {
        let mut state = state(2);
        for _ in 0..2 {
            tools::Host::hex(&mut state, vec![]).expect("within the limit");
        }
        assert_aborted(tools::Host::hex(&mut state, vec![]), Abort::TooManyHostCalls);
        assert_aborted(request::Host::path(&mut state), Abort::TooManyHostCalls);
    }

    #[test]
    fn an_undeclared_body_or_principal_is_not_available() {
        let mut state = bound("{}", Needs::default());
        assert_aborted(request::Host::principal(&mut state), Abort::NotDeclared);
        let refused = Some(BodyError::NotBuffered);
        assert_eq!(body::Host::size(&mut state).expect("an answer").err(), refused);
        assert_eq!(body::Host::json(&mut state, String::new()).expect("an answer").err(), refused);
    }

    #[test]
    fn the_request_is_shown_as_it_is() {
        let mut state = bound("", ALL);
        let state = &mut state;
        assert_eq!(request::Host::method(state).expect("method"), "POST");
        assert_eq!(request::Host::principal(state).expect("caller").as_deref(), Some("alice"));
        assert_eq!(request::Host::header_names(state).expect("names"), ["x-a", "x-b"]);
        let mut values = |name: &str| request::Host::header_values(state, name.into());
        assert_eq!(values("X-B").expect("lines"), [b"1", b"2"]);
        assert_eq!(values("x-a").expect("lines"), [b"\xff"]);
        assert!(values("not a name").expect("lines").is_empty());
        assert_eq!(request::Host::header(state, "x-a".into()).expect("text"), None);
        let decoded = request::Host::query_param(state, "a".into()).expect("values");
        assert_eq!(decoded, ["1", "\u{fffd}"]);
    }

    #[test]
    fn the_body_is_shown_in_pieces_and_values() {
        let mut state = bound(r#"{"b":[1.0,"x"],"a":null}"#, ALL);
        let mut json =
            |pointer: &str| body::Host::json(&mut state, pointer.into()).expect("an answer");
        assert_eq!(json("/b").expect("json").as_deref(), Some(r#"[1,"x"]"#));
        assert_eq!(json("/c").expect("json"), None);
        assert_eq!(json("c"), Err(BodyError::BadPointer));
        let whole = body::Host::json_sha256(&mut state).expect("an answer").expect("json");
        assert_eq!(whole, Sha256::digest(br#"{"a":null,"b":[1,"x"]}"#).to_vec());
        assert_eq!(
            body::Host::read(&mut state, 1, 3).expect("an answer").expect("bytes"),
            b"\"b\""
        );

        let json = |text: &str| {
            body::Host::json(&mut bound(text, ALL), String::new()).expect("an answer").err()
        };
        assert_eq!(json("x"), Some(BodyError::NotJson));
        assert_eq!(json(r#"{"a":1,"a":2}"#), Some(BodyError::DuplicateName));
        assert_eq!(json(&"[".repeat(200)), Some(BodyError::TooLarge));
        assert_eq!(json(&format!("\"{}\"", "x".repeat(READ_BYTES_MAX))), Some(BodyError::TooLarge));
    }

    #[test]
    fn tools_return_a_result_or_an_error_message() {
        let mut state = state(100);
        let state = &mut state;
        let mut hmac = |secret: &str| {
            let data = b"what do ya want for nothing?".to_vec();
            tools::Host::hmac_sha256(state, secret.into(), data).expect("an answer")
        };
        // RFC 4231, test case 2.
        let expected = "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843";
        assert_eq!(hex(&hmac("k").expect("a digest")), expected);
        assert!(hmac("other").is_err());
        let canonical = tools::Host::canonical_json(state, "{\"b\":1e0, \"a\":2}".into());
        assert_eq!(canonical.expect("an answer").as_deref(), Ok(r#"{"a":2,"b":1}"#));
        let value = tools::Host::json_pointer(state, "[1]".into(), "/0".into());
        assert_eq!(value.expect("an answer"), Ok(Some("1".into())));
        assert!(parse_json(&" ".repeat(JSON_BYTES_MAX + 1)).is_err());
    }

    #[test]
    fn patterns_are_matched_within_limits() {
        let state = state(100);
        let captures = |pattern: &str, text: &str| captures(&state.environment, pattern, text);
        let groups = captures("(a)|(b)", "xb").expect("valid").expect("a match");
        assert_eq!(groups, [Some("b".to_owned()), None, Some("b".to_owned())]);
        assert_eq!(captures("^a$", "b"), Ok(None));
        assert!(captures("(", "").is_err());
        assert!(captures(r"(a)\1", "").is_err(), "no back-references");
        assert!(captures(&"a".repeat(PATTERN_BYTES_MAX + 1), "").is_err());
        assert!(captures("((a{100}){100}){100}", "").is_err());
        assert!(captures("a", &"a".repeat(TEXT_BYTES_MAX + 1)).is_err());
        // More patterns than are kept: the same responses.
        for round in 0..2 {
            for number in 0..200 {
                let found = captures(&format!("^{number}$"), &number.to_string());
                assert!(matches!(found, Ok(Some(_))), "{round} {number}");
            }
        }
    }

    #[test]
    fn reads_stay_inside_the_body() {
        let bytes = vec![7; READ_BYTES_MAX + 10];
        let len = |offset, len| slice(&bytes, offset, len).len();
        assert_eq!(len(0, 5), 5);
        assert_eq!(len(0, u32::MAX), READ_BYTES_MAX);
        assert_eq!(len(READ_BYTES_MAX as u64 + 5, 100), 5);
        assert_eq!(len(u64::MAX, 1), 0);
    }

    #[test]
    fn memory_is_counted_over_all_memories() {
        let mut memory = MemoryLimiter {
            bytes: 0,
            has_grown: false,
            max: 100,
            elements: 0,
            elements_max: 0,
            denied: false,
        };
        let mut grow = |current, desired| {
            let allowed = memory.memory_growing(current, desired, None).expect("an answer");
            (allowed, memory.denied)
        };
        assert_eq!(grow(0, 60), (true, false));
        assert_eq!(grow(0, 40), (true, false));
        assert_eq!(grow(40, 41), (false, true));
    }
}
