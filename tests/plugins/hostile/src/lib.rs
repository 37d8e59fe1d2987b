//! A guest that misbehaves, for tests of the host and of the whole gateway.
//!
//! Its configuration names one behaviour and a header. A request that carries the header gets
//! the behaviour; every other request gets a well-behaved plugin that takes the key from
//! `Idempotency-Key`. Without `when_header` every request gets the behaviour, so that the
//! plugin does not even survive being loaded.
//!
//! One behaviour, one file. Also a plugin without the standard library, which keeps that way of
//! building one tested.

#![cfg_attr(target_arch = "wasm32", no_std)]

extern crate alloc;

mod bad_utf8;
mod batch;
mod bypass;
mod chatter;
mod empty_key;
mod fail;
mod flood;
mod for_ever;
mod huge_answer;
mod last_words;
mod leak;
mod log_flood;
mod long_key;
mod many_parts;
mod memory;
mod no_parts;
mod peek;
mod quote;
mod recursion;
mod regex_bomb;
mod release_success;
mod remember;
mod round;
mod slashless;
mod spin;
mod trap;
mod trap_settle;
mod undeclared_body;
mod undeclared_part;
mod undeclared_principal;
mod wrong_status;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use oncegate_plugin_sdk::{
    Config, Decision, KeySource, Manifest, Plugin, Problem, Settle, Settlement, export, manifest,
    request, track,
};

type Behaviour = fn() -> Result<Decision, String>;
type Settling = fn() -> Result<Option<Settlement>, String>;

struct Hostile {
    behaviour: Behaviour,
    settling: Settling,
    when_header: Option<String>,
}

impl Hostile {
    fn is_triggered(&self) -> bool {
        self.when_header.as_ref().is_none_or(|name| request::header(name).is_some())
    }
}

impl Plugin for Hostile {
    fn configure(config: &str) -> Result<(Self, Manifest), Vec<Problem>> {
        let mut config = Config::read(config)?;
        let name = config.text("behaviour").unwrap_or_default();
        let when_header = config.text("when_header");
        let secret = config.text("secret");
        let ignores = config.text("ignores");
        match name.as_str() {
            "trap-configure" => trap::trap(),
            "peek-configure" => peek::look_at_the_request(),
            _ => {}
        }
        let (behaviour, settling) = (behaviour(&name), settling(&name));
        if behaviour.is_none() && settling.is_none() {
            config.problem("/behaviour", &format!("unknown behaviour {name:?}"));
        }
        config.finish()?;
        let behaviour = behaviour.unwrap_or(|| Ok(behave()));
        let settling = settling.unwrap_or(|| Ok(None));
        let manifest = manifest("hostile", "1.0.0");
        let reads_body =
            matches!(name.as_str(), "round" | "slashless") || name.starts_with("batch-");
        let manifest = if reads_body { manifest.reads_body() } else { manifest };
        let mut manifest = match &secret {
            Some(secret) => manifest.uses_secrets(&[secret]),
            None => manifest,
        };
        manifest.attributes.extend(ignores.map(|parts| ("ignores".into(), parts)));
        Ok((Self { behaviour, settling, when_header }, manifest))
    }

    fn derive(&self) -> Result<Decision, String> {
        if self.is_triggered() { (self.behaviour)() } else { Ok(behave()) }
    }
}

impl Settle for Hostile {
    fn settle(&self) -> Result<Option<Settlement>, String> {
        if self.is_triggered() { (self.settling)() } else { Ok(None) }
    }
}

export!(Hostile, settle);

fn behave() -> Decision {
    match request::header("idempotency-key") {
        Some(key) => track(KeySource::Client(key)),
        None => Decision::Pass,
    }
}

fn settling(name: &str) -> Option<Settling> {
    match name {
        "release-success" => Some(release_success::settle),
        "trap-settle" => Some(trap_settle::settle),
        _ => None,
    }
}

fn behaviour(name: &str) -> Option<Behaviour> {
    Some(match name {
        "bad-utf8" => bad_utf8::misbehave,
        "batch-cut" => batch::cut,
        "batch-first-piece" => batch::first_piece,
        "batch-whole" => batch::whole,
        "bypass" => bypass::misbehave,
        "chatter" => chatter::misbehave,
        "empty-key" => empty_key::misbehave,
        "fail" => fail::misbehave,
        "for-ever" => for_ever::misbehave,
        "host-call-flood" => flood::misbehave,
        "huge-answer" => huge_answer::misbehave,
        "last-words" => last_words::misbehave,
        "leak" => leak::misbehave,
        "log-flood" => log_flood::misbehave,
        "long-key" => long_key::misbehave,
        "loop" => spin::misbehave,
        "many-parts" => many_parts::misbehave,
        "memory" => memory::misbehave,
        "no-parts" => no_parts::misbehave,
        "quote" => quote::misbehave,
        "recursion" => recursion::misbehave,
        "regex-bomb" => regex_bomb::misbehave,
        "remember" => remember::misbehave,
        "round" => round::misbehave,
        "slashless" => slashless::misbehave,
        "trap" => trap::misbehave,
        "undeclared-body" => undeclared_body::misbehave,
        "undeclared-part" => undeclared_part::misbehave,
        "undeclared-principal" => undeclared_principal::misbehave,
        "wrong-status" => wrong_status::misbehave,
        _ => return None,
    })
}
