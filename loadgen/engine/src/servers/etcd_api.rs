//! The part of etcd's JSON API that a lock needs. If a member does not answer, the next call goes to another
//! one.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::{Request, Response};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::system::with_causes;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// No valid reply is this long.
const LINE_BYTES_MAX: usize = 1024 * 1024;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ApiError {
    /// The call may have run.
    #[error("no answer: {0}")]
    NoAnswer(String),
    #[error("{0}")]
    Refused(String),
}

/// A lease, with the TTL that the servers chose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EtcdLease {
    pub(crate) id: String,
    pub(crate) ttl: Duration,
}

/// A key, and the revision at which it was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SeenKey {
    pub(crate) key: String,
    pub(crate) seen_revision: u64,
}

pub(crate) struct Api {
    urls: Vec<String>,
    /// The member for the next call.
    current: AtomicUsize,
    client: Client<HttpConnector, Full<Bytes>>,
}

impl Api {
    /// Different nodes begin with different members, to distribute the load.
    pub(crate) fn new(urls: &[String], first: usize) -> Self {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let client = Client::builder(TokioExecutor::new()).build(connector);
        let urls = urls.iter().map(|url| url.trim_end_matches('/').to_owned()).collect();
        Self { urls, current: AtomicUsize::new(first), client }
    }

    /// The number of the member whose call failed last.
    pub(crate) fn last_failed(&self) -> u32 {
        let member = self.current.load(Ordering::Relaxed).saturating_sub(1) % self.urls.len().max(1);
        u32::try_from(member).unwrap_or(u32::MAX)
    }

    /// Checks that a majority answers through this member.
    pub(crate) async fn look(&self) -> Result<(), ApiError> {
        self.call("kv/range", &json!({ "key": encoded("leasehold") })).await.map(drop)
    }

    /// Creates a lease of whole seconds, at least this long. The servers may choose a longer TTL.
    pub(crate) async fn grant(&self, ttl: Duration) -> Result<EtcdLease, ApiError> {
        let seconds = ttl.as_secs() + u64::from(ttl.subsec_nanos() > 0);
        let reply = self.call("lease/grant", &json!({ "TTL": seconds.to_string() })).await?;
        let id = reply["ID"].as_str().ok_or_else(|| invalid(&reply))?.to_owned();
        Ok(EtcdLease { id, ttl: Duration::from_secs(number(&reply["TTL"]).ok_or_else(|| invalid(&reply))?) })
    }

    /// Renews a lease. Returns `false` if it no longer exists.
    pub(crate) async fn keep_alive(&self, lease: &str, within: Duration) -> Result<bool, ApiError> {
        let reply = self.call_within(within, "lease/keepalive", &json!({ "ID": lease })).await?;
        Ok(number(&reply["result"]["TTL"]).is_some_and(|ttl| ttl > 0))
    }

    pub(crate) async fn revoke(&self, lease: &str) -> Result<(), ApiError> {
        self.call("lease/revoke", &json!({ "ID": lease })).await.map(drop)
    }

    /// Creates a key that is bound to a lease, and returns its revision.
    pub(crate) async fn put(&self, key: &str, lease: &str) -> Result<u64, ApiError> {
        let reply = self.call("kv/put", &json!({ "key": encoded(key), "lease": lease })).await?;
        revision(&reply)
    }

    /// The latest key under a name that is older than `revision`.
    pub(crate) async fn last_before(&self, name: &str, revision: u64) -> Result<Option<SeenKey>, ApiError> {
        // The name ends with a slash, and the range with the character after it.
        let (from, to) = (encoded(&format!("{name}/")), encoded(&format!("{name}0")));
        let asked = json!({
            "key": from, "range_end": to, "max_create_revision": (revision - 1).to_string(), "limit": "1",
            "sort_target": "CREATE", "sort_order": "DESCEND", "keys_only": true,
        });
        let reply = self.call("kv/range", &asked).await?;
        let Some(key) = reply["kvs"][0]["key"].as_str() else { return Ok(None) };
        let key = STANDARD.decode(key).ok().and_then(|key| String::from_utf8(key).ok());
        Ok(Some(SeenKey { key: key.ok_or_else(|| invalid(&reply))?, seen_revision: self::revision(&reply)? }))
    }

    pub(crate) async fn exists(&self, key: &str) -> Result<bool, ApiError> {
        let reply = self.call("kv/range", &json!({ "key": encoded(key), "count_only": true })).await?;
        Ok(number(&reply["count"]).is_some_and(|count| count > 0))
    }

    /// Deletes a key. This is the only call that may run twice, so it tries every member.
    pub(crate) async fn delete(&self, key: &str) -> Result<(), ApiError> {
        let mut deleted = Err(ApiError::Refused("there is no member".to_owned()));
        for _ in &self.urls {
            deleted = self.call("kv/deleterange", &json!({ "key": encoded(key) })).await;
            if deleted.is_ok() {
                break;
            }
        }
        deleted.map(drop)
    }

    /// Waits until a key has been deleted at `revision` or later. The caller sets the timeout.
    pub(crate) async fn deleted(&self, key: &str, revision: u64) -> Result<(), ApiError> {
        let asked = json!({ "create_request": {
            "key": encoded(key), "start_revision": revision.to_string(), "filters": ["NOPUT"],
        } });
        let mut body = self.send("watch", &asked).await?.into_body();
        let mut line = Vec::new();
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| self.no_answer(&error))?;
            line.extend_from_slice(frame.data_ref().map_or(&[][..], |data| &data[..]));
            while let Some(end) = line.iter().position(|&byte| byte == b'\n') {
                let message: Value =
                    serde_json::from_slice(&line[..end]).map_err(|error| self.no_answer(&error))?;
                line.drain(..=end);
                let result = &message["result"];
                if result["events"].is_array() || result["canceled"] == true || !message["error"].is_null() {
                    // The caller checks again in any case.
                    return Ok(());
                }
            }
            if line.len() > LINE_BYTES_MAX {
                return Err(ApiError::Refused("the reply is too long".to_owned()));
            }
        }
        Err(self.no_answer(&"the watch ended"))
    }

    async fn call(&self, path: &str, body: &Value) -> Result<Value, ApiError> {
        self.call_within(CALL_TIMEOUT, path, body).await
    }

    pub(super) async fn call_within(
        &self,
        within: Duration,
        path: &str,
        body: &Value,
    ) -> Result<Value, ApiError> {
        let answered = async {
            let response = self.send(path, body).await?;
            let status = response.status();
            let body = response.into_body().collect().await.map_err(|error| self.no_answer(&error))?;
            let reply: Value =
                serde_json::from_slice(&body.to_bytes()).map_err(|error| self.no_answer(&error))?;
            if status.is_success() { Ok(reply) } else { Err(self.refused(&reply)) }
        };
        timeout(within, answered).await.unwrap_or_else(|_| Err(self.no_answer(&"not in time")))
    }

    async fn send(&self, path: &str, body: &Value) -> Result<Response<Incoming>, ApiError> {
        let at = self.current.load(Ordering::Relaxed) % self.urls.len().max(1);
        let url = self.urls.get(at).ok_or_else(|| ApiError::Refused("there is no member".to_owned()))?;
        let request = Request::post(format!("{url}/v3/{path}")).body(Full::from(body.to_string()));
        let request = request.map_err(|error| ApiError::Refused(error.to_string()))?;
        self.client.request(request).await.map_err(|error| self.no_answer(&with_causes(&error)))
    }

    /// Selects the next member after a call without a reply.
    fn no_answer(&self, because: &dyn std::fmt::Display) -> ApiError {
        self.current.fetch_add(1, Ordering::Relaxed);
        ApiError::NoAnswer(because.to_string())
    }

    /// Selects the next member after a refusal, because another one may have a leader.
    fn refused(&self, reply: &Value) -> ApiError {
        self.current.fetch_add(1, Ordering::Relaxed);
        let message = ["message", "error"].iter().find_map(|field| reply[*field].as_str());
        ApiError::Refused(message.map_or_else(|| reply.to_string(), str::to_owned))
    }
}

fn encoded(key: &str) -> String {
    STANDARD.encode(key)
}

/// The API sends 64-bit numbers as strings.
fn number(value: &Value) -> Option<u64> {
    value.as_u64().or_else(|| value.as_str()?.parse().ok())
}

fn revision(reply: &Value) -> Result<u64, ApiError> {
    number(&reply["header"]["revision"]).ok_or_else(|| invalid(reply))
}

fn invalid(reply: &Value) -> ApiError {
    ApiError::Refused(format!("unexpected reply: {reply}"))
}
