//! The count: it compares what the clients were told with what the upstream has done.

use std::collections::HashMap;
use std::ops::AddAssign;

use serde_json::Value;

use crate::order::Order;

/// How many wrong orders of each kind are printed.
const EXAMPLES_MAX: usize = 5;

/// The upstream's response to an order, or to a probe for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Success {
    /// Its JSON.
    pub body: Value,
    /// Its header `Location`.
    pub location: Option<String>,
}

/// A response after which a client stops.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The order has run.
    Served {
        /// What the upstream said.
        success: Success,
        /// `false` if the gateway could not confirm that it has stored this.
        is_stored: bool,
    },
    /// 409 `answer-not-kept`: the order has run.
    NotKept,
    /// The gateway said that the outcome is unknown.
    Unknown,
    /// The status and body of any other final response.
    Failed(u16, String),
}

/// What the clients of one order have seen.
#[derive(Clone, Debug)]
pub struct History {
    /// What they sent.
    pub order: Order,
    /// Of the order and of each repeat.
    pub endings: Vec<Ending>,
    /// The clients that still retry, or have given up.
    pub(crate) unanswered: usize,
    pub(crate) attempts: usize,
    pub(crate) first_attempt_at: Option<usize>,
}

impl History {
    pub(crate) fn new(order: Order) -> Self {
        Self { order, endings: Vec::new(), unanswered: 0, attempts: 0, first_attempt_at: None }
    }
}

/// The totals of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Without their repeats.
    pub orders: usize,
    /// What the upstream has executed.
    pub effects: usize,
    /// Orders with more effects than they may have.
    pub twice: usize,
    /// Orders with a client that has no final response or a wrong one. A success without an effect is wrong.
    pub lost: usize,
    /// Orders with a client that ended with an unknown outcome.
    pub unknown: usize,
}

impl Tally {
    /// For orders that may run once, and whose responses have their number. `executed` has it for each effect.
    pub fn of(histories: &[History], executed: impl Iterator<Item = usize>) -> Self {
        let (mut tally, mut effects) = (Self::default(), HashMap::<usize, usize>::new());
        executed.for_each(|number| *effects.entry(number).or_default() += 1);
        for history in histories {
            let number = history.order.number;
            let effects = effects.remove(&number).unwrap_or_default();
            tally.count(history, effects, 1, |success| success.body["order"] == number);
        }
        tally
    }

    /// Counts one order, and prints it if it is among the first wrong ones.
    pub fn count(
        &mut self,
        history: &History,
        effects: usize,
        effects_max: usize,
        is_right: impl Fn(&Success) -> bool,
    ) {
        let History { order: Order { number, .. }, endings, unanswered, .. } = history;
        let is_wrong = |ending: &Ending| match ending {
            Ending::Served { success, .. } => effects == 0 || !is_right(success),
            Ending::NotKept => effects == 0,
            Ending::Unknown => false,
            Ending::Failed(..) => true,
        };
        self.orders += 1;
        self.effects += effects;
        for (kind, total, applies) in [
            ("TWICE", &mut self.twice, effects > effects_max),
            ("LOST", &mut self.lost, *unanswered > 0 || endings.iter().any(is_wrong)),
            ("UNKNOWN", &mut self.unknown, endings.contains(&Ending::Unknown)),
        ] {
            *total += usize::from(applies);
            if applies && *total <= EXAMPLES_MAX {
                let mut endings = endings.clone();
                endings.dedup();
                println!(
                    "{kind} order {number}: {effects} effects, {unanswered} unanswered, {endings:?}"
                );
            }
        }
    }

    /// Whether each order has run as often as it should, and its clients know that.
    pub fn is_sound(&self) -> bool {
        self.twice + self.lost + self.unknown == 0
    }
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        self.orders += other.orders;
        self.effects += other.effects;
        self.twice += other.twice;
        self.lost += other.lost;
        self.unknown += other.unknown;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_wrong_order_is_counted() {
        let served = |order: usize| Ending::Served {
            success: Success { body: serde_json::json!({ "order": order }), location: None },
            is_stored: true,
        };
        for (endings, unanswered, effects, [twice, lost, unknown]) in [
            (vec![served(7), Ending::NotKept], 0, 1, [0, 0, 0]),
            (vec![served(7)], 0, 2, [1, 0, 0]),
            (vec![served(7)], 0, 0, [0, 1, 0]),
            (vec![Ending::NotKept], 0, 0, [0, 1, 0]),
            (vec![served(7)], 1, 1, [0, 1, 0]),
            (vec![served(7), served(8)], 0, 1, [0, 1, 0]),
            (vec![served(7), Ending::Failed(400, String::new())], 0, 1, [0, 1, 0]),
            (vec![Ending::Unknown], 0, 1, [0, 0, 1]),
        ] {
            let history = [History { endings, unanswered, ..History::new(Order::payment(7)) }];
            let tally = Tally::of(&history, std::iter::repeat_n(7, effects));
            assert_eq!(tally, Tally { orders: 1, effects, twice, lost, unknown }, "{history:?}");
            assert_eq!(tally.is_sound(), twice + lost + unknown == 0);
        }
    }
}
