//! What is added to a document, and what is left alone.

use oncegate_openapi::Syntax;
use serde_json::{Value, json};

use crate::support::{annotated, names, try_annotate};

fn document(paths: Value, components: Value) -> String {
    json!({ "openapi": "3.1.0", "paths": paths, "components": components }).to_string()
}

fn added(paths: Value, components: Value) -> Value {
    annotated(&document(paths, components), Syntax::Json).1
}

#[test]
fn a_guarded_operation_gets_the_key_the_headers_and_the_refusals() {
    let ok = json!({ "responses": { "200": { "description": "ok" } } });
    let result =
        added(json!({ "/a": { "post": ok, "get": ok }, "/open": { "post": ok } }), json!({}));
    let post = &result["paths"]["/a"]["post"];
    assert_eq!(post["parameters"][0]["name"], "Idempotency-Key");
    assert_eq!(post["parameters"][0]["required"], true);
    assert_eq!(names(&post["responses"]), ["200", "409", "422"]);
    assert_eq!(names(&post["responses"]["200"]["headers"]), ["Idempotency-Status"]);
    let reference = post["responses"]["422"]["$ref"].as_str().expect("a reference");
    let refusal = result.pointer(&reference[1..]).expect("a component");
    assert_eq!(refusal["content"]["application/problem+json"]["example"]["code"], "key-reused");
    assert_eq!(
        result["components"]["schemas"]["OncegateRefusal"]["properties"]["status"]["type"],
        "integer"
    );
    assert_eq!((&result["paths"]["/a"]["get"], &result["paths"]["/open"]["post"]), (&ok, &ok));
}

#[test]
fn a_header_that_is_there_in_any_letter_case_is_not_added_again() {
    let key = json!({ "name": "IDEMPOTENCY-key", "in": "header" });
    let responses = json!({ "200": { "headers": { "idempotency-status": {} } } });
    let paths = json!({
        "/own": { "post": { "parameters": [key], "responses": responses } },
        "/item": { "parameters": [{ "$ref": "#/components/parameters/a~1b%20c" }], "post": {} },
        "/query": { "post": { "parameters": [{ "name": "Idempotency-Key", "in": "query" }] } },
    });
    let components = json!({ "parameters": { "a/b c": key } });
    let result = added(paths.clone(), components.clone());
    let post = |path: &str| &result["paths"][path]["post"];
    assert_eq!(post("/own")["parameters"], json!([key]));
    assert_eq!(post("/own")["responses"]["200"], responses["200"]);
    assert_eq!(post("/item")["parameters"], Value::Null);
    assert_eq!(post("/query")["parameters"][1]["in"], "header");
    let warnings =
        try_annotate(&document(paths, components), Syntax::Json).expect("valid").warnings;
    assert_eq!(
        warnings[0],
        "POST /item: Idempotency-Key is optional in the document, but the route requires it"
    );
}

#[test]
fn the_apis_own_errors_stay_described() {
    let own = json!({ "description": "own", "content": { "application/json": { "schema": { "maximum": 5 } } } });
    let result = added(
        json!({ "/a": { "post": { "responses": { "409": own, "default": own } } } }),
        json!({}),
    );
    for status in ["409", "422"] {
        let content = &result["paths"]["/a"]["post"]["responses"][status]["content"];
        assert_eq!(names(content), ["application/json", "application/problem+json"], "{status}");
        assert_eq!(content["application/json"], own["content"]["application/json"]);
    }
}

#[test]
fn a_response_is_extended_only_if_no_unguarded_operation_shares_it() {
    let to = |name: &str| json!({ "$ref": format!("#/components/responses/{name}") });
    let post = json!({ "responses": { "200": to("made"), "409": { "$ref": "https://example.com/x" }, "422": to("bad") } });
    let get = json!({ "responses": { "422": to("bad") } });
    let components = json!({ "responses": { "made": {}, "bad": {} } });
    let result = added(json!({ "/a": { "post": post, "get": get } }), components);
    assert_eq!(names(&result["components"]["responses"]["made"]), ["headers"]);
    assert_eq!(result["components"]["responses"]["bad"], json!({}));
    let post_after = &result["paths"]["/a"]["post"];
    assert_eq!(post_after["responses"], post["responses"]);
    assert_eq!(
        post_after["x-oncegate-refusals"],
        json!({ "409": ["in-progress"], "422": ["key-reused"] })
    );
}

#[test]
fn a_path_item_is_extended_only_if_all_its_paths_are_guarded_alike() {
    let to = |name: &str| json!({ "$ref": format!("#/components/pathItems/{name}") });
    let paths = json!({ "/a": to("one"), "/b": to("one"), "/c": to("two"), "/open": to("two") });
    let components = json!({ "pathItems": { "one": { "post": {} }, "two": { "post": {} } } });
    let result = added(paths.clone(), components.clone());
    let items = &result["components"]["pathItems"];
    assert_eq!(items["one"]["post"]["parameters"].as_array().map(Vec::len), Some(1));
    assert_eq!(items["two"], json!({ "post": {} }));
    let report = try_annotate(&document(paths, components), Syntax::Json).expect("valid");
    assert_eq!(report.guarded, 2);
    assert!(
        report.warnings[0].starts_with("POST /c and POST /open share a path item"),
        "{report:?}"
    );
}

#[test]
fn a_component_with_our_name_is_kept() {
    let result =
        added(json!({ "/a": { "post": {} } }), json!({ "schemas": { "OncegateRefusal": {} } }));
    assert_eq!(names(&result["components"]["schemas"]), ["OncegateRefusal", "OncegateRefusal_2"]);
    assert_eq!(result["components"]["schemas"]["OncegateRefusal"], json!({}));
}
