//! The released plugins of interfaces 1.2 and 1.3, in `tests/plugins/released`. Never change a file there, or a response
//! here, to pass this test: running systems would break.

use std::path::Path;

use super::*;

async fn released(file: &str, config: &str) -> Guest {
    let path =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/plugins/released").join(file);
    let bytes = std::fs::read(path).expect("a component").into();
    let source = PluginSource { bytes, ..source("oncegate-header-key", config) };
    Guest(host().load(source).await.expect("a released plugin loads for ever"))
}

#[tokio::test]
async fn the_parts_for_lists_give_the_keys_that_they_gave() {
    let config = r#"{"parts":["json-set:/lines","json-list:[\"/steps\",\"/id\"]"]}"#;
    let plugin = released("1.2/fingerprint.wasm", config).await;
    let filed = plugin.file(r#"{"lines":[2,1],"steps":[{"id":"b","at":1},{"id":"a"}]}"#).await;
    assert_eq!(
        filed.key(),
        "derived:51bcb1ea69ca1a1ecc409209aeca6b119ec2288f340dabba30dd5433178999b9"
    );
}

#[tokio::test]
async fn a_released_protocol_plugin_files_interprets_refuses_and_adapts() {
    let plugin = released("1.2/json-rpc.wasm", r#"{"methods":{"transfer":{"param":"/0"}}}"#).await;
    let transfer = |id: &str| call(id, "transfer", r#"["k",5]"#);
    let (first, retry) = (transfer("1"), transfer("2"));
    assert_eq!(plugin.file(&first).await.key(), "k");
    let invalid = response(200, JSON, &error("1", -32602, "no such account"));
    assert_eq!(plugin.meaning(&first, &invalid).await, Some(Meaning::Release));
    let (_, refusal) = plugin.refusal(&retry, 409, "in-progress").await.expect("written");
    assert!(refusal.contains(r#""id":2"#) && refusal.contains("in-progress"), "{refusal}");
    let stored = response(200, JSON, &result("1", "true"));
    assert_eq!(plugin.replay(&first, &retry, &stored).await, Some(result("2", "true")));
}

#[tokio::test]
async fn a_released_plugin_reads_whole_requests_and_responses() {
    let plugin = released("1.3/whole-bodies.wasm", "{}").await;
    let after_100_kb = |last_line: &str| "line\n".repeat(20_000) + last_line;
    for body in ["batch-7".to_owned(), after_100_kb("batch-7")] {
        assert_eq!(
            plugin.file(&body).await.key(),
            "derived:f051de889901e0a03d7fc68ddcde15f820ddff93b8855383688ca21207127011"
        );
    }
    let meaning = async |last_line: &str| {
        let response = response(503, "text/plain", &after_100_kb(last_line));
        let said = plugin.0.settle(&post(&[], "batch-7"), &response).await.expect("no failure");
        said.map(|said| said.meaning)
    };
    assert_eq!(meaning("busy").await, Some(Meaning::Release));
    assert_eq!(meaning("done").await, None);
}
