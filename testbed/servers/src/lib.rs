//! Real Redis or Valkey servers on this machine, for tests, benchmarks and load generation.
//!
//! A [`Server`] is a `redis-server` or `valkey-server` process on a free loopback port, with its own
//! directory. [`RedisServers`] are three of them. Servers can be killed, restarted with or without their
//! data, paused and resumed. Dropping a server ends its process and removes its directory.
//!
//! ```no_run
//! use leasehold_test_servers::{Data, RedisServers};
//!
//! let mut servers = RedisServers::start()?;
//! println!("{}", servers.urls().join(","));
//! servers.server(0).restart(Data::Discard)?; // forgets everything, same port
//! servers.servers()[1].pause()?; // hung: takes connections, answers nothing
//! servers.server(2).kill()?; // gone: refuses connections
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # The server program
//!
//! [`ServerProgram::find`] uses `$LEASEHOLD_SERVER` if it is set, or else the first `redis-server` or
//! `valkey-server` in `$PATH`.
//!
//! # Cleaning up
//!
//! * A normal exit drops the servers. On Linux, they also end if this process is killed, aborts, or exits
//!   without dropping them (`std::process::exit`): each server asks the kernel for a SIGKILL when its parent
//!   dies.
//! * Ctrl-C in the terminal does not reach the servers, because each has its own process group. So a program
//!   can save its results first, and then end them.
//! * On other systems, a killed process leaves its servers running. End them by the process ids that it
//!   printed. On every system, a killed process leaves the servers' directories behind, each with a
//!   configuration file and a log.
//!
//! # Layout
//!
//! * `program`: finds the server program and its version.
//! * `options`: the options of a server, and the configuration file written from them.
//! * `port`: reserves a loopback port, even while its server is down.
//! * `spawner`: the thread that starts all processes, because the kernel ties a child to its parent *thread*.
//! * `process`: starts, awaits, pauses and kills any program. `log`: the end of its log.
//! * `tool`: finds other programs, and skips the tests that lack them. `settings`: hides the user's own.
//! * `server`: Redis servers, and the operations on them.
//! * `replicas`: replication between them. `cluster`: a Redis Cluster. `sentinel`: a Sentinel.
//!   `replicated`: a whole set of any of these kinds.
//! * `clock`: a separate wall clock for a server, which can be stepped and slowed down (Linux only, needs a C
//!   compiler).
//! * `fault`: faults of a server.
//! * `proxy`: a TCP proxy in front of a server, for faults of the link. `timer`: precise sleeps, for its delays and for
//!   loadgen's arrivals.
//! * `network`: a proxy for each pair of processes, so that clusters and Sentinels can be split. `preload`: builds
//!   the C libraries for it and for `clock`.
//! * `postgres`: a PostgreSQL server. `pgbouncer`: a connection pooler in front of it. `standby`: its
//!   replicas, dumps, and an address that can lead to another server.
//! * `resp`: sends a command and reads the reply. `error`: errors.

mod cache;
#[cfg(target_os = "linux")]
mod clock;
mod cluster;
mod error;
mod fault;
mod log;
mod network;
mod options;
mod pgbouncer;
mod port;
mod postgres;
mod preload;
mod process;
mod program;
mod proxy;
mod replicas;
mod replicated;
mod resp;
mod sentinel;
mod server;
mod settings;
mod spawner;
mod standby;
mod timer;
mod tool;

pub use cluster::{ClusterShape, RedisCluster};
pub use error::{CommandError, ServerError, StartError};
pub use fault::Fault;
pub use network::{Host, Network};
pub use options::{Fsync, Persistence, ServerOptions, TlsFiles};
pub use pgbouncer::{PgBouncer, PoolMode};
pub use port::ReservedPort;
pub use postgres::{PostgresError, PostgresServer};
pub use process::{NotReady, Process};
pub use program::{ServerProgram, in_path};
pub use proxy::{Delay, LinkDirection, LinkFault, LinkFaultId, Proxy};
pub use replicas::wait_until;
pub use replicated::{Discovery, ReplicatedSet, SetShape};
pub use resp::Reply;
pub use rustix::process::Signal;
pub use sentinel::Sentinel;
pub use server::{Data, RedisServers, Server};
pub use settings::isolated;
pub use spawner::spawn;
pub use timer::{Alarm, Sleep};
pub use tool::{Tool, skip};
