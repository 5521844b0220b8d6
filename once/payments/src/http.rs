//! HTTP requests with timeouts, to processes on this machine.

use std::time::Duration;

use axum::http::{Method, Request, StatusCode, header};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::Error;

/// A client that reuses its connections. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Http(Client<HttpConnector, Full<Bytes>>);

impl Http {
    pub(crate) fn new() -> Self {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        Self(Client::builder(TokioExecutor::new()).build(connector))
    }

    /// Posts JSON. After the timeout, this closes the connection, like a caller who hangs up.
    pub(crate) async fn post(
        &self,
        url: &str,
        idempotency_key: Option<&str>,
        body: &(impl Serialize + Sync),
        within: Duration,
    ) -> Result<(StatusCode, Bytes), Error> {
        let mut request =
            Request::builder().method(Method::POST).uri(url).header(header::CONTENT_TYPE, "application/json");
        if let Some(key) = idempotency_key {
            request = request.header("idempotency-key", format!("\"{key}\""));
        }
        self.send(request.body(Full::from(serde_json::to_vec(body)?))?, within).await
    }

    /// Gets JSON, whatever the status.
    pub(crate) async fn get<T: DeserializeOwned>(
        &self,
        url: &str,
        within: Duration,
    ) -> Result<(StatusCode, T), Error> {
        let (status, body) = self.send(Request::get(url).body(Full::default())?, within).await?;
        Ok((status, serde_json::from_slice(&body)?))
    }

    async fn send(
        &self,
        request: Request<Full<Bytes>>,
        within: Duration,
    ) -> Result<(StatusCode, Bytes), Error> {
        let answer = async {
            let response = self.0.request(request).await?;
            let status = response.status();
            Ok::<_, Error>((status, response.into_body().collect().await?.to_bytes()))
        };
        tokio::time::timeout(within, answer).await?
    }
}
