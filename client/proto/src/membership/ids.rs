//! The ids of sets, members and processes.

use std::fmt;

/// Defines an id of 64 random bits, written as 16 hexadecimal digits.
macro_rules! random_id {
    ($(#[$attribute:meta])* $name:ident) => {
        $(#[$attribute])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(u64);

        impl $name {
            /// An id from 64 random bits.
            #[must_use]
            pub const fn new(random: u64) -> Self {
                Self(random)
            }

            /// The random bits.
            #[must_use]
            pub const fn bits(self) -> u64 {
                self.0
            }

            /// Parses 16 lower-case hexadecimal digits.
            #[must_use]
            pub fn from_hex(hex: &str) -> Option<Self> {
                let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
                let is_id = hex.len() == 16 && hex.bytes().all(is_digit);
                u64::from_str_radix(hex, 16).ok().filter(|_| is_id).map(Self)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:016x}", self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }
    };
}

random_id! {
    /// Identifies a set of endpoints that vote together.
    SetId
}

random_id! {
    /// Identifies a member of a set. The endpoint stores its id in its data; if the data is lost, a client
    /// restores the id.
    MemberId
}

random_id! {
    /// Identifies one run of a server. Two servers with a copy of the same member's data are two processes.
    ProcessId
}

impl ProcessId {
    /// Stands for no process.
    pub const NOBODY: Self = Self(0);
}
