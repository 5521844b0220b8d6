//! The name of a lease, and its form in keys. It is checked once, when a request is made.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// The number of token counters on an endpoint. Names share them by hash. Part of the protocol: a change
/// would break the order of tokens.
pub const STRIPES: u32 = 4096;

/// The longest name, in bytes.
pub const TEXT_LEN_MAX: usize = 1_024;

/// The longest plain name, in bytes.
pub const NAME_LEN_MAX: usize = 200;

/// The most digits in the number of a slot.
const SLOT_DIGITS_MAX: usize = 5;

/// The name of a lease: any text of 1 to 1,024 bytes. Clones are cheap.
///
/// Names are compared byte by byte, so letter case and Unicode forms count. A *plain* name matches
/// `[a-z0-9][a-z0-9_.:-]*`, and has at most 200 bytes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaseName {
    text: Arc<str>,
    /// `None` if the text needs no escaping.
    escaped: Option<Arc<str>>,
}

/// Why a text is not a valid lease name.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum NameError {
    /// The text is empty.
    Empty,
    /// The text is longer than 1,024 bytes, or than 200 for [`LeaseName::new`].
    TooLong {
        /// The length in bytes.
        len: usize,
    },
    /// Only from [`LeaseName::new`]: a character is not allowed in a plain name, or the first one is not a letter
    /// or digit.
    Character {
        /// The whole text.
        name: String,
        /// The first offending character.
        character: char,
        /// The byte offset of that character.
        at: usize,
    },
}

crate::debug_as_display!(NameError);

impl fmt::Display for NameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty => f.write_str("a lease name must not be empty"),
            Self::TooLong { len } if *len > TEXT_LEN_MAX => {
                write!(
                    f,
                    "a lease name has at most {TEXT_LEN_MAX} bytes, this one has {len}; use a hash of it"
                )
            }
            Self::TooLong { len } => {
                write!(f, "a plain lease name has at most {NAME_LEN_MAX} bytes, this one has {len}")
            }
            Self::Character { name, character, at } => write!(
                f,
                "{character:?} at byte {at} of lease name {name:?}: use a-z, 0-9 and, after the first, `_`, `.`, `:`, `-`"
            ),
        }
    }
}

impl std::error::Error for NameError {}

impl LeaseName {
    /// Accepts any text of 1 to 1,024 bytes, as `Client::lease` does. The number of a
    /// slot, like `.2`, does not count.
    ///
    /// # Errors
    /// [`NameError::Empty`] or [`NameError::TooLong`].
    pub fn from_text(text: &str) -> Result<Self, NameError> {
        if text.is_empty() {
            return Err(NameError::Empty);
        }
        if text.len() > TEXT_LEN_MAX && without_slot(text).len() > TEXT_LEN_MAX {
            return Err(NameError::TooLong { len: text.len() });
        }
        let escaped = match utf8_percent_encode(text, ESCAPED).into() {
            Cow::Owned(key) => Some(key.into()),
            // A text of one byte borrows its escape.
            Cow::Borrowed(key) => (key != text).then(|| key.into()),
        };
        Ok(Self { text: text.into(), escaped })
    }

    /// The name that has this [`key`](Self::key), if there is one.
    #[must_use]
    pub fn from_key(key: &str) -> Option<Self> {
        let text = percent_decode_str(key).decode_utf8().ok()?;
        // Other spellings of the same text are other keys, which no client writes.
        Self::from_text(&text).ok().filter(|name| name.key() == key)
    }

    /// Accepts only a plain name. [`from_text`](Self::from_text) accepts all names.
    ///
    /// # Errors
    /// [`NameError`] says what to change.
    pub fn new(text: &str) -> Result<Self, NameError> {
        if text.is_empty() {
            return Err(NameError::Empty);
        }
        if text.len() > NAME_LEN_MAX {
            return Err(NameError::TooLong { len: text.len() });
        }
        let offender = text.char_indices().find(|&(at, c)| match c {
            'a'..='z' | '0'..='9' => false,
            '_' | '.' | ':' | '-' => at == 0,
            _ => true,
        });
        match offender {
            Some((at, character)) => Err(NameError::Character { name: text.to_owned(), character, at }),
            None => Ok(Self { text: text.into(), escaped: None }),
        }
    }

    /// The name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The name as servers see it, after a prefix like `lh:started:`. Each byte other than `A-Z`, `a-z`, `0-9`,
    /// `_`, `.`, `:` and `-` becomes `%` and two upper-case hexadecimal digits. This rule never changes.
    ///
    /// ```
    /// # use leasehold_proto as leasehold;
    /// let name = leasehold::LeaseName::from_text("tenant:münchen/7")?;
    /// assert_eq!(name.key(), "tenant:m%C3%BCnchen%2F7");
    /// # Ok::<(), leasehold::NameError>(())
    /// ```
    #[must_use]
    pub fn key(&self) -> &str {
        self.escaped.as_deref().unwrap_or(&self.text)
    }

    /// The token counter that this name uses: the CRC-32C of its key, modulo 4,096.
    #[must_use]
    pub fn stripe(&self) -> u32 {
        crc32c(self.key().as_bytes()) % STRIPES
    }
}

/// A name that no user can choose. Endpoints keep further records of a scheduled job under it. It is no method, because
/// those of [`LeaseName`] are part of the API of `leasehold`.
#[must_use]
pub fn marked(name: &LeaseName, mark: &str) -> LeaseName {
    let marked = |name: &str| [name, "@", mark].concat().into();
    LeaseName { text: marked(&name.text), escaped: name.escaped.as_deref().map(marked) }
}

impl AsRef<str> for LeaseName {
    fn as_ref(&self) -> &str {
        self.as_str()
    }
}

impl fmt::Display for LeaseName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for LeaseName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&*self.text, f)
    }
}

/// The bytes that do not stand for themselves in a key. None of the others has a meaning in a key pattern, an ACL rule, a hash
/// tag, a notification, a shell or a header.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'_').remove(b'.').remove(b':').remove(b'-');

/// A name without the number of its slot, so that the longest name can have several holders too.
fn without_slot(text: &str) -> &str {
    let is_number = |digits: &str| {
        (1..=SLOT_DIGITS_MAX).contains(&digits.len()) && digits.bytes().all(|digit| digit.is_ascii_digit())
    };
    text.rsplit_once('.').filter(|(_, digits)| is_number(digits)).map_or(text, |(name, _)| name)
}

/// CRC-32C (Castagnoli) with a table made at compile time, because a crate for it would lengthen every user's build.
fn crc32c(bytes: &[u8]) -> u32 {
    const TABLE: [u32; 256] = {
        let mut table = [0u32; 256];
        let mut index = 0;
        while index < 256 {
            #[expect(clippy::cast_possible_truncation, reason = "below 256")]
            let mut crc = index as u32;
            let mut bit = 0;
            while bit < 8 {
                crc = if crc & 1 == 1 { (crc >> 1) ^ 0x82F6_3B78 } else { crc >> 1 };
                bit += 1;
            }
            table[index] = crc;
            index += 1;
        }
        table
    };
    !bytes.iter().fold(!0u32, |crc, &byte| (crc >> 8) ^ TABLE[usize::from(crc.to_le_bytes()[0] ^ byte)])
}
