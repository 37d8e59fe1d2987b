//! A protocol plugin that misbehaves, for tests of the host and of the whole gateway.
//!
//! The request header `X-Hostile` names the behaviour. Without it, the configuration's `behaviour`
//! does. Without both, it is a small JSON-RPC plugin with the key in `Idempotency-Key`.
//!
//! It is not part of `tests/plugins/hostile`, because these exports change how a route works.

#![cfg_attr(target_arch = "wasm32", no_std)]

extern crate alloc;

use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};
use core::cell::Cell;

use oncegate_plugin_sdk::body::BodyError;
use oncegate_plugin_sdk::protocol::{
    Adapt, Edit, GatewayRefusal, Interpret, Interpretation, Refuse, Remember, Replay, Response,
    interpretation, response,
};
use oncegate_plugin_sdk::{
    Config, Decision, KeySource, Manifest, Meaning, Plugin, Problem, answer, bad_request, body,
    export, manifest, request, track,
};

struct Hostile {
    behaviour: Option<String>,
    calls: Cell<u8>,
}

impl Hostile {
    /// Acts out the behaviours that all four exports share, and returns the name of any other.
    fn misbehave(&self) -> Result<String, String> {
        self.calls.set(self.calls.get().wrapping_add(1));
        let name = request::header("x-hostile").or_else(|| self.behaviour.clone());
        match name.as_deref() {
            Some("trap") => panic!("told to trap"),
            Some("fail") => Err("told to fail".into()),
            Some("loop") => loop {
                core::hint::black_box(0);
            },
            Some("peek") => Err(format!("the status is {}", answer::status())),
            _ => Ok(name.unwrap_or_default()),
        }
    }
}

impl Plugin for Hostile {
    fn configure(config: &str) -> Result<(Self, Manifest), Vec<Problem>> {
        let mut config = Config::read(config)?;
        let behaviour = config.text("behaviour");
        config.finish()?;
        let manifest = manifest("hostile-protocol", "1.0.0").reads_message();
        Ok((Self { behaviour, calls: Cell::new(0) }, manifest))
    }

    fn derive(&self) -> Result<Decision, String> {
        if body::size() == Err(BodyError::NotForm) {
            return Ok(bad_request("no-message", "The body is not one message."));
        }
        let key = request::header("idempotency-key");
        Ok(key.map_or(Decision::Pass, |key| track(KeySource::Client(key))))
    }
}

impl Interpret for Hostile {
    fn interpret(&self) -> Result<Option<Interpretation>, String> {
        let attributes = match self.misbehave()?.as_str() {
            "huge" => vec![("a".into(), "x".repeat(70_000))],
            _ => Vec::new(),
        };
        let has = |pointer| {
            let value = answer::json(pointer);
            matches!(value, Ok(Some(_)) | Err(BodyError::TooLarge | BodyError::DuplicateName))
        };
        let meaning = match (has("/result"), has("/error")) {
            (true, _) => Meaning::Store,
            (false, true) => Meaning::Release,
            (false, false) => return Ok(None),
        };
        Ok(Some(Interpretation { attributes, ..interpretation(meaning, true) }))
    }
}

impl Refuse for Hostile {
    fn refuse(&self, why: &GatewayRefusal) -> Result<Option<Response>, String> {
        let (id, code, pause) = (id(), &why.code, why.retry_after_ms.unwrap_or_default());
        let error = format!(r#"{{"id":{id},"error":"{code}","pause":{pause}}}"#);
        let mut refusal = response(200, "application/json", error);
        match self.misbehave()?.as_str() {
            "huge" => refusal.body = vec![0; 1024 * 1024 + 1],
            "redirect" => refusal.status = 307,
            "own-header" => refusal.headers.push(("Idempotency-Status".into(), "fresh".into())),
            "line-break" => refusal.headers.push(("a".into(), "1\r\nb: 2".into())),
            _ => {}
        }
        Ok(Some(refusal))
    }
}

impl Remember for Hostile {
    fn remember(&self) -> Result<Vec<u8>, String> {
        Ok(match self.misbehave()?.as_str() {
            "huge" => vec![0; 64 * 1024 + 1],
            "count" => vec![self.calls.get()],
            _ => id().into_bytes(),
        })
    }
}

impl Adapt for Hostile {
    fn adapt(&self, about: &Replay) -> Result<Vec<Edit>, String> {
        let set_id = |text: String| Edit::SetJson(("/id".into(), text));
        let is_for_first = || {
            let id = answer::json("/id").ok().flatten();
            id.is_some_and(|id| id.as_bytes() == about.remembered)
        };
        Ok(match self.misbehave()?.as_str() {
            "huge" => vec![Edit::Drop; 10_001],
            "own-header" => vec![Edit::RemoveHeader("Idempotent-Replayed".into())],
            "framing" => vec![Edit::SetHeader(("Content-Length".into(), "0".into()))],
            "line-break" => vec![Edit::SetHeader(("a".into(), "1\r\nb: 2".into()))],
            "outside" => vec![Edit::Splice((u64::MAX, 2, Vec::new()))],
            "overlap" => vec![set_id(id()), Edit::Splice((0, 8, Vec::new()))],
            "not-json" => vec![set_id("{".into())],
            _ if is_for_first() => vec![set_id(id())],
            _ if about.live => Vec::new(),
            _ => vec![Edit::Drop],
        })
    }
}

export!(Hostile, interpret, refuse, remember, adapt);

/// The request's id as JSON text.
fn id() -> String {
    body::json("/id").ok().flatten().unwrap_or_else(|| "null".into())
}
