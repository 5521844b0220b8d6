//! A primary and its replica.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard};

use leasehold_test_servers::{Server, wait_until};

use crate::system::locked;

#[derive(Debug)]
pub(super) struct Pair {
    servers: [Mutex<Server>; 2],
    ports: [u16; 2],
    /// The index of the primary.
    primary: AtomicUsize,
}

impl Pair {
    pub(super) fn new(primary: Server, replica: Server) -> Self {
        let ports = [primary.port(), replica.port()];
        Self { servers: [primary, replica].map(Mutex::new), ports, primary: AtomicUsize::new(0) }
    }

    pub(super) fn primary(&self) -> MutexGuard<'_, Server> {
        locked(&self.servers[self.primary.load(Ordering::Relaxed)])
    }

    pub(super) fn replica(&self) -> MutexGuard<'_, Server> {
        locked(&self.servers[1 - self.primary.load(Ordering::Relaxed)])
    }

    /// The primary's port, and the replica's.
    pub(super) fn ports(&self) -> [u16; 2] {
        let primary = self.primary.load(Ordering::Relaxed);
        [self.ports[primary], self.ports[1 - primary]]
    }

    pub(super) fn primary_port(&self) -> u16 {
        self.ports()[0]
    }

    /// Lets the replica follow the primary, outside a cluster.
    pub(super) fn follow(&self) -> io::Result<()> {
        // A Sentinel makes servers save their settings, including the wrong password.
        forget_password(&self.replica())?;
        self.replica().ask(&format!("REPLICAOF 127.0.0.1 {}", self.primary_port()))?;
        self.await_replica()
    }

    /// Locks the replica only for each question, so that other faults and measurements do not wait.
    pub(super) fn await_replica(&self) -> io::Result<()> {
        Ok(wait_until("the replica follows", || self.replica().says("INFO replication", "link_status:up"))?)
    }

    /// Keeps further writes from the replica. It tries to reconnect, and fails because of a wrong password.
    pub(super) fn cut_off_replica(&self) -> io::Result<()> {
        let replica = self.replica();
        replica.ask("CONFIG SET masterauth wrong")?;
        replica.ask("CLIENT KILL TYPE master")?;
        Ok(())
    }

    /// Waits until the replica is a primary, and treats it as that from then on.
    pub(super) fn change_roles(&self) -> io::Result<()> {
        wait_until("the replica is promoted", || self.replica().is_primary())?;
        self.primary.fetch_xor(1, Ordering::Relaxed);
        forget_password(&self.primary())
    }
}

fn forget_password(server: &Server) -> io::Result<()> {
    server.command(&["CONFIG", "SET", "masterauth", ""]).map(drop).map_err(io::Error::other)
}
