//! Interprets the upstream's SOAP faults, and writes the gateway's refusals as SOAP faults.

use oncegate_plugin_sdk::Meaning;
use oncegate_plugin_sdk::protocol::{GatewayRefusal, Response, response};
use quick_xml::escape::escape;

use crate::envelope::{Envelope, SOAP_1_1, SOAP_1_2};

/// The namespace of the fault codes of WS-Security, such as `FailedAuthentication`.
const SECURITY: &str =
    "http://docs.oasis-open.org/wss/2004/01/oasis-200401-wss-wssecurity-secext-1.0.xsd";

/// The namespace of the gateway's codes and details.
const ONCEGATE: &str = "urn:oncegate";

/// What a fault says about the operation. `of_sender` is the meaning of a Client or Sender fault.
pub(crate) fn meaning(fault: &Envelope, of_sender: Meaning) -> Meaning {
    // A WS-Security fault frees the key. Credentials are not in the fingerprint, so a stored fault would still
    // be replayed after the client has corrected them.
    if fault.fault_codes.iter().any(|(namespace, _)| namespace == SECURITY) {
        return Meaning::Release;
    }
    let Some((namespace, code)) = fault.fault_codes.first() else { return Meaning::Unknown };
    // Many services write the standard codes without a prefix, so the empty namespace counts too.
    let is_standard = [SOAP_1_1, SOAP_1_2, ""].contains(&namespace.as_str());
    // SOAP 1.1 refines a code after a dot: `Client.Authentication`.
    match code.split('.').next().filter(|_| is_standard) {
        // SOAP forbids processing the Body after these.
        Some("VersionMismatch" | "MustUnderstand") => Meaning::Release,
        Some("Client" | "Sender" | "DataEncodingUnknown") => of_sender,
        _ => Meaning::Unknown,
    }
}

/// Writes a refusal as a fault. `version` is the namespace of the SOAP version. `relates_to` has the namespace
/// and the text of the request's `MessageID`.
pub(crate) fn write(
    why: &GatewayRefusal,
    version: &str,
    relates_to: Option<(&str, &str)>,
) -> Response {
    // A `Client` or `Sender` fault tells the client that the same message will fail again. So it is used only
    // if a retry with the same key cannot succeed.
    let is_sender = why.status < 500 && ["new-key", "never"].contains(&why.retry.as_str());
    let header = relates_to.map(|(namespace, id)| {
        let action = format!("<a:Action>{namespace}/fault</a:Action>");
        let relates_to = format!("<a:RelatesTo>{}</a:RelatesTo>", escape(id));
        format!(r#"<s:Header xmlns:a="{namespace}">{action}{relates_to}</s:Header>"#)
    });
    let (code, retry) = (escape(&why.code), escape(&why.retry));
    let reason = format!("{}. {}", why.title, why.detail);
    let reason = escape(reason.trim_end());
    let pause = why.retry_after_ms.map(|ms| format!("<o:retryAfterMs>{ms}</o:retryAfterMs>"));
    let detail = format!(
        "<o:refusal><o:code>{code}</o:code><o:retry>{retry}</o:retry>{}</o:refusal>",
        pause.unwrap_or_default()
    );
    // SOAP 1.2 sends a `Sender` fault with status 400. SOAP 1.1 sends every fault with 500.
    let (status, media_type, fault) = if version == SOAP_1_2 {
        let (status, side) = if is_sender { (400, "Sender") } else { (500, "Receiver") };
        let fault = format!(
            "<s:Code><s:Value>s:{side}</s:Value><s:Subcode><s:Value>o:{code}</s:Value></s:Subcode>\
             </s:Code><s:Reason><s:Text xml:lang=\"en\">{reason}</s:Text></s:Reason>\
             <s:Detail>{detail}</s:Detail>"
        );
        (status, "application/soap+xml", fault)
    } else {
        let side = if is_sender { "Client" } else { "Server" };
        let fault = format!(
            "<faultcode>s:{side}</faultcode><faultstring>{reason}</faultstring>\
             <detail>{detail}</detail>"
        );
        (500, "text/xml", fault)
    };
    let envelope = format!(
        "<s:Envelope xmlns:s=\"{version}\" xmlns:o=\"{ONCEGATE}\">{}\
         <s:Body><s:Fault>{fault}</s:Fault></s:Body></s:Envelope>",
        header.unwrap_or_default()
    );
    response(status, &format!("{media_type}; charset=utf-8"), envelope)
}
