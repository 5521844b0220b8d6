//! A small model of the protocol, which explores every order of its steps. It has three endpoints, two or
//! three clients, and limited numbers of attempts, renewals and faults.
//!
//! The model implements the protocol a second time. The client's own state machines contain moments, random
//! bits and queues, so hardly any two states would be equal, and the exploration would never end. The
//! simulator runs the real state machines through some orders; this model checks the rules in all orders,
//! within the bounds of each configuration. A test compares the model's endpoints with the in-memory server.
//!
//! Events that are separate in reality are separate steps: a request is sent, it runs, and its reply arrives,
//! each at any time, in any order, or never. Time is stored as remaining ticks, so it may go on forever while
//! the number of states stays finite.
//!
//! # Parts
//!
//! Each *configuration* bounds the numbers of clients, attempts and faults, and some also the number of steps. The
//! model proves nothing beyond those bounds. States are compared by a 64-bit hash. `cargo run --release -p
//! leasehold-model -- --histories` prints the shortest violation for each mutation.
//!
//! | part | explores | properties besides exclusion |
//! |---|---|---|
//! | `world` | three endpoints and up to three clients, with renewals, grace locks, the wait queue, claims, lost data and clocks | Tokens are unique and grow. The lock can always be granted again. |
//! | `continuity` | one endpoint that loses data, evicts a lock, is promoted, is upgraded or is declared new | It never votes while a vote that it has forgotten may still count. |
//! | `succession` | new processes that enter a roster and catch up, in sets of one, three and five; old processes that keep running, and standbys; clients of 0.2.0, and the upgrade from library 16 | Tokens grow. A job's start is known or in doubt. A released lease's copy does not stay. A new process votes without a wait. |
//! | `replacements` | two addresses that lead to empty servers at once, while the old servers keep their connections | An operator's move lets the new servers grant. |
//! | `failovers` | three members, each of which gets a new primary while the old one may keep running; clients may propose any roster | |
//! | `records` | up to three sets in turn, with different longest TTLs; repeated losses of all data; disks and replicas that miss a set | Grants resume if a majority names the latest set. |
//! | `directory` | up to three records in turn, with a list of sets or without; permits, moves, failovers, lost and old data, and drift | |
//! | `membership` | up to five endpoints, clients with different lists, the creation and moves of sets, lost and old data | The set can always grant again. |
//!
//! # What it assumes and leaves out
//!
//! * Any two clients' lists share a majority of the set. One address leads to one server at a time, except in
//!   `replacements`, which has no tokens and makes a move a single step. A server that is declared gone stays off until the move has ended, and loses its data.
//! * Nobody restores the current admission record by hand. An operator who declares a server new, or makes it
//!   forget its set, makes no mistake.
//! * In a set that is not made for failovers, a copy of a server's data can cause two holders. One client reaches
//!   only members 1 and 2. Another reaches only member 3, and a copy of 1 at a known address. So stop a server
//!   before another one starts on its data.
//! * `membership` has no tokens, wait queue, grace locks, late votes or differing clocks. At most two operators'
//!   commands run at once.
//! * `failovers` has one successor for each member and at most four rosters. It has no renewals, tokens or moves,
//!   and does not check progress; the simulator covers those.
//! * `succession` has one name, and so one page for each source. It has up to three new processes and three rosters,
//!   and one proposal under way at a time. Most of its configurations have a TTL of one tick, and so no renewals. A
//!   client reads the members' state in the step that acts on it, and a vote's reply arrives at once or never. A new
//!   process of an ordinary set starts with library 17.
//! * `succession` has grace locks only as copies, and stores a job's start with the vote for its lease. A clock's jump is
//!   noticed at once, and a move is only its wait. It leaves out revocations, addresses, servers without room, and
//!   the expiry of a release's tombstone. The `hold` of 0.2.0 is only a short quarantine, because those clients also wait by
//!   themselves. It shows that progress is possible, but not that it is certain.
//! * In `succession`, a client counts any two confirmed processes that agree and that no member disputes. The real client
//!   counts only its largest group. A process enters again for a moment if a proposal leaves a member out, so "only a new
//!   process waits" then checks only for a quarantine.
//! * With several restarts and only new clients, `succession` leaves out the waits that members name for their own votes.
//!   Everywhere, it leaves out that catching up counts as a vote. Both would only delay a process.
//! * `succession` does not combine all faults. Its set of five has one restart. An old process beside a silent member, and
//!   two old processes at once, can cause two holders. For new clients, a member with library 16 counts as silent.
//! * `succession` excuses one repeated job, which 0.2.0 repeats too. A standby, or the successor of a process that kept
//!   running, is confirmed when the others' votes have ended. It then has no doubt about a start that it has missed.
//! * `records` makes each move and each change of the roster a single step, and watches one lease. If a move
//!   replaces servers, the members that stay keep their record.
//! * `directory` has no tokens, and does not check progress.
//! * `world` ignores whether a waiter listens for notifications, and how long a queue may be. Most configurations
//!   with a queue begin while an earlier holder's release is under way.
//!
//! # Layout
//!
//! * [`rules`]: the parameters of the protocol, and the mutations.
//! * [`state`]: the data on endpoints, pending requests, and the state of clients.
//! * [`endpoint`]: the operations of the function library.
//! * [`attempt`], [`lease`]: clients that acquire and hold a lease.
//! * [`wait_queue`]: requests that wait on an endpoint until it hands the lock over.
//! * [`properties`]: what must hold in every state.
//! * [`world`]: all steps that may follow a state, including time and faults.
//! * [`continuity`]: how an endpoint detects that it may have forgotten votes.
//! * [`membership`]: which endpoints belong to a set, and how that changes.
//! * [`succession`]: how a new process takes a member's place, and catches up.
//! * [`failovers`]: arbitrary rosters in a set that is made for failovers.
//! * [`replacements`]: empty servers that take the addresses of running members.
//! * [`records`]: servers whose record is out of date, because they have missed a later set.
//! * [`directory`]: a set that lists other sets, and gives permits for them.
//! * [`configurations`]: what to explore, and where each mutation must be found.

pub mod attempt;
pub mod configurations;
pub mod continuity;
pub mod directory;
pub mod endpoint;
pub mod failovers;
pub mod lease;
pub mod membership;
pub mod properties;
pub mod records;
pub mod replacements;
pub mod rules;
pub mod state;
pub mod succession;
pub mod wait_queue;
pub mod world;
