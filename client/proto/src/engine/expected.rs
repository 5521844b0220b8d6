//! Marks the lookups that cannot fail unless the engine has a defect.

/// A lookup of state that must exist.
pub(super) trait Expected {
    /// Panics in a debug build if the state is missing, so that tests and the simulator check it. A release build skips
    /// the step instead: a panic would end all leases of the process.
    fn expected(self) -> Self;
}

impl<T> Expected for Option<T> {
    #[track_caller]
    fn expected(self) -> Self {
        debug_assert!(self.is_some(), "the engine lacks state that it relies on");
        self
    }
}
