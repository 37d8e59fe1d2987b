//! The list of test cases. Each is a statement that clients rely on, and a function that tests it.
//!
//! To add one, write a [`Case`] and its function into the file of its group. Then add a deliberate bug (a
//! *mistake*) of the same name to the example server. With that bug, the server must fail this case and no other.

mod body;
mod case;
mod cut;
mod draft;
mod keys;
mod replay;
mod tenants;
mod time;
mod together;

pub use case::{Case, Group, Harm};

/// Every case, in the order of the reports.
pub fn all() -> impl Iterator<Item = &'static Case> {
    let groups: [&[Case]; 8] = [
        draft::CASES,
        keys::CASES,
        body::CASES,
        together::CASES,
        cut::CASES,
        replay::CASES,
        time::CASES,
        tenants::CASES,
    ];
    groups.into_iter().flatten()
}
