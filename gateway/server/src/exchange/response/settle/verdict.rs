//! Makes the final decision about an upstream's response: store it, release the key so that a retry runs again, or
//! leave the outcome unknown.
//!
//! Several sources (see `Opinions`) may propose a release, each with its own proof that the request was not
//! executed. None of them checks the others. Every proposal passes the same two checks here: the route's status
//! lists must not say otherwise, and nothing in the response may show an execution. A new proof gets both checks
//! without further code.

use http::StatusCode;
use oncegate_core::{Judgement, Meaning, Proof};

use super::declared::Declared;

/// What a response shows of an execution, from the least to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ShownExecution {
    NotShown,
    /// The request may have run, or may still run.
    Possible,
    /// The request has run, and the response has its result.
    Finished,
}

/// What each source says about one response.
#[derive(Clone, Copy)]
pub(super) struct Opinions {
    pub(super) status: StatusCode,
    /// What the route's `settle.plugin` says.
    pub(super) by_plugin: Option<Meaning>,
    /// What the route's status lists in `settle` say, without the defaults.
    pub(super) listed: Option<Meaning>,
    /// What the header `Idempotency-Status` says.
    pub(super) declared: Option<Declared>,
    /// What the protocol says, or else what the status means.
    pub(super) usual: Judgement,
}

/// Decides what a response means. `execution` may parse the body, so it is called only for a release.
pub(super) fn verdict(opinions: Opinions, execution: impl FnOnce() -> ShownExecution) -> Judgement {
    let Opinions { status, declared, .. } = opinions;
    match proposal(opinions) {
        // An inner gateway's "in progress" must not become the operation's response.
        Judgement::Store if declared == Some(Declared::Refused) => Judgement::Unknown,
        judgement @ (Judgement::Store | Judgement::Unknown) => judgement,
        release @ Judgement::Release(_) => match execution().max(declared_execution(opinions)) {
            ShownExecution::NotShown => release,
            ShownExecution::Finished if !status.is_server_error() => Judgement::Store,
            ShownExecution::Finished | ShownExecution::Possible => Judgement::Unknown,
        },
    }
}

/// The meaning before the check for an execution. A declared unknown outcome wins. Then come the plugin, the
/// header `Idempotency-Status`, and the usual rules. The route's lists can veto a release by the last two.
fn proposal(Opinions { status, by_plugin, listed, declared, usual }: Opinions) -> Judgement {
    let by_response = match (declared, by_plugin) {
        (Some(Declared::Unknown), _) => return Judgement::Unknown,
        (_, Some(meaning)) => return Judgement::of(meaning, Proof::Plugin),
        (Some(Declared::Released | Declared::Refused), None) => Judgement::Release(Proof::Declared),
        // The status was copied too, so its default meaning is not about this request.
        (Some(Declared::Copied), None) if !status.is_success() && listed.is_none() => {
            Judgement::Unknown
        }
        (Some(Declared::Copied | Declared::Executed) | None, None) => usual,
    };
    match (by_response, listed) {
        (Judgement::Release(_), Some(Meaning::Store)) => Judgement::Store,
        (Judgement::Release(_), Some(Meaning::Unknown)) => Judgement::Unknown,
        (_, Some(_) | None) => by_response,
    }
}

/// What `Idempotency-Status` shows of an execution.
fn declared_execution(Opinions { status, declared, .. }: Opinions) -> ShownExecution {
    match declared {
        Some(Declared::Copied | Declared::Unknown) => ShownExecution::Possible,
        // The head of a stream says `fresh` before the outcome is known.
        Some(Declared::Executed) if !status.is_success() => ShownExecution::Finished,
        Some(Declared::Executed | Declared::Released | Declared::Refused) | None => {
            ShownExecution::NotShown
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_source_frees_a_key_against_the_route_or_a_shown_execution() {
        use Declared::{Copied, Executed, Refused, Released, Unknown};
        let meanings = [None, Some(Meaning::Store), Some(Meaning::Release), Some(Meaning::Unknown)];
        let words = [Released, Refused, Executed, Unknown, Copied].map(Some);
        let forbidden: StatusCode = "403".parse().expect("a status");
        for (by_plugin, listed) in
            meanings.into_iter().flat_map(|by_plugin| meanings.map(|listed| (by_plugin, listed)))
        {
            for declared in words.into_iter().chain([None]) {
                for shown in
                    [ShownExecution::NotShown, ShownExecution::Possible, ShownExecution::Finished]
                {
                    let status = forbidden;
                    let usual = Judgement::Release(Proof::Protocol);
                    let opinions = Opinions { status, by_plugin, listed, declared, usual };
                    let may_be_free = shown == ShownExecution::NotShown
                        && declared.is_none_or(Declared::allows_retry)
                        && by_plugin.or(listed).is_none_or(|said| said == Meaning::Release);
                    assert_eq!(
                        verdict(opinions, || shown).meaning() == Meaning::Release,
                        may_be_free,
                        "{by_plugin:?} {listed:?} {declared:?} {shown:?}"
                    );
                }
            }
        }
    }
}
