//! Hidden methods that released versions had. They only forward, and are deprecated so that our own crates do not use them.
#![deprecated = "this is no part of the API"]

use crate::{Client, ClientBuilder, ConfigError, LeaseHandle};

#[doc(hidden)]
impl Client {
    pub fn warnings(&self) -> Vec<String> {
        super::warnings(self)
    }

    pub fn is_shut_down(&self) -> bool {
        super::is_shut_down(self)
    }
}

#[doc(hidden)]
impl ClientBuilder {
    pub fn from_env_with_warnings(
        argument: impl Fn(&str) -> Option<String>,
        warn: impl Fn(&str),
    ) -> Result<Self, ConfigError> {
        super::builder_from_env(argument, warn)
    }

    pub const fn smoothing(self, smoothing: super::Smoothing) -> Self {
        super::with_smoothing(self, smoothing)
    }
}

#[doc(hidden)]
impl LeaseHandle {
    pub async fn renewed_after(&self, generation: u32) -> u32 {
        super::renewed_after(self, generation).await
    }

    pub async fn record_exit(&self, status: u8) {
        super::record_exit(self, status).await;
    }
}

#[cfg(any(feature = "tls", feature = "tls-aws-lc"))]
#[doc(hidden)]
impl crate::Tls {
    pub fn to_rustls(&self) -> Result<(rustls::ClientConfig, Option<&str>), ConfigError> {
        super::to_rustls(self)
    }
}
