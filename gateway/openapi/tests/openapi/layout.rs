//! The text of a document stays as it is written, in every layout.

use oncegate_openapi::Syntax;
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::support::{annotated, only_inserts, try_annotate, value_of};

const BLOCK: &str = "\
# café 🦀
openapi: 3.0.3
paths:
    /z:   # last first
        post:
            parameters:
            -   # on its own line
                name: a
                in: query
                x-limit: 1.50
            # below the list
            responses:
                200:
                    description: |+
                        text
                        # not a comment

                '409':
                    headers: {X-A: {}, }   # flow
                    description: \"two
                      lines\"   # after quotes
                422:
                    description: plain and
                        long
                    x-list:
                      - a
                      -
        put: {parameters: [], responses: {'204': {description: 'x' , x-none: }}}
        patch:
            parameters:
              - {name: b, in: query}
              -
                name: c
                in: query
                description: >-
                  folded
            x-none:

# the end
    /a:
        delete: {parameters: [{name: d, in: query} # flow
          ], x-plain: a b }
components:
    schemas:
        A: {x-big: 1e3}";

/// The additions do not depend on the layout.
#[track_caller]
fn assert_same_as_in_json(yaml: &str) -> String {
    let (output, value) = annotated(yaml, Syntax::Yaml);
    assert_eq!(
        value,
        annotated(&value_of(yaml, Syntax::Yaml).to_string(), Syntax::Json).1,
        "{output}"
    );
    output
}

#[test]
fn yaml_keeps_comments_order_numbers_and_line_ends() {
    for text in [
        BLOCK.to_owned(),
        format!("---\n{BLOCK}\n...\n"),
        format!("{BLOCK}\n").replace('\n', "\r\n"),
    ] {
        let output = assert_same_as_in_json(&text);
        assert!(only_inserts(&text, &output), "{output}");
        let is_crlf = text.contains('\r');
        assert_eq!(
            output.matches("\r\n").count(),
            if is_crlf { output.matches('\n').count() } else { 0 }
        );
        assert!(
            output
                .replace('\r', "")
                .contains("x-limit: 1.50\n            - name: \"Idempotency-Key\"\n"),
            "{output}"
        );
    }
}

#[test]
fn json_keeps_order_numbers_escapes_and_indentation() {
    let text = "{\n\t\"paths\": {\n\t\t\"\\/z\": {\n\t\t\t\"post\": {\n\t\t\t\t\"x-n\": [1.50, 1E3, 123456789012345678901234567890]\n\t\t\t}\n\t\t}\n\t},\n\t\"openapi\": \"3.1.0\"\n}\n";
    let (output, _) = annotated(text, Syntax::Json);
    assert!(only_inserts(text, &output), "{output}");
    assert!(
        output.contains("890],\n\t\t\t\t\"parameters\": [\n\t\t\t\t\t{\n\t\t\t\t\t\t\"name\""),
        "{output}"
    );
}

#[test]
fn an_addition_to_an_anchor_or_an_alias_appears_in_one_place() {
    let output = assert_same_as_in_json(
        "\
openapi: 3.1.0
x-kept: &kept [1]
x-base: &base
  parameters: &common
    - {name: a, in: query, example: 007, description: a b}
  x-kept: *kept
paths:
  /a: &item
    post: &op
      parameters: *common
      responses: &responses
        '200': &ok
          description: ok
    get:
      parameters: *common
      responses: *responses
  /open: *item
  /b:
    post: *op
    put:
      <<: *base
      responses: {'200': *ok}
    get:
      <<: [*op]
",
    );
    assert!(
        output.contains("x-kept: *kept") && output.contains("      parameters: *common"),
        "{output}"
    );
}

fn values() -> impl Strategy<Value = Value> {
    let text = "[a-c \n#:'\"{}&*é-]{0,12}".prop_map(Value::from);
    let leaf = prop_oneof![Just(Value::Null), any::<i32>().prop_map(Value::from), text];
    leaf.prop_recursive(2, 8, 3, |inner| {
        let members = prop::collection::btree_map("[a-c]", inner.clone(), 0..3);
        prop_oneof![
            prop::collection::vec(inner, 0..3).prop_map(Value::from),
            members.prop_map(|members| json!(members))
        ]
    })
}

proptest! {
    #[test]
    fn fuzz_any_value_may_come_before_an_insertion(a in values(), b in values(), c in values()) {
        let post = json!({ "parameters": [{ "x-a": a }], "responses": { "200": { "x-b": b } }, "x-c": c });
        let document = json!({ "openapi": "3.1.0", "paths": { "/a": { "post": post } } });
        let yaml = serde_saphyr::to_string(&document).expect("YAML");
        let output = assert_same_as_in_json(&yaml);
        prop_assert!(only_inserts(&yaml, &output));
        assert_same_as_in_json(&format!("{document:#}"));
    }

    /// The result is an error, or has all of the original.
    #[test]
    fn fuzz_a_damaged_document_is_refused_or_kept(at in 0..BLOCK.len(), cut in 0..3_usize, new in "[ \n:#{}\\[\\],&*?|'\"é-]{0,3}") {
        let mut text: Vec<char> = BLOCK.chars().collect();
        let at = at.min(text.len() - cut);
        drop(text.splice(at..at + cut, new.chars()));
        let text: String = text.into_iter().collect();
        let is_yaml = serde_saphyr::from_str::<Value>(&text).is_ok();
        if try_annotate(&text, Syntax::Yaml).is_ok() && is_yaml {
            annotated(&text, Syntax::Yaml);
        }
    }
}
