//! What is built from leases on single names. The engine knows none of it.
//!
//! A plain request uses none of them. `holders` builds on `schedule`, and both on `several_names`.
//! `election` takes one name again and again.

pub(crate) mod election;
pub(crate) mod holders;
pub(crate) mod schedule;
pub(crate) mod several_names;
