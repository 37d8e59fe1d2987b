//! Uses the two functions of version 1.3. The key is the last line of the request, and a response whose last
//! line is `busy` releases the key.

use oncegate::plugin::types::{KeySource, Meaning, Needs, Part, Tracking};
use oncegate::plugin::{answer, body};

wit_bindgen::generate!({ path: "wit", world: "settling" });

struct Plugin;
export!(Plugin);

fn last_line(content: &[u8]) -> Vec<u8> {
    content.rsplit(|byte| *byte == b'\n').next().unwrap_or_default().to_vec()
}

impl Guest for Plugin {
    fn configure(_config: String) -> Result<Manifest, Vec<Problem>> {
        Ok(Manifest {
            name: "whole-bodies".into(),
            version: "1.0.0".into(),
            needs: Needs::BODY,
            attributes: vec![],
        })
    }

    fn derive() -> Result<Decision, String> {
        let content = body::read_all().map_err(|error| error.to_string())?;
        Ok(Decision::Track(Tracking {
            key: KeySource::Derived(vec![Part::Bytes(last_line(&content))]),
            fingerprint: vec![],
            scope: vec![],
            retention_ms: None,
            attributes: vec![],
        }))
    }

    fn settle() -> Result<Option<Settlement>, String> {
        let content = answer::read_all().map_err(|error| error.to_string())?;
        Ok((last_line(&content) == b"busy").then(|| Settlement {
            meaning: Meaning::Release,
            keep: false,
            retention_ms: None,
            attributes: vec![],
        }))
    }
}
