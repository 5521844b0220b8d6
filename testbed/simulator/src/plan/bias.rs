//! Biases: ways to draw plans in which a particular rule matters. A bias determines only the faults, sizes
//! and times, never the outcome. Everything else is drawn as usual.

use super::draw::draw_server;
use super::{
    Assumptions, Data, Direction, Extra, Fault, FaultKind, HostPlan, Names, NetworkPlan, Plan, ServerPlan,
    Terms, first_endpoints, waiters,
};
use crate::random::{Dice, Stream};
use crate::time::At;

/// How far a clock may deviate without breaking exclusion.
const RATE_PPM: i64 = 4_900;

/// A kind of history to concentrate on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bias {
    /// One of two hosts asks an endpoint whose reply arrives very late. Meanwhile, the other host holds the
    /// lock there, is cut off from that endpoint, and must renew on the third one, which forgets its data. An
    /// endpoint that votes before its quarantine ends then completes two majorities. TTLs differ widely.
    VotesForgotten,
    /// The shortest TTL, with machines that freeze for about as long, so that locks expire before their
    /// tokens are settled. Servers' clocks are far apart, so that nearly every token must be raised. Requests
    /// get lost.
    LocksRunOut,
    /// Replies to a host are delayed by a part of the TTL. When they arrive, its requests no longer get
    /// through.
    AnswersHeldUp,
    /// Holders' clocks are as slow as allowed, and servers' as fast. TTLs are long, leases are not renewed,
    /// and others are waiting.
    ClocksApart,
    /// Hosts acquire leases many times a millisecond, and repeatedly freeze for longer than the TTL.
    WinnersAsleep,
    /// All endpoints are flushed several times within a few seconds. TTLs are long, and requests rare.
    FlushedAgain,
    /// Holders die while others wait for a long time, and there are few new requests.
    HoldersDie,
    /// Notifications to a waiting host are delayed by a part of the TTL. Its requests are lost then, or soon
    /// after. Leases are not renewed.
    HandedOverUnheard,
    /// Endpoints' clocks step back, which causes quarantines, while many callers wait. TTLs are long.
    DistrustedWhileWaiting,
    /// The data of all endpoints is swapped with another database within a short time, and then swapped back.
    /// They lose their votes in between.
    DataReturns,
    /// An endpoint freezes while an operator moves the set to two new endpoints and an old one. Clients have
    /// the old list or the new one. Or the set grows to five while a client with the old list sleeps.
    SetMoves,
    /// A server starts with a copy of an endpoint's data. The last host's list contains the copy, under its
    /// own name or the endpoint's.
    DataCopied,
    /// The host that created the set dies, and the others use different names for its endpoints. Then two
    /// endpoints lose their data.
    NamedOtherwise,
    /// Two processes start with the same state, and use few names.
    Forked,
    /// Many leases are held while no endpoint answers for a part of their TTL.
    AllAway,
    /// A slow network becomes fast, so that the adaptive TTL falls to a tenth while leases are held. Holders
    /// renew manually.
    TtlFalls,
    /// One host's requests are lost until its leases depend on grace locks. Then replies are lost, and
    /// finally everything.
    CutOffOnGrace,
    /// All requests are lost for 5 to 14 s while callers wait, so that clients give up connections with requests in them.
    NetworkAway,
    /// Clocks are so far apart that the endpoints' queues have different orders, unless clients correct their tickets.
    /// One endpoint is down, or keeps a lock whose release was lost.
    QueuesDiffer,
    /// In a set for failovers, a holder keeps reaching an old primary and a second member, and another host reaches the
    /// new primary and the third member. Leases are long.
    NetworkSplits,
    /// The usual plan, with a set for failovers, and old primaries that keep serving some hosts.
    FailoversAnywhere,
    /// One host holds hundreds of leases, with mixed TTLs, heartbeats, pauses, hangs, slow links and floods.
    Crowds,
    /// Links are unequal, jitter and change under a steady stream of callers. One server may be out.
    LinksDiffer,
    /// All servers lose their data under a holder of long leases. A host with a shorter longest TTL creates the new set,
    /// whose members lose their data again.
    EmptyAgain,
    /// Replicas miss a move or a new set that raises the longest TTL, and are promoted under a holder of long leases.
    ReplicasBehind,
    /// The lists of two hosts share one server.
    ListsApart,
    /// The same, and that server loses its data while only the second host reaches it.
    SharedServerEmptied,
    /// The servers begin as any partition into sets and blanks, and the hosts' list may omit members.
    SetUpApart,
    /// Servers evict keys under long leases.
    CachesFill,
    /// The only server is a cache. It fails over, and back under a lease that its successor has granted.
    CacheFailsBack,
    /// An operator spreads the names, and may be interrupted. Then the list is replaced or lost, while a host is paused or cut
    /// off from the directory.
    NamesSpread,
    /// An operator revokes leases that are held for several TTLs.
    HoldersRevoked,
    /// Servers with a quota of processor time are overloaded for some seconds.
    Overloaded,
    /// The usual faults, while so many hosts wait for one name that most of them are far.
    LongQueues,
    /// Callers act like `and` and `holders`. Half of the plans have the usual faults, and the others none.
    Recipes,
    /// An operator declares servers new beside clients, and may die: new servers, a spare that later takes over, or a promoted replica.
    Declared,
    /// Only an operator creates sets. Some lists are wrong or out of date, the set moves, and servers lose their data.
    OperatorCreates,
    /// Only an operator creates sets. Most addresses lead to empty servers at once, while connected hosts keep the old ones.
    NamesRepointed,
    /// Each server in turn restarts, fails over or is replaced, 3 s apart, under held leases and a busy name.
    PatchNight,
    /// The same on slower links, so that releases overtake pages.
    SlowPatchNight,
    /// A holder reaches only two members. Those get new processes in turn, while others ask for its names.
    RestartsInTurn,
    /// The same, and a contender dies with a vote of the third member.
    ContenderDies,
    /// A holder gets its leases from the old process and one member, just before that member accepts the new process.
    GrantedBeforeRoster,
    /// A contender has one vote when a member gets a new process. Its request reaches the old process after the holder's lock there has ended.
    OldProcessAskedLate,
    /// Two members have drawn tokens far ahead of the third one's. One restarts empty while the other is asked to raise a token.
    TokensAhead,
    /// Two members get new processes in turn, and one host keeps reaching only the old ones.
    OldProcessesStay,
    /// A holder renews with an old process and a member that has missed the new one. That member then serves no pages.
    MemberAnswersLate,
}

impl Plan {
    /// The plan of a seed, with or without a bias.
    #[must_use]
    pub fn draw_from(bias: Option<Bias>, seed: u64) -> Self {
        let Some(bias) = bias else { return Self::draw(seed) };
        let mut plan = Self::draw_any(seed);
        plan.apply(bias);
        if matches!(bias, Bias::NetworkSplits | Bias::DataCopied | Bias::EmptyAgain | Bias::ReplicasBehind) {
            // Catching up would hide a wait that is too short.
            plan.draw_missing_pages(50);
        }
        plan
    }

    /// Turns the plan into one of this kind.
    pub(super) fn apply(&mut self, bias: Bias) {
        let mut dice = Dice::new(self.seed, Stream::Bias, 0);
        if !matches!(bias, Bias::FailoversAnywhere | Bias::LongQueues | Bias::Recipes) {
            self.be_plain();
        }
        match bias {
            Bias::VotesForgotten => votes_forgotten(self, &mut dice),
            Bias::LocksRunOut => locks_run_out(self, &mut dice),
            Bias::AnswersHeldUp => answers_held_up(self, &mut dice),
            Bias::ClocksApart => clocks_apart(self, &mut dice),
            Bias::WinnersAsleep => winners_asleep(self, &mut dice),
            Bias::FlushedAgain => flushed_again(self, &mut dice),
            Bias::HoldersDie => waiters::holders_die(self, &mut dice),
            Bias::HandedOverUnheard => waiters::handed_over_unheard(self, &mut dice),
            Bias::DistrustedWhileWaiting => waiters::distrusted_while_waiting(self, &mut dice),
            Bias::DataReturns => data_returns(self, &mut dice),
            Bias::SetMoves => set_moves(self, &mut dice),
            Bias::DataCopied => data_copied(self, &mut dice),
            Bias::NamedOtherwise => named_otherwise(self, &mut dice),
            Bias::NetworkSplits => self.draw_network_splits(&mut dice),
            Bias::FailoversAnywhere => self.draw_failovers(&mut dice),
            Bias::Crowds => self.draw_crowds(&mut dice),
            Bias::LinksDiffer => self.draw_links(&mut dice),
            Bias::EmptyAgain => self.draw_empty_again(&mut dice),
            Bias::ReplicasBehind => self.draw_replicas_behind(&mut dice),
            Bias::ListsApart => self.draw_lists_apart(&mut dice),
            Bias::SharedServerEmptied => self.draw_shared_server_emptied(&mut dice),
            Bias::SetUpApart => self.draw_set_up_apart(&mut dice),
            Bias::CachesFill => self.draw_caches_fill(&mut dice),
            Bias::CacheFailsBack => self.draw_cache_fails_back(&mut dice),
            Bias::NamesSpread => self.draw_spreads(&mut dice),
            Bias::HoldersRevoked => holders_revoked(self, &mut dice),
            Bias::Overloaded => *self = Self::draw_overload(self.seed),
            Bias::LongQueues => waiters::long_queues(self, &mut dice),
            Bias::Recipes => self.draw_recipes(),
            Bias::Declared => self.draw_declarations(),
            Bias::OperatorCreates => self.draw_creations(),
            Bias::NamesRepointed => self.draw_repointing(),
            Bias::PatchNight => self.draw_patch_night(&mut dice),
            Bias::SlowPatchNight => self.draw_slow_patch_night(&mut dice),
            Bias::RestartsInTurn => self.draw_restarts_in_turn(&mut dice),
            Bias::ContenderDies => self.draw_contender_dies(&mut dice),
            Bias::OldProcessAskedLate => self.draw_old_process_asked_late(&mut dice),
            Bias::GrantedBeforeRoster => self.draw_granted_before_roster(&mut dice),
            Bias::TokensAhead => self.draw_tokens_ahead(&mut dice),
            Bias::OldProcessesStay => self.draw_old_processes_stay(&mut dice),
            Bias::MemberAnswersLate => self.draw_member_answers_late(&mut dice),
            Bias::Forked => forked(self, &mut dice),
            Bias::AllAway => all_away(self, &mut dice),
            Bias::NetworkAway => waiters::network_away(self, &mut dice),
            Bias::QueuesDiffer => waiters::queues_differ(self, &mut dice),
            Bias::TtlFalls => ttl_falls(self, &mut dice),
            Bias::CutOffOnGrace => cut_off_on_grace(self, &mut dice),
        }
    }

    /// Three endpoints, three hosts and one name, without faults or special work. Clocks are as drawn.
    pub(super) fn be_plain(&mut self) {
        self.assumptions = Assumptions::Kept;
        self.endpoints = 3;
        self.servers.truncate(3);
        let first = self.hosts[0];
        self.hosts.resize(3, first);
        for host in &mut self.hosts {
            host.tasks = 1;
            host.endpoints = first_endpoints(3);
            host.is_twin = false;
            host.names = Names::Usual;
        }
        self.names = 1;
        self.declared_new = true;
        self.network = self.network.without_noise();
        self.faults.clear();
        let work = &mut self.work;
        work.wait_ms = 400;
        work.cancel_percent = 0;
        work.drop_percent = 0;
        work.validate_percent = 0;
        work.long_percent = 0;
        work.manual_percent = 0;
        work.on_work_percent = 0;
        work.bounded_percent = 0;
        work.hot_percent = 0;
    }

    /// Sets the TTL range, and the longest request timeout that the rules allow.
    pub(super) fn set_ttl(&mut self, low_ms: u64, high_ms: u64) {
        let ms = |ms: u64| u32::try_from(ms).unwrap_or(u32::MAX);
        self.terms = Terms {
            ttl_ms_low: ms(low_ms),
            ttl_ms_high: ms(high_ms),
            ttl_ms_max: 30_000,
            request_timeout_ms: ms(high_ms * 2 / 5),
        };
    }

    pub(super) fn set_delay(&mut self, min_us: u64, tail_us: u64) {
        self.network =
            NetworkPlan { delay_us_min: min_us, delay_us_tail: tail_us, reconnect_ms: 5, ..self.network };
    }

    fn set_rates(&mut self, host_ppm: i64, server_ppm: i64) {
        for host in &mut self.hosts {
            *host = HostPlan { rate_ppm: host_ppm, ..*host };
        }
        for server in &mut self.servers {
            *server = ServerPlan { rate_ppm: server_ppm, ..*server };
        }
    }

    /// How long tasks pause between leases, and hold them.
    pub(super) fn set_work(&mut self, think_us: u64, hold_us: u64) {
        self.work.think_us = think_us;
        self.work.hold_us = hold_us;
    }

    /// The number of tasks of each host.
    pub(super) fn set_tasks(&mut self, tasks: usize) {
        self.hosts.iter_mut().for_each(|host| host.tasks = tasks);
    }

    /// Loses what these hosts and endpoints send each other.
    pub(super) fn cut(
        &mut self,
        hosts: u64,
        endpoints: u32,
        direction: Direction,
        from_us: u64,
        lasts_us: u64,
    ) {
        let kind = FaultKind::Partition { hosts, endpoints, direction, lose: true };
        self.add_fault(kind, from_us, lasts_us);
    }

    /// Delivers at the end what these hosts and endpoints send each other.
    pub(super) fn hold_back(
        &mut self,
        hosts: u64,
        endpoints: u32,
        direction: Direction,
        from_us: u64,
        lasts_us: u64,
    ) {
        let kind = FaultKind::Partition { hosts, endpoints, direction, lose: false };
        self.add_fault(kind, from_us, lasts_us);
    }

    pub(super) fn add_fault(&mut self, kind: FaultKind, from_us: u64, lasts_us: u64) {
        let from = At(from_us * 1_000).min(self.length);
        let until = At((from_us + lasts_us) * 1_000).min(self.length);
        self.faults.push(Fault { kind, from, until });
    }

    fn length_us(&self) -> u64 {
        self.length.0 / 1_000
    }
}

/// The three endpoints in random order, for the roles in a history.
pub(super) fn shuffled(dice: &mut Dice) -> [usize; 3] {
    let first = dice.index(3);
    let turn = dice.index(2) + 1;
    [first, (first + turn) % 3, (first + 3 - turn) % 3]
}

fn holders_revoked(plan: &mut Plan, dice: &mut Dice) {
    let ttl_ms = dice.between(300, 2_000);
    plan.set_ttl(ttl_ms, ttl_ms);
    plan.set_delay(dice.between(100, 2_000), dice.between(100, 1_000));
    plan.set_work(ttl_ms * 100, ttl_ms * 3_000);
    plan.length = At::from_ms(ttl_ms * 30);
    for _ in 0..dice.between(1, 8) {
        plan.add_fault(FaultKind::Revoke { name: 0, endpoints: u32::MAX }, dice.below(plan.length_us()), 0);
    }
}

fn votes_forgotten(plan: &mut Plan, dice: &mut Dice) {
    let ttl_ms = dice.between(150, 400);
    plan.set_ttl(ttl_ms, ttl_ms * 6);
    plan.set_delay(dice.between(200, 2_000), dice.between(200, 2_000));
    plan.names = 3;
    plan.hosts.truncate(2);
    plan.hosts[0].tasks = 4;
    plan.hosts[1].tasks = 6;
    // The late host proposes larger tokens, so that no endpoint draws a different one: raising it would fail
    // on the endpoint that forgets.
    for (host, offset_us) in plan.hosts.iter_mut().zip([0, 1_000_000]) {
        host.wall_offset_us = offset_us;
        host.wall_grain_us = 1;
    }
    plan.set_work(dice.between(1_000, 20_000), ttl_ms * 3_000);
    plan.work.wait_ms = ttl_ms * 6;
    let [steady, cut_off, forgetful] = shuffled(dice);
    let ttl_us = ttl_ms * 1_000;
    let cut_us = ttl_us * dice.between(2, 6);
    let forgets_us = cut_us + dice.between(0, ttl_us / 2);
    let heard_us = forgets_us + dice.between(ttl_us / 4, ttl_us * 2);
    plan.length = At((heard_us + ttl_us * 6) * 1_000);
    // One host's requests arrive late. Meanwhile, it has the vote of the endpoint that will forget.
    plan.hold_back(0b10, 1 << steady | 1 << cut_off, Direction::Requests, 50_000, heard_us - 50_000);
    // The other host's leases depend on the first two endpoints, and later on the first one alone.
    plan.cut(0b01, 1 << cut_off, Direction::Both, cut_us, ttl_us * 12);
    plan.cut(0b01, 1 << forgetful, Direction::Both, 50_000, forgets_us - 50_000);
    // A flushed server keeps its place in the set. A server that restarts without data would wait for a
    // majority.
    plan.add_fault(FaultKind::Flush { endpoint: forgetful }, forgets_us, 0);
}

fn locks_run_out(plan: &mut Plan, dice: &mut Dice) {
    plan.assumptions = Assumptions::Broken;
    // Clocks may be off only every few seconds without being noticed, so many attempts must be pending at
    // that time.
    plan.names = 8;
    plan.set_tasks(8);
    plan.set_ttl(60, 60);
    plan.set_delay(dice.between(1_000, 6_000), dice.between(100, 1_000));
    plan.network.lose_request_ppm = 150_000;
    // The further clocks drift apart, the more a frozen machine or a stepped clock can hide from the clock
    // check.
    plan.set_rates(RATE_PPM, -RATE_PPM);
    // Propose tokens from days ago, so that each endpoint draws a token from its own clock.
    plan.work.wait_ms = 0;
    for host in &mut plan.hosts {
        host.wall_offset_us = -400_000_000_000;
        host.has_raw_clock = true;
        host.wall_grain_us = 1;
    }
    for (server, offset_us) in plan.servers.iter_mut().zip([-300_000, 300_000, 0]) {
        server.offset_us = offset_us;
    }
    plan.set_work(dice.between(1_000, 20_000), dice.between(200, 10_000));
    plan.length = At::from_ms(30_000);
    stand_still(plan, dice, 5_000_000, 8_000_000);
    for endpoint in 0..3 {
        let mut at_us = dice.between(6_000_000, 12_000_000);
        while at_us < plan.length_us() {
            plan.add_fault(FaultKind::StepForward { endpoint, ms: dice.between(65, 95) }, at_us, 0);
            at_us += dice.between(6_000_000, 10_000_000);
        }
    }
}

/// Freezes each host's machine repeatedly, for about a TTL each time.
fn stand_still(plan: &mut Plan, dice: &mut Dice, from_us: u64, apart_us: u64) {
    for host in 0..plan.hosts.len() {
        let mut at_us = from_us + dice.between(0, apart_us / 2);
        while at_us < plan.length_us() {
            plan.add_fault(FaultKind::Freeze { host }, at_us, dice.between(60_000, 160_000));
            at_us += dice.between(apart_us / 2, apart_us * 3 / 2);
        }
    }
}

fn answers_held_up(plan: &mut Plan, dice: &mut Dice) {
    let ttl_ms = dice.between(500, 2_000);
    plan.set_ttl(ttl_ms, ttl_ms);
    plan.set_delay(dice.between(100, 2_000), dice.between(100, 1_000));
    plan.names = 2;
    plan.set_work(dice.between(1_000, 100_000), ttl_ms * 1_000);
    plan.work.long_percent = 80;
    plan.work.wait_ms = ttl_ms * 3;
    plan.length = At::from_ms(ttl_ms * 24);
    let ttl_us = ttl_ms * 1_000;
    let hosts = 0b001;
    for turn in 0..4 {
        let begin_us = ttl_us * (2 + turn * 5) + dice.between(0, ttl_us);
        let held_us = dice.between(ttl_us / 5, ttl_us * 2 / 5);
        plan.hold_back(hosts, 0b111, Direction::Replies, begin_us, held_us);
        // Either when the replies arrive, or earlier, so that they overtake later requests that are lost.
        let cut_us = if dice.percent(50) { held_us } else { held_us / 2 };
        plan.cut(hosts, 0b111, Direction::Requests, begin_us + cut_us, ttl_us * 2);
    }
}

fn clocks_apart(plan: &mut Plan, dice: &mut Dice) {
    let ttl_ms = dice.between(10_000, 30_000);
    plan.set_ttl(ttl_ms, ttl_ms);
    plan.terms.request_timeout_ms = 500;
    plan.set_delay(dice.between(100, 2_000), dice.between(100, 1_000));
    plan.set_rates(-RATE_PPM, RATE_PPM);
    plan.set_work(dice.between(10_000, 1_000_000), ttl_ms * 1_000);
    plan.work.long_percent = 100;
    plan.work.manual_percent = 100;
    plan.work.wait_ms = ttl_ms * 2;
    plan.length = At::from_ms(ttl_ms * 5);
}

fn winners_asleep(plan: &mut Plan, dice: &mut Dice) {
    let ttl_ms = dice.between(60, 200);
    plan.set_ttl(ttl_ms, ttl_ms);
    plan.set_delay(20, 10);
    plan.names = 12;
    plan.set_tasks(3);
    plan.set_work(100, 100);
    plan.length = At::from_ms(ttl_ms * 10);
    for host in 0..3 {
        let mut at_us = ttl_ms * 1_000 / 2;
        while at_us < plan.length_us() {
            plan.add_fault(FaultKind::PauseHost { host }, at_us, ttl_ms * dice.between(1_000, 1_500));
            at_us += ttl_ms * dice.between(1_600, 2_500);
        }
    }
}

fn flushed_again(plan: &mut Plan, dice: &mut Dice) {
    let ttl_ms = dice.between(20_000, 30_000);
    plan.set_ttl(ttl_ms, ttl_ms);
    plan.terms.request_timeout_ms = 500;
    plan.set_delay(dice.between(100, 2_000), dice.between(100, 1_000));
    plan.names = 3;
    plan.set_tasks(2);
    plan.set_work(dice.between(500_000, 3_000_000), ttl_ms * 1_000);
    plan.work.wait_ms = 5;
    plan.work.long_percent = 60;
    plan.length = At::from_ms(18_000);
    for endpoint in 0..3 {
        let mut at_us = dice.between(7_000_000, 9_000_000);
        while at_us < 16_000_000 {
            plan.add_fault(FaultKind::Flush { endpoint }, at_us, 0);
            at_us += dice.between(100_000, 1_500_000);
        }
    }
}

fn data_returns(plan: &mut Plan, dice: &mut Dice) {
    let ttl_ms = dice.between(4_000, 20_000);
    plan.set_ttl(ttl_ms, ttl_ms);
    plan.terms.request_timeout_ms = 500;
    plan.set_delay(dice.between(100, 1_000), dice.between(100, 500));
    plan.names = 2;
    plan.set_work(dice.between(10_000, 300_000), ttl_ms * 500);
    plan.work.long_percent = 50;
    plan.work.wait_ms = ttl_ms;
    plan.length = At::from_ms(ttl_ms * 4);
    let at_us = dice.between(ttl_ms * 500, ttl_ms * 2_000);
    for endpoint in 0..3 {
        let lasts_us = dice.between(ttl_ms * 100, ttl_ms * 1_500);
        let from_us = at_us + dice.between(0, 200_000);
        plan.add_fault(FaultKind::SwapData { endpoint }, from_us, lasts_us);
        // A swap alone takes no lock away.
        plan.add_fault(FaultKind::Flush { endpoint }, from_us + lasts_us / 2, 0);
    }
}

fn set_moves(plan: &mut Plan, dice: &mut Dice) {
    let ttl_ms = dice.between(500, 2_000);
    plan.set_ttl(ttl_ms, ttl_ms);
    plan.terms.ttl_ms_max = plan.terms.ttl_ms_high;
    plan.set_delay(dice.between(100, 1_000), dice.between(100, 500));
    plan.servers.extend([draw_server(dice), draw_server(dice)]);
    plan.set_work(dice.between(1_000, 100_000), ttl_ms * 300);
    plan.work.wait_ms = ttl_ms * 4;
    plan.length = At::from_ms(30_000);
    let [shared, left, away] = shuffled(dice);
    let new = 0b11 << 3;
    let members = 1 << shared | new;
    let at_us = dice.between(2_000_000, 6_000_000);
    if dice.percent(30) {
        // The set grows to five while the first host sleeps. Two of its three endpoints are then no majority.
        plan.hosts.iter_mut().skip(1).for_each(|host| host.endpoints = members);
        plan.add_fault(FaultKind::PauseHost { host: 0 }, at_us - 500_000, 10_000_000);
        plan.add_fault(FaultKind::MoveSet { members: first_endpoints(5), steps: u32::MAX }, at_us, 100_000);
        return;
    }
    for host in plan.hosts.iter_mut().skip(1) {
        host.endpoints = if dice.percent(70) { members } else { 1 << shared | 1 << left | 1 << 3 };
    }
    plan.add_fault(FaultKind::HangServer { endpoint: away }, at_us, dice.between(200_000, 2_000_000));
    plan.add_fault(FaultKind::MoveSet { members, steps: u32::MAX }, at_us + 10_000, 100_000);
}

fn data_copied(plan: &mut Plan, dice: &mut Dice) {
    let ttl_ms = dice.between(500, 2_000);
    plan.set_ttl(ttl_ms, ttl_ms);
    plan.terms.ttl_ms_max = plan.terms.ttl_ms_high;
    plan.set_delay(dice.between(100, 1_000), dice.between(100, 500));
    plan.servers.push(draw_server(dice));
    plan.hosts.truncate(2);
    plan.hosts[1].endpoints = 0b1110;
    plan.hosts[1].names = dice.pick(&[Names::Usual, Names::Redirected]);
    plan.set_work(dice.between(1_000, 50_000), ttl_ms * dice.between(100, 700));
    plan.work.wait_ms = ttl_ms * 4;
    plan.length = At::from_ms(40_000);
    let at_us = dice.between(1_000_000, 8_000_000);
    let lasts_us = dice.between(5_000_000, 30_000_000);
    plan.add_fault(FaultKind::CopyData { endpoint: 0, copy: 3 }, at_us, lasts_us);
}

fn named_otherwise(plan: &mut Plan, dice: &mut Dice) {
    let ttl_ms = dice.between(500, 2_000);
    plan.set_ttl(ttl_ms, ttl_ms);
    plan.terms.ttl_ms_max = plan.terms.ttl_ms_high;
    plan.set_delay(dice.between(100, 1_000), dice.between(100, 500));
    for host in plan.hosts.iter_mut().skip(1) {
        host.names = Names::Other;
    }
    plan.set_work(dice.between(10_000, 100_000), ttl_ms * 300);
    plan.length = At::from_ms(40_000);
    let dies_us = dice.between(2_000_000, 4_000_000);
    plan.add_fault(FaultKind::CrashHost { host: 0 }, dies_us, plan.length_us() * 4);
    for (turn, endpoint) in (1..).zip(dice.pick(&[[0, 1], [1, 2], [2, 0]])) {
        let loses = FaultKind::CrashServer { endpoint, data: Data::Lost };
        plan.add_fault(loses, dies_us + turn * 12_000_000, dice.between(10_000, 1_000_000));
    }
}

fn forked(plan: &mut Plan, dice: &mut Dice) {
    let ttl_ms = dice.between(1_000, 4_000);
    plan.set_ttl(ttl_ms, ttl_ms);
    plan.set_delay(dice.between(100, 1_000), dice.between(100, 500));
    plan.hosts.truncate(2);
    plan.make_twins();
    plan.set_work(dice.between(1_000, 20_000), dice.between(10_000, 100_000));
    plan.length = At::from_ms(5_000);
}

fn all_away(plan: &mut Plan, dice: &mut Dice) {
    let ttl_ms = 10_000;
    plan.set_ttl(ttl_ms, ttl_ms);
    plan.terms.request_timeout_ms = 200;
    plan.set_delay(dice.between(100, 1_000), dice.between(100, 500));
    plan.hosts.truncate(1);
    plan.hosts[0].tasks = 60;
    plan.names = 400;
    plan.set_work(10_000, ttl_ms * 1_000);
    plan.work.long_percent = 100;
    plan.length = At::from_ms(ttl_ms * 6);
    for turn in 1..5 {
        let at_us = turn * ttl_ms * 1_200 + dice.between(0, 1_000_000);
        plan.cut(1, 0b111, Direction::Both, at_us, dice.between(1_500_000, 3_000_000));
    }
}

fn ttl_falls(plan: &mut Plan, dice: &mut Dice) {
    plan.set_ttl(400, 4_000);
    plan.terms.request_timeout_ms = 2_000;
    plan.set_delay(dice.between(100, 1_000), dice.between(100, 500));
    plan.names = 8;
    plan.set_tasks(4);
    plan.set_work(dice.between(10_000, 100_000), dice.between(1_000, 10_000));
    plan.work.long_percent = 30;
    plan.work.manual_percent = 100;
    plan.work.wait_ms = 2_000;
    // The TTL follows the slowest rounds of the last 30 to 60 s.
    plan.length = At::from_ms(66_000);
    for endpoint in 0..3 {
        let extra = Extra::Constant { us: dice.between(500_000, 700_000) };
        let slow = FaultKind::Slow { hosts: u64::MAX, endpoint, direction: Direction::Both, extra };
        plan.add_fault(slow, 0, 28_000_000);
    }
}

fn cut_off_on_grace(plan: &mut Plan, dice: &mut Dice) {
    let ttl_ms = dice.between(300, 1_000);
    plan.set_ttl(ttl_ms, ttl_ms);
    plan.set_delay(dice.between(100, 1_000), dice.between(100, 500));
    plan.names = 8;
    plan.set_tasks(8);
    plan.set_work(dice.between(1_000, 20_000), ttl_ms * 3_000);
    plan.work.long_percent = 100;
    plan.work.wait_ms = ttl_ms * 8;
    plan.length = At::from_ms(ttl_ms * 40);
    let ttl_us = ttl_ms * 1_000;
    for turn in 0..3 {
        let mut at_us = ttl_us * (2 + turn * 13) + dice.between(0, ttl_us);
        // After the first fault, leave just enough time to confirm a grace lock, and hardly enough for a
        // renewal.
        for (direction, lasts_us, pause_us) in [
            (
                Direction::Requests,
                dice.between(ttl_us / 3, ttl_us * 2 / 3),
                dice.between(ttl_us / 50, ttl_us / 10),
            ),
            (Direction::Replies, dice.between(ttl_us / 8, ttl_us / 2), 0),
            (Direction::Both, ttl_us * 8, 0),
        ] {
            plan.cut(0b001, 0b111, direction, at_us, lasts_us);
            at_us += lasts_us + pause_us;
        }
    }
}
