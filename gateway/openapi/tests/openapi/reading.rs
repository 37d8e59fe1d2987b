//! The operations of a document, and the errors of a broken one.

use oncegate_openapi::{Document, Syntax};

fn read(yaml: &str, server: Option<&str>) -> Document {
    Document::parse(format!("openapi: 3.0.3\n{yaml}"), Syntax::Yaml, server).expect("valid")
}

fn patterns(document: &Document) -> Vec<String> {
    let patterns = document.operations.iter().map(|operation| operation.pattern.as_ref());
    patterns
        .map(|pattern| pattern.map_or_else(|_| "none".to_owned(), ToString::to_string))
        .collect()
}

#[test]
fn the_nearest_server_gives_the_base_path() {
    let yaml = "
servers:
  - {url: 'https://{tenant}.example.com/{v}/', variables: {v: {default: v1}}}
  - {url: /sandbox}
paths:
  x-note: not a path
  /a: {post: {}}
  /b: {servers: [{url: /item}], post: {}, put: {servers: [{url: '//host/own'}]}}
";
    let document = read(yaml, None);
    assert_eq!(patterns(&document), ["/v1/a", "/item/b", "/own/b"]);
    assert!(
        document.warnings[0]
            .to_string()
            .starts_with("line 5, column 5: servers.1 has another base path")
    );
    assert_eq!(patterns(&read(yaml, Some("/"))), ["/a", "/b", "/b"]);
}

#[test]
fn a_template_becomes_the_narrowest_pattern_that_matches_it() {
    for (template, pattern) in [
        ("/", "/"),
        ("/a/{item-id}/", "/a/{item_id}/"),
        ("/a/{id}/b/{id}", "/a/{id}/b/{id_}"),
        ("/a/{name}:cancel", "/a/{name_cancel}"),
        ("/a/{1}/{}", "/a/{p1}/{p}"),
        ("/café au+lait/%61", "/caf%C3%A9%20au%2Blait/a"),
        ("/#Action=Run", "/"),
        ("/a;b", "none"),
        ("/a//b", "none"),
    ] {
        assert_eq!(
            patterns(&read(&format!("paths: {{'{template}': {{post: {{}}}}}}"), None)),
            [pattern]
        );
    }
}

#[test]
fn a_reference_to_another_file_or_host_is_reported_and_not_followed() {
    let document = read("paths:\n  /a: {$ref: 'http://127.0.0.1:9/a'}\n  /b: {$ref: b.yaml}", None);
    assert!(document.operations.is_empty());
    assert_eq!(document.warnings.len(), 2);
    assert!(
        document.warnings[0]
            .to_string()
            .starts_with("line 3, column 7: paths./a refers to another file or host")
    );
}

#[test]
fn an_error_has_its_place() {
    let mut bomb = "openapi: 3.1.0\na0: &a0 [x, x, x, x, x, x, x, x]\n".to_owned();
    let mut chain = bomb.clone();
    for n in 1..300 {
        bomb += &format!("a{n}: &a{n} [{}]\n", format!("*a{}, ", n - 1).repeat(8));
        chain += &format!("a{n}: &a{n} [*a{}]\n", n - 1);
    }
    let mut wrong = Vec::new();
    for (text, line, expected) in [
        ("", 1, "the document is empty"),
        ("a: 1", 1, "is not an OpenAPI document"),
        ("info: {}\nswagger: '2.0'", 2, "Swagger 2.0 document, which is not supported"),
        ("openapi: 3.2.0", 1, "must be a version 3.0 or 3.1, not \"3.2.0\""),
        ("openapi: 3.1.0\npaths: []", 2, "paths must be an object"),
        ("openapi: 3.1.0\npaths:\n  a: {}", 3, "paths.a must begin with `/`"),
        ("openapi: 3.1.0\npaths:\n  /a: {}\n  /a: {}", 4, "\"/a\" is repeated"),
        ("openapi: 3.1.0\npaths:\n  /a:\n    POST: {}", 4, "must be written in lower case"),
        (
            "openapi: 3.1.0\npaths:\n  /a: {$ref: '#/no'}",
            3,
            "refers to \"#/no\", which does not exist",
        ),
        ("openapi: 3.1.0\npaths:\n  /a: {$ref: '#/paths/~1a'}", 3, "begins a cycle"),
        ("openapi: 3.1.0\na: &a [*a]", 2, "inside its own anchor"),
        ("openapi: 3.1.0\n---\na: 1", 3, "one YAML document"),
        ("openapi: 3.1.0\na: b: c", 2, ""),
        (bomb.as_str(), 9, "aliases must expand to at most 5000000 values"),
        (chain.as_str(), 202, "nested at most 200 levels"),
        ("{\"openapi\": \"3.1.0\",\n}", 2, "trailing comma"),
        ("{\"openapi\":\n“3.1.0”}", 2, "has a curly quote (U+201C)"),
        (
            "{\"openapi\": \"3.1.0\",\n\"paths\": {\"/a\": {\"post\": 1}}}",
            2,
            "paths./a.post must be an object",
        ),
    ] {
        let syntax = if text.starts_with('{') { Syntax::Json } else { Syntax::Yaml };
        let error = Document::parse(text.to_owned(), syntax, None).err().expect(text);
        if error.at.is_none_or(|at| at.0 != line) || !error.message.contains(expected) {
            wrong.push(format!("line {line}, {expected}: {error}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
