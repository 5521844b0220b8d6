//! Plays rounds on servers and clients.
//!
//! Only one member has two running primaries at a time, because a round ends when the servers have settled. So a run
//! stays within the promise of docs/guarantees.md, and the checker knows no exception. Only `SplitTwo` goes beyond it.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use leasehold::internal::admin::{self, AdminError};
use leasehold::{Client, ClientBuilder};
use leasehold_test_servers::{Data, Host, Network, Server};

use crate::Outcome;
use crate::clients::{ACTIVE, CLIENTS, Clients, TTL_MS};
use crate::plan::{Fault, Round, Side};
use crate::servers::{Kind, Servers};
use leasehold_splits::history::time_of_day;

/// What the faults have brought about.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    pub(crate) rounds: usize,
    pub(crate) failovers: usize,
    /// The failovers that followed a kill, a stop or a split.
    pub(crate) unplanned: usize,
    /// The calls of functions that reached an old primary in a split, after its replica was promoted.
    pub(crate) stale_calls: u64,
    /// How often a client that had been idle during a failover waited for names.
    pub(crate) wakings: usize,
}

pub(crate) struct Run {
    pub(crate) clients: Clients,
    servers: Servers,
    network: Network,
    journal: File,
    /// The number of failovers when each client last woke.
    woke_after: [usize; CLIENTS],
    pub(crate) counts: Counts,
}

impl Run {
    pub(crate) fn start(kind: Kind, workers: &[PathBuf], logs: &Path) -> Outcome<Self> {
        let network = Network::new()?;
        let servers = Servers::start(kind, &network)?;
        let clients = Clients::start(workers, &servers.urls(), &network, logs)?;
        let journal = File::create(logs.join("faults.log"))?;
        Ok(Self { clients, servers, network, journal, woke_after: [0; CLIENTS], counts: Counts::default() })
    }

    /// Plays the rounds, up to the first that breaks a promise.
    pub(crate) fn play(&mut self, rounds: &[Round]) -> Outcome {
        self.servers.settle(&self.clients.hosts())?;
        match self.servers.kind.sets() {
            1 => self.clients.declare()?,
            sets => self.administer(|builder: ClientBuilder| admin::declare_new(builder.sets(sets)))?,
        }
        self.clients.begin()?;
        for round in rounds {
            self.counts.rounds += 1;
            let ports = round.members.map(|member| self.servers.primary(member).port());
            self.note(&format!("round {}, on the primaries {ports:?}: {round:?}", self.counts.rounds))?;
            self.inject(round)?;
            self.network.heal();
            self.note("the fault has ended")?;
            self.judge()?;
            self.recover(round)?;
            self.judge()?;
        }
        self.clients.await_votes(0..ACTIVE)?;
        self.wake(&Vec::from_iter(ACTIVE..CLIENTS))?;
        self.clients.end()
    }

    pub(crate) fn save_logs(&self, folder: &Path) -> Outcome {
        fs::write(folder.join("leases.log"), self.clients.history.to_string())?;
        Ok(self.servers.save_logs(folder)?)
    }

    fn inject(&mut self, round: &Round) -> Outcome {
        let [first, second, _] = round.members;
        let data = if round.is_empty { Data::Discard } else { Data::Keep };
        match round.fault {
            Fault::Planned => {
                self.servers.fail_over(first)?;
                sleep(round.lag);
            }
            Fault::Kill => {
                self.network
                    .cut(&hosts([self.servers.primary(first)]), &hosts([self.servers.replica(first)]));
                sleep(round.lag);
                self.servers.primary_mut(first).kill()?;
                self.replace(first, &self.clients.hosts())?;
                sleep(round.length);
                self.servers.primary_mut(first).restart(data)?;
            }
            Fault::Stop => {
                self.servers.primary(first).pause()?;
                self.replace(first, &self.clients.hosts())?;
                sleep(round.length);
                self.servers.primary(first).resume()?;
            }
            Fault::Restart => {
                self.servers.primary_mut(first).restart(data)?;
                if round.has_second {
                    self.servers.primary_mut(second).restart(Data::Keep)?;
                }
            }
            Fault::Spread | Fault::LoseDirectory => self.replace_list(round)?,
            Fault::Split => self.split(round, &[first])?,
            Fault::SplitTwo => self.split(round, &[first, second])?,
            Fault::Clients => {
                self.cut_clients(round, &[first]);
                self.network.cut(&[self.clients.hosts()[(round.hung + 1) % CLIENTS]], &self.servers.hosts());
                self.clients.process(round.hung).pause()?;
                sleep(round.length);
                self.clients.process(round.hung).resume()?;
            }
        }
        Ok(())
    }

    /// Replaces the list behind the back of some clients. They still reach the first of its sets, and want its names.
    fn replace_list(&mut self, round: &Round) -> Outcome {
        let directory: Vec<Host> = self.servers.directory().filter_map(|node| node.host()).collect();
        for (client, _) in
            self.clients.hosts().into_iter().zip(round.sides).filter(|(_, side)| *side == Side::Old)
        {
            self.network.cut(&[client], &directory);
        }
        if round.fault == Fault::LoseDirectory {
            self.servers.directory().try_for_each(Server::kill)?;
            self.servers.directory().try_for_each(|node| node.restart(Data::Discard))?;
            self.counts.failovers += self.servers.settle(&[])?;
            sleep(round.length);
        }
        let sets = self.servers.kind.sets();
        self.administer(async |builder| {
            admin::Operator::LOG.spread(&builder, sets).await.map_err(admin::Failure::logged)
        })?
        .ok_or("`spread` changed nothing")?;
        self.note("the names are spread anew")?;
        if round.fault == Fault::Spread {
            sleep(round.length);
        }
        Ok(())
    }

    /// Runs an operator's command. Its longest TTL differs a little from round to round, so that `spread` has work to do.
    fn administer<T>(&self, command: impl AsyncFnOnce(ClientBuilder) -> Result<T, AdminError>) -> Outcome<T> {
        let ttl = Duration::from_millis(TTL_MS + self.counts.rounds as u64 % 50);
        let builder = Client::builder()
            .endpoints(self.servers.urls())
            .max_ttl(ttl)
            .connect_timeout(Duration::from_secs(30));
        Ok(tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(command(builder))?)
    }

    /// Cuts the primaries of these members and one Sentinel off from the other servers.
    fn split(&mut self, round: &Round, members: &[usize]) -> Outcome {
        let (minority, majority) = self.halves(round, members);
        self.network.cut(&minority, &majority);
        self.cut_clients(round, members);
        let clients = self.clients.hosts().into_iter().zip(round.sides);
        let moving: Vec<Host> =
            clients.filter(|(_, side)| *side != Side::Old).map(|(host, _)| host).collect();
        members.iter().try_for_each(|&member| self.replace(member, &moving))?;
        let before = calls(self.servers.primary(members[0]))?;
        sleep(round.length);
        self.counts.stale_calls += calls(self.servers.primary(members[0]))? - before;
        Ok(())
    }

    /// Cuts each client off from the servers that its side does not reach.
    fn cut_clients(&self, round: &Round, members: &[usize]) {
        let (minority, majority) = self.halves(round, members);
        let second = hosts([self.servers.primary(round.members[1])]);
        for (client, side) in self.clients.hosts().into_iter().zip(round.sides) {
            let unreachable = match side {
                Side::Old => majority.iter().copied().filter(|host| !second.contains(host)).collect(),
                Side::New => [&minority[..], &second].concat(),
                // It still reaches the Sentinel that names the old primary.
                Side::AllButOld => hosts(members.iter().map(|&member| self.servers.primary(member))),
                Side::All => Vec::new(),
            };
            self.network.cut(&[client], &unreachable);
        }
    }

    /// The primaries of these members with the round's Sentinel, and all other servers.
    fn halves(&self, round: &Round, members: &[usize]) -> (Vec<Host>, Vec<Host>) {
        let mut minority = hosts(members.iter().map(|&member| self.servers.primary(member)));
        minority.extend(self.servers.sentinels().get(round.sentinel).and_then(|sentinel| sentinel.host()));
        self.servers.hosts().into_iter().partition(|host| minority.contains(host))
    }

    /// Waits until a silent primary is replaced. Its stable address then changes for these clients.
    fn replace(&mut self, member: usize, clients: &[Host]) -> Outcome {
        self.servers.await_successor(member)?;
        self.servers.route(member, self.servers.replica(member), clients)?;
        self.counts.unplanned += 1;
        self.note(&format!("{} is promoted", self.servers.replica(member).port()))
    }

    fn recover(&mut self, round: &Round) -> Outcome {
        self.counts.failovers += self.servers.settle(&self.clients.hosts())?;
        self.note("the servers have settled")?;
        if round.waking.is_empty() {
            return Ok(());
        }
        self.clients.await_votes(0..ACTIVE)?;
        self.note("all members vote")?;
        // One at a time, so that queues are short, and a lock is handed over before the client has listened anew.
        round.waking.iter().try_for_each(|&client| self.wake(&[client]))
    }

    fn wake(&mut self, clients: &[usize]) -> Outcome {
        for &client in clients {
            self.counts.wakings += usize::from(self.woke_after[client] < self.counts.failovers);
            self.woke_after[client] = self.counts.failovers;
        }
        self.clients.wake(clients)
    }

    fn judge(&mut self) -> Outcome {
        self.clients.catch_up()?;
        Ok(self.clients.history.judge()?)
    }

    fn note(&mut self, event: &str) -> Outcome {
        Ok(writeln!(self.journal, "{} {event}", time_of_day(0))?)
    }
}

fn hosts<'a>(servers: impl IntoIterator<Item = &'a Server>) -> Vec<Host> {
    servers.into_iter().filter_map(Server::host).collect()
}

/// How many calls of functions a server has run. Those that it refused do not count.
fn calls(server: &Server) -> Outcome<u64> {
    let info = server.ask("INFO commandstats")?;
    let count = info.split_once("cmdstat_fcall:calls=").and_then(|(_, rest)| rest.split(',').next());
    Ok(count.unwrap_or("0").parse()?)
}
