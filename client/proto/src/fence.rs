//! Fencing tokens and owner ids.

use std::fmt;
use std::num::{ParseIntError, TryFromIntError};
use std::str::FromStr;

/// A fencing token. It is larger than the token of every earlier lease on the same name.
///
/// Send it with every write to the protected resource. The resource must reject a token smaller than one it
/// has already seen.
///
/// Tokens are below 2^53, so they fit an SQL `BIGINT` and a number in JSON or JavaScript. They convert to and from
/// decimal text, `u64` and `i64`. With the feature `serde`, they are serialized as numbers.
///
/// ```
/// # use leasehold_proto as leasehold;
/// use leasehold::FencingToken;
///
/// let token: FencingToken = "1798266000000000".parse()?; // from a header, or LEASEHOLD_TOKEN
/// assert_eq!(FencingToken::try_from(i64::try_from(token)?)?, token); // to a database, and back
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FencingToken(u64);

impl FencingToken {
    /// Wraps a token received from an endpoint.
    #[must_use]
    pub const fn new(token: u64) -> Self {
        Self(token)
    }

    /// The number to store with the resource.
    #[must_use]
    pub const fn get(self) -> u64 {
        self.0
    }
}

impl fmt::Display for FencingToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for FencingToken {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        text.parse().map(Self)
    }
}

impl From<u64> for FencingToken {
    fn from(token: u64) -> Self {
        Self(token)
    }
}

impl From<FencingToken> for u64 {
    fn from(token: FencingToken) -> Self {
        token.0
    }
}

/// Fails for a negative number.
impl TryFrom<i64> for FencingToken {
    type Error = TryFromIntError;

    fn try_from(token: i64) -> Result<Self, TryFromIntError> {
        token.try_into().map(Self)
    }
}

/// Never fails for a token that endpoints have granted.
impl TryFrom<FencingToken> for i64 {
    type Error = TryFromIntError;

    fn try_from(token: FencingToken) -> Result<Self, TryFromIntError> {
        token.0.try_into()
    }
}

/// Identifies a client by 64 random bits. Its attempts wait under this id, and its notification channel
/// contains it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientId(u64);

impl ClientId {
    /// An id from 64 random bits.
    #[must_use]
    pub const fn new(random: u64) -> Self {
        Self(random)
    }

    pub(super) const fn bits(self) -> u64 {
        self.0
    }
}

impl fmt::Display for ClientId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Debug for ClientId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Identifies the owner of a lock: the client, and 64 random bits that are new for every attempt. A late
/// release can therefore only remove its own attempt's lock.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct OwnerId {
    client: ClientId,
    attempt: u64,
}

impl OwnerId {
    /// An owner from 128 random bits. The upper half is the client's id.
    #[must_use]
    pub const fn new(random: u128) -> Self {
        Self { client: ClientId((random >> 64) as u64), attempt: (random & 0xffff_ffff_ffff_ffff) as u64 }
    }

    /// The owner of one attempt.
    #[must_use]
    pub const fn of(client: ClientId, random: u64) -> Self {
        Self { client, attempt: random }
    }

    /// The client that made the attempt.
    #[must_use]
    pub const fn client(self) -> ClientId {
        self.client
    }

    /// The random bits of the attempt.
    #[must_use]
    pub const fn attempt(self) -> u64 {
        self.attempt
    }

    /// Parses 32 hexadecimal digits.
    #[must_use]
    pub fn from_hex(hex: &str) -> Option<Self> {
        let digits = hex.len() == 32 && hex.bytes().all(|digit| digit.is_ascii_hexdigit());
        u128::from_str_radix(hex, 16).ok().filter(|_| digits).map(Self::new)
    }

    /// The 32 hexadecimal digits stored in the lock's value.
    #[must_use]
    pub fn hex(self) -> [u8; 32] {
        // Without a table, the compiler converts all digits at once.
        let digit = |nibble: u8| nibble + if nibble < 10 { b'0' } else { b'a' - 10 };
        let bytes = (u128::from(self.client.0) << 64 | u128::from(self.attempt)).to_be_bytes();
        let mut hex = [0; 32];
        for (place, byte) in bytes.iter().enumerate() {
            hex[2 * place] = byte >> 4;
            hex[2 * place + 1] = byte & 0xf;
        }
        hex.iter_mut().for_each(|nibble| *nibble = digit(*nibble));
        hex
    }
}

impl fmt::Display for OwnerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{:016x}", self.client, self.attempt)
    }
}

impl fmt::Debug for OwnerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
