//! A sample protection, and checks that hold for every annotated document.

use oncegate_config::format::SyntaxError;
use oncegate_openapi::{
    Annotated, Document, Header, Protection, Refusal, RequestHeader, Syntax, annotate,
};
use serde_json::{Value, json};

fn protection() -> Protection {
    let header =
        |name: &str| Header { name: name.to_owned(), description: "a: \"b\" #c".to_owned() };
    let refusal = |status, code: &str| Refusal {
        status,
        code: code.to_owned(),
        title: "Refused".to_owned(),
        media_type: "application/problem+json".to_owned(),
        body: json!({ "code": code, "status": status }).to_string(),
        headers: vec![header("Idempotency-Retry")],
    };
    Protection {
        request_headers: vec![RequestHeader {
            header: header("Idempotency-Key"),
            is_required: true,
        }],
        response_headers: vec![header("Idempotency-Status")],
        refusals: vec![refusal(409, "in-progress"), refusal(422, "key-reused")],
    }
}

/// Every write is guarded, except on paths with the word `open`.
pub(crate) fn try_annotate(text: &str, syntax: Syntax) -> Result<Annotated, SyntaxError> {
    let (document, protection) = (Document::parse(text.to_owned(), syntax, None)?, protection());
    annotate(&document, |operation| {
        (operation.is_write() && !operation.path.contains("open")).then_some(&protection)
    })
}

/// The annotated text and its value. It has all of the original, and a second run changes nothing.
#[track_caller]
pub(crate) fn annotated(text: &str, syntax: Syntax) -> (String, Value) {
    let run =
        |text| try_annotate(text, syntax).unwrap_or_else(|error| panic!("{error}\n{text}")).text;
    let output = run(text);
    assert_eq!(run(&output), output);
    let value = value_of(&output, syntax);
    assert!(contains(&value, &value_of(text, syntax)), "{output}");
    (output, value)
}

#[track_caller]
pub(crate) fn value_of(text: &str, syntax: Syntax) -> Value {
    match syntax {
        Syntax::Json => serde_json::from_str(text).expect(text),
        Syntax::Yaml => serde_saphyr::from_str(text).expect(text),
    }
}

/// Whether `whole` is `part` with further members, and further items at the ends of lists.
fn contains(whole: &Value, part: &Value) -> bool {
    match (whole, part) {
        (Value::Object(whole), Value::Object(part)) => part
            .iter()
            .all(|(name, part)| whole.get(name).is_some_and(|whole| contains(whole, part))),
        (Value::Array(whole), Value::Array(part)) => whole.starts_with(part),
        _ => whole == part,
    }
}

/// Whether the output can be made from the input by insertions alone.
pub(crate) fn only_inserts(input: &str, output: &str) -> bool {
    let mut rest = output.chars();
    input.chars().all(|wanted| rest.any(|found| found == wanted))
}

pub(crate) fn names(object: &Value) -> Vec<&str> {
    object.as_object().into_iter().flatten().map(|(name, _)| name.as_str()).collect()
}
