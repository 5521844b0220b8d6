//! Begins and ends faults.

use super::World;
use super::operator::Target;
use crate::plan::{Data, Fault, FaultKind};
use crate::time::{At, NS_PER_MS};

impl World<'_> {
    pub(super) fn handle_fault(&mut self, place: usize, begins: bool) {
        let fault = self.plan.faults[place];
        self.note(|_| format!("fault {} {}", if begins { "begins:" } else { "is over:" }, fault.kind));
        if begins {
            self.active.push(place);
            self.trouble(fault, true);
            self.begin_fault(fault);
        } else {
            self.active.retain(|&active| active != place);
            self.end_fault(fault);
            self.trouble(fault, false);
        }
    }

    fn begin_fault(&mut self, fault: Fault) {
        let now = self.now;
        match fault.kind {
            FaultKind::PauseHost { host } => self.hosts[host].paused += 1,
            FaultKind::Freeze { host } => {
                self.hosts[host].paused += 1;
                self.hosts[host].frozen_since.get_or_insert(now);
            }
            FaultKind::CrashHost { host } => {
                self.hosts[host].dead += 1;
                if self.hosts[host].dead == 1 {
                    self.kill_host(host);
                }
            }
            FaultKind::HangServer { endpoint } => self.servers[endpoint].hung += 1,
            FaultKind::CrashServer { endpoint, .. } => {
                self.servers[endpoint].down += 1;
                if self.servers[endpoint].down == 1 {
                    self.servers[endpoint].die();
                    self.lose_connections(endpoint);
                }
            }
            FaultKind::Flush { endpoint } => self.servers[endpoint].flush(),
            FaultKind::Evict { .. } => {}
            FaultKind::FailBack { endpoint } => {
                self.servers[endpoint].split(now, 0, 0);
                self.lose_connections(endpoint);
            }
            FaultKind::SwapData { endpoint } => self.servers[endpoint].swap_data(),
            FaultKind::MoveSet { members, steps } => self.move_set(Target::set(members), steps, 0),
            FaultKind::Spread { sets, steps } => self.move_set(Target::directory(sets), steps, 0),
            FaultKind::MakeSet { command, members, steps } => self.begin_first_set(command, members, steps),
            FaultKind::TakeOver { endpoint, spare } => {
                self.take_over(endpoint, spare);
                self.lose_connections(endpoint);
            }
            FaultKind::Replace { endpoint, spare } => {
                self.replace_member(endpoint, spare);
                self.expect_vote(spare);
            }
            FaultKind::NoPages { endpoint } => self.servers[endpoint].serves_pages = false,
            FaultKind::CopyData { endpoint, copy } => {
                if let Ok([original, copied]) = self.servers.get_disjoint_mut([endpoint, copy]) {
                    copied.start_copy(original);
                    self.counts.copy_runs = 1;
                    self.lose_connections(copy);
                }
            }
            FaultKind::Flood { host, count } => self.flood(host, count, fault.until.ns_since(now)),
            FaultKind::Revoke { name, endpoints } => self.revoke(name, endpoints),
            FaultKind::Failover { endpoint, lag_ms, within } => {
                if self.servers[endpoint].down == 0 {
                    self.servers[endpoint].go_back(now, lag_ms, within);
                    self.expect_vote(endpoint);
                    if !within {
                        self.lose_connections_of(u64::MAX, endpoint, Self::strand_subscription);
                    }
                }
            }
            FaultKind::Split { endpoint, lag_ms, hosts, .. } => {
                if self.servers[endpoint].down == 0 {
                    self.servers[endpoint].split(now, lag_ms, hosts);
                    self.expect_vote(endpoint);
                    self.lose_connections_of(!hosts, endpoint, Self::strand_subscription);
                }
            }
            FaultKind::Repoint { endpoints } => {
                self.servers_in(endpoints).for_each(|endpoint| self.servers[endpoint].repoint());
            }
            FaultKind::ReplicaCutOff { endpoint } => self.servers[endpoint].cut_off_replica(),
            FaultKind::Break { host, endpoint, silent } => {
                if self.hosts[host].dead == 0 {
                    self.break_link(host, endpoint, silent);
                    self.break_subscription(host, endpoint);
                }
            }
            FaultKind::Silence { .. } => {
                for host in 0..self.hosts.len() {
                    for endpoint in (0..self.servers.len()).filter(|&to| touches_path(fault.kind, host, to)) {
                        self.paths[host][endpoint].silence();
                        self.break_subscription(host, endpoint);
                    }
                }
            }
            FaultKind::StepBack { endpoint, ms } => {
                self.servers[endpoint].step_ms(now, -i64::try_from(ms).unwrap_or(0));
            }
            FaultKind::StepForward { endpoint, ms } => {
                self.servers[endpoint].step_ms(now, i64::try_from(ms).unwrap_or(0));
            }
            FaultKind::StepWall { host, ms } => self.hosts[host].wall_offset_us += ms * 1_000,
            FaultKind::RunOff { endpoint, rate_ppm } => self.servers[endpoint].set_rate(now, Some(rate_ppm)),
            FaultKind::Partition { .. } | FaultKind::Slow { .. } | FaultKind::FullDisk { .. } => {}
            FaultKind::Stall { host, endpoint } => {
                // Half of the time, the client reconnects meanwhile. The messages in the old connection still
                // arrive.
                if self.hosts[host].dice.percent(50) && self.hosts[host].dead == 0 {
                    self.break_link(host, endpoint, false);
                }
            }
        }
    }

    fn end_fault(&mut self, fault: Fault) {
        let now = self.now;
        match fault.kind {
            FaultKind::PauseHost { host } => self.end_pause(host),
            FaultKind::Freeze { host } => {
                let freezes = |&place: &usize| self.plan.faults[place].kind == FaultKind::Freeze { host };
                if !self.active.iter().any(freezes)
                    && let Some(since) = self.hosts[host].frozen_since.take()
                {
                    self.hosts[host].clock.stand_still(since, now);
                }
                self.end_pause(host);
            }
            FaultKind::CrashHost { host } => {
                self.hosts[host].dead -= 1;
                if self.hosts[host].dead == 0 {
                    self.start_host(host);
                }
            }
            FaultKind::HangServer { endpoint } => {
                self.servers[endpoint].hung -= 1;
                self.serve_inbox(endpoint);
            }
            FaultKind::CrashServer { endpoint, data } => {
                self.servers[endpoint].down -= 1;
                if self.servers[endpoint].down == 0 {
                    self.servers[endpoint].start(now, data);
                    self.expect_vote(endpoint);
                    // A start-up script is left over, which `members create` must undo.
                    if self.plan.needs_operator && self.plan.declared_new {
                        self.servers[endpoint].declare_new(now);
                    }
                }
            }
            FaultKind::Split { endpoint, returns, .. } => {
                let hosts = self.servers[endpoint].end_split(returns);
                self.lose_connections_of(hosts, endpoint, Self::strand_subscription);
            }
            FaultKind::Repoint { endpoints } => {
                for endpoint in self.servers_in(endpoints) {
                    let hosts = self.servers[endpoint].end_split(false);
                    self.lose_connections_of(hosts, endpoint, Self::break_subscription);
                }
            }
            FaultKind::ReplicaCutOff { endpoint } => {
                self.servers[endpoint].promote_replica();
                self.lose_connections(endpoint);
            }
            FaultKind::NoPages { endpoint } => self.servers[endpoint].serves_pages = true,
            FaultKind::Evict { endpoint, keys } => self.servers[endpoint].evict(now, keys),
            FaultKind::FailBack { endpoint } => {
                self.servers[endpoint].fail_back();
                self.lose_connections(endpoint);
            }
            FaultKind::RunOff { endpoint, .. } => self.servers[endpoint].set_rate(now, None),
            FaultKind::CopyData { copy, .. } => {
                self.servers[copy].die();
                self.lose_connections(copy);
                self.servers[copy].start(now, Data::Lost);
            }
            FaultKind::SwapData { endpoint } => self.servers[endpoint].swap_data(),
            // The operator runs the command to its end, whether it died or not.
            FaultKind::MoveSet { members, steps } if steps != u32::MAX => {
                self.move_set(Target::set(members), u32::MAX, 0);
            }
            FaultKind::Spread { sets, steps } if steps != u32::MAX => {
                self.move_set(Target::directory(sets), u32::MAX, 0);
            }
            _ => {}
        }
    }

    /// The indexes of the servers with these bits.
    pub(super) fn servers_in(&self, bits: u32) -> impl Iterator<Item = usize> + use<> {
        (0..self.servers.len()).filter(move |server| bits & (1 << server) != 0)
    }

    fn end_pause(&mut self, host: usize) {
        self.hosts[host].paused -= 1;
        if self.hosts[host].runs() {
            self.wake_host(host);
        }
    }

    /// Handles the requests that arrived while a server was paused.
    fn serve_inbox(&mut self, endpoint: usize) {
        if self.servers[endpoint].hung > 0 {
            return;
        }
        for message in std::mem::take(&mut self.inboxes[endpoint]) {
            self.serve(message);
        }
    }

    /// Ends the connections to a process that died. Some hosts notice, others get no more replies.
    fn lose_connections(&mut self, endpoint: usize) {
        self.lose_connections_of(u64::MAX, endpoint, Self::break_subscription);
    }

    /// The same for some hosts, given as bits. `unsubscribe` decides about each host's connection for notifications.
    fn lose_connections_of(&mut self, hosts: u64, endpoint: usize, unsubscribe: fn(&mut Self, usize, usize)) {
        for host in (0..self.hosts.len()).filter(|host| hosts & (1 << (host % 64)) != 0) {
            // A server that is shut down in order closes its connections.
            if self.hosts[host].dead == 0 && (self.is_patch_night() || self.hosts[host].dice.percent(70)) {
                self.break_link(host, endpoint, false);
            }
            unsubscribe(self, host, endpoint);
        }
    }

    /// Records a change that every client must notice.
    pub(super) fn disturb_all(&mut self, at: At) {
        self.paths.iter_mut().flatten().for_each(|path| path.disturb(at));
    }

    /// Counts the faults on each host and path, so that the checker expects nothing of those affected.
    fn trouble(&mut self, fault: Fault, begins: bool) {
        if is_about_clocks(fault.kind) {
            self.clocks_wrong_since.get_or_insert(self.now);
        }
        let change = |troubles: &mut u32| if begins { *troubles += 1 } else { *troubles -= 1 };
        let delays_ns = self.plan.network.delay_us_max() * 1_000;
        let extra_ns = match fault.kind {
            FaultKind::Slow { extra, .. } => extra.us_max() * 1_000,
            FaultKind::PauseHost { .. } | FaultKind::Freeze { .. } => 4 * NS_PER_MS,
            _ => 0,
        };
        let well_at = self.now.plus_ns(delays_ns + extra_ns);
        for host in 0..self.hosts.len() {
            if touches_host(fault.kind, host) {
                let this = &mut self.hosts[host];
                change(&mut this.troubles);
                this.well_since = this.well_since.max(well_at);
            }
            for endpoint in 0..self.servers.len() {
                if touches_path(fault.kind, host, endpoint) {
                    let path = &mut self.paths[host][endpoint];
                    change(&mut path.troubles);
                    path.disturb(well_at);
                    if !matches!(fault.kind, FaultKind::Slow { .. }) {
                        change(&mut path.answering.troubles);
                        path.answering.stop(self.now);
                    }
                }
            }
        }
    }
}

/// Whether clients may suspect a clock because of this fault.
pub(super) const fn is_about_clocks(kind: FaultKind) -> bool {
    matches!(
        kind,
        FaultKind::StepBack { .. }
            | FaultKind::StepForward { .. }
            | FaultKind::RunOff { .. }
            | FaultKind::Freeze { .. }
    )
}

/// Whether the fault affects the host's own process or machine.
fn touches_host(kind: FaultKind, place: usize) -> bool {
    matches!(kind, FaultKind::PauseHost { host } | FaultKind::CrashHost { host } | FaultKind::Freeze { host } | FaultKind::Flood { host, .. } if host == place)
}

pub(super) fn touches_path(kind: FaultKind, from: usize, to: usize) -> bool {
    match kind {
        FaultKind::PauseHost { host } | FaultKind::CrashHost { host } | FaultKind::Freeze { host } => {
            host == from
        }
        FaultKind::HangServer { endpoint }
        | FaultKind::FullDisk { endpoint }
        | FaultKind::CrashServer { endpoint, .. }
        | FaultKind::Flush { endpoint }
        | FaultKind::Evict { endpoint, .. }
        | FaultKind::FailBack { endpoint }
        | FaultKind::SwapData { endpoint }
        | FaultKind::Failover { endpoint, .. }
        | FaultKind::StepBack { endpoint, .. }
        | FaultKind::StepForward { endpoint, .. }
        | FaultKind::RunOff { endpoint, .. } => endpoint == to,
        FaultKind::Slow { hosts, endpoint, .. } => hosts & (1 << from) != 0 && endpoint == to,
        FaultKind::Partition { hosts, endpoints, .. } | FaultKind::Silence { hosts, endpoints } => {
            hosts & (1 << from) != 0 && endpoints & (1 << to) != 0
        }
        FaultKind::Stall { host, endpoint } | FaultKind::Break { host, endpoint, .. } => {
            host == from && endpoint == to
        }
        FaultKind::MoveSet { .. }
        | FaultKind::Spread { .. }
        | FaultKind::MakeSet { .. }
        | FaultKind::TakeOver { .. }
        | FaultKind::Replace { .. }
        | FaultKind::CopyData { .. }
        | FaultKind::Split { .. }
        | FaultKind::Repoint { .. }
        | FaultKind::ReplicaCutOff { .. } => true,
        FaultKind::StepWall { .. }
        | FaultKind::NoPages { .. }
        | FaultKind::Revoke { .. }
        | FaultKind::Flood { .. } => false,
    }
}
