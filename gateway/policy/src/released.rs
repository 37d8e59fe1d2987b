//! The exported types that the product has outgrown, and the functions that return them.
//!
//! A released struct cannot gain a field, and a released enum cannot gain a variant. So the product has its
//! own types, in `internal`, and uses nothing from here. A released function converts its result, and refuses
//! a policy that the result cannot express. `From` converts back, for the released functions of other crates.

#![allow(deprecated, reason = "the released types are made here")]

/// Defines the macro `NAME!(from => Type { field: value })`, which builds a struct from a clone of these
/// fields and the given others. So one list serves both directions.
macro_rules! common_fields {
    ($name:ident: $($field:ident),+) => { common_fields!(($) $name: $($field),+); };
    (($dollar:tt) $name:ident: $($field:ident),+) => {
        macro_rules! $name {
            ($from:ident => $to:ident { $dollar($others:tt)* }) => {
                $to { $($field: Clone::clone(&$from.$field),)+ $dollar($others)* }
            };
        }
    };
}

pub(crate) mod auth;
pub(crate) mod functions;
mod guard;
mod key_rule;
pub mod load;
pub(crate) mod plugin;
pub mod policy;
pub(crate) mod routes;
mod scope;
pub(crate) mod settings;
pub(crate) mod upstream;
