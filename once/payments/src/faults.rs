//! Causes faults of processes and servers, one after another.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use leasehold_test_servers::{Data, PostgresServer, Proxy, RedisServers, Server};
use rustix::process::Signal;
use sqlx::{Connection as _, PgConnection};
use tokio::time::{Instant, sleep};

use crate::Error;
use crate::bank::Behaviour;
use crate::http::Http;
use crate::processes::Instance;

/// The processes and servers that can fail.
#[derive(Clone, Debug)]
pub(crate) struct Targets {
    pub(crate) services: Vec<Arc<Mutex<Instance>>>,
    pub(crate) redis: Option<Arc<Mutex<RedisServers>>>,
    pub(crate) postgres: Arc<Mutex<PostgresServer>>,
    /// The address of PostgreSQL, as the services know it.
    pub(crate) address: Arc<Proxy>,
    /// The bank's URL. The bank also receives the events.
    pub(crate) bank: String,
    pub(crate) ttl: Duration,
    /// The time from the end of a fault to the start of the next one.
    pub(crate) every: Duration,
    pub(crate) mix: Mix,
}

/// Which faults a run has. Customers always retry, and the bank is always slow at times.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Mix {
    /// Also those that separate a charge from its record, which no lock prevents
    All,
    /// Only faults of Redis, which a lock can bear. The bank answers every call
    Redis,
}

/// A type of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    KillService,
    StopServicePastTtl,
    TerminateService,
    KillRedis,
    HangRedis,
    EmptyRedis,
    RestartPostgres,
    /// The address leads to a standby for a while. Then the standby takes over.
    FailOver,
    /// The database is dumped and restored into a new server.
    Restore,
    /// The receiver of events answers 503 for a while.
    CloseReceiver,
}

impl Fault {
    const fn needs_redis(self) -> bool {
        matches!(self, Self::KillRedis | Self::HangRedis | Self::EmptyRedis)
    }
}

/// The repeated order of faults. The most frequent ones in production occur most often.
const ORDER: [Fault; 15] = [
    Fault::KillService,
    Fault::StopServicePastTtl,
    Fault::HangRedis,
    Fault::CloseReceiver,
    Fault::TerminateService,
    Fault::RestartPostgres,
    Fault::StopServicePastTtl,
    Fault::KillRedis,
    Fault::FailOver,
    Fault::KillService,
    Fault::StopServicePastTtl,
    Fault::Restore,
    Fault::EmptyRedis,
    Fault::TerminateService,
    Fault::StopServicePastTtl,
];

/// Faults stay with one server for so long, because it does not vote for half a minute after a restart. When they move on,
/// two servers are out, and leases end.
const SAME_REDIS_FOR: Duration = Duration::from_secs(40);
/// How long the receiver of events answers 503, and how long the database's address leads to a standby.
const CLOSED_FOR: Duration = Duration::from_secs(3);
const READ_ONLY_FOR: Duration = Duration::from_secs(3);
const FOLLOWS_WITHIN: Duration = Duration::from_secs(60);
/// How often to start a service after a fault if it ends before it is ready.
const STARTS_MAX: u32 = 5;

/// How often each fault was caused.
#[derive(Clone, Debug, Default)]
pub(crate) struct FaultCounts(BTreeMap<Fault, u32>);

impl FaultCounts {
    /// The total number of faults.
    pub(crate) fn total(&self) -> u32 {
        self.0.values().sum()
    }
}

impl fmt::Display for FaultCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (fault, count)) in self.0.iter().enumerate() {
            let name = match fault {
                Fault::KillService => "kill -9 of a service",
                Fault::StopServicePastTtl => "SIGSTOP past the TTL",
                Fault::TerminateService => "SIGTERM",
                Fault::KillRedis => "Redis server killed",
                Fault::HangRedis => "hung",
                Fault::EmptyRedis => "emptied",
                Fault::RestartPostgres => "PostgreSQL restarted",
                Fault::FailOver => "failed over",
                Fault::Restore => "restored into a new server",
                Fault::CloseReceiver => "receiver of events closed",
            };
            write!(f, "{}{name} {count}", if index == 0 { "" } else { ", " })?;
        }
        Ok(())
    }
}

fn locked<T>(target: &Arc<Mutex<T>>) -> MutexGuard<'_, T> {
    target.lock().unwrap_or_else(PoisonError::into_inner)
}

fn end(instance: &mut Instance) -> Result<(), Error> {
    instance.process.stop(Signal::TERM, Duration::from_secs(10))?;
    Ok(())
}

/// Restarts a service, like any supervisor. A service may end during its start if its database is busy.
fn begin_again(instance: &mut Instance) -> Result<(), Error> {
    for _ in 1..STARTS_MAX {
        if instance.restart(None).is_ok() {
            return Ok(());
        }
    }
    instance.restart(None)
}

/// Runs a blocking call.
async fn blocking<T: Send + 'static>(
    target: &Arc<Mutex<T>>,
    call: impl FnOnce(&mut T) -> Result<(), Error> + Send + 'static,
) -> Result<(), Error> {
    let target = Arc::clone(target);
    tokio::task::spawn_blocking(move || call(&mut locked(&target))).await?
}

impl Targets {
    /// Causes one fault after another while `goes_on` returns true, and at least one of each type. When this
    /// returns, everything is running again.
    pub(crate) async fn inject_while(&self, goes_on: impl Fn() -> bool) -> Result<FaultCounts, Error> {
        let mut counts = FaultCounts::default();
        let began = Instant::now();
        let is_possible =
            |fault: &Fault| if fault.needs_redis() { self.redis.is_some() } else { self.mix == Mix::All };
        let possible: Vec<Fault> = ORDER.into_iter().filter(is_possible).collect();
        for (number, &fault) in possible.iter().cycle().enumerate() {
            if !goes_on() && possible.iter().all(|fault| counts.0.contains_key(fault)) {
                break;
            }
            sleep(self.every).await;
            let redis = began.elapsed().as_secs() / SAME_REDIS_FOR.as_secs() % 3;
            self.inject(fault, number, usize::try_from(redis)?).await?;
            *counts.0.entry(fault).or_default() += 1;
        }
        Ok(counts)
    }

    pub(crate) async fn behave(&self, behaviour: Behaviour) -> Result<(), Error> {
        Http::new()
            .post(&format!("{}/behaviour", self.bank), None, &behaviour, Duration::from_secs(10))
            .await
            .map(drop)
    }

    /// Replication is synchronous at the time of the failover, so the standby has everything that was
    /// confirmed.
    async fn fail_over(&self) -> Result<(), Error> {
        let (standby, primary_url) = tokio::task::spawn_blocking({
            let server = Arc::clone(&self.postgres);
            move || {
                let server = locked(&server);
                Ok::<_, Error>((server.standby()?, server.url()))
            }
        })
        .await??;
        let mut primary = PgConnection::connect(&primary_url).await?;
        sqlx::raw_sql("ALTER SYSTEM SET synchronous_standby_names = '*'").execute(&mut primary).await?;
        sqlx::raw_sql("SELECT pg_reload_conf()").execute(&mut primary).await?;
        let followers =
            "SELECT COUNT(*) FROM pg_stat_replication WHERE sync_state = 'sync' AND state = 'streaming'";
        let deadline = Instant::now() + FOLLOWS_WITHIN;
        while sqlx::query_scalar::<_, i64>(followers).fetch_one(&mut primary).await? == 0 {
            if Instant::now() >= deadline {
                return Err("the standby does not follow".into());
            }
            sleep(Duration::from_millis(50)).await;
        }
        self.address.set_target(standby.port());
        sleep(READ_ONLY_FOR).await;
        blocking(&self.postgres, |server| Ok(server.kill()?)).await?;
        let mut promoted = PgConnection::connect(&standby.url()).await?;
        sqlx::raw_sql("SELECT pg_promote()").execute(&mut promoted).await?;
        // This also removes the old server.
        blocking(&self.postgres, move |server| {
            *server = standby;
            Ok(())
        })
        .await
    }

    /// Runs a blocking call on one of the Redis servers, if there are any.
    async fn on_redis(&self, index: usize, call: fn(&mut Server) -> Result<(), Error>) -> Result<(), Error> {
        let Some(redis) = &self.redis else { return Ok(()) };
        blocking(redis, move |servers| call(servers.server(index))).await
    }

    async fn inject(&self, fault: Fault, number: usize, index: usize) -> Result<(), Error> {
        let service = &self.services[number % self.services.len()];
        match fault {
            Fault::KillService => blocking(service, begin_again).await,
            Fault::TerminateService => {
                blocking(service, move |process| {
                    end(process)?;
                    process.update();
                    begin_again(process)
                })
                .await
            }
            Fault::StopServicePastTtl => {
                locked(service).process.pause()?;
                sleep(self.ttl + self.ttl / 2).await;
                Ok(locked(service).process.resume()?)
            }
            Fault::CloseReceiver => {
                let behave = |refuses_events| self.behave(Behaviour { refuses_events, ..Behaviour::REAL });
                behave(true).await?;
                sleep(CLOSED_FOR).await;
                behave(false).await
            }
            Fault::FailOver => self.fail_over().await,
            Fault::Restore => {
                for service in &self.services {
                    blocking(service, end).await?;
                }
                let address = Arc::clone(&self.address);
                blocking(&self.postgres, move |server| {
                    let dump = server.dump("postgres")?;
                    let new = PostgresServer::start()?;
                    new.restore("postgres", &dump)?;
                    address.set_target(new.port());
                    *server = new;
                    Ok(())
                })
                .await?;
                for service in &self.services {
                    blocking(service, begin_again).await?;
                }
                Ok(())
            }
            Fault::RestartPostgres => blocking(&self.postgres, |server| Ok(server.restart()?)).await,
            Fault::HangRedis => {
                self.on_redis(index, |server| Ok(server.pause()?)).await?;
                sleep(Duration::from_secs(2)).await;
                self.on_redis(index, |server| Ok(server.resume()?)).await
            }
            Fault::KillRedis => {
                self.on_redis(index, |server| Ok(server.kill()?)).await?;
                sleep(Duration::from_secs(1)).await;
                self.on_redis(index, |server| Ok(server.restart(Data::Keep)?)).await
            }
            Fault::EmptyRedis => self.on_redis(index, |server| Ok(server.restart(Data::Discard)?)).await,
        }
    }
}
