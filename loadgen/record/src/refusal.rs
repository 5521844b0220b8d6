//! Why acquisitions were not granted, in the user's words. `run.json` and metrics have codes instead.

use crate::Run;
use crate::text::{length, printable};

/// How much of a lock's error a sentence quotes.
const ERROR_CHARS_MAX: usize = 60;

/// What a refusal's code needs to become a sentence.
#[derive(Clone, Copy, Debug)]
pub struct Refusal<'a> {
    /// A key of `failed` in `run.json`.
    pub code: &'a str,
    pub wait_ms: u64,
    pub ttl_ms: u64,
    /// The most frequent error of the lock or its servers, if they gave any.
    pub error: Option<&'a str>,
    /// Whether the lock is behind an adapter.
    pub is_program: bool,
}

impl Refusal<'_> {
    /// The cause, as it follows the word "because".
    pub fn cause(&self) -> String {
        let [wait, ttl] = [self.wait_ms, self.ttl_ms].map(|ms| length(ms).replace(' ', ""));
        match (self.code, self.error) {
            ("held", _) => format!("the name was still held when --wait {wait} ran out"),
            ("held_or_unreachable", _) => {
                format!("the name was held, or servers did not answer, until --wait {wait} ran out")
            }
            ("no_quorum", _) => format!("too few servers voted within --wait {wait}"),
            ("validity_exhausted", _) => format!("the grant came too late for --ttl {ttl}"),
            ("unknown", _) => "no answer came in time, or the connection broke".to_owned(),
            ("refused", Some(error)) => {
                format!("the lock failed with \"{:.ERROR_CHARS_MAX$}\"", printable(error))
            }
            ("refused", None) if self.is_program => "the program refused, and gave no error".to_owned(),
            // The built-in locks give an error for every other refusal.
            ("refused", None) => format!("overload delayed the request until --wait {wait} ran out"),
            (of_a_later_version, _) => printable(&of_a_later_version.replace('_', " ")),
        }
    }
}

impl Run {
    /// The cause of the refusals with this code.
    pub fn refusal_cause(&self, code: &str) -> String {
        let errors = self.failures.causes.iter().filter(|cause| cause.reason == code);
        let refusal = Refusal {
            code,
            wait_ms: self.parameters.wait_ms,
            ttl_ms: self.parameters.ttl_ms,
            error: errors.max_by_key(|cause| cause.count).map(|cause| cause.cause.as_str()),
            is_program: self.program.is_some() || self.latency_us.pipe.is_some(),
        };
        refusal.cause()
    }
}
