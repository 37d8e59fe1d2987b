//! The orders of a run. A client repeats each a little later, as if it had missed the response.

use std::sync::Arc;
use std::time::Duration;

use oncegate_rig::Rig;
use oncegate_rig::clients::{Clients, Retries};
use oncegate_rig::order::Order;
use oncegate_test_support::receipts::until_exactly_once;
use rand::RngExt as _;
use rand::rngs::StdRng;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::book::{Book, Failure, Fate};
use super::gateways::NAMES;
use super::policy::{AFTER, Operation, UPSTREAM_TIMEOUT};

const CALLERS: usize = 5;
/// After this, an impatient client asks another gateway, while the first one still executes.
const IMPATIENCE: Duration = Duration::from_millis(1_200);

/// Clients retry until the run ends.
pub(super) fn retries() -> Retries {
    Retries {
        pause_ms: 200..1_000,
        timeouts: [IMPATIENCE, 2 * UPSTREAM_TIMEOUT],
        give_up_after: Duration::MAX,
        awaits_settling: true,
        ..Retries::default()
    }
}

/// Places one good order with a receipt. Before it, the gateways would send no request again.
pub(super) async fn introduce_receipts(rig: &Rig, book: &Book) {
    let number = book.add(Operation::Receipts, Fate::Responses(Duration::ZERO));
    let path = format!("/{}", Operation::Receipts);
    rig.clients.place(&Order::new(number, &path, "account-0", Some(number))).await;
    for name in NAMES {
        until_exactly_once(&rig.fleet.gateway(name)).await;
    }
}

/// Places about seven orders a second. Returns their clients, of which some still retry.
pub(super) async fn place_orders(
    clients: &Arc<Clients>,
    book: &Arc<Book>,
    route: Option<Operation>,
    mut random: StdRng,
    end: Duration,
) -> JoinSet<()> {
    let mut orders = JoinSet::new();
    while let Some(pause) = book.journal.pause_before(end, &mut random, 0..280) {
        sleep(pause).await;
        let route = route.unwrap_or(Operation::ALL[random.random_range(0..Operation::ALL.len())]);
        let (number, path) = (book.add(route, fate(&mut random)), format!("/{route}"));
        let later = Duration::from_millis(random.random_range(0..8_000));
        let (clients, book) = (clients.clone(), book.clone());
        if route == Operation::Consecutive {
            // Do, undo, do again, with double clicks. Only the undo may let the order run again. So the caller
            // does nothing else, and the undo has a key of its own: a late copy of it is no further write.
            let (caller, undo) =
                (format!("user-{number}"), book.add(route, Fate::Responses(Duration::ZERO)));
            let order = Order::new(number, &path, &caller, None);
            orders.spawn(async move {
                clients.place_twins(&order).await;
                sleep(later).await;
                clients.place(&order).await;
                book.follow(number, undo);
                clients.place(&Order::new(undo, &path, &caller, Some(undo))).await;
                clients.place_twins(&order).await;
            });
        } else {
            let caller = format!("account-{}", random.random_range(0..CALLERS));
            let order = Order::new(number, &path, &caller, Some(number));
            orders.spawn(async move {
                clients.place(&order).await;
                sleep(later).await;
                clients.place(&order).await;
            });
        }
    }
    orders
}

/// Half of the orders become unknown. Most of those commit late, just within `probe.after`: that is when a
/// "never happened" is most easily believed too soon.
fn fate(random: &mut StdRng) -> Fate {
    let how = match random.random_range(0..20) {
        0..6 => return Fate::Responses(Duration::ZERO),
        6..9 => return Fate::Responses(Duration::from_millis(random.random_range(0..2_500))),
        9 => return Fate::Refuses,
        10..13 => Failure::Closes,
        13..15 => Failure::TimesOut,
        _ => Failure::Hangs,
    };
    let percent = match random.random_range(0..4) {
        0 => None,
        1 => Some(random.random_range(0..80_u32)),
        _ => Some(random.random_range(80..96_u32)),
    };
    Fate::Fails { how, lag: percent.map(|percent| AFTER * percent / 100) }
}
