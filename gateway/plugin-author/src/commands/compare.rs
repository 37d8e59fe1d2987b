//! `oncegate plugin compare`: checks whether a new version of a plugin derives the same keys as the old one.
//!
//! If it does not, a retry that arrives after the upgrade misses its record and runs again. Samples cannot show that it
//! does for every request, so the command advises an overlap, unless the author vouches for the new version.

use std::io::Write;
use std::path::PathBuf;

use clap::Args;
use oncegate_config::terminal::output;
use serde_json::{Value, json};

use crate::component::{LoadArgs, Purpose};
use crate::failure::Failure;
use crate::results::diff::differences;
use crate::results::evaluation::{evaluate, with_earlier_fingerprint};
use crate::results::same_keys::SameKeys;
use crate::samples::recorded::RecordedRequest;
use crate::samples::requests::read_all;

const USE_AN_OVERLAP: &str = "\
This covers only the requests in these files. Others may get different keys, and their retries would run again.
To deploy the new version safely, put it in the policy and run: oncegate overlap
If you know from the source that no key can differ, --vouch prints a line that makes the overlap unnecessary.";
const PROMISE: &str = "\
With the line below, you promise that the new version makes the same key, scope and fingerprint as the old one for
every request, not only for those in these files. If that is wrong, retries run again. The line has an effect only
for this build, with the `config` that was compared (see --config and --policy).

Put this line in the plugin's section of the policy, in place of any earlier one:";

#[derive(Args)]
pub(crate) struct Compare {
    /// The component in use.
    #[arg(value_name = "OLD")]
    old: String,
    /// The component that is to replace it.
    #[arg(value_name = "NEW")]
    new: String,
    /// Files of requests, in the same format as for `run`. `oncegate record` writes them from a
    /// running gateway.
    #[arg(required = true, value_name = "REQUESTS")]
    requests: Vec<PathBuf>,
    #[command(flatten)]
    settings: LoadArgs,
    /// The configuration of the old version, if it differs; `@FILE` reads it from a file.
    #[arg(long, value_name = "JSON")]
    old_config: Option<String>,
    /// Print the policy line `same_keys_as`, with which NEW needs no overlap. You thereby promise
    /// that it makes the same keys for every request, not only for those in the files.
    #[arg(long)]
    vouch: bool,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

/// Whether the new version finds the record that the old one made for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RecordMatch {
    /// It is found as before.
    Found,
    /// There is none: the old version gave no key, and did not pass to another plugin.
    NoRecord,
    /// A retry does not find it, or does not match its fingerprint.
    Lost,
}

/// The result of comparing both versions on all requests.
#[derive(Default)]
struct Report {
    requests: usize,
    found: usize,
    lost: usize,
    differences: Vec<Difference>,
}

struct Difference {
    request: String,
    record_match: RecordMatch,
    old: Value,
    new: Value,
}

impl Compare {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let mut requests = read_all(&self.requests)?;
        let loader =
            |one: &str, other: &str| self.settings.loader_for(one, &[one, other], Purpose::Compare);
        let mut old = loader(&self.old, &self.new)?;
        let new = loader(&self.new, &self.old)?;
        if let Some(argument) = &self.old_config {
            old.source.config = LoadArgs::read_configuration(argument)?;
        }
        new.route(&mut requests);
        let old_config = old.source.config.clone();
        let config = new.source.config.clone();
        let old = old.load(1).await?;
        let new = new.load(1).await?;
        let versions = [(&*self.old, old.digest_hex()), (&*self.new, new.digest_hex())];
        let Some(same_keys) = SameKeys::of(versions, [&old_config, &config])? else {
            return Err(Failure::Invalid("OLD and NEW are the same version".to_owned()));
        };
        let mut report = Report::default();
        for recorded in &requests {
            let earlier = with_earlier_fingerprint(&new, recorded).await;
            let old = evaluate(&old, recorded).await.json;
            let new = evaluate(&new, recorded).await.json;
            report.add(recorded, old, new, earlier);
        }
        let vouched = (self.vouch && report.has_same_keys()).then_some(&same_keys);
        match self.json {
            true => writeln!(output(), "{}", report.to_json(vouched))?,
            false => report.print(&mut output(), vouched)?,
        }
        report.verdict()
    }
}

impl Report {
    /// `old` and `new` are the results of both versions. `earlier` is the new version's result with the second
    /// fingerprint that it offers for older records, if it has one. A match with either finds the record.
    fn add(&mut self, recorded: &RecordedRequest, old: Value, new: Value, earlier: Option<Value>) {
        let earlier = earlier.filter(|earlier| record_match(&old, earlier) == RecordMatch::Found);
        let record_match = record_match(&old, earlier.as_ref().unwrap_or(&new));
        self.requests += 1;
        self.found += usize::from(record_match == RecordMatch::Found && has_key(&old));
        self.lost += usize::from(record_match == RecordMatch::Lost);
        if old != new {
            self.differences.push(Difference { request: recorded.name(), record_match, old, new });
        }
    }

    fn has_same_keys(&self) -> bool {
        self.lost == 0 && self.found > 0
    }

    fn verdict(&self) -> Result<(), Failure> {
        let Self { requests, found, lost, .. } = self;
        match (lost, found) {
            (0, 0) => Err(Failure::Invalid(
                "the old version finds no key in these requests, so nothing could be compared"
                    .to_owned(),
            )),
            (0, _) => Ok(()),
            (_, _) => Err(Failure::Failed(anyhow::anyhow!(
                "{lost} of {requests} requests would not find their records: the route needs an `overlap`. \
                 Run `oncegate overlap`"
            ))),
        }
    }

    fn print(&self, out: &mut impl Write, vouched: Option<&SameKeys>) -> std::io::Result<()> {
        for Difference { request, record_match, old, new } in &self.differences {
            let record_match = match record_match {
                RecordMatch::Found => "the record is found",
                RecordMatch::NoRecord => "there is no record",
                RecordMatch::Lost => "THE RECORD IS NOT FOUND",
            };
            writeln!(out, "{request}: {record_match}\n{}", differences(Some(old), new).trim_end())?;
        }
        writeln!(
            out,
            "{} requests, {} with the same key in both versions, {} with another; {} answers differ",
            self.requests,
            self.found,
            self.lost,
            self.differences.len()
        )?;
        match vouched {
            Some(line) => writeln!(out, "{PROMISE}\n{line}"),
            None if self.has_same_keys() => writeln!(out, "{USE_AN_OVERLAP}"),
            None => Ok(()),
        }
    }

    fn to_json(&self, vouched: Option<&SameKeys>) -> Value {
        let difference = |difference: &Difference| {
            let is_found = difference.record_match != RecordMatch::Lost;
            json!({ "request": difference.request, "same_key": is_found, "old": difference.old, "new": difference.new })
        };
        let policy = vouched.map(SameKeys::to_json);
        json!({
            "requests": self.requests, "same_keys": self.found, "other_keys": self.lost,
            "differences": self.differences.iter().map(difference).collect::<Vec<_>>(),
            "policy": policy,
        })
    }
}

fn has_key(json: &Value) -> bool {
    json["decision"] == "track"
}

/// Key, scope and fingerprint decide whether a record is found. A client's key never matches a
/// derived one.
fn record_match(old: &Value, new: &Value) -> RecordMatch {
    let identity = |json: &Value| {
        let is_sent = json["key_from"] == json!([crate::results::evaluation::FROM_CLIENT]);
        (is_sent, ["key", "scope", "fingerprint"].map(|name| json[name].clone()))
    };
    let is_found = match old["decision"].as_str() {
        Some("track") => has_key(new) && identity(old) == identity(new),
        // The route's next plugin has found the key.
        Some("pass") => new["decision"] == "pass",
        // It was refused, or ran without protection.
        Some(_) | None => return RecordMatch::NoRecord,
    };
    if is_found { RecordMatch::Found } else { RecordMatch::Lost }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fixed_failure_loses_no_record_and_a_changed_key_does() {
        let key = |key: &str| json!({ "decision": "track", "key": key, "key_from": ["path"] });
        let sent = json!({ "decision": "track", "key": "a", "key_from": [crate::results::evaluation::FROM_CLIENT] });
        let narrowed =
            json!({ "decision": "track", "key": "a", "key_from": ["path"], "scope": "s" });
        let pass = json!({ "decision": "pass" });
        let refused = json!({ "decision": "reject" });
        let retained =
            json!({ "decision": "track", "key": "a", "key_from": ["path"], "retention": "1h" });
        for (old, new, expected) in [
            (key("a"), key("a"), RecordMatch::Found),
            (key("a"), retained, RecordMatch::Found),
            (key("a"), key("b"), RecordMatch::Lost),
            (key("a"), sent, RecordMatch::Lost),
            (key("a"), narrowed, RecordMatch::Lost),
            (key("a"), pass.clone(), RecordMatch::Lost),
            (key("a"), json!({ "failed": "it trapped" }), RecordMatch::Lost),
            (pass.clone(), pass.clone(), RecordMatch::Found),
            (pass, key("a"), RecordMatch::Lost),
            (refused, key("a"), RecordMatch::NoRecord),
            (json!({ "failed": "it trapped" }), key("a"), RecordMatch::NoRecord),
        ] {
            assert_eq!(record_match(&old, &new), expected, "{old} {new}");
        }
    }
}
