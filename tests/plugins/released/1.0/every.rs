//! Uses everything that version 1.0 of the interface has: every function, every part, every answer.
//! The source of `every.wasm`, which is not built anew.

use std::fmt::Write;

use oncegate_plugin_sdk::{
    self as sdk, Decision, Finding, KeySource, Manifest, Meaning, Part, Plugin, Probe,
    ProbeRequest, Problem, Question, Settle, Settlement, Tracking, answer, body, log, request,
    tools,
};

struct Every;

impl Plugin for Every {
    fn configure(config: &str) -> Result<(Self, Manifest), Vec<Problem>> {
        if config.contains("refuse") {
            return Err(vec![Problem { at: "/refuse".into(), message: "as asked".into() }]);
        }
        Ok((Self, sdk::manifest("every", "1.0.0").reads_body().reads_principal()))
    }

    fn derive(&self) -> Result<Decision, String> {
        match request::header("x-say").as_deref() {
            Some("pass") => return Ok(Decision::Pass),
            Some("bypass") => return Ok(Decision::Bypass("as asked".into())),
            Some("reject") => return Ok(sdk::bad_request("as-asked", "As asked.")),
            Some("fail") => return Err("as asked".into()),
            Some("client") => return Ok(sdk::track(KeySource::Client("as-asked".into()))),
            _ => {}
        }
        log::write(log::Level::Debug, "every function is called");
        Ok(Decision::Track(Tracking {
            key: KeySource::Derived(vec![Part::Text(heard()?)]),
            fingerprint: parts(),
            scope: vec![Part::Principal, Part::Header("x-tenant".into())],
            retention_ms: Some(60_000),
            attributes: vec![("amount".into(), "5 EUR".into())],
        }))
    }
}

/// What every function says, one a line.
fn heard() -> Result<String, String> {
    let mut all = String::new();
    let mut note = |name: &str, value: &dyn std::fmt::Debug| {
        writeln!(all, "{name}: {value:?}").map_err(|error| error.to_string())
    };
    note("method", &request::method())?;
    note("route", &request::route())?;
    note("scheme", &request::scheme())?;
    note("authority", &request::authority())?;
    note("path", &request::path())?;
    note("path-param", &request::path_param("id"))?;
    note("query", &request::query())?;
    note("query-param", &request::query_param("a"))?;
    note("header-names", &request::header_names())?;
    note("header", &request::header("content-type"))?;
    note("header-values", &request::header_values("x-tenant"))?;
    note("principal", &request::principal())?;
    note("size", &body::size().ok())?;
    note("content-type", &body::content_type())?;
    note("sha256", &body::sha256().ok())?;
    note("read", &body::read(1, 5).ok())?;
    note("json", &body::json("/amount").ok())?;
    note("json-sha256", &body::json_sha256().ok())?;
    note("form-names", &body::form_names().ok())?;
    note("form-field", &body::form_field("amount").ok())?;
    note("tools.sha256", &tools::sha256(b"abc"))?;
    note("hmac-sha256", &tools::hmac_sha256("golden", b"abc"))?;
    note("canonical-json", &tools::canonical_json("{\"b\":1.0,\"a\":[]}"))?;
    note("json-pointer", &tools::json_pointer("{\"a\":[1,2]}", "/a/1"))?;
    note("regex-captures", &tools::regex_captures("(a+)(b)?", "xaay"))?;
    note("hex", &tools::hex(&[0, 255]))?;
    Ok(all)
}

fn parts() -> Vec<Part> {
    vec![
        Part::Text("text".into()),
        Part::Bytes(vec![0, 255]),
        Part::Method,
        Part::Route,
        Part::Path,
        Part::Query,
        Part::Principal,
        Part::PathParam("id".into()),
        Part::QueryParam("a".into()),
        Part::Header("X-Tenant".into()),
        Part::MediaType,
        Part::BodyBytes,
        Part::BodyJson,
        Part::JsonPointer("/amount".into()),
        Part::JsonWithout(vec!["/sent_at".into()]),
        Part::BodyMultipart,
        Part::FormField("amount".into()),
        Part::FormWithout(vec!["sent_at".into()]),
    ]
}

impl Settle for Every {
    fn settle(&self) -> Result<Option<Settlement>, String> {
        let seen = [
            ("status", format!("{:?}", answer::status())),
            ("header-names", format!("{:?}", answer::header_names())),
            ("header", format!("{:?}", answer::header("content-type"))),
            ("header-values", format!("{:?}", answer::header_values("content-type"))),
            ("size", format!("{:?}", answer::size().ok())),
            ("sha256", format!("{:?}", answer::sha256().ok())),
            ("read", format!("{:?}", answer::read(0, 4).ok())),
            ("json", format!("{:?}", answer::json("/state").ok())),
        ];
        let meaning = match answer::status() {
            200..=399 => Meaning::Store,
            400..=499 => Meaning::Release,
            _ => Meaning::Unknown,
        };
        Ok(Some(Settlement {
            meaning,
            keep: false,
            retention_ms: Some(1000),
            attributes: seen.map(|(name, value)| (name.into(), value)).into(),
        }))
    }
}

impl Probe for Every {
    fn ask(&self, about: &Question) -> Result<Option<ProbeRequest>, String> {
        let Question { operation, key, scope, fence } = about;
        Ok(Some(ProbeRequest {
            method: "GET".into(),
            path: format!("/{operation}/{key}?scope={}&fence={fence}", scope.is_some()),
            headers: vec![("x-a".into(), "b".into())],
            attributes: Vec::new(),
        }))
    }

    fn judge(&self, _about: &Question) -> Result<Finding, String> {
        Ok(match answer::status() {
            200 => Finding::Completed,
            404 => Finding::NeverHappened,
            _ => Finding::Unknown,
        })
    }
}

sdk::export!(Every, settle, probe);
