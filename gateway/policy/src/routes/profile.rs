//! Lists the settings of a policy that make up its *profile*. Gateways that share a store (a *fleet*) compare
//! their profiles, to warn when they are configured differently.
//!
//! In each `profiled!` below, `settings` are always compared, `options` only if they differ from the default
//! after `unless`, and `omitted` fields are not compared here.
//!
//! **The quoted names are a stored format**, which other releases read. A new field does not compile until it
//! is listed here. List it under `options`, so that a policy without it keeps its profile.

mod text;

pub use self::text::ProfileText;
use crate::definitions::authenticator::{ForwardAuth, Jwt};
use crate::definitions::credentials::ApiKeys;
use crate::definitions::plugin::PluginSpec;
use crate::definitions::upstream::Upstream;
use crate::routes::guard::Guard;
use crate::routes::route::Route;

/// The names of settings, each with its [`ProfileText`].
pub struct ProfileFields {
    /// The settings that every release has in its profile.
    pub settings: Vec<(&'static str, String)>,
    /// The settings that later releases added. `None` stands for the default value.
    pub options: Vec<(&'static str, Option<String>)>,
}

/// A part of a policy whose settings gateways compare.
pub trait Profiled {
    /// Its compared settings.
    fn profile_fields(&self) -> ProfileFields;
}

macro_rules! profiled {
    (
        $type:ident
        settings { $($name:literal: $field:ident),* $(,)? }
        $(constants { $($constant_name:literal: $constant:expr),+ })?
        $(options { $($option_name:literal: $option:ident unless $default:expr),+ $(,)? })?
        $(omitted { $($omitted:ident),+ })?
    ) => {
        impl Profiled for $type {
            fn profile_fields(&self) -> ProfileFields {
                let Self { $($field,)* $($($option,)+)? $($($omitted: _,)+)? } = self;
                ProfileFields {
                    settings: vec![
                        $(($name, $field.profile_text()),)*
                        $($(($constant_name, $constant.profile_text()),)+)?
                    ],
                    options: vec![$($(($option_name, unless($option, &$default))),+)?],
                }
            }
        }
    };
}

profiled! {
    Route
    settings {
        "upstream_timeout": upstream_timeout, "problem_form": problem_form, "contract": contract,
        "ambiguous_paths": ambiguous_paths,
    }
    // The server crate adds these fields to the profile itself.
    omitted { operation, matcher, upstream, guard }
}

profiled! {
    Guard
    settings {
        "missing_key": missing_key, "lists_methods": lists_methods, "missing_scope": missing_scope,
        "only_forms": only_forms, "matches_variants": matches_variants, "retention": retention,
        "retention_max": retention_max, "client_retries_for": client_retries_for,
        "keep_unknown": keep_unknown, "keep_key": keep_key, "refuse_for": refuse_for,
        "expired_status": expired_status, "lease": lease, "answer_within": answer_within,
        "in_flight": in_flight, "in_flight_status": in_flight_status, "settle": settle,
        "on_unknown": on_unknown,
        "probe": probe, "on_store_error": on_store_error, "on_plugin_error": on_plugin_error,
        "forward_as": forward_as, "forward_always": forward_always, "forward_fence": forward_fence,
        "two_phase": two_phase, "max_body": max_body, "max_answer": max_answer, "stream": stream,
        "replay_drop": replay_drop, "mode": mode,
    }
    // Version 0.8.0 compares this entry, and would report a difference without it.
    constants { "in_flight_is_set": true }
    options {
        "receipts": receipts unless false, "only_consecutive": only_consecutive unless false,
        "keep_undelivered": keep_undelivered unless None,
        "scope_fallback": scope_fallback unless None,
    }
    // These decide how keys are made. The server compares them through the epoch, its digest of these settings.
    omitted { plugins, scope, fingerprint, overlap }
}

profiled! {
    Upstream
    settings {
        "name": name, "balance": balance, "protocol": protocol,
        "trust_refused_stream": trust_refused_stream, "timeout": timeout,
        "connect_timeout": connect_timeout, "idle_timeout": idle_timeout,
        "keepalive_timeout": keepalive_timeout, "tries": tries, "max_requests": max_requests,
        "eject_after": eject_after, "eject_for": eject_for, "health": health,
    }
    options { "forwarded_headers": forwarded_headers unless true }
    // Addresses and paths, which may differ between machines.
    omitted { declared_in, endpoints, host, allow_addresses, tls }
}

profiled! {
    PluginSpec
    settings {
        "name": name, "config": config_json, "reuse": reuse, "frozen_wasi": frozen_wasi,
        "same_keys_as": same_keys_as, "verify": verify,
    }
    // The server compares the component that it has loaded.
    omitted { component, sha256, declared_in }
}

profiled! {
    Jwt
    settings {
        "issuer": issuer, "audience": audience, "audience_claim": audience_claim,
        "algorithms": algorithms, "claim": claim,
    }
    // A place, which may differ between machines.
    omitted { keys }
}

profiled! {
    ApiKeys
    settings { "header": header }
    // A place, which may differ between machines.
    omitted { file }
}

profiled! {
    ForwardAuth
    settings {
        "path": path, "headers": headers, "principal": principal, "raw_path": raw_path,
        "timeout": timeout,
    }
    // A place, which may differ between machines.
    omitted { upstream }
}

/// The text of `value`, or `None` if it is the default.
fn unless<T: ProfileText + PartialEq>(value: &T, default: &T) -> Option<String> {
    (value != default).then(|| value.profile_text())
}
