//! The current problems of overlaps. After a change of how keys are made, an *overlap* keeps a route's previous
//! settings in use until a given time, so that retries still find their records.
//!
//! An overlap is reported if clients still depend on it for new requests.

use oncegate_admin_api::{CurrentProblem, Severity};

use crate::base::clock::{self, format_time};
use crate::exchange::gateway::Gateway;
use crate::generation::Generation;
use crate::generation::overlap_watch::Dependents;

pub(crate) fn all(_: &Gateway, generation: &Generation) -> Vec<CurrentProblem> {
    let watch = &generation.overlap_watch;
    let now = clock::wall();
    let needed = watch.dependents(now).into_iter().map(|(operation, dependents)| {
        let Dependents { count, latest, until } = dependents;
        let operations = if count == 1 { "operation" } else { "operations" };
        let evidence = format!(
            "Only an overlap has protected {count} new {operations}, most recently at {}. After {}, such requests are \
             refused or pass unprotected.",
            format_time(latest),
            format_time(until)
        );
        let advice = "Update the clients that still use the old key, credential or path. Or keep the old settings in \
                      the route, for example by listing both plugins in `key`.";
        let severity = if now < until { Severity::Warning } else { Severity::Critical };
        CurrentProblem::new(severity, "overlap-still-needed", evidence, advice)
            .of_route(operation.as_str())
    });
    needed.collect()
}
