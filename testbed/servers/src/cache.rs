//! Servers that evict keys.

use crate::{Server, ServerError, ServerOptions, wait_until};

/// No test fills this by accident.
const LIMIT: &str = "1gb";

impl ServerOptions {
    /// The options of a cache that still has room.
    #[must_use]
    pub fn cache(self) -> Self {
        self.setting("maxmemory", LIMIT).setting("maxmemory-policy", "allkeys-lru")
    }
}

impl Server {
    /// Makes the server a cache, and lets it evict every key: for a moment, nothing fits.
    pub fn evict_all(&self) -> Result<(), ServerError> {
        self.ask("CONFIG SET maxmemory-policy allkeys-lru maxmemory 1")?;
        wait_until("all keys are evicted", || !self.says("INFO keyspace", "keys="))?;
        self.ask(&format!("CONFIG SET maxmemory {LIMIT}")).map(drop)
    }
}
