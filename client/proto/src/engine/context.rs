//! What acquisitions, leases and validations work with.

use super::events::Events;
use super::links::Links;
use super::messages::EngineParams;
use super::stamps::Stamps;
use super::timers::Timers;
use super::timing::Timing;
use crate::time::Moment;

/// The lower parts of the engine. They know callers and leases only by their ids.
#[derive(Debug)]
pub(super) struct Context {
    /// The moment of the input that is being handled.
    pub(super) now: Moment,
    pub(super) params: EngineParams,
    pub(super) links: Links,
    pub(super) timing: Timing,
    pub(super) stamps: Stamps,
    pub(super) timers: Timers,
    pub(super) events: Events,
}

impl Context {
    pub(super) fn new(now: Moment, wall_us: u64, params: EngineParams) -> Self {
        let timing = Timing::new(now, &params);
        Self {
            now,
            links: Links::new(&params, timing.dial_deadline(now)),
            timing,
            stamps: Stamps::new(now, wall_us, params.seed),
            timers: Timers::default(),
            events: Events::new(),
            params,
        }
    }
}
