//! The processor cores that all processes share, if the plan has a machine. A process that has no core waits
//! for one, and its inputs wait with it.

use std::collections::VecDeque;

use leasehold_proto::engine::Ask;
use leasehold_proto::{Action, Operation};

use super::quota::Quota;
use super::{Event, World};
use crate::plan::{Machine, Plan};
use crate::time::{At, NS_PER_MS};

/// How long a process runs before another one may use its core.
const SLICE_NS: u64 = 1_000_000;
/// The same for a process of another program.
const NEIGHBOUR_SLICE_NS: u64 = 3_000_000;
/// Other programs rest for this long at the beginning of each second.
const NEIGHBOUR_REST_NS: u64 = 150_000_000;

/// The processor time of each step, in nanoseconds. With these values, 40 clients and three servers on two
/// cores serve as many leases as real ones do.
const WAKE_NS: u64 = 14_000;
const CALL_NS: u64 = 20_000;
const OPERATION_NS: u64 = 15_000;
const KEEP_PLACE_NS: u64 = 5_000;
const TASK_NS: u64 = 57_000;
/// What a server needs to find a waiter's connection and write to it.
const NOTIFICATION_NS: u64 = 15_000;

/// The cores, and the processes that use them: the hosts, then the servers, then other programs.
pub(super) struct Cores {
    free: usize,
    processes: Vec<Process>,
    /// The processes that wait for a core.
    ready: VecDeque<usize>,
    /// The processor time that the current input has used.
    used_ns: u64,
    /// Those of the servers, if the plan has an overload.
    quotas: Vec<Quota>,
}

#[derive(Default)]
struct Process {
    inbox: VecDeque<Event>,
    /// Whether the process is running or waiting for a core.
    is_active: bool,
    /// How long the process has been running on its core.
    ran_ns: u64,
}

impl Cores {
    pub(super) fn new(plan: &Plan, machine: &Machine) -> Self {
        let processes = plan.hosts.len() + plan.servers.len() + machine.neighbours;
        Self {
            free: machine.cores,
            processes: (0..processes).map(|_| Process::default()).collect(),
            ready: VecDeque::new(),
            used_ns: 0,
            quotas: machine
                .overload
                .map_or_else(Vec::new, |overload| vec![Quota::new(overload); plan.servers.len()]),
        }
    }

    /// Charges the quota, if the process is a server that has one. Returns when the process may go on.
    fn charge(&mut self, now: At, server: Option<usize>, ns: u64) -> At {
        let busiest_ns = self.quotas.iter().map(Quota::measured_ns).max().unwrap_or_default();
        let quota = server.and_then(|server| self.quotas.get_mut(server));
        quota.map_or(now, |quota| quota.charge(now, ns, busiest_ns))
    }
}

impl World<'_> {
    /// Starts the processes of other programs.
    pub(super) fn start_neighbours(&mut self) {
        let own = self.hosts.len() + self.servers.len();
        let all = self.cores.as_ref().map_or(own, |cores| cores.processes.len());
        for process in own..all {
            self.queue.plan(At(0), Event::Compute { process });
        }
    }

    /// Another program computes, and has more to compute afterwards.
    pub(super) fn handle_compute(&mut self, process: usize) {
        let computed = self.now.plus_ns(NEIGHBOUR_SLICE_NS);
        let rest_ns = NEIGHBOUR_REST_NS.saturating_sub(computed.0 % (1_000 * NS_PER_MS));
        if self.now < self.plan.length {
            self.queue.plan(computed.plus_ns(rest_ns), Event::Compute { process });
        }
    }

    /// Keeps an input until its process has a core. Returns the event if it needs none.
    pub(super) fn wait_for_core(&mut self, event: Event) -> Option<Event> {
        let Some(cores) = &mut self.cores else { return Some(event) };
        let process = match &event {
            Event::Arrive(message) => self.hosts.len() + message.endpoint,
            // A new connection is open when its server has answered the login.
            Event::Dialled { endpoint, .. } => self.hosts.len() + endpoint,
            Event::Compute { process } => *process,
            _ => match event.host() {
                Some(host) => host,
                None => return Some(event),
            },
        };
        let this = &mut cores.processes[process];
        this.inbox.push_back(event);
        if !std::mem::replace(&mut this.is_active, true) {
            cores.ready.push_back(process);
            self.assign_cores();
        }
        None
    }

    /// Gives free cores to waiting processes, first come, first served.
    fn assign_cores(&mut self) {
        let Some(cores) = &mut self.cores else { return };
        while cores.free > 0
            && let Some(process) = cores.ready.pop_front()
        {
            cores.free -= 1;
            cores.processes[process].ran_ns = WAKE_NS;
            let from = cores.charge(self.now, process.checked_sub(self.hosts.len()), WAKE_NS);
            self.queue.plan(from.plus_ns(WAKE_NS), Event::Run { process });
        }
    }

    /// Runs the next input of a process, or takes its core away if there is none or its time is up.
    pub(super) fn handle_run(&mut self, process: usize) {
        let Some(cores) = &mut self.cores else { return };
        let this = &mut cores.processes[process];
        let next = if this.ran_ns < SLICE_NS { this.inbox.pop_front() } else { None };
        let Some(event) = next else {
            this.is_active = !this.inbox.is_empty();
            if this.is_active {
                cores.ready.push_back(process);
            }
            cores.free += 1;
            self.assign_cores();
            return;
        };
        cores.used_ns = processor_time_ns(&event);
        self.handle(event);
        if let Some(cores) = &mut self.cores {
            cores.processes[process].ran_ns += cores.used_ns;
            let from = cores.charge(self.now, process.checked_sub(self.hosts.len()), cores.used_ns);
            self.queue.plan(from.plus_ns(cores.used_ns), Event::Run { process });
        }
    }

    /// Adds the processor time that the current input needs to send a call.
    pub(super) const fn use_core_for_call(&mut self) {
        if let Some(cores) = &mut self.cores {
            cores.used_ns += CALL_NS;
        }
    }

    /// The same for a notification.
    pub(super) const fn use_core_for_notification(&mut self) {
        if let Some(cores) = &mut self.cores {
            cores.used_ns += NOTIFICATION_NS;
        }
    }
}

const fn operation_ns(operation: &Operation) -> u64 {
    if matches!(operation.action, Action::KeepPlace) { KEEP_PLACE_NS } else { OPERATION_NS }
}

/// The processor time that a process needs for an input, without the calls that it sends.
fn processor_time_ns(event: &Event) -> u64 {
    match event {
        Event::Compute { .. } => NEIGHBOUR_SLICE_NS,
        Event::Task { .. } => TASK_NS,
        Event::Arrive(message) => match &*message.ask {
            Ask::Run { operations, .. } => CALL_NS + operations.iter().map(operation_ns).sum::<u64>(),
            Ask::Join(_) => CALL_NS + OPERATION_NS,
        },
        _ => CALL_NS,
    }
}
