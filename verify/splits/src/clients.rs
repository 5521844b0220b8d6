//! The worker processes, and the work that each gets.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::{Duration, Instant};

use leasehold_test_servers::{Host, Network, Process};

use crate::Outcome;
use leasehold_splits::history::{History, Violation};

/// Clients before this one are busy on contended names.
const BUSY: usize = 4;
/// Clients from `BUSY` to this one hold long leases. The rest are idle until they are woken.
pub(crate) const ACTIVE: usize = 6;
pub(crate) const CLIENTS: usize = 9;

const CONTENDED: [&str; 4] = ["a", "b", "c", "d"];
const LONG: [&str; 3] = ["long:a", "long:b", "long:c"];
/// The longest TTL that still has the shortest quarantine, of 5 s.
pub(crate) const TTL_MS: u64 = 3_900;
/// Longer than any run.
const ALWAYS_MS: u64 = 1 << 40;
/// How long all members may take to vote after the servers have settled. An empty one waits for 31 s.
const VOTE_WITHIN_MS: u64 = 60_000;
/// Longer than any order takes to fail.
const ANSWER_WITHIN: Duration = Duration::from_secs(90);

struct Worker {
    process: Process,
    input: ChildStdin,
    host: Host,
}

pub(crate) struct Clients {
    workers: Vec<Worker>,
    /// The lines that workers write, each with the worker's index. `None` when its output has ended.
    lines: Receiver<(usize, Option<String>)>,
    /// How many orders have not been answered.
    pending: usize,
    pub(crate) history: History,
}

impl Clients {
    /// Starts the processes from these programs in turn. They connect at their first order.
    pub(crate) fn start(
        programs: &[PathBuf],
        urls: &[String],
        network: &Network,
        logs: &Path,
    ) -> Outcome<Self> {
        let (sender, lines) = channel();
        let mut workers = Vec::new();
        for (index, program) in programs.iter().cycle().take(CLIENTS).enumerate() {
            let mut command = Command::new(program);
            command.arg(TTL_MS.to_string()).args(urls).stdin(Stdio::piped()).stdout(Stdio::piped());
            command.stderr(File::create(logs.join(format!("client-{index}.log")))?);
            let host = network.join(&mut command)?;
            let mut process = Process::start(command)
                .map_err(|error| format!("cannot start the worker {}: {error}", program.display()))?;
            let (input, output) =
                process.take_stdin().zip(process.take_stdout()).ok_or("a pipe is missing")?;
            let sender = sender.clone();
            thread::spawn(move || {
                let lines = BufReader::new(output).lines().map_while(Result::ok);
                lines.map(Some).chain([None]).try_for_each(|line| sender.send((index, line)))
            });
            workers.push(Worker { process, input, host });
        }
        Ok(Self { workers, lines, pending: 0, history: History::default() })
    }

    pub(crate) fn hosts(&self) -> Vec<Host> {
        self.workers.iter().map(|worker| worker.host).collect()
    }

    pub(crate) fn process(&self, client: usize) -> &Process {
        &self.workers[client].process
    }

    /// Lets the first client create the set.
    pub(crate) fn declare(&mut self) -> Outcome {
        self.order(0, "declare")?;
        self.await_answers()
    }

    /// Sets the clients to work. The idle ones wait once, so that they listen for hand-overs.
    pub(crate) fn begin(&mut self) -> Outcome {
        self.await_votes(0..CLIENTS)?;
        for client in 0..ACTIVE {
            // Some leases end before they have spread to the third member, and some outlast several faults.
            let (names, ttl_ms, holds_ms): (&[&str], _, &[u64]) = match client {
                ..BUSY => (&CONTENDED, 2_000, &[25, 100, 150, 200]),
                _ => (&LONG, TTL_MS, &[3_000, 12_000, 60_000]),
            };
            for (name, hold_ms) in names.iter().zip(holds_ms) {
                writeln!(self.workers[client].input, "take {name} {ttl_ms} {hold_ms} {ALWAYS_MS}")?;
            }
        }
        self.wake(&Vec::from_iter(ACTIVE..CLIENTS))
    }

    /// Demands that each of these clients gets a lease with the votes of all members.
    pub(crate) fn await_votes(&mut self, mut clients: Range<usize>) -> Outcome {
        clients.try_for_each(|client| self.order(client, &format!("votes {VOTE_WITHIN_MS}")))?;
        self.await_answers()
    }

    /// Lets idle clients compete for the contended names for two seconds. Each must get all of them.
    pub(crate) fn wake(&mut self, clients: &[usize]) -> Outcome {
        for &client in clients {
            for name in CONTENDED {
                self.order(client, &format!("take {name} {TTL_MS} 100 2000"))?;
            }
        }
        self.await_answers()
    }

    /// Ends all work, and demands that every name is free one TTL later.
    pub(crate) fn end(&mut self) -> Outcome {
        self.pending += BUSY * CONTENDED.len() + (ACTIVE - BUSY) * LONG.len();
        (0..CLIENTS).try_for_each(|client| self.order(client, "stop"))?;
        self.await_answers()?;
        // A lock whose release was lost may stay for that long.
        thread::sleep(Duration::from_millis(TTL_MS + 1_000));
        self.await_votes(0..CLIENTS)?;
        for (index, name) in CONTENDED.iter().chain(&LONG).enumerate() {
            self.order(index % CLIENTS, &format!("free {name}"))?;
        }
        self.await_answers()
    }

    /// Reads what the workers have reported so far.
    pub(crate) fn catch_up(&mut self) -> Outcome {
        let lines: Vec<_> = self.lines.try_iter().collect();
        lines.into_iter().try_for_each(|(client, line)| self.read(client, line))
    }

    fn order(&mut self, client: usize, order: &str) -> Outcome {
        self.pending += 1;
        Ok(writeln!(self.workers[client].input, "{order}")?)
    }

    fn await_answers(&mut self) -> Outcome {
        let deadline = Instant::now() + ANSWER_WITHIN;
        while self.pending > 0 {
            let left = deadline.checked_duration_since(Instant::now());
            let (client, line) = left
                .and_then(|left| self.lines.recv_timeout(left).ok())
                .ok_or_else(|| Violation(format!("a client hangs for {ANSWER_WITHIN:?}")))?;
            self.read(client, line)?;
        }
        Ok(())
    }

    fn read(&mut self, client: usize, line: Option<String>) -> Outcome {
        let line = line.ok_or_else(|| Violation(format!("client {client} has ended")))?;
        match line.split_once(' ').unwrap_or((&line, "")) {
            ("done", _) => self.pending = self.pending.checked_sub(1).ok_or("an answer without an order")?,
            ("lease", lease) => self.history.add(client, lease)?,
            _ => return Err(Violation(format!("client {client} {line}")).into()),
        }
        Ok(())
    }
}
