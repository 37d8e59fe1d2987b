//! Hand-written guests in the text format, from `tests/plugins/hostile/modules`. A comment in each file
//! gives the error code that loading it must return.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use oncegate_plugin_host::Wasi;
use wit_component::{ComponentEncoder, StringEncoding, embed_component_metadata};
use wit_parser::Resolve;

use crate::support::{host_with, source};

fn in_repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

/// Encodes a module as a component, for a world with all imports that these modules use.
pub(crate) fn component(text: &str) -> Vec<u8> {
    let mut bytes = wat::parse_str(text).expect("text of WebAssembly");
    if !bytes.starts_with(b"\0asm\x01\0\0\0") {
        return bytes;
    }
    let mut resolve = Resolve::default();
    resolve.push_path(in_repository("plugins/wit")).expect("the interface");
    let (package, _) =
        resolve.push_path(in_repository("tests/plugins/hostile/modules/wasi.wit")).expect("WASI");
    let world = resolve.select_world(&[package], Some("guest")).expect("its world");
    embed_component_metadata(&mut bytes, &resolve, world, StringEncoding::UTF8, false)
        .expect("embedded");
    let encoded = ComponentEncoder::default().module(&bytes).and_then(|encoder| encoder.encode());
    encoded.expect("a component")
}

/// The rest of the line `;; name: rest`.
fn directive<'t>(text: &'t str, name: &str) -> Option<&'t str> {
    text.lines().find_map(|line| line.strip_prefix(&format!(";; {name}: ")))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_module_is_refused_by_its_code() {
    let host = host_with(|limits| limits.compile_time = Duration::from_secs(20));
    let entries =
        fs::read_dir(in_repository("tests/plugins/hostile/modules")).expect("the modules");
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.expect("an entry").path()).collect();
    files.retain(|file| file.extension().is_some_and(|end| end == "wat"));
    files.sort();
    assert!(files.len() >= 10, "{files:?}");
    for file in files {
        let text = fs::read_to_string(&file).expect("text");
        let mut source = source("oncegate-header-key", "{}");
        source.bytes = component(&text).into();
        source.wasi = match directive(&text, "wasi") {
            Some("frozen") => Wasi::Frozen,
            _ => Wasi::None,
        };
        let loaded = host.load(source).await;
        let code = loaded.as_ref().err().map_or("loads", |error| error.code());
        assert_eq!(Some(code), directive(&text, "code"), "{}: {loaded:?}", file.display());
    }
}
