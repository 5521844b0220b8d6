//! A service with its own servers, bank and customers, and the fault that affects it.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use clap::ValueEnum;
use leasehold_test_servers::{Data, Delay, Fault, LinkFault, Proxy, RedisServers, Server};
use tokio::task::{AbortHandle, block_in_place};
use tokio::time::{Instant, sleep};

use crate::Error;
use crate::bank::Behaviour;
use crate::customers::{Customers, Habits};
use crate::http::Http;
use crate::processes::{Instance, Services, name_of, start_bank};
use crate::service::Way;

/// The TTL of the leases, and usually the longest that the set grants. A restarted server does not vote until
/// a second after this time.
const TTL: Duration = Duration::from_secs(10);
/// The number of leases that the service holds permanently. With this many, some renewals are due during any
/// fault.
const HELD: u32 = 50;
/// The number of leases for short faults, which affect only a few of them.
const HELD_MANY: u32 = 400;
/// How long a customer waits for an answer.
const PATIENCE: Duration = Duration::from_secs(2);
/// Renewals are due when 40 to 60 % of the TTL is left. After this pause, some are late, but none has less
/// than a quarter left, which would cause a retry with grace locks.
const STOP: Duration = Duration::from_millis(1_400);
/// After this pause, some have less than a quarter left.
const HANG: Duration = Duration::from_secs(3);

/// A fault of a service, or of the servers and the bank that it depends on. The table prints these descriptions.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum ServiceFault {
    /// one Redis server is killed
    KillOne,
    /// two Redis servers are killed
    KillTwo,
    /// one Redis server restarts without its data; the set grants up to 30 s
    EmptyOne,
    /// two Redis servers have no memory left for writes
    FillTwo,
    /// two Redis servers answer 100 ms later
    SlowTwo,
    /// the service is stopped (SIGSTOP) for 15 s; its leases have a TTL of 10 s
    StopPastTtl,
    /// the service is stopped for 1.4 s, again and again
    StopOften,
    /// two Redis servers hang for 3 s in every 8 s
    HangTwoOften,
    /// the bank does not answer, and cannot tell the outcome of a charge
    SilenceBank,
    /// the receiver of events refuses them
    RefuseEvents,
    /// all Redis servers restart, one after the other has voted again
    RollingRestart,
}

impl ServiceFault {
    /// The service's job in Prometheus.
    pub(super) fn name(self) -> String {
        name_of(self)
    }

    pub(super) fn description(self) -> String {
        let value = self.to_possible_value();
        value.and_then(|value| value.get_help().map(ToString::to_string)).unwrap_or_default()
    }
}

pub(super) struct Scene {
    fault: ServiceFault,
    servers: RedisServers,
    /// The proxies in front of the servers, by index.
    proxies: Vec<Proxy>,
    bank: Instance,
    service: Instance,
    customers: AbortHandle,
}

impl Scene {
    pub(super) async fn start(fault: ServiceFault, logs: &Path) -> Result<Self, Error> {
        let logs = logs.join(fault.name());
        std::fs::create_dir(&logs)?;
        let servers = tokio::task::spawn_blocking(RedisServers::start).await??;
        let proxies = servers.servers().iter().map(|server| Proxy::start(server.port()));
        let proxies = proxies.collect::<Result<Vec<_>, _>>()?;
        let urls: Vec<String> = proxies.iter().map(Proxy::url).collect();
        let ttl_max = if matches!(fault, ServiceFault::EmptyOne) { TTL * 3 } else { TTL };
        let builder = leasehold::Client::builder().endpoints(urls.clone()).ttl(TTL).max_ttl(ttl_max);
        leasehold::admin::declare_new(builder).await?;
        let bank = block_in_place(|| start_bank(&logs))?;
        let services = Services {
            way: Way::Once,
            database: format!("sqlite:{}", logs.join("ledger.db").display()),
            redis: urls,
            bank: bank.url(),
            ttl_ms: u64::try_from(TTL.as_millis())?,
            held: if matches!(fault, ServiceFault::StopOften | ServiceFault::HangTwoOften) {
                HELD_MANY
            } else {
                HELD
            },
            broken: None,
        };
        let service = block_in_place(|| services.start(0, &logs))?;
        let habits = Habits {
            at_once: 4,
            every: Duration::from_millis(250),
            patience: PATIENCE,
            give_up: Instant::now() + Duration::from_secs(3_600),
        };
        let urls = [service.url()];
        let customers = tokio::spawn(async move {
            Arc::new(Customers::default()).order(u64::MAX, &urls, &habits).await;
        });
        Ok(Self { fault, servers, proxies, bank, service, customers: customers.abort_handle() })
    }

    pub(super) fn name(&self) -> String {
        self.fault.name()
    }

    pub(super) fn metrics_port(&self) -> u16 {
        self.service.port()
    }

    /// Causes the fault, and returns when it is in effect. Repeated faults continue until `end`.
    pub(super) async fn inject(&mut self, end: Instant) -> Result<(), Error> {
        match self.fault {
            ServiceFault::KillOne => self.inject_into(&[0], &Fault::Killed),
            ServiceFault::KillTwo => self.inject_into(&[0, 1], &Fault::Killed),
            ServiceFault::EmptyOne => self.inject_into(&[0], &Fault::RestartedEmpty),
            ServiceFault::FillTwo => self.inject_into(&[0, 1], &Fault::OutOfMemory),
            ServiceFault::SlowTwo => {
                let slow = LinkFault::Latency(Delay::Constant(Duration::from_millis(50)));
                self.inject_into(&[0, 1], &Fault::Link(slow))
            }
            ServiceFault::StopPastTtl => self.stop_service(TTL * 3 / 2).await,
            ServiceFault::StopOften => {
                while Instant::now() < end {
                    self.stop_service(STOP).await?;
                    sleep(STOP * 2).await;
                }
                Ok(())
            }
            ServiceFault::HangTwoOften => {
                while Instant::now() < end {
                    self.inject_into(&[0, 1], &Fault::Hung)?;
                    sleep(HANG).await;
                    self.servers.servers()[..2].iter().try_for_each(Server::resume)?;
                    // The renewals that have waited are due again just as the next hang begins, so it needs grace locks too.
                    sleep(TTL / 2).await;
                }
                Ok(())
            }
            ServiceFault::SilenceBank => {
                let for_ever = [3_600_000, 3_600_000];
                self.change_bank(Behaviour { before_ms: for_ever, ..Behaviour::REAL }).await
            }
            ServiceFault::RefuseEvents => {
                self.change_bank(Behaviour { refuses_events: true, ..Behaviour::REAL }).await
            }
            ServiceFault::RollingRestart => {
                for index in 0..3 {
                    block_in_place(|| self.servers.server(index).restart(Data::Keep))?;
                    while !votes(&self.servers.servers()[index]) {
                        sleep(Duration::from_millis(100)).await;
                    }
                }
                Ok(())
            }
        }
    }

    fn inject_into(&mut self, servers: &[usize], fault: &Fault) -> Result<(), Error> {
        for &index in servers {
            block_in_place(|| fault.inject(self.servers.server(index), &self.proxies[index]))?;
        }
        Ok(())
    }

    async fn stop_service(&self, time: Duration) -> Result<(), Error> {
        self.service.process.pause()?;
        sleep(time).await;
        Ok(self.service.process.resume()?)
    }

    async fn change_bank(&self, behaviour: Behaviour) -> Result<(), Error> {
        let url = format!("{}/behaviour", self.bank.url());
        Http::new().post(&url, None, &behaviour, PATIENCE).await.map(drop)
    }
}

/// Whether the server reports that it votes.
fn votes(server: &Server) -> bool {
    server.command(&["FCALL", "lh_ready", "0"]).is_ok()
}

impl Drop for Scene {
    fn drop(&mut self) {
        self.customers.abort();
    }
}
