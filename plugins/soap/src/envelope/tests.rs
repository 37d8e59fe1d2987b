//! The envelope reader: what counts in the Body, and what is refused.

use proptest::collection::vec;
use proptest::prelude::*;
use quick_xml::escape::escape;

use super::*;

fn wrapped(body: &str) -> String {
    format!(r#"<s:Envelope xmlns:s="{SOAP_1_1}"><s:Body>{body}</s:Body></s:Envelope>"#)
}

fn canonical(body: &str) -> Vec<u8> {
    let envelope = Envelope::read(wrapped(body).as_bytes(), None);
    assert_eq!(envelope.error, None, "{body}");
    envelope.body
}

#[test]
fn the_spelling_of_a_body_does_not_count() {
    let first = canonical(r#"<p:Pay xmlns:p="urn:a" x="1" y="2"><p:n>A&amp;B</p:n><p:e/></p:Pay>"#);
    let respelled = format!(
        "\n<Pay y='2' x='&#49;' xmlns='urn:a' xmlns:u='{SECURITY_UTILITY}' u:Id='id-7'>\n  \
         <n><![CDATA[A&]]><!-- - -->&#x42;</n>\n  <e></e>\n</Pay>"
    );
    assert_eq!(canonical(&respelled), first);
}

#[test]
fn names_values_and_structure_count() {
    let bodies = [
        "<a><b>1</b></a>",
        "<a><b> 1</b></a>",
        "<a><b/>1</a>",
        "<a>1<b/></a>",
        "<a/><b>1</b>",
        "<a b='1'/>",
        "<a xmlns='urn:a'><b>1</b></a>",
        "<a xmlns='urn:a'><b xmlns=''>1</b></a>",
    ];
    let forms: std::collections::BTreeSet<_> = bodies.into_iter().map(canonical).collect();
    assert_eq!(forms.len(), bodies.len());
}

#[test]
fn what_is_not_one_plain_envelope_is_unreadable() {
    let good = wrapped("<a/>");
    for (text, rule) in [
        (format!("<!DOCTYPE a [<!ENTITY e 'x'>]>{good}"), "DTD"),
        (format!("<?xml version='1.0' encoding='UTF-7'?>{good}"), "UTF-8"),
        (format!("{good}{good}"), "one SOAP"),
        (wrapped("</s:Body><s:Body>"), "one Body"),
        (wrapped("<a>&e;</a>"), "well-formed"),
        (wrapped("<a b='1' b='2'/>"), "well-formed"),
        (wrapped("<p:a/>"), "prefix"),
        (wrapped(&"<a>".repeat(DEPTH_MAX)), "nested"),
        (good.replace("</s:Envelope>", ""), "well-formed"),
        (String::new(), "one SOAP"),
    ] {
        let error = Envelope::read(text.as_bytes(), None).error;
        assert!(error.is_some_and(|error| error.contains(rule)), "{text}: {error:?}");
    }
}

proptest! {
    #[test]
    fn fuzz_the_text_and_place_of_an_element_are_found(text in "[a<>&'\"é;#]{1,12}", has_bom: bool) {
        let escaped = escape(&text);
        let bom = if has_bom { "\u{feff}" } else { "" };
        let xml = format!("{bom}{}", wrapped(&format!("é<k>{escaped}</k><l/>")));
        let envelope = Envelope::read(xml.as_bytes(), Some(&(String::new(), "k".into())));
        let [key] = &envelope.keys[..] else { panic!("{envelope:?}") };
        prop_assert_eq!(&key.text, &text);
        prop_assert_eq!(&xml[key.inner.clone()], &*escaped);
        prop_assert_eq!(&xml[key.outer.clone()], format!("<k>{escaped}</k>"));
    }

    #[test]
    fn fuzz_a_damaged_envelope_gives_an_error_or_places_inside_it(
        changes in vec((any::<prop::sample::Index>(), prop::sample::select(&b"<>/&;:'\"= !?[\xc3k"[..])), 1..4),
    ) {
        let fault = "<s:Fault><faultcode>s:Client</faultcode><k a='1'>&lt;</k><k/></s:Fault>";
        let mut bytes = wrapped(fault).into_bytes();
        for (at, byte) in changes {
            *at.get_mut(&mut bytes) = byte;
        }
        let envelope = Envelope::read(&bytes, Some(&(String::new(), "k".into())));
        for key in envelope.keys {
            prop_assert!(bytes[key.outer].starts_with(b"<k") && bytes.get(key.inner).is_some());
        }
    }
}
