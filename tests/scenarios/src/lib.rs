//! Long runs of the real gateway, each with a make target of its own. The program `harness` starts them.

pub mod canary;
pub mod chain;
pub mod changes;
pub mod chaos;
pub mod drill;
pub mod edge;
pub mod faults;
pub mod growth;
pub mod languages;
pub mod misconfigure;
pub mod postgres_failover;
pub mod twins;
