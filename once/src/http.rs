//! The `Idempotency-Key` header for axum, as specified by the IETF draft
//! (draft-ietf-httpapi-idempotency-key-header-07).

use std::convert::Infallible;
use std::fmt;
use std::future::{Ready, ready};
use std::task::{Context, Poll};
use std::time::Duration;

use axum_core::body::Body;
use axum_core::response::{IntoResponse, Response};
use futures::future::Either;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode, header};
use tower_layer::Layer;
use tower_service::Service;

use crate::error::RunError;
use crate::key::Key;

/// The name of the header.
const IDEMPOTENCY_KEY: &str = "idempotency-key";
/// The longest key, in characters.
const KEY_LEN_MAX: usize = 255;

/// Checks the `Idempotency-Key` header of POST and PATCH requests, and passes a [`Key`] to the handler as an
/// extension.
///
/// The layer stores nothing. The handler passes the key to [`Once::run`](crate::Once::run), which answers
/// repeated requests from the record. Return [`RunError`] from the handler to send the status that the draft
/// requires.
///
/// ```
#[doc = include_str!("../examples/web.rs")]
/// ```
#[derive(Clone)]
pub struct IdempotencyKeyLayer<F> {
    caller: F,
    takes_bare_keys: bool,
}

impl<F: Fn(&Parts) -> Option<String>> IdempotencyKeyLayer<F> {
    /// `caller` identifies who sent a request, based on your authentication. If it returns `None`, the
    /// response is 401.
    ///
    /// An empty string means your own service: its keys are those of [`Key::new`].
    ///
    /// Never use a header that anybody can set. A caller's keys give access to that caller's answers.
    pub const fn new(caller: F) -> Self {
        Self { caller, takes_bare_keys: false }
    }

    /// Also accepts keys without the quotes that the draft requires, because many clients omit them. By
    /// default, the response to such keys is 400.
    #[must_use]
    pub fn take_bare_keys(mut self) -> Self {
        self.takes_bare_keys = true;
        self
    }

    fn key(&self, parts: &Parts) -> Result<Key, HeaderError> {
        let caller = (self.caller)(parts).ok_or(HeaderError::NoCaller)?;
        Ok(Key::scoped(caller, header_key(&parts.headers, self.takes_bare_keys)?))
    }
}

impl<F: Clone, S> Layer<S> for IdempotencyKeyLayer<F> {
    type Service = IdempotencyKeyService<F, S>;

    fn layer(&self, inner: S) -> Self::Service {
        IdempotencyKeyService { layer: self.clone(), inner }
    }
}

impl<F> fmt::Debug for IdempotencyKeyLayer<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IdempotencyKeyLayer")
            .field("takes_bare_keys", &self.takes_bare_keys)
            .finish_non_exhaustive()
    }
}

/// The service of an [`IdempotencyKeyLayer`].
#[derive(Clone, Debug)]
pub struct IdempotencyKeyService<F, S> {
    layer: IdempotencyKeyLayer<F>,
    inner: S,
}

impl<F, S> Service<Request<Body>> for IdempotencyKeyService<F, S>
where
    F: Fn(&Parts) -> Option<String>,
    S: Service<Request<Body>, Response = Response, Error = Infallible>,
{
    type Response = Response;
    type Error = Infallible;
    type Future = Either<S::Future, Ready<Result<Response, Infallible>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        // All other methods are idempotent by definition.
        if !matches!(*request.method(), Method::POST | Method::PATCH) {
            return Either::Left(self.inner.call(request));
        }
        let (mut parts, body) = request.into_parts();
        match self.layer.key(&parts) {
            Ok(key) => {
                parts.extensions.insert(key);
                Either::Left(self.inner.call(Request::from_parts(parts, body)))
            }
            Err(error) => Either::Right(ready(Ok(error.into_response()))),
        }
    }
}

/// Why a request has no valid key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum HeaderError {
    #[error("an Idempotency-Key needs an authenticated caller")]
    NoCaller,
    #[error(
        "send the header Idempotency-Key with a string that identifies this request and is the same in every repetition, such as \"8e03978e-40d5\""
    )]
    Missing,
    #[error("send one Idempotency-Key")]
    Several,
    #[error(
        "write the Idempotency-Key as a string in quotes, of 1 to {KEY_LEN_MAX} printable ASCII characters"
    )]
    NotAString,
}

impl IntoResponse for HeaderError {
    fn into_response(self) -> Response {
        let (status, title) = match self {
            Self::NoCaller => (StatusCode::UNAUTHORIZED, "The caller is not authenticated"),
            Self::Missing => (StatusCode::BAD_REQUEST, "Idempotency-Key is missing"),
            Self::Several | Self::NotAString => (StatusCode::BAD_REQUEST, "Idempotency-Key is malformed"),
        };
        let mut response = problem(status, title, &self.to_string());
        if status == StatusCode::UNAUTHORIZED {
            // RFC 9110 requires it. The service itself knows the scheme.
            response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response
    }
}

fn header_key(headers: &HeaderMap, takes_bare_keys: bool) -> Result<String, HeaderError> {
    let mut values = headers.get_all(IDEMPOTENCY_KEY).iter();
    let value = values.next().ok_or(HeaderError::Missing)?;
    if values.next().is_some() {
        return Err(HeaderError::Several);
    }
    let value = value.to_str().map_err(|_| HeaderError::NotAString)?.trim_matches(' ');
    let is_bare = takes_bare_keys && !value.starts_with('"');
    let key = if is_bare { Some(value.to_owned()) } else { structured_string(value) };
    key.filter(|key| (1..=KEY_LEN_MAX).contains(&key.len())).ok_or(HeaderError::NotAString)
}

/// Parses a String as defined in RFC 9651, and ignores its parameters.
fn structured_string(value: &str) -> Option<String> {
    let mut text = String::new();
    let mut chars = value.strip_prefix('"')?.chars();
    loop {
        match chars.next()? {
            '"' => break,
            '\\' => text.push(chars.next().filter(|char| matches!(char, '"' | '\\'))?),
            char @ ' '..='~' => text.push(char),
            _ => return None,
        }
    }
    let rest = chars.as_str();
    (rest.is_empty() || rest.starts_with(';')).then_some(text)
}

/// The statuses 200, 400, 404, 413 and 422 are final. After any other status, the request may have taken effect,
/// and the caller should repeat it with the same key.
///
/// | status | meaning |
/// |---|---|
/// | 200 | the request took effect, and an earlier release stored this answer, or the answer has expired |
/// | 400 | the request was refused, or has no id |
/// | 413 | the request is too large |
/// | 422 | the key belongs to another request, or a request to be refused has taken effect |
/// | 404 | there is no record of the request to settle or refuse |
/// | 409 | the request is in progress, will be retried, or has an unknown outcome |
/// | 503 | the database, the leases or this instance are unavailable |
/// | 500 | this release cannot read the stored data, or is misconfigured |
///
/// The body is problem+json, without internal details.
impl IntoResponse for RunError {
    fn into_response(self) -> Response {
        const REPEAT: &str = "repeat the request later, with the same Idempotency-Key";
        let later = |status, title, retry_after: Duration| {
            let mut response = problem(status, title, REPEAT);
            let seconds = retry_after.as_millis().div_ceil(1_000).max(1);
            if let Ok(seconds) = HeaderValue::try_from(seconds.to_string()) {
                response.headers_mut().insert(header::RETRY_AFTER, seconds);
            }
            response
        };
        let soon = Duration::from_secs(1);
        match self {
            Self::OtherRequest { .. } => problem(
                StatusCode::UNPROCESSABLE_ENTITY,
                "Idempotency-Key is already used",
                "the key was used for a different request, which may have taken effect",
            ),
            Self::InProgress { retry_after, .. } => {
                later(StatusCode::CONFLICT, "A request is outstanding for this Idempotency-Key", retry_after)
            }
            Self::NotDone { retry_after, .. } => {
                later(StatusCode::CONFLICT, "The request is not done yet", retry_after)
            }
            Self::Pending { retry_after, .. } => {
                later(StatusCode::CONFLICT, "The request is accepted, and not decided yet", retry_after)
            }
            Self::Unresolved { retry_after, .. } => {
                later(StatusCode::CONFLICT, "The outcome of the request is not known yet", retry_after)
            }
            Self::TookEffect { .. } => problem(
                StatusCode::UNPROCESSABLE_ENTITY,
                "The request took effect",
                "it can no longer be refused",
            ),
            Self::NotFound { .. } => {
                problem(StatusCode::NOT_FOUND, "There is no such request", "no request has this key")
            }
            // The first caller got this answer too, and a caller that repeats an old request expects it.
            Self::OldAnswer { answer, .. } => {
                ([(header::CONTENT_TYPE, "application/json")], answer).into_response()
            }
            // After an error status, a queue would deliver the request again, and a customer might pay with a new key.
            Self::AnswerExpired { .. } => problem(
                StatusCode::OK,
                "The request took effect earlier",
                "nothing was run again, and the answer is no longer stored",
            ),
            Self::Refused { reason, .. } => {
                problem(StatusCode::BAD_REQUEST, "The request was refused", &reason)
            }
            Self::EmptyKey => problem(StatusCode::BAD_REQUEST, "The request has no id", "nothing was done"),
            Self::TooLarge { limit, .. } => problem(
                StatusCode::PAYLOAD_TOO_LARGE,
                "The request is too large",
                &format!("at most {limit} bytes are allowed"),
            ),
            // Without `Retry-After`: a sender would pause all its requests because of this one.
            Self::RolledBack { .. } => {
                problem(StatusCode::SERVICE_UNAVAILABLE, "The service is not available", REPEAT)
            }
            Self::Overloaded { .. } | Self::Shutdown | Self::Lease { .. } | Self::Database { .. } => {
                later(StatusCode::SERVICE_UNAVAILABLE, "The service is not available", soon)
            }
            Self::Json { .. } | Self::NameTaken { .. } => {
                problem(StatusCode::INTERNAL_SERVER_ERROR, "The request cannot be processed now", REPEAT)
            }
        }
    }
}

fn problem(status: StatusCode, title: &str, detail: &str) -> Response {
    let body = serde_json::json!({ "title": title, "status": status.as_u16(), "detail": detail });
    let content_type = [(header::CONTENT_TYPE, "application/problem+json")];
    (status, content_type, body.to_string()).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(value: &str, takes_bare_keys: bool) -> Result<String, HeaderError> {
        let mut headers = HeaderMap::new();
        headers.insert(IDEMPOTENCY_KEY, HeaderValue::from_bytes(value.as_bytes()).unwrap());
        header_key(&headers, takes_bare_keys)
    }

    #[test]
    fn keys_are_structured_strings() {
        assert_eq!(parse(r#""a b""#, false).as_deref(), Ok("a b"));
        assert_eq!(parse(r#""a\"\\b";v=1"#, false).as_deref(), Ok(r#"a"\b"#));
        let long = format!("\"{}\"", "x".repeat(KEY_LEN_MAX + 1));
        for wrong in ["", "\"", "\"\"", "bare", r#""a\n""#, r#""a"b"#, "\"ü\"", &long] {
            assert_eq!(parse(wrong, false), Err(HeaderError::NotAString), "{wrong}");
        }
        assert_eq!(parse("bare", true).as_deref(), Ok("bare"));
        assert_eq!(parse("\"quoted\"", true).as_deref(), Ok("quoted"));
        assert_eq!(header_key(&HeaderMap::new(), true), Err(HeaderError::Missing));
    }
}
