//! The events that wait for the driver, and how a defect of the engine becomes one.

use std::collections::VecDeque;
use std::panic::Location;

use super::messages::Event;

/// Events in order. Every part adds to them.
pub(super) type Events = VecDeque<Event>;

/// A lookup of state that must exist.
pub(super) trait Expected {
    /// Reports [`Event::MissingState`] if it does not. The caller then skips its step: a panic would end all leases of
    /// the process.
    fn expected(self, events: &mut Events) -> Self;
}

impl<T> Expected for Option<T> {
    #[track_caller]
    fn expected(self, events: &mut Events) -> Self {
        if self.is_none() {
            events.push_back(Event::MissingState(Location::caller()));
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_state_is_reported_with_the_line_of_its_lookup() {
        let mut events = Events::new();
        assert_eq!(Some(1).expected(&mut events), Some(1));
        let (_, line) = (None::<u8>.expected(&mut events), line!());
        assert!(matches!(events.make_contiguous(), [Event::MissingState(at)] if at.line() == line));
    }
}
