//! Tests a probe before its "never happened" frees a key. A *probe* asks the upstream about a key with an unknown
//! outcome. Its "never happened" counts only if the upstream also finds a *control key*, one of the same
//! [kind](super::kind) that is known to have succeeded, in the same *round* of questions.
//!
//! A wrong path, or a proxy without its upstream, denies every key. That can begin and end at any time, so no
//! round relies on an earlier one.

use std::time::Duration;

use oncegate_core::Resolution;
use oncegate_policy::routes::Probe;
use tokio::time::Instant;

use super::request::{self, Inconclusive, Meaning, ProbeQuery};
use super::table::Kind;
use crate::records::label::KeptKey;
use crate::telemetry::recording::ProbeCapture;

/// Which key a question is about.
enum About {
    Unknown,
    Control,
}

/// The questions of a round. An outage can end after the first question, so the unknown key is asked about again,
/// between two controls. That is done twice: otherwise a load balancer that alternates could send only the
/// controls to a working instance.
const ROUND: [About; 5] =
    [About::Unknown, About::Control, About::Unknown, About::Unknown, About::Control];

/// The longest time of a round.
pub(super) fn round_timeout(probe: &Probe) -> Duration {
    probe.timeout * ROUND.len() as u32
}

/// Finishes a round whose first response was "never happened". It ends at the first response that disagrees.
/// `kind` is that of the unknown request, if it is known.
pub(super) async fn confirm(
    probe: &Probe,
    unknown: &ProbeQuery,
    kind: Option<Kind>,
    deadline: Instant,
) -> Meaning {
    let context = &unknown.context;
    let host = &unknown.asked.host;
    let controls = &context.gateway.probes.controls;
    let operation = context.operation();
    let chosen = kind.and_then(|kind| controls.choose(operation, kind, host.as_ref()));
    let Some((kind, (control_key, fence))) = kind.zip(chosen) else {
        tracing::warn!(
            %operation,
            "the probe says \"never happened\", but this gateway knows no successful request to test it with; the key stays unknown until a request with the same method and kind of path succeeds or is replayed here, or you resolve it"
        );
        return Meaning::StillUnknown(Inconclusive::NoControl);
    };
    // Use the host of the unknown key, because a proxy may have lost the route of only that host.
    let asked = KeptKey { host: host.clone(), ..control_key.clone() };
    let control =
        ProbeQuery { context: context.clone(), asked, fence, probed: ProbeCapture::default() };
    for about in &ROUND[1..] {
        let why = match about {
            About::Unknown => match request::send(probe, unknown, deadline).await {
                Meaning::Definite(Resolution::NeverHappened) => continue,
                other @ (Meaning::Definite(_) | Meaning::StillUnknown(_)) => return other,
            },
            About::Control => match request::send(probe, &control, deadline).await {
                // A probe need not have a rule for "completed".
                Meaning::Definite(Resolution::Done(_) | Resolution::DoneNotKept { .. })
                | Meaning::StillUnknown(Inconclusive::NoRule(200..300 | 303)) => continue,
                Meaning::StillUnknown(Inconclusive::NoRule(_) | Inconclusive::Contradiction)
                | Meaning::Definite(Resolution::NeverHappened | Resolution::Forgotten) => {
                    tracing::error!(
                        %operation,
                        upstream = context.route.upstream.name,
                        "the probe is not trusted: it does not find a request that has succeeded; \
                         if the upstream is up, check the probe's path and headers, and the \
                         upstream's `host`"
                    );
                    Inconclusive::Unreliable
                }
                Meaning::StillUnknown(why) => why,
            },
        };
        controls.demote(operation, kind, &control_key);
        return Meaning::StillUnknown(why);
    }
    Meaning::Definite(Resolution::NeverHappened)
}
