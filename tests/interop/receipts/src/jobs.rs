//! An example's jobs: erasing a caller's responses, and deleting old receipts.

use crate::database::Engine;
use crate::orders::{RECEIPT, forwarded, receipt_id};
use crate::shop::Shop;

/// The caller's responses must go, and their orders must stay done. A caller with a similar name keeps all.
pub(crate) async fn erase(shop: &Shop) -> Result<String, String> {
    let handlers = shop.example.handlers();
    let mut orders = Vec::new();
    for handler in handlers {
        for (caller, is_kept) in [("carol", false), ("Carol", true)] {
            let reference = format!("kept-{is_kept}-{handler}");
            let request = forwarded(handler, caller, &reference, 1);
            shop.ask(&request).await?;
            orders.push((reference, request, is_kept));
        }
    }
    let erased = shop.job("erase", &["carol"])?;
    if erased.trim() != handlers.len().to_string() {
        return Err(format!("erase: of {} answers, it has erased {erased}", handlers.len()));
    }
    for (reference, request, is_kept) in orders {
        let found = shop.ask(&request).await?;
        let done = (found.status, found.headers.has(RECEIPT), shop.effects(&reference));
        let kept = [!found.body.is_empty(), found.headers.has("Location")];
        if done != (201, true, 1) || kept != [is_kept; 2] {
            return Err(format!("erase: {reference}: {done:?}; body and Location: {kept:?}"));
        }
    }
    Ok("erase: empties one caller's answers, and no order runs again".to_owned())
}

/// The job must keep a receipt for the default lifetime of a record, and delete an old one. The rows have only
/// the columns of release 0.4.0, which a corrected application still has to find.
pub(crate) async fn cleanup(shop: &Shop) -> Result<String, String> {
    let receipts = shop.example.receipt_table();
    let ages = [(9, 0), (11, 1)];
    for (days, _) in ages {
        let created = match shop.database.engine {
            Engine::Postgres | Engine::MariaDb => format!("now() - INTERVAL '{days}' DAY"),
            Engine::Sqlite => format!("datetime('now', '-{days} days')"),
        };
        let id = receipt_id(&format!("{days}-days"));
        shop.database.sql(&format!(
            "INSERT INTO {receipts} (id, digest, status, body, created) \
             VALUES ('{id}', '{id}', 201, '[]', {created})"
        ));
    }
    shop.job("cleanup", &[])?;
    for (days, effects) in ages {
        let reference = format!("{days}-days");
        let retry = forwarded(shop.example.handlers()[0], "alice", &reference, 1);
        let seen = (shop.ask(&retry).await?.status, shop.effects(&reference));
        if seen != (201, effects) {
            return Err(format!("cleanup: after {days} days, status and effects are {seen:?}"));
        }
    }
    Ok("cleanup: keeps a receipt of 9 days, and deletes one of 11".to_owned())
}
