//! Delivers events over HTTP.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, StatusCode, Uri, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_util::client::legacy::connect::{Connect, HttpConnector};
use hyper_util::client::legacy::{Client, Error};
use hyper_util::rt::TokioExecutor;
use serde::Serialize;
use serde_json::value::RawValue;

use super::{Event, Relay, RetryAfter};
use crate::locked;
use crate::outcome::{Failure, Outcome};

/// Posts each event to a URL as a JSON [CloudEvent](https://cloudevents.io). `type` is the topic, `subject` is the
/// key, and `time` is when the event was written.
///
/// Any 2xx status confirms the event. After any other response, the event is sent again. A `Retry-After` header
/// pauses all topics. The status 409, with or without that header, delays only the event's key, and never makes the event
/// a dead letter.
///
/// The event's [`idempotency_key`](Event::idempotency_key) is sent as its `id`, and in the header `Idempotency-Key`.
#[derive(Clone)]
pub struct HttpRelay<C = HttpConnector> {
    client: Client<C, Full<Bytes>>,
    url: Uri,
    source: String,
    headers: HeaderMap,
    /// The end of the pause that the receiver asked for. It applies to all topics.
    paused_until: Arc<Mutex<Option<Instant>>>,
}

impl HttpRelay {
    /// Posts to an `http://` URL. `source` identifies this service in each event.
    ///
    /// For `https://`, pass a client with a TLS connector to [`with_client`](HttpRelay::with_client).
    #[must_use]
    pub fn new(url: Uri, source: impl Into<String>) -> Self {
        Self::with_client(Client::builder(TokioExecutor::new()).build_http(), url, source)
    }
}

impl<C> HttpRelay<C> {
    /// Posts with your own client.
    #[must_use]
    pub fn with_client(client: Client<C, Full<Bytes>>, url: Uri, source: impl Into<String>) -> Self {
        Self { client, url, source: source.into(), headers: HeaderMap::new(), paused_until: Arc::default() }
    }

    /// Sends a header such as `Authorization` with each event. Its value does not appear in logs or tables.
    ///
    /// ```
    /// # fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let token = "secret";
    /// use http::{HeaderValue, header};
    /// use leasehold_once::HttpRelay;
    ///
    /// let relay = HttpRelay::new("http://receiver:8080/events".parse()?, "shop")
    ///     .header(header::AUTHORIZATION, HeaderValue::from_str(&format!("Bearer {token}"))?);
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn header(mut self, name: HeaderName, mut value: HeaderValue) -> Self {
        value.set_sensitive(true);
        self.headers.insert(name, value);
        self
    }

    /// The host and port of the receiver. The other parts of a URL may be secret.
    fn receiver(&self) -> String {
        let host = self.url.host().unwrap_or_default();
        self.url.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"))
    }
}

#[derive(Serialize)]
struct CloudEvent<'e> {
    specversion: &'static str,
    id: &'e str,
    source: &'e str,
    r#type: &'e str,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<&'e str>,
    time: String,
    datacontenttype: &'static str,
    /// The number returned by `Tx::event`. CloudEvents attribute names may only have letters and digits.
    outboxid: String,
    /// The payload as it was stored, which preserves numbers that do not fit into 64 bits.
    data: &'e RawValue,
}

impl<C: Connect + Clone + Send + Sync + 'static> Relay for HttpRelay<C> {
    async fn deliver(&self, event: &Event) -> Outcome<()> {
        let paused_until = *locked(&self.paused_until);
        if let Some(left) = paused_until.and_then(|until| until.checked_duration_since(Instant::now())) {
            return Err(RetryAfter::new(left, format!("{} has asked for a pause", self.receiver())).into());
        }
        let body = CloudEvent {
            specversion: "1.0",
            id: &event.idempotency_key,
            source: &self.source,
            r#type: &event.topic,
            // The specification forbids an empty one.
            subject: Some(event.key.as_str()).filter(|key| !key.is_empty()),
            time: time(event.created_at_ms),
            datacontenttype: "application/json",
            outboxid: event.id.to_string(),
            data: serde_json::from_str(&event.payload)?,
        };
        let mut request = Request::post(self.url.clone()).body(Full::from(serde_json::to_vec(&body)?))?;
        let headers = request.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/cloudevents+json"));
        headers.extend(self.headers.clone());
        headers.insert("idempotency-key", HeaderValue::from_str(&format!("\"{}\"", event.idempotency_key))?);
        let response = self.client.request(request).await.map_err(|error: Error| Failure::from(error))?;
        let (head, body) = response.into_parts();
        // The next event only uses the same connection if the response was read to its end.
        let body = Limited::new(body, 1 << 20).collect();
        drop(tokio::time::timeout(Duration::from_secs(1), body).await);
        if head.status.is_success() {
            return Ok(());
        }
        let problem = format!("{} answered {}", self.receiver(), head.status);
        let retry = match (head.status, retry_after(&head.headers)) {
            // A conflict is about one event, such as a payment that the receiver's bank has not decided yet.
            (StatusCode::CONFLICT, Some(after)) => RetryAfter::for_key(after, problem),
            (StatusCode::CONFLICT, None) => RetryAfter::back_off_key(problem),
            (_, Some(after)) => {
                let retry = RetryAfter::new(after, problem);
                *locked(&self.paused_until) = retry.after().map(|after| Instant::now() + after);
                retry
            }
            (_, None) => return Err(problem.into()),
        };
        Err(retry.into())
    }
}

/// A time in milliseconds since 1970, as RFC 3339 writes it.
fn time(ms: i64) -> String {
    let ms = u64::try_from(ms).unwrap_or_default();
    // `Sun, 06 Nov 1994 08:49:37 GMT`
    let date = httpdate::fmt_http_date(SystemTime::UNIX_EPOCH + Duration::from_millis(ms));
    let month = "JanFebMarAprMayJunJulAugSepOctNovDec".find(&date[8..11]).unwrap_or_default() / 3 + 1;
    format!("{}-{month:02}-{}T{}.{:03}Z", &date[12..16], &date[5..7], &date[17..25], ms % 1_000)
}

/// The pause that a receiver asks for, given in seconds or as a date.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let value = headers.get(header::RETRY_AFTER)?.to_str().ok()?.trim();
    if let Ok(seconds) = value.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = httpdate::parse_http_date(value).ok()?;
    Some(date.duration_since(SystemTime::now()).unwrap_or_default())
}

impl<C> fmt::Debug for HttpRelay<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpRelay").field("source", &self.source).finish_non_exhaustive()
    }
}
