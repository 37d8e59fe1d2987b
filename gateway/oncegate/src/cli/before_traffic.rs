//! Finds likely mistakes in a valid policy, so that `oncegate init` and `oncegate check` can report them
//! before any request is served.

use std::path::Path;

use oncegate_policy::init::example_lines;
use oncegate_policy::matching::Segment;
use oncegate_policy::routes::{PolicySet, ProbeSource, Route};

/// One note for each line that still has an example value from its *recipe*, the template from which `init`
/// wrote the file.
pub(super) fn examples(file: &Path, text: &str) -> Vec<String> {
    let note = |(number, line): (usize, &str)| {
        format!(
            "{}, line {number}, still has the recipe's example: `{line}`. Replace it with your own values. \
             If the value is right, remove the comment",
            file.display()
        )
    };
    example_lines(text).map(note).collect()
}

/// One warning for each route whose path ends with a wildcard, and whose probe can free keys.
///
/// A *probe* asks the upstream whether a request ran. One probe URL may find orders but not refunds, and
/// would then report that a refund never happened. A probe plugin gets no warning: it sees the request, so
/// it can choose the URL.
pub(super) fn probes(policy: &PolicySet) -> Vec<String> {
    let has_fixed_probe = |route: &Route| {
        let probe = route.guard.as_ref().and_then(|guard| guard.probe.as_ref());
        probe.is_some_and(|probe| {
            matches!(&probe.asking, ProbeSource::Route(rules) if !rules.never_happened.is_empty())
        })
    };
    let ends_with_wildcard =
        |route: &Route| matches!(route.matcher.path.segments().last(), Some(Segment::Rest(_)));
    let warning = |route: &Route| {
        format!(
            "`{}` has one `probe` for every path of `path = \"{}\"`. If the probe finds only some kinds of \
             write, such as orders and not refunds, it frees the keys of the others although they have run. \
             Move the probe to a route that has only the paths that it can find",
            route.operation,
            route.matcher.path.as_str()
        )
    };
    let routes =
        policy.routes.iter().filter(|route| has_fixed_probe(route) && ends_with_wildcard(route));
    routes.map(|route| warning(route)).collect()
}
