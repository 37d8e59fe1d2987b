//! The operations of a document are compared with the routes of a policy.

use oncegate_config::layers::Environment;
use oncegate_openapi::{Document, Syntax, route_of, unmatched_routes};
use oncegate_policy::loading::{Quick, quick};

#[test]
fn operations_are_compared_with_the_routes_of_a_policy() {
    let options = Quick { upstream: "http://127.0.0.1:3000".to_owned(), ..Quick::default() };
    let policy = quick(&options, &Environment::default()).expect("a policy").policy;
    let text = r#"{"openapi": "3.1.0", "paths": {"/pay": {"post": {}}}}"#;
    let mut document = Document::parse(text.to_owned(), Syntax::Json, None).expect("a document");
    let route = &*policy.routes[0];
    assert_eq!(route_of(&policy, &document.operations[0]), Some(route));
    assert!(unmatched_routes(&policy, &document).is_empty());
    document.operations.clear();
    assert_eq!(unmatched_routes(&policy, &document), [route]);
}
