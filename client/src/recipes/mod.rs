//! What is built from leases on single names. The engine knows none of it.
//!
//! A plain request uses none of them. `holders` builds on `slot_queue`, `slots` and `schedule`, and that on `several_names`,
//! `doubt` and `failed_run`.
//! `election` takes one name again and again. `candidate` builds on it, and `leader` on that.

pub(crate) mod candidate;
mod doubt;
pub(crate) mod election;
mod failed_run;
pub(crate) mod holders;
pub(crate) mod leader;
pub(crate) mod schedule;
pub(crate) mod several_names;
pub(crate) mod slot_queue;
pub(crate) mod slots;
