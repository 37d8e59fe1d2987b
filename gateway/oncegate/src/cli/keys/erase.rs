//! `oncegate keys erase`: removes a caller's data from the store, for example after a request for erasure.
//!
//! It erases stored responses, and the keys that routes with `keep_key` store in plain text. The records
//! themselves remain, so a retry still does not run again. The gateway finds a caller's records by their
//! *label*, a part of each record that has a digest of its caller. That search can miss records, so much of this
//! file tells the operator where data may remain.

use std::io::Write;

use clap::{ArgGroup, Args};
use oncegate_admin_api::{EraseCounts, EraseRequest, Whose};
use oncegate_config::terminal::print_stderr;

use super::arguments::{arguments_or_stdin, check_identity};
use super::progress::scan;
use crate::cli::admin_client::AdminClient;
use crate::cli::failure::Failure;

/// The name under which the gateway reports records whose operation has no guarded route in the policy.
const NO_ROUTE: &str = "-";

pub(super) const EXAMPLES: &str = "\
Examples:
  oncegate keys erase --config policies/ --scope - < credential.txt
      Counts the stored responses of the caller with this scope. Changes nothing.
  oncegate keys erase --config policies/ --like IDENTITY --apply --by ana --note DSR-17
      Erases all responses of the caller who owns this record. Retries get 409 answer-not-kept.

Exit codes:
  0  The command succeeded.
  1  The gateway could not be reached, or the store failed.
  2  The input is invalid.
  3  The record does not exist, or some of the caller's responses may remain. The output says where.";

#[derive(Args)]
#[command(group(ArgGroup::new("whose").required(true).args(["scope", "like", "record", "unlabelled"])))]
pub(super) struct Erase {
    #[command(flatten)]
    admin: AdminClient,
    /// The caller: the whole value of the scope header or cookie, or the principal. `-` reads a line
    /// from standard input.
    #[arg(long)]
    scope: Option<String>,
    /// Erase the responses of the caller to whom this record belongs.
    #[arg(long, value_name = "IDENTITY")]
    like: Option<String>,
    /// Erase only the response of the execution to which this record belongs.
    #[arg(long, value_name = "IDENTITY")]
    record: Option<String>,
    /// Erase all stored responses whose caller was not recorded, for all callers. Only early
    /// releases store such responses.
    #[arg(long)]
    unlabelled: bool,
    /// Only records of this operation.
    #[arg(long)]
    operation: Option<String>,
    /// Erase the responses. Without this, the command only counts them.
    #[arg(long, requires = "by")]
    apply: bool,
    /// Who erases the responses, for the audit log.
    #[arg(long)]
    by: Option<String>,
    /// Why, for the audit log.
    #[arg(long)]
    note: Option<String>,
}

impl Erase {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let request = EraseRequest {
            whose: self.whose()?,
            operation: self.operation.clone(),
            apply: self.apply,
            by: self.by.clone(),
            note: self.note.clone(),
            from: None,
        };
        let mut total = EraseCounts { applied: self.apply, ..EraseCounts::default() };
        let activity = if self.apply { "erasing" } else { "counting" };
        let scanned = scan(&self.admin, request, activity, |page| {
            add(&mut total, page.counts);
            Ok(())
        })
        .await;
        if scanned.is_err() && self.apply && total.scanned > 0 {
            print_stderr("oncegate: stopped before the end of the store. Run the command again");
        }
        scanned?;
        self.admin.print(&total, |out| self.print(out, &total))?;
        let gaps = self.gaps(&total);
        match self.apply && !gaps.is_empty() {
            true => Err(Failure::UnexpectedState(format!(
                "responses of the caller may remain: {}",
                gaps.join("; ")
            ))),
            false => Ok(()),
        }
    }

    /// The reasons why a response of this caller may remain in the store. Empty if the erasure is complete.
    fn gaps(&self, total: &EraseCounts) -> Vec<&'static str> {
        // `--record` names its record directly, so records that a search cannot match do not matter.
        let is_search = self.record.is_none();
        let gaps = [
            (self.found_nobody(total), "no record has this scope"),
            (total.running > 0, "executions may still be running, so run the command again later"),
            (has_uncovered(total), "some operations are not covered"),
            (misses_combinations(total), "requests with a second credential are not covered"),
            (is_search && total.unlabelled > 0, "some responses have no label"),
            (is_search && total.unreadable > 0, "some records are unreadable"),
        ];
        gaps.into_iter().filter_map(|(applies, gap)| applies.then_some(gap)).collect()
    }

    /// Whether `--scope` matched no record at all, as happens if it is misspelled. A second run with the right
    /// scope does not look like this, because an erased record still identifies its caller.
    fn found_nobody(&self, total: &EraseCounts) -> bool {
        self.scope.is_some() && !total.found && total.operations.is_empty() && total.running == 0
    }

    fn whose(&self) -> Result<Whose, Failure> {
        let [scope] = arguments_or_stdin([self.scope.as_deref()])?;
        Ok(match (scope, &self.like, &self.record) {
            (Some(scope), _, _) => Whose::Scope(scope.trim().to_owned()),
            (_, Some(identity), _) => {
                check_identity(identity).map(|()| Whose::Like(identity.clone()))?
            }
            (_, _, Some(identity)) => {
                check_identity(identity).map(|()| Whose::Record(identity.clone()))?
            }
            (None, None, None) => Whose::Unlabelled,
        })
    }

    fn print(&self, out: &mut dyn Write, total: &EraseCounts) -> std::io::Result<()> {
        let EraseCounts { responses, kept_keys, running, unlabelled, unreadable, .. } = total;
        for (operation, records) in &total.operations {
            writeln!(out, "{records:>7}  {operation}")?;
        }
        if *running > 0 {
            writeln!(
                out,
                "Still running: {running}. These executions may store a response later."
            )?;
        }
        if self.found_nobody(total) {
            writeln!(
                out,
                "No record was found for this scope. Either the caller has none, or the value is wrong.\n  \
                 It must be the whole value of the header, with a prefix such as `Bearer `."
            )?;
        }
        if total.not_covered.contains(NO_ROUTE) {
            writeln!(
                out,
                "Not covered: records of a route that was removed, renamed or is no longer guarded. It may \
                 have had another scope.\n  Put the route back, and run the command again. Or name one of the \
                 caller's records there: --like IDENTITY\n  `oncegate keys list --state all` shows such \
                 records with the operation `{NO_ROUTE}`."
            )?;
        }
        let names: Vec<&str> =
            total.not_covered.iter().map(String::as_str).filter(|name| *name != NO_ROUTE).collect();
        if has_uncovered(total) && !names.is_empty() {
            writeln!(
                out,
                "Not covered: {}. In these operations the scope is shared, takes other values, or \
                 may be narrowed by a plugin.\n  Name one of the caller's records there: --like \
                 IDENTITY, or --record IDENTITY for a shared scope.\n  If the caller does not use \
                 them, erase each other operation with --operation NAME.",
                names.join(", ")
            )?;
        }
        if misses_combinations(total) {
            let names: Vec<&str> = total.several_credentials.iter().map(String::as_str).collect();
            writeln!(
                out,
                "Not covered: requests to {} that had a second credential beside this one, such as a \
                 cookie and an Authorization header.\n  Each combination counts as a caller of its own. If \
                 this caller has used one, name one of its records: --like IDENTITY\n  `oncegate explain` \
                 prints the identity of a request.",
                names.join(", ")
            )?;
        }
        if *unlabelled > 0 && self.record.is_none() {
            writeln!(
                out,
                "Responses without a label: {unlabelled}. An earlier release stored them, and they \
                 may be anybody's.\n  To erase all of them: oncegate keys erase --unlabelled \
                 [--operation NAME] --apply --by NAME\n  To erase one that `oncegate keys get` has \
                 found: --record IDENTITY"
            )?;
        }
        if *unreadable > 0 && self.record.is_none() {
            writeln!(
                out,
                "Unreadable records: {unreadable}. They may hold responses. Ask a gateway that has \
                 their sealing key and the latest release."
            )?;
        }
        match total.applied {
            true => writeln!(out, "erased: {responses} answers, {kept_keys} kept keys"),
            false => writeln!(
                out,
                "Nothing was changed. To erase, add: --apply --by NAME\n\
                 would erase: {responses} answers, {kept_keys} kept keys"
            ),
        }
    }
}

/// Whether records remain in operations where the search may miss the caller.
fn has_uncovered(total: &EraseCounts) -> bool {
    !total.not_covered.is_empty() && total.not_covered_records > 0
}

/// Whether the search may have missed requests that had a second credential, such as a cookie beside the header.
/// That cannot happen for a signed-in user, whose scope does not depend on the request's other credentials.
fn misses_combinations(total: &EraseCounts) -> bool {
    !total.several_credentials.is_empty() && !total.is_user
}

fn add(total: &mut EraseCounts, page: EraseCounts) {
    total.responses += page.responses;
    total.kept_keys += page.kept_keys;
    total.running += page.running;
    total.unlabelled += page.unlabelled;
    total.unreadable += page.unreadable;
    total.scanned += page.scanned;
    total.found |= page.found;
    total.is_user |= page.is_user;
    total.several_credentials.extend(page.several_credentials);
    total.not_covered_records += page.not_covered_records;
    total.not_covered.extend(page.not_covered);
    for (operation, records) in page.operations {
        *total.operations.entry(operation).or_default() += records;
    }
}
