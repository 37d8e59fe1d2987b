//! The last line of a batch file is the key.

use oncegate::plugin::types::{KeySource, Needs, Part, Tracking};
use oncegate::plugin::{body, log};

wit_bindgen::generate!({ path: "wit", world: "plugin" });

struct Plugin;
export!(Plugin);

impl Guest for Plugin {
    fn configure(config: String) -> Result<Manifest, Vec<Problem>> {
        // A panic has no message in WebAssembly. The gateway shows the last logged error instead.
        std::panic::set_hook(Box::new(|panic| log::write(log::Level::Error, &panic.to_string())));
        if config != "{}" {
            let message = "unknown setting; there are none".into();
            return Err(vec![Problem { at: String::new(), message }]);
        }
        Ok(Manifest {
            name: "order-key".into(),
            version: "1.0.0".into(),
            needs: Needs::BODY,
            attributes: vec![("asks-for".into(), "a batch file".into())],
        })
    }

    fn derive() -> Result<Decision, String> {
        let content: Vec<u8> = body::read_all().map_err(|error| error.to_string())?;
        let last = content.rsplit(|byte| *byte == b'\n').next().unwrap_or_default();
        Ok(Decision::Track(Tracking {
            key: KeySource::Derived(vec![Part::Bytes(last.to_vec())]),
            fingerprint: vec![],
            scope: vec![],
            retention_ms: None,
            attributes: vec![],
        }))
    }
}
