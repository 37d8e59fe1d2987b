//! The state of a guarded request while it runs: the values that pass between the steps (`stage`), its right to
//! execute (`permit`), and what is noted about the execution for operators, repeats and warnings.

pub(crate) mod labelling;
pub(crate) mod permit;
pub(crate) mod repeats;
pub(crate) mod stage;
pub(crate) mod watched;
