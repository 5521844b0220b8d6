//! RESP2: encodes commands, and reads replies that arrive in any parts.
//!
//! Replies become fred's values, so that one decoder serves both kinds of connection.

use bytes::{Buf as _, BytesMut};
use fred::prelude::Value;
use leasehold_proto::wire::Arguments;

use crate::redis::failure::Failure;

/// The most memory for one reply. `CLUSTER SLOTS` needs nearly that if every slot is a range of its own.
const REPLY_BYTES_MAX: usize = 32 << 20;
/// The longest line, such as a server's error.
const LINE_BYTES_MAX: usize = 16 << 10;
/// The most arrays inside each other. `CLUSTER SLOTS` has four.
const DEPTH_MAX: usize = 8;

/// A server's reply. An error inside an array stands for the whole array.
pub(in crate::redis) type Reply = Result<Value, Failure>;

/// A command and its arguments. It has no `Debug`, because it may hold a password.
#[derive(Clone, Copy)]
pub(in crate::redis) struct Command<'a> {
    pub(in crate::redis) words: &'a [&'a str],
    /// A function's arguments, which follow the words.
    pub(in crate::redis) arguments: Option<&'a Arguments>,
    pub(in crate::redis) may_take_lock: bool,
}

impl<'a> Command<'a> {
    pub(in crate::redis) const fn new(words: &'a [&'a str]) -> Self {
        Self { words, arguments: None, may_take_lock: false }
    }

    pub(super) fn encode(&self, output: &mut Vec<u8>) {
        let len = self.words.len() + self.arguments.map_or(0, |rest| rest.iter().len());
        output.push(b'*');
        encode_number(output, len);
        self.words.iter().for_each(|word| encode_text(output, word.as_bytes()));
        if let Some(arguments) = self.arguments {
            arguments.iter().for_each(|argument| encode_text(output, argument));
        }
        output.extend_from_slice(b"\r\n");
    }
}

/// Ends the previous line, and appends a text. Nearly all are short, and their headers then take a single write.
#[inline]
fn encode_text(output: &mut Vec<u8>, text: &[u8]) {
    match u8::try_from(text.len()) {
        Ok(len @ 0..10) => output.extend_from_slice(&[b'\r', b'\n', b'$', b'0' + len, b'\r', b'\n']),
        Ok(len @ 10..100) => {
            output.extend_from_slice(&[b'\r', b'\n', b'$', b'0' + len / 10, b'0' + len % 10, b'\r', b'\n']);
        }
        _ => {
            output.extend_from_slice(b"\r\n$");
            encode_number(output, text.len());
            output.extend_from_slice(b"\r\n");
        }
    }
    output.extend_from_slice(text);
}

fn encode_number(output: &mut Vec<u8>, number: usize) {
    if number >= 10 {
        encode_number(output, number / 10);
    }
    output.push(b"0123456789"[number % 10]);
}

/// The part of a reply that has arrived. Complete elements are not read again, and nothing recurses.
#[derive(Default)]
pub(in crate::redis) struct Reader {
    /// The arrays that still lack elements, outermost first, each with its full length.
    arrays: Vec<(Vec<Value>, usize)>,
    /// The memory that the reply needs so far, in bytes.
    size: usize,
    /// The first error in the reply.
    error: Option<Failure>,
}

impl Reader {
    /// Takes the next reply from the start of `input`, or as much of it as has arrived. `Err` if the stream cannot be
    /// read any further. That error quotes nothing, because the peer may echo a password.
    pub(in crate::redis) fn read(&mut self, input: &mut BytesMut) -> Result<Option<Reply>, Failure> {
        if let Some((number, len)) = plain_number(input).filter(|_| self.arrays.is_empty()) {
            input.advance(len);
            return Ok(Some(Ok(Value::Integer(number))));
        }
        while let Some(line_len) = line_len(input)? {
            let text = &input[1..line_len - 2];
            let mut len = line_len;
            let value = match (input[0], text) {
                (b':', _) => Some(Value::Integer(number(text)?)),
                (b'$' | b'*', b"-1") => Some(Value::Null),
                (b'+', _) => Some(self.text(text)?),
                (b'-', _) => {
                    self.error.get_or_insert_with(|| Failure::of_server(&String::from_utf8_lossy(text)));
                    Some(Value::Null)
                }
                (b'$', _) => {
                    let text_len = number(text)?;
                    len += self.check_room(text_len)? + 2;
                    let Some(rest) = input.get(line_len..len) else { break };
                    Some(self.text(rest.strip_suffix(b"\r\n").ok_or_else(not_resp)?)?)
                }
                _ => self.begin_array(number(text)?)?,
            };
            input.advance(len);
            if let Some(whole) = value.and_then(|value| self.add(value)) {
                self.size = 0;
                return Ok(Some(self.error.take().map_or(Ok(whole), Err)));
            }
        }
        Ok(None)
    }

    /// Returns `bytes` if the reply may still grow by them.
    fn check_room(&self, bytes: usize) -> Result<usize, Failure> {
        let fits = bytes <= REPLY_BYTES_MAX - self.size;
        fits.then_some(bytes).ok_or_else(|| unreadable("its reply needs more than 32 MiB"))
    }

    fn text(&mut self, bytes: &[u8]) -> Result<Value, Failure> {
        self.size += self.check_room(bytes.len())?;
        Ok(str::from_utf8(bytes).map_or_else(|_| Value::Bytes(bytes.to_vec().into()), Value::from))
    }

    /// Returns the array if it is complete, because it is empty.
    fn begin_array(&mut self, len: usize) -> Result<Option<Value>, Failure> {
        if self.arrays.len() == DEPTH_MAX {
            return Err(unreadable("its reply has more than 8 arrays inside each other"));
        }
        if len == 0 {
            return Ok(Some(Value::Array(Vec::new())));
        }
        self.size += self.check_room(len.saturating_mul(size_of::<Value>()))?;
        self.arrays.push((Vec::with_capacity(len), len));
        Ok(None)
    }

    /// Adds an element to the innermost array. Returns the whole reply if that completes it.
    fn add(&mut self, mut value: Value) -> Option<Value> {
        while let Some((elements, len)) = self.arrays.last_mut() {
            elements.push(value);
            if elements.len() < *len {
                return None;
            }
            value = Value::Array(self.arrays.pop()?.0);
        }
        Some(value)
    }
}

/// A whole number of up to 18 digits, which cannot overflow, and the length of its line. Most replies are one.
fn plain_number(input: &[u8]) -> Option<(i64, usize)> {
    let (text, mut number, mut len) = (input.strip_prefix(b":")?, 0, 0);
    for digit in text.iter().take(18).take_while(|byte| byte.is_ascii_digit()) {
        (number, len) = (number * 10 + i64::from(digit - b'0'), len + 1);
    }
    (len > 0 && text[len..].starts_with(b"\r\n")).then_some((number, len + 3))
}

/// The length of the first line, with its type and its end. `None` until all of it has arrived.
fn line_len(input: &[u8]) -> Result<Option<usize>, Failure> {
    if input.first().is_some_and(|kind| !matches!(kind, b'+' | b'-' | b':' | b'$' | b'*')) {
        return Err(not_resp());
    }
    match input.iter().take(LINE_BYTES_MAX).position(|&byte| byte == b'\n') {
        Some(end) if input[..end].ends_with(b"\r") => Ok(Some(end + 1)),
        Some(_) => Err(not_resp()),
        None if input.len() < LINE_BYTES_MAX => Ok(None),
        None => Err(unreadable("its reply has a line of more than 16 KiB")),
    }
}

fn number<T: std::str::FromStr>(text: &[u8]) -> Result<T, Failure> {
    str::from_utf8(text).ok().and_then(|text| text.parse().ok()).ok_or_else(not_resp)
}

fn not_resp() -> Failure {
    unreadable("its reply is not in the Redis protocol")
}

pub(super) fn unreadable(problem: &'static str) -> Failure {
    Failure::Unreadable(problem.into())
}
