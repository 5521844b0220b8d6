//! Replaces `tls` in builds without the feature: requests for encryption fail with an error.

use fred::types::config::Config;
use leasehold_proto::advice::Reader;
use tokio::net::TcpStream;

use super::failure::Failure;
use super::pipeline::Socket;
use crate::config::Tls;
use crate::error::ConfigError;

/// This type has no values, because this build has no encryption.
#[derive(Clone)]
pub(super) enum Encryption {}

impl Encryption {
    pub(super) fn new(_: &Tls, _: &Reader) -> Result<Self, ConfigError> {
        let reason = "this program was built without it; enable the feature `tls` or `tls-aws-lc` of the crate leasehold";
        Err(ConfigError::Tls { reason: reason.to_owned() })
    }

    pub(super) fn keep_roots(tls: &Tls, reader: &Reader) -> Result<(), ConfigError> {
        Self::new(tls, reader).map(drop)
    }

    pub(super) async fn refresh(&self) {
        match *self {}
    }

    pub(super) async fn connect(&self, _: TcpStream, _: &str) -> Result<Box<dyn Socket>, Failure> {
        match *self {}
    }

    pub(super) fn apply(&self, _: &mut Config, _: &str) {
        match *self {}
    }
}
