//! What is built from leases on single names. The engine knows none of it.
//!
//! A request passes through `holders`, `schedule` and `several_names`, in this order. Each passes on what is not for
//! it. `election` takes one name again and again.

pub(crate) mod election;
pub(crate) mod holders;
pub(crate) mod schedule;
pub(crate) mod several_names;
