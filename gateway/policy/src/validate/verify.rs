//! Validates the setting `verify`, with which the gateway checks the signatures of webhooks. It is checked on
//! its plugin, and on the routes that use the plugin.

use oncegate_config::error::Place;
use oncegate_config::reader::{At, Field, Report};

use super::references::References;
use crate::definitions::plugin::Component;
use crate::definitions::plugin_properties::PluginProperties;
use crate::definitions::verify::{SignatureScheme, Verify};
use crate::document::plugin::VerifyDocument;
use crate::routes::guard::{Guard, Mode};

/// The current secret, and another one during a rotation. Each costs one pass over the body.
const SECRETS_MAX: usize = 2;

pub(super) fn check(
    document: At<VerifyDocument>,
    component: &Component,
    config_json: &str,
    report: &Report,
) -> Option<Verify> {
    let At { value: VerifyDocument { secrets, tolerance, url }, place } = document;
    let Some(style) = PluginProperties::of_component(component, config_json).signature_style else {
        report.problem(&place, "is for `builtin:webhook-id` only");
        return None;
    };
    let scheme = scheme(&style, url, &place, report)?;
    let has_timestamp = matches!(
        scheme,
        SignatureScheme::Standard | SignatureScheme::Stripe | SignatureScheme::Slack
    );
    if let Some(place) = tolerance.place().filter(|_| !has_timestamp) {
        report.problem(place, format!("has no effect: the style `{style}` signs no timestamp"));
    }
    let At { value: secrets, place } = secrets.given()?;
    if secrets.is_empty || secrets.items.len() > SECRETS_MAX {
        report.problem(&place, "must list the name of one secret, or two during a rotation");
    }
    Some(Verify { scheme, secrets: secrets.items, tolerance: tolerance.value })
}

fn scheme(
    style: &str,
    url: Field<String>,
    place: &Place,
    report: &Report,
) -> Option<SignatureScheme> {
    let scheme = match style {
        "standard" => SignatureScheme::Standard,
        "stripe" => SignatureScheme::Stripe,
        "github" => SignatureScheme::GitHub,
        "shopify" | "shopify-event" => SignatureScheme::Shopify,
        "slack" => SignatureScheme::Slack,
        "square" => return square(url, place, report),
        "paypal" => {
            let rule = "is not possible with the style `paypal`: PayPal signs with a certificate, \
                        not with a shared secret. Leave `verify` out, and let the receiver return \
                        401 for a wrong signature";
            report.problem(place, rule);
            return None;
        }
        _ => {
            let rule = "needs one of these as `config.style`: standard, stripe, github, shopify, shopify-event, slack, square";
            report.problem(place, rule);
            return None;
        }
    };
    if let Some(place) = url.place() {
        report.problem(place, format!("has no effect: the style `{style}` signs no URL"));
    }
    Some(scheme)
}

/// The URL is not taken from the request: a proxy in front may have changed it.
fn square(url: Field<String>, place: &Place, report: &Report) -> Option<SignatureScheme> {
    let why = ": Square signs the notification URL of the subscription together with the body";
    let At { value: url, place } = url.required(report, place, "url", why)?;
    if !url.starts_with("https://") && !url.starts_with("http://") {
        report.problem(&place, "must be the whole notification URL, beginning with https://");
    }
    Some(SignatureScheme::Square { url })
}

/// Every request of a route is verified if one of its plugins has `verify`. This reports the
/// routes on which that is impossible, or not enforced.
pub(super) fn check_route(guard: &Guard, place: &Place, references: &References, report: &Report) {
    let field = |key: &str| place.member(key, place.origin.clone());
    let verify = |name: &String| references.plugins.get(name)?.1.as_ref()?.verify.as_ref();
    let mut verifying = guard.plugins.iter().filter_map(|name| Some((name, verify(name)?)));
    let Some((first, wanted)) = verifying.next() else {
        let mut old_plugins = guard.overlap.rules().iter().flat_map(|old| &old.plugins);
        if old_plugins.any(|name| verify(name).is_some()) {
            let note = "has no plugin with `verify`, so unsigned requests reach the upstream. `verify` of a plugin in `overlap` protects only the records of that overlap";
            report.warn(&field("key"), note);
        }
        return;
    };
    if let Some((other, _)) = verifying.find(|(_, verify)| *verify != wanted) {
        let rule = format!(
            "lists {first:?} and {other:?}, which verify different signatures: one sender could take the keys of the other. Give each sender its own route"
        );
        report.problem(&field("key"), rule);
    }
    if guard.mode == Mode::Shadow {
        let note = "is \"shadow\": a request with a wrong signature is counted, and still goes to the upstream";
        report.warn(&field("mode"), note);
    }
}
