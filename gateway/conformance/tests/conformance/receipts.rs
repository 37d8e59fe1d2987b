//! The cases for receipts: an API that keeps the contract passes, and each wrong form fails its case.

mod api;

use std::fs;
use std::process::Command;

use api::{Api, Form};

const DESCRIPTION: &str = r#"
create = { path = "/orders", body = '{"reference": "{unique}", "amount": {variant}}' }
count.path = "/orders?reference={unique}"
client.headers.Authorization = "alice"
other_client.headers.Authorization = "bob"
slow.body = '{"reference": "{unique}", "amount": {variant}, "slow": true}'
fails.body = '{"reference": "{unique}", "refuse": true}'
"#;
const PROBE: [&str; 2] = ["--probe", "/probe?key={key}&fence={fence}"];

/// The exit code, and what the program printed.
fn run(api: &Api, description: &str, arguments: &[&str]) -> (i32, String) {
    let directory = tempfile::tempdir().expect("a directory");
    fs::write(directory.path().join("shop.toml"), description).expect("written");
    let mut command = Command::new(env!("CARGO_BIN_EXE_oncegate-conformance"));
    command.args(["receipts", "--description", "shop.toml", "--target", &api.url()]);
    let output = command.args(arguments).current_dir(&directory).output().expect("a run");
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.code().expect("an exit code"), printed)
}

/// The form fails the case for this reason.
#[track_caller]
fn fails(form: Form, case: &str, reason: &str) {
    let arguments = [&PROBE[..], &["--only", case]].concat();
    let (code, printed) = run(&Api::start(form), DESCRIPTION, &arguments);
    let has_failed = printed.contains(&format!("✗ {case} ")) && printed.contains(reason);
    assert!(code == 1 && has_failed, "{form:?}: {code}\n{printed}");
}

#[test]
fn an_api_that_keeps_the_contract_passes_every_case_and_the_readme_lists_them() {
    let (code, printed) = run(&Api::start(Form::Right), DESCRIPTION, &PROBE);
    let verdict = "receipts: 16 passed, 0 failed, 0 not tried; a route can have `receipts = true` \
        once you have checked what this run could not test: throttling, receipts older than ";
    assert!(code == 0 && printed.contains(verdict), "{code}\n{printed}");
    let readme = include_str!("../../README.md");
    for line in printed.lines().filter_map(|line| line.strip_prefix("  ✓ ")) {
        let (case, says) = line.split_once(' ').expect("a case and its sentence");
        assert!(readme.contains(&format!("| `{case}` | {} |", says.trim())), "{line}");
    }
}

#[test]
fn each_step_of_the_contract_has_an_api_that_breaks_it_and_is_refused() {
    let broken = [
        ("insert each `ID`", Form::ReadThenWrite, "receipt-twins", "ran 8 times"),
        ("contains a response", Form::FoundWithout("Location"), "receipt-repeat", "Location"),
        ("do the work", Form::EffectFirst, "receipt-answer-fails", "its effect stayed"),
        ("fails or refuses", Form::StoresRefusals, "receipt-refusal", "the 429 is confirmed"),
        ("before you respond", Form::RespondsBeforeCommit, "receipt-effect-commit", "before its"),
        ("Confirm the response", Form::Unconfirmed, "receipt-repeat", "has no header"),
        ("Keep receipts", Form::Forgets, "receipt-kept", "was not kept"),
    ];
    let guide = include_str!("../../../../docs/guide/receipts.md");
    let (_, list) = guide.split_once("Your handler does this:\n\n").expect("the contract");
    let steps: Vec<&str> = list.lines().take_while(|line| !line.is_empty()).collect();
    assert_eq!(steps.len(), broken.len(), "{steps:#?}");
    for (step, (words, form, case, reason)) in steps.into_iter().zip(broken) {
        assert!(step.contains(words), "{step}");
        fails(form, case, reason);
    }
}

#[test]
fn the_verdict_names_the_optional_cases_that_could_not_be_tried() {
    let description = DESCRIPTION.replace("fails.body", "# ");
    let (code, printed) = run(&Api::start(Form::NoTriggers), &description, &[]);
    let verdict = printed.lines().last().expect("a verdict");
    assert!(code == 0 && verdict.starts_with("receipts: 12 passed, 0 failed"), "{printed}");
    assert!(verdict.contains("could not test: a commit that fails, a refusal, "), "{printed}");
    assert!(printed.contains("deferred triggers") && printed.contains("[fails]"), "{printed}");
}

#[test]
fn a_request_that_is_not_refused_proves_nothing_about_refusals() {
    let description = DESCRIPTION.replace("refuse", "other");
    let (_, printed) =
        run(&Api::start(Form::StoresRefusals), &description, &["--only", "receipt-refusal"]);
    assert!(printed.contains(" 0 passed") && printed.contains("not test a refusal"), "{printed}");
}

#[test]
fn a_stored_server_error_fails() {
    fails(Form::StoresErrors, "receipt-effect-fails", "the 500 is confirmed");
}

#[test]
fn a_refusal_that_keeps_its_effect_fails() {
    fails(Form::CommitsRefusals, "receipt-refusal", "its effect stayed");
}

#[test]
fn two_open_transactions_fail_whichever_commits_first() {
    fails(Form::TwoDatabasesEffectFirst, "receipt-answer-commit", "its effect stayed");
    fails(Form::TwoDatabasesReceiptFirst, "receipt-effect-commit", "has left its receipt");
}

#[test]
fn a_found_response_without_its_media_type_fails() {
    fails(Form::FoundWithout("Content-Type"), "receipt-repeat", "Content-Type");
}

#[test]
fn twins_may_get_a_server_error_because_the_gateway_sends_them_again() {
    let (code, printed) =
        run(&Api::start(Form::TwinsAreBusy), DESCRIPTION, &["--only", "receipt-twins"]);
    assert!(code == 0 && printed.contains("not all cases were selected"), "{code}\n{printed}");
}

#[test]
fn a_receipt_under_the_key_of_the_client_fails_with_two_callers_and_with_one() {
    fails(Form::UnderClientKey, "receipt-two-callers", "under the client's key");
    let one_caller = DESCRIPTION.replace("other_client", "# ");
    for (form, expected) in [(Form::UnderClientKey, 1), (Form::Right, 0)] {
        let (code, printed) =
            run(&Api::start(form), &one_caller, &["--only", "receipt-two-callers"]);
        assert_eq!(code, expected, "{form:?}\n{printed}");
    }
}

#[test]
fn an_aborted_row_by_key_alone_fails() {
    fails(Form::AbortedRow, "receipt-probe", "the probe voids the key");
    fails(Form::AbortedRow, "receipt-cut-before", "ran 0 times");
    fails(Form::AbortedRow, "receipt-effect-fails", "has left its receipt");
}

#[test]
fn a_probe_that_only_reads_fails() {
    fails(Form::ProbeOnlyReads, "receipt-probe", "ran after the probe had asked");
}

#[test]
fn a_check_that_reads_and_then_writes_fails() {
    fails(Form::ReadThenWrite, "receipt-twins", "ran 8 times");
    fails(Form::ReadThenWrite, "receipt-cut-before", "ran 2 times");
}

#[test]
fn a_receipt_without_its_digest_fails() {
    fails(Form::NoStoredDigest, "receipt-other-body", "lacks the stored digest");
}

#[test]
fn an_echo_of_the_header_fails() {
    fails(Form::Echo, "receipt-repeat", "ran 3 times");
    fails(Form::Echo, "receipt-cut-after", "ran 2 times");
}

#[test]
fn a_response_without_the_header_fails() {
    fails(Form::Unconfirmed, "receipt-repeat", "has no header Idempotency-Receipt");
}

#[test]
fn an_api_that_reads_only_the_first_receipt_of_a_list_fails() {
    fails(Form::FirstOfList, "receipt-list", "ran 2 times");
    fails(Form::FirstOfList, "receipt-list-twins", "ran 8 times");
}

#[test]
fn a_missing_header_that_becomes_an_empty_id_fails() {
    fails(Form::EmptyId, "receipt-absent", "ran 0 times");
}

#[test]
fn an_effect_that_is_committed_before_its_receipt_fails() {
    fails(Form::EffectFirst, "receipt-answer-fails", "not in the receipt's transaction");
    fails(
        Form::IgnoresReceiptError,
        "receipt-answer-fails",
        "without a stored response, and ran 2",
    );
}

#[test]
fn a_receipt_that_is_committed_before_its_effect_fails() {
    fails(Form::ReceiptFirst, "receipt-effect-fails", "has left its receipt");
}

#[test]
fn an_error_that_confirms_a_rolled_back_receipt_fails() {
    fails(Form::ConfirmsErrors, "receipt-answer-fails", "the 500 is confirmed");
    fails(Form::ConfirmsErrors, "receipt-effect-fails", "the 500 is confirmed");
}

#[test]
fn without_the_constraints_the_transaction_is_not_tried_and_the_api_does_not_pass() {
    let only = ["--only", "receipt-answer-fails", "--only", "receipt-effect-fails"];
    let (code, printed) = run(&Api::start(Form::NoConstraints), DESCRIPTION, &only);
    assert!(code == 1 && printed.contains("0 failed, 2 not tried; do not"), "{code}\n{printed}");
    assert_eq!(printed.matches("ALTER TABLE").count(), 2, "{printed}");
}

#[test]
fn a_dry_run_lists_requests_and_sends_none() {
    let api = Api::start(Form::Right);
    let (code, printed) = run(&api, DESCRIPTION, &["--dry-run"]);
    assert!(code == 0 && printed.contains("POST /orders  Idempotency-Receipt: "), "{printed}");
    assert!(printed.ends_with("Nothing was sent.\n") && !printed.contains("alice"), "{printed}");
    assert_eq!(api.effects(), 0);
}

#[test]
fn a_run_that_cannot_work_is_an_error_and_no_result() {
    let api = Api::start(Form::Right);
    for (description, arguments, told) in [
        (DESCRIPTION.replace("count.path", "# "), vec![], "shop.toml: [count] is missing"),
        (DESCRIPTION.replace("?reference=", "?reference=x"), vec![], "found 0 new things"),
        (DESCRIPTION.to_owned(), vec!["--only", "twins"], "receipt-twins"),
        (DESCRIPTION.to_owned(), vec!["--probe", "a b"], "--probe: \"a b\" must begin with"),
    ] {
        let (code, printed) = run(&api, &description, &arguments);
        assert!(code == 2 && printed.contains(told), "{arguments:?}: {code} {printed}");
    }
}
