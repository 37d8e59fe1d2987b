//! The conformance kit against a shop.

use std::process::Command;

use oncegate_test_support::gateway::beside_us;

use crate::database::{Engine, output};
use crate::shop::{Shop, programs};

/// The cases whose result depends on how a handler answers, fails and commits.
const HANDLER_CASES: [&str; 3] =
    ["receipt-repeat", "receipt-effect-fails", "receipt-effect-commit"];

/// Adds the constraints and triggers of docs/guide/test-receipts.md.
pub(crate) fn add_constraints(shop: &Shop) {
    let receipts = shop.example.receipt_table();
    shop.database.sql(&match shop.database.engine {
        Engine::Postgres | Engine::MariaDb => format!(
            "ALTER TABLE {receipts} ADD CHECK (status IS NULL OR digest <> repeat('f', 64));
             ALTER TABLE orders ADD CHECK (reference NOT LIKE 'conformance-fails-%')"
        ),
        Engine::Sqlite => format!(
            "CREATE TRIGGER answer_fails BEFORE UPDATE OF status ON {receipts}
               WHEN new.digest = printf('%.64c', 'f') BEGIN SELECT raise(ABORT, 'refused'); END;
             CREATE TRIGGER effect_fails BEFORE INSERT ON orders
               WHEN new.reference LIKE 'conformance-fails-%' BEGIN SELECT raise(ABORT, 'refused'); END"
        ),
    });
    shop.database.refuse_commits(receipts, &format!("new.digest = '{}'", "e".repeat(64)));
    shop.database.refuse_commits("orders", "new.reference LIKE 'conformance-commit-%'");
}

/// Tries the shop's first handler, and returns the verdict.
pub(crate) fn all_cases(shop: &Shop) -> Result<String, String> {
    run(shop, shop.example.handlers()[0], &[])
}

pub(crate) fn handler_cases(shop: &Shop, handler: &str) -> Result<(), String> {
    run(shop, handler, &HANDLER_CASES).map(drop)
}

fn run(shop: &Shop, handler: &str, only: &[&str]) -> Result<String, String> {
    let mut kit = Command::new(beside_us().join("oncegate-conformance"));
    kit.args(["receipts", "--target", &format!("http://{}/orders/{handler}/", shop.address())]);
    kit.args(only.iter().flat_map(|case| ["--only", case]));
    let report = output(kit.arg("--description").arg(programs().join("shop.toml")))?;
    let verdict = report.lines().last().unwrap_or_default();
    let lacks_triggers = shop.database.engine == Engine::MariaDb;
    if verdict.contains("a refusal") || verdict.contains("a commit that fails") != lacks_triggers {
        return Err(report);
    }
    Ok(format!("conformance of {verdict}"))
}
