//! The example `plugins/soap`. The tests of its XML reader are in that crate.

use Meaning::{Release, Store, Unknown};

use super::*;

const SOAP_1_1: &str = "http://schemas.xmlsoap.org/soap/envelope/";
const SOAP_1_2: &str = "http://www.w3.org/2003/05/soap-envelope";
const XML: &str = "text/xml";

fn envelope(version: &str, header: &str, body: &str) -> String {
    format!(
        r#"<s:Envelope xmlns:s="{version}" xmlns:a="http://www.w3.org/2005/08/addressing"><s:Header>{header}</s:Header><s:Body>{body}</s:Body></s:Envelope>"#
    )
}

fn payment(id: &str) -> String {
    let header = format!("<a:Action>Pay</a:Action><a:MessageID>{id}</a:MessageID><Nonce>1</Nonce>");
    envelope(SOAP_1_1, &header, "<Pay><order>o-1</order><cents>5</cents></Pay>")
}

#[tokio::test]
async fn the_key_is_the_message_id_and_the_fingerprint_is_action_and_body() {
    let soap = Guest::load("oncegate-soap", "{}").await;
    let sent = payment("urn:uuid:1");
    let first = soap.file(&sent).await;
    assert_eq!(first.key(), "urn:uuid:1");
    assert_eq!(soap.file(&sent.replace("<Nonce>1", "<Nonce>2")).await, first);
    for other in [sent.replace(">5<", ">6<"), sent.replace(">Pay<", ">Refund<")] {
        assert!(soap.file(&other).await.conflicts_with(&first), "{other}");
    }
    let other_action = post(&[("soapaction", b"\"Refund\"")], &sent);
    assert!(soap.file_request(&other_action).await.conflicts_with(&first));
    assert_eq!(soap.file(&payment("")).await, Filed::NoKey);
    let twice = payment("1</a:MessageID><a:MessageID>2");
    assert_eq!(soap.file(&twice).await, refused("key-invalid"));
    assert_eq!(soap.file(&format!("<!DOCTYPE x>{sent}")).await, refused("malformed-envelope"));
}

#[tokio::test]
async fn a_retry_with_a_new_message_id_gets_a_reply_that_relates_to_it() {
    let soap = Guest::load("oncegate-soap", r#"{"element":"{}order"}"#).await;
    let (first, retry) = (payment("urn:1"), payment("urn:2?a&amp;b"));
    assert_eq!(soap.file(&first).await.key(), "o-1");
    assert_eq!(soap.file(&retry).await, soap.file(&first).await);
    let reply = |relates_to: &str| {
        let header = format!("<a:RelatesTo>urn:other</a:RelatesTo>{relates_to}");
        envelope(SOAP_1_1, &header, "<Paid>urn:1</Paid>")
    };
    let stored = response(200, XML, &reply("<a:RelatesTo> urn:1 </a:RelatesTo>"));
    let expected = reply("<a:RelatesTo>urn:2?a&amp;b</a:RelatesTo>");
    assert_eq!(soap.replay(&first, &retry, &stored).await, Some(expected));
    assert_eq!(soap.replay(&first, &payment(""), &stored).await, Some(reply("")));
}

#[tokio::test]
async fn a_fault_counts_by_its_code() {
    let soap = Guest::load("oncegate-soap", "{}").await;
    let old = |code: &str| {
        envelope(SOAP_1_1, "", &format!("<s:Fault><faultcode>{code}</faultcode></s:Fault>"))
    };
    let new = |code: &str, more: &str| {
        let fault = format!("<s:Fault><s:Code><s:Value>{code}</s:Value>{more}</s:Code></s:Fault>");
        envelope(SOAP_1_2, "", &fault)
    };
    let security =
        "http://docs.oasis-open.org/wss/2004/01/oasis-200401-wss-wssecurity-secext-1.0.xsd";
    let expired =
        format!("<s:Subcode><s:Value xmlns:w='{security}'>w:MessageExpired</s:Value></s:Subcode>");
    for (status, body, expected) in [
        (500, old("s:Client.Validation"), Some(Store)),
        (500, old("s:Server"), Some(Unknown)),
        (200, old("a:Client"), Some(Unknown)),
        (500, old("s:MustUnderstand"), Some(Release)),
        (400, new("s:Sender", ""), Some(Store)),
        (500, new("s:Receiver", ""), Some(Unknown)),
        (400, new("s:Sender", &expired), Some(Release)),
        (200, envelope(SOAP_1_1, "", "<Paid><s:Fault/></Paid>"), None),
        (502, "<html>".into(), None),
    ] {
        let meaning = soap.meaning(&payment("1"), &response(status, XML, &body)).await;
        assert_eq!(meaning, expected, "{body}");
    }
    let releasing = Guest::load("oncegate-soap", r#"{"sender_faults":"release"}"#).await;
    let fault = response(500, XML, &old("s:Client"));
    assert_eq!(releasing.meaning(&payment("1"), &fault).await, Some(Release));
}

#[tokio::test]
async fn a_refusal_is_a_fault_in_the_version_of_the_request() {
    let soap = Guest::load("oncegate-soap", "{}").await;
    let (old, new) = (payment("a&amp;b"), payment("a&amp;b").replace(SOAP_1_1, SOAP_1_2));
    for (request, code, expected_status, side) in [
        (&old, "key-reused", 500, "<faultcode>s:Client<"),
        (&old, "in-progress", 500, "<faultcode>s:Server<"),
        (&new, "key-reused", 400, "<s:Value>s:Sender<"),
        (&new, "in-progress", 500, "<s:Value>s:Receiver<"),
    ] {
        let (status, fault) = soap.refusal(request, 409, code).await.expect("written");
        assert_eq!(status, expected_status);
        let reason = "Title. A &quot;detail&quot; &lt;&amp;&gt;.";
        for part in [side, reason, "<a:RelatesTo>a&amp;b<", &format!("<o:code>{code}<")] {
            assert!(fault.contains(part), "{part} in {fault}");
        }
    }
    assert_eq!(soap.refusal(&old, 403, "forbidden").await, None);
}
