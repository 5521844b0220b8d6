//! The number of endpoints, and how many make a majority.

use std::fmt;

/// The most endpoints a set may have.
pub const ENDPOINTS_MAX: usize = 15;

/// An endpoint, by its index in the client's list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EndpointId(u8);

impl EndpointId {
    /// The endpoint at `index`. `None` if no set can have that many.
    #[must_use]
    pub fn from_index(index: usize) -> Option<Self> {
        u8::try_from(index).ok().filter(|_| index < ENDPOINTS_MAX).map(Self)
    }

    /// The index.
    #[must_use]
    pub const fn index(self) -> usize {
        self.0 as usize
    }
}

/// The number of endpoints in a client's list, and the majority: more than half of the set's members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quorum {
    endpoints: u8,
    majority: u8,
}

/// An invalid number of endpoints: zero, even, or too large.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct QuorumError {
    /// The number of endpoints given.
    pub endpoints: usize,
}

crate::debug_as_display!(QuorumError);

impl fmt::Display for QuorumError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let endpoints = self.endpoints;
        write!(
            f,
            "{endpoints} endpoints cannot vote: name an odd number, 3 or 5 (1 for development), at most {ENDPOINTS_MAX}"
        )
    }
}

impl std::error::Error for QuorumError {}

impl Quorum {
    /// The quorum of a set of `endpoints`.
    ///
    /// # Errors
    /// [`QuorumError`] for zero, for more than 15, and for an even number, which tolerates no
    /// more failures than one endpoint fewer.
    pub fn new(endpoints: usize) -> Result<Self, QuorumError> {
        match u8::try_from(endpoints) {
            Ok(count) if count % 2 == 1 && endpoints <= ENDPOINTS_MAX => {
                Ok(Self { endpoints: count, majority: count / 2 + 1 })
            }
            _ => Err(QuorumError { endpoints }),
        }
    }

    /// The quorum of `listed` endpoints, at most 15, in a set of `members`. A list with too
    /// few members cannot reach a majority.
    #[must_use]
    pub fn of(listed: usize, members: usize) -> Self {
        let count = |number: usize| u8::try_from(number).unwrap_or(u8::MAX);
        Self { endpoints: count(listed.min(ENDPOINTS_MAX)), majority: count(members / 2 + 1) }
    }

    /// The number of endpoints, N.
    #[must_use]
    pub const fn endpoints(self) -> u32 {
        self.endpoints as u32
    }

    /// The number of votes that decide, M.
    #[must_use]
    pub const fn majority(self) -> u32 {
        self.majority as u32
    }

    /// How many endpoints may fail: N - M.
    #[must_use]
    pub const fn spare(self) -> u32 {
        self.endpoints().saturating_sub(self.majority())
    }

    /// All endpoints, in order.
    pub fn ids(self) -> impl Iterator<Item = EndpointId> + use<> {
        (0..self.endpoints).map(EndpointId)
    }

    /// The set of all endpoints.
    #[must_use]
    pub fn all(self) -> EndpointSet {
        self.ids().collect()
    }
}

/// A set of endpoints, each counted once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EndpointSet(u16);

impl EndpointSet {
    /// The empty set.
    pub const EMPTY: Self = Self(0);

    /// Adds an endpoint.
    pub fn insert(&mut self, endpoint: EndpointId) {
        self.0 |= 1 << endpoint.0;
    }

    /// Removes an endpoint.
    pub fn remove(&mut self, endpoint: EndpointId) {
        self.0 &= !(1 << endpoint.0);
    }

    /// Whether an endpoint is in the set.
    #[must_use]
    pub const fn contains(self, endpoint: EndpointId) -> bool {
        self.0 & (1 << endpoint.0) != 0
    }

    /// The number of endpoints in the set.
    #[must_use]
    pub const fn len(self) -> u32 {
        self.0.count_ones()
    }

    /// Whether the set is empty.
    #[must_use]
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The endpoints in either set.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Whether any endpoint is in both sets.
    #[must_use]
    pub const fn intersects(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    /// The endpoints in this set but not in `other`.
    #[must_use]
    pub const fn difference(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// The endpoints, in order.
    pub fn iter(self) -> impl Iterator<Item = EndpointId> {
        let from_here = move |&index: &u8| u32::from(self.0) >> index != 0;
        (0..=16).take_while(from_here).map(EndpointId).filter(move |&endpoint| self.contains(endpoint))
    }
}

impl From<EndpointId> for EndpointSet {
    fn from(endpoint: EndpointId) -> Self {
        Self(1 << endpoint.0)
    }
}

impl FromIterator<EndpointId> for EndpointSet {
    fn from_iter<I: IntoIterator<Item = EndpointId>>(endpoints: I) -> Self {
        let mut set = Self::default();
        for endpoint in endpoints {
            set.insert(endpoint);
        }
        set
    }
}
