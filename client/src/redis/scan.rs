//! Reads the pages of `SCAN`, among whose keys are those of other programs.

use fred::types::Value;

use super::reply::call_error;
use super::side_connection::SideConnection;
use crate::endpoint::CallError;
use crate::endpoint::search::Page;

/// The number of keys that a server checks in one step of a scan. A step takes less than a millisecond.
pub(super) const SCAN_LEN: &str = "1000";

/// Matches the keys with `:member`, `:run:` or `:started`, by their first four characters. A pattern has no alternatives, and a
/// scan without one would transfer every key of the server.
pub(super) const ANY_SPACE: &str = "*:[mrs][etu][amn][:br]*";

/// Decodes a reply. It leaves out the keys that are not UTF-8, because leasehold writes no such key.
pub(super) fn page(reply: &Value) -> Result<Page, CallError> {
    let decode = || {
        let Value::Array(fields) = reply else { return None };
        let [cursor, Value::Array(keys)] = &fields[..] else { return None };
        Some((cursor.as_str()?.parse().ok()?, keys.iter().filter_map(Value::as_string).collect()))
    };
    decode().ok_or_else(|| CallError::Unknown("unexpected reply to SCAN".into()))
}

impl SideConnection {
    /// One page of the keys that match a pattern and hold a string.
    pub(super) async fn scan(&self, pattern: &str, cursor: u64) -> Result<Page, CallError> {
        let words = [&cursor.to_string(), "MATCH", pattern, "COUNT", SCAN_LEN, "TYPE", "string"];
        page(&self.call("SCAN", &words).await.map_err(|error| call_error(&error))?)
    }

    /// The spaces with this prefix in which the server has a set and that clients have used since it started, each as `NAMESPACE@DATABASE`.
    pub(super) async fn spaces_in_use(&self, prefix: &str) -> Result<Vec<String>, CallError> {
        let names =
            self.call("FCALL", &["lh_spaces", "0", prefix]).await.map_err(|error| call_error(&error))?;
        Ok(names.into_array().iter().filter_map(Value::as_string).collect())
    }
}
