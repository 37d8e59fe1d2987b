//! A summary of a payroll in CSV is the key.

use oncegate::plugin::body;
use oncegate::plugin::types::{KeySource, Needs, Tracking};

wit_bindgen::generate!({ path: "wit", world: "plugin" });

struct Plugin;
export!(Plugin);

impl Guest for Plugin {
    fn configure(_: String) -> Result<Manifest, Vec<Problem>> {
        let (name, version) = ("order-key".into(), "1.0.0".into());
        Ok(Manifest { name, version, needs: Needs::BODY, attributes: vec![] })
    }

    fn derive() -> Result<Decision, String> {
        let content = body::read_all().map_err(|error| error.to_string())?;
        let is_csv = body::content_type().as_deref() == Some("text/csv");
        let Some(key) = is_csv.then(|| summary(&content)).flatten() else {
            return Ok(Decision::Pass);
        };
        Ok(Decision::Track(Tracking {
            key: KeySource::Client(key),
            fingerprint: vec![],
            scope: vec![],
            retention_ms: None,
            attributes: vec![],
        }))
    }
}

fn summary(content: &[u8]) -> Option<String> {
    let (mut rows, mut sum, mut length) = (0, 0, 0);
    for row in csv::Reader::from_reader(content).records() {
        let row = row.ok()?;
        (rows, length) = (rows + 1, row.get(0)?.chars().count());
        sum += row.get(2)?.parse::<u64>().ok()?;
    }
    Some(format!("{rows}-{sum}-{length}"))
}
