//! A PostgreSQL server that ends with the run.

use std::io;
use std::sync::Mutex;

use leasehold_test_servers::{Data, PostgresServer};
use loadgen_record::Error;

use super::Cluster;
use crate::system::locked;

/// One server. A fault of any endpoint is a fault of this one.
#[derive(Debug)]
pub(super) struct PostgresCluster(Mutex<PostgresServer>);

impl PostgresCluster {
    pub(super) fn start() -> Result<Self, Error> {
        Ok(Self(Mutex::new(PostgresServer::start()?)))
    }
}

impl Cluster for PostgresCluster {
    fn urls(&self) -> Vec<String> {
        vec![locked(&self.0).url()]
    }

    fn describe(&self) -> String {
        "PostgreSQL".to_owned()
    }

    /// Each session has a process of its own.
    fn pid(&self, _: u32) -> Option<u32> {
        None
    }

    fn pause(&self, _: u32) -> io::Result<()> {
        locked(&self.0).pause()
    }

    fn resume(&self, _: u32) -> io::Result<()> {
        locked(&self.0).resume()
    }

    fn kill(&self, _: u32, _: Data) -> io::Result<()> {
        locked(&self.0).kill()
    }

    fn stop(&self, _: u32) -> io::Result<()> {
        locked(&self.0).stop()
    }

    /// Advisory locks never survive a restart.
    fn restart(&self, _: u32, _: Data) -> io::Result<()> {
        locked(&self.0).restart().map_err(io::Error::other)
    }
}
