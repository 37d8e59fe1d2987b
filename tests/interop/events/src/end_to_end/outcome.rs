//! Counts the charges of a run.

use std::collections::HashMap;
use std::fmt;

use crate::shop::Shop;

/// Orders of one customer are charged in their order.
pub(super) const CUSTOMERS: usize = 20;

/// The two ways from the topic to the payments service. Each order is charged once on each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    /// A consumer calls the gateway.
    Direct,
    /// A consumer saves the event in an outbox, and a relay calls the gateway, with a query in its path.
    Saved,
}

/// The counts of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// Orders that were placed.
    pub orders: usize,
    /// Charges that were made.
    pub charges: usize,
    /// Orders without a charge.
    pub lost: usize,
    /// Orders with more than one.
    pub twice: usize,
    /// Orders that were charged before an earlier one of the same customer.
    pub disordered: usize,
    /// Rows that are parked at the end.
    pub parked: usize,
    /// How often a process was killed.
    pub kills: usize,
}

impl Outcome {
    /// Whether each order led to one charge, in order.
    pub fn is_sound(&self) -> bool {
        self.charges == self.orders
            && (self.lost, self.twice, self.disordered, self.parked) == (0, 0, 0, 0)
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { orders, charges, lost, twice, disordered, parked, kills } = self;
        let order = match disordered {
            0 => "order kept".to_owned(),
            disordered => format!("{disordered} out of order"),
        };
        let parked = if *parked > 0 { format!(", {parked} parked") } else { String::new() };
        write!(
            f,
            "{orders} orders, {charges} charges, {lost} lost, {twice} twice, {order}{parked}, {kills} kills"
        )
    }
}

pub(super) fn judge(shop: &Shop, orders: usize, way: Way) -> Outcome {
    let mut charges = HashMap::<usize, usize>::new();
    let mut last = HashMap::<usize, usize>::new();
    let mut outcome = Outcome { orders, ..Outcome::default() };
    for charge in
        shop.charges().iter().filter(|charge| charge.query().is_some() == (way == Way::Saved))
    {
        let body = String::from_utf8_lossy(&charge.body).into_owned();
        let digits: String = body.chars().filter(char::is_ascii_digit).collect();
        let order: usize = digits.parse().expect("the number of an order");
        outcome.charges += 1;
        let times = charges.entry(order).or_default();
        *times += 1;
        if *times > 1 {
            outcome.twice += usize::from(*times == 2);
            continue;
        }
        let before = last.insert(order % CUSTOMERS, order);
        outcome.disordered += usize::from(before.is_some_and(|before| before > order));
    }
    outcome.lost = (0..orders).filter(|order| !charges.contains_key(order)).count();
    outcome
}
