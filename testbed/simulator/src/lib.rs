//! Simulates leases in virtual time: many hosts, endpoints and networks, their faults, and a checker that
//! sees everything.
//!
//! The simulator does not model the client. Each host runs the client's own
//! [`Engine`](leasehold_proto::Engine) and [`Sets`](leasehold_proto::Sets), as a production process does. Servers run the
//! in-memory store, which a differential test compares with the function library. Sockets, tasks and timers are events in one
//! queue, and the seed determines all of them.
//!
//! # What is simulated
//!
//! `loadgen simulate` runs it, and `--only SEED --trace` replays one seed.
//!
//! | share of seeds | what they simulate |
//! |---|---|
//! | about a sixth | clocks that exceed their bounds. Exclusion may then fail, and fencing must still hold. |
//! | about a third | changes of the set: lists differ, operators move the set and crash, and old data returns |
//! | a fifth | a set for failovers, with fail-backs and old primaries that keep serving some hosts; or a server that starts with a copy of a member's data |
//! | a twentieth | hosts that disagree about the longest TTL; all servers lose their data, and some again; replicas miss a move or a new set |
//! | a twentieth | servers that begin as any partition into sets and blanks, and a list that may omit members |
//! | a twentieth | names that are spread over several sets: commands are interrupted, the directory loses its data, and hosts are paused or cut off from it |
//! | a twentieth | a patch night: three or five members restart, fail over or are replaced in turn, 3 s apart, while holders and carriers of pages pause or die |
//! | a fiftieth | leases that only two members have, which get new processes in turn |
//! | a hundredth | the only server is a cache, which fails over and back |
//! | a tenth | elections with leases of 10 s, and one fault at a time: an endpoint hangs, restarts or is cut off, or connections fall silent |
//! | a tenth | a client with hundreds of leases, under mixed TTLs, heartbeats, pauses, hangs, slow links and floods of acquisitions |
//! | a tenth | a steady stream of callers, on healthy links that take 0 to 150 ms each way, jitter and change; one server may die, hang, be cut off or have a full disk |
//!
//! In some seeds, a member serves no pages, as beside a client of 0.2.0. New processes must then wait instead of catching up.
//!
//! Besides losing, doubling and delaying messages, the network does two things that real servers have shown:
//!
//! * **A notification reaches a subscriber that its server did not count.** After a failover, half of the
//!   subscriptions stay at the old primary for good.
//! * **A request arrives seconds after its client gave up the connection.** The simulated host resets a connection
//!   if an unanswered request may take a lock, as the client does. Other connections still deliver their requests.
//!   In about a quarter of the seeds, a proxy delivers them in spite of the reset.
//!
//! The simulated faults stay within what is promised: at most one member at a time has two primaries, and never in
//! a set of one. The summary of a run counts the sets for failovers, the copies, the subscriptions at old
//! primaries, and late requests. Under the mutation `VoteTakenBack`, an endpoint undoes a hand-over if it counts no
//! subscriber, which causes two holders. Under `NoReset`, the client never resets a connection, which leaves a lock
//! without a holder. The simulator does not run the connection layer. Only tests on real servers show that the
//! client resets a connection, or finds the right primary.
//!
//! # What is checked
//!
//! The checker has its own clock, and sees everything. Besides exclusion and fencing, it demands what users rely
//! on:
//!
//! * A free lock is granted in time, and every client gets a lease after the faults. The checker exempts a client
//!   that reaches two sets. It also exempts a client whose list lacks a member, if the set is made for failovers or
//!   records other addresses. Such a client cannot bring in a new process.
//! * On those links, each caller gets a free name within four round trips of the fastest majority plus 0.25 s. A name
//!   with waiters stays free for at most twice as long, by the slowest link.
//! * A running holder learns of a loss before its deadline, and loses no lease that a majority still holds. A lock
//!   granted to a claim counts once the holder has had time to ask again.
//! * No lease expires if a majority answered for three rounds when its renewal could no longer wait. A fault before
//!   or after those rounds is no excuse. An endpoint answers from its first timely reply after a fault, so the time
//!   to reconnect does not count.
//! * A long lease has its lock on every endpoint that has been healthy for two renewals, even while others wait.
//!   The checker first lets a lock expire that a crash or a lost release left behind. It also exempts an endpoint
//!   that missed a renewal because the client had to admit it again.
//! * In the elections, no lease is lost.
//! * In a patch night, a new process votes within 1 s after it answers, and at most two healthy clients read its pages. No healthy
//!   holder loses its lease, or fails to release it. A free name is granted within 1 s, and a busy one has a holder that often.
//! * A failed attempt or a release leaves no key, also if the endpoint refused the release at first.
//!
//! In sets that a directory lists, the checker judges exclusion, fencing, late and false losses, and keys and grants after the
//! faults. It does not time grants and renewals there.
//!
//! Behind a proxy, a late request may block its name for a TTL. The checker excuses only that: exclusion, fencing
//! and the rules for losses still apply. A client may create a second set, which is a documented limit if all
//! servers of its list were empty. Any other second set is a violation. From then on, the checker judges only the
//! rules that need no single set. The summary counts such runs, and its bounds count only the grants that were
//! judged.
//!
//! `plans.jsonl` keeps a shrunk plan for each rare situation in which the client or the checker has been wrong
//! (`src/saved_plan.rs`). A test asserts that the situation still occurs, and that no rule is broken.
//!
//! The test `first_sets` runs plans in which an operator declares servers new beside clients, and dies at any step. In
//! others, no client creates a set, some lists are wrong or out of date, and an operator runs `members create` with the current list.
//! Those are judged to their end.
//!
//! The test `recipes` runs plans whose callers act like `and` and `holders`. If nothing fails, no name with a waiter may go a quarter
//! of the TTL without a holder.
//!
//! The test `overload` runs further simulations. In some, all processes share a few cores. In others, servers have a quota of
//! processor time, of which the load takes at most 60 %. Then the quota is cut, callers burst, holds grow, connections break, or
//! hosts pause. Thirty seconds later, the servers must carry the load again.
//!
//! # Layout
//!
//! * [`plan`]: what a seed determines before its run, including a list of faults that can be shrunk. Its
//!   `bias` concentrates on rare histories. Its `machine` limits the processor time.
//! * [`world`]: one run of hosts, servers, network, operators and faults, event by event.
//! * [`checker`]: independent records, and the rules that must hold.
//! * [`mutation`]: deliberately broken rules that the checker must find. [`detection`]: how many seeds each
//!   one needs.
//! * [`jobs`]: a scheduled job under maintenance and faults, with its own plans, rules and mutations.
//! * [`swarm`]: runs many seeds in parallel. [`shrink`]: reduces a failing plan.
//! * [`situation`]: rare situations. [`saved_plan`]: the plans in which they occur.
//! * [`time`], [`random`], [`queue`]: clocks, random numbers, and the event queue.

pub mod checker;
pub mod detection;
pub mod jobs;
pub mod mutation;
pub mod plan;
pub mod queue;
pub mod random;
pub mod saved_plan;
mod server;
pub mod shrink;
pub mod situation;
pub mod swarm;
pub mod time;
pub mod world;

use std::sync::{Mutex, MutexGuard, PoisonError};

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
