//! Starts three servers.

use leasehold::{Client, admin};
use leasehold_test_servers::{RedisServers, ServerOptions, ServerProgram};

use crate::contender::Failure;
use crate::machine::Machine;
use crate::output::now;
use crate::table::{Findings, Row};

/// Three servers that were declared new, and vote.
#[derive(Debug)]
pub struct Fixture {
    /// The servers.
    pub servers: RedisServers,
    /// The machine.
    pub machine: Machine,
    /// When the measurement started, in UTC.
    pub started: String,
}

impl Fixture {
    /// Starts the servers.
    ///
    /// # Errors
    /// If there is no server program, or it does not start.
    pub async fn open() -> Result<Self, Failure> {
        let program = ServerProgram::find()?;
        let machine = Machine::look(&program);
        let started = now();
        // A thousand clients need three thousand connections.
        let options = ServerOptions { program: Some(program), ..ServerOptions::default() };
        let servers = RedisServers::start_with(options.setting("maxclients", "4096"))?;
        admin::declare_new(Client::builder().endpoints(servers.urls())).await?;
        Ok(Self { servers, machine, started })
    }

    /// The URLs of the servers.
    #[must_use]
    pub fn urls(&self) -> [String; 3] {
        self.servers.urls()
    }

    /// The results of a measurement on these servers.
    #[must_use]
    pub fn findings(&self, what: String, columns: &[&'static str], rows: Vec<Row>) -> Findings {
        let (started, machine) = (self.started.clone(), self.machine.clone());
        Findings { started, machine, what, columns: columns.to_vec(), rows }
    }
}
