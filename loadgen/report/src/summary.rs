//! The tables and sentences about a run, for the terminal and the page.

use std::collections::BTreeMap;

use loadgen_record::text::{
    DOUBT, NOTHING, REFUSED, counted, decimal, length, ms, per_second, percent, printable, seconds, time,
    whole,
};
use loadgen_record::{
    Aim, Count, Environment, FaultParameters, Latency, PERCENTILES, Parameters, Run, ServerInfo, Stage,
    main_disturbance, overload, title,
};

use crate::comparison::Marks;
use crate::table::Table;

/// The first row of the latencies.
pub(crate) const ACQUIRE: &str = "acquire";
/// The most causes of failures to display. `run.json` contains all.
const CAUSES_SHOWN: usize = 10;

pub(super) const INTERRUPTED: &str = "The run ended early. The figures cover what was done.";

/// Why the times of a run may be the machine's doing. `None` if nothing disturbed it.
pub(crate) fn why_times_may_be_off(run: &Run) -> Option<String> {
    let reasons: Vec<String> = run.invalid_because.iter().cloned().chain(run.crowding()).collect();
    (!reasons.is_empty()).then(|| reasons.join("; "))
}

/// The one sentence on the marks of these runs' percentiles. `None` if none has a mark.
pub(crate) fn doubt_about_times(runs: &[&Run]) -> Option<String> {
    let is_marked = |run: &&Run| PERCENTILES.into_iter().any(|(_, quantile)| run.may_be_off_at(quantile));
    let (cause, remedy) = main_disturbance(runs).filter(|_| runs.iter().any(is_marked))?;
    Some(Marks { cause, remedy }.sentence())
}

/// A percentile of a run's acquisitions in milliseconds, marked if it may be off.
pub fn percentile_cell(run: &Run, quantile: f64) -> String {
    marked(ms(run.acquire_us(quantile)), run.may_be_off_at(quantile))
}

fn marked(mut cell: String, may_be_off: bool) -> String {
    cell.extend((may_be_off && cell != NOTHING).then_some(DOUBT));
    cell
}

/// Remarks that a reader must know before looking at the results.
pub(crate) fn remarks(run: &Run) -> Vec<String> {
    let mut remarks: Vec<String> = overload(run).into_iter().chain(debug_build(run)).collect();
    let all_held = run.failed.iter().all(|(reason, count)| reason == "held" || *count == 0);
    for name in run.contention.names.iter().filter(|name| all_held && name.is_forgotten()) {
        remarks.push(format!(
            "Nobody got {}: another program holds its lock, or has left it behind.",
            run.name_of(name)
        ));
    }
    let pauses = run.parameters.faults.iter().filter(|fault| fault.fault == "pause-node");
    let longest_ms = pauses.map(|fault| fault.length_ms).max();
    if let Some(longest_ms) = longest_ms.filter(|longest_ms| *longest_ms <= run.parameters.ttl_ms) {
        remarks.push(format!(
            "No pause is longer than the TTL: the longest takes {}, and the TTL is {}. This run cannot show a stale holder.",
            length(longest_ms),
            length(run.parameters.ttl_ms)
        ));
    }
    remarks.extend(losses(run));
    remarks.extend(not_kept(run));
    remarks.extend(unused_endpoints(run));
    remarks.extend(shares(run));
    remarks.extend(run.pauses_in_words().iter().map(|pause| format!("Grants {pause}")));
    remarks.extend(outages(run));
    remarks.extend(left_out(run));
    remarks.extend(sharing(run));
    remarks
}

/// Says if leases were lost. No verdict depends on that.
fn losses(run: &Run) -> Option<String> {
    let kept = run
        .kept_lost_count()
        .map(|lost| format!(", among them {} of the {} kept ones", whole(lost.count), whole(lost.of)));
    (run.lost() > 0).then(|| {
        format!(
            "The lock lost {} before the work was done{}. That fails no run; `loadgen compare FOLDER --fail-if 'lost > 0'` does.",
            counted(run.lost(), "lease"),
            kept.unwrap_or_default()
        )
    })
}

/// Says if nodes did not get all the leases that they were to keep.
pub(crate) fn not_kept(run: &Run) -> Option<String> {
    let nodes = run.shard.map_or(run.nodes as usize, |shard| shard.nodes(run.nodes).len());
    let wanted = u64::from(run.parameters.kept) * nodes as u64;
    (run.kept < wanted).then(|| {
        let (lock, kept, wanted) = (title(&run.lock), whole(run.kept), whole(wanted));
        format!("The lock {lock} granted only {kept} of the {wanted} leases to keep. Raise --wait, or lower --kept.")
    })
}

/// Says if the program was built without optimisation.
pub fn debug_build(run: &Run) -> Option<String> {
    let slow = run.environment.profile == "debug";
    slow.then(|| "This is a debug build, so times are too long. Build loadgen with --release.".to_owned())
}

/// Names the endpoints that the lock left alone, as one for a single server does. No fault of theirs has tested it.
fn unused_endpoints(run: &Run) -> Option<String> {
    let bytes = run.usage.request_bytes.as_ref().filter(|bytes| bytes.iter().any(|sent| *sent > 0))?;
    let unused = bytes.iter().enumerate().filter(|(_, sent)| **sent == 0);
    let unused = unused.map(|(endpoint, _)| endpoint.to_string()).collect::<Vec<_>>().join(" or ");
    (!unused.is_empty() && !run.parameters.faults.is_empty())
        .then(|| format!("The lock sent nothing to endpoint {unused}, so a fault there has missed it."))
}

/// Says how the primaries of a cluster have shared the work.
fn shares(run: &Run) -> Option<String> {
    let shares: Vec<String> =
        run.primary_shares().iter().map(|share| format!("{:.1}", 100.0 * share)).collect();
    (!shares.is_empty()).then(|| {
        format!("The {} primaries got these shares of the calls, in %: {}.", shares.len(), shares.join(", "))
    })
}

/// Says how long each server did not answer or vote.
fn outages(run: &Run) -> Vec<String> {
    let sentences = run.servers_with_outages().map(|(endpoint, server)| {
        let kinds = server.outages_ms().map(|(kind, length_ms)| {
            let first = server.outages.iter().find(|outage| outage.kind == kind);
            let cause = first.map_or_else(String::new, |outage| format!(" ({})", outage.cause));
            format!("{} for {}{cause}", kind.words(), seconds(length_ms))
        });
        let url = if server.url.is_empty() { String::new() } else { format!(", {},", server.url) };
        format!("Endpoint {endpoint}{url} {}.", kinds.collect::<Vec<_>>().join(", and "))
    });
    sentences.collect()
}

/// Names what the scenario asks for and the run did not have, and says if its faults were aimed.
pub fn left_out(run: &Run) -> Vec<String> {
    let Parameters { faults_left_out, pairs_left_out, faults_cut_off, targets_left_out, .. } =
        &run.parameters;
    let lock = title(&run.lock);
    let listed = |opening: &str, items: &[String], separator: &str| {
        (!items.is_empty()).then(|| format!("{opening}: {}.", items.join(separator)))
    };
    // Replaying a part of a log is what `--duration` is for.
    let cut_profile = run.parameters.load_cut_off.clone().filter(|_| run.parameters.trace.is_empty());
    let sentences = [
        listed(&format!("The lock {lock} ran without faults that it cannot have"), faults_left_out, ", "),
        pairs_left_out.then(|| format!("The lock {lock} ran without pairs: it takes one name at a time.")),
        listed("The run is shorter than its profile", cut_profile.as_slice(), ""),
        listed("The end of the run cut off faults", faults_cut_off, "; "),
        listed("Targets that the run does not have were left out", targets_left_out, "; "),
        run.parameters.aim.map(|aim| {
            let lease = if aim == Aim::Load { "leases of the load" } else { "a lease that loadgen added" };
            format!("The faults were aimed at {lease}, so their counts are no rate.")
        }),
    ];
    sentences.into_iter().flatten().collect()
}

/// Describes the load and the faults in one line.
pub fn workload(run: &Run) -> String {
    let Parameters {
        rate_per_s,
        keys,
        skew,
        arrivals,
        hold_us,
        hold_law,
        trace,
        ttl_ms,
        faults,
        profile,
        pairs,
        poll_us,
        latency_us,
        kept,
        ..
    } = &run.parameters;
    let varies = match hold_law.as_str() {
        "" if trace.is_empty() => String::new(),
        "" => " on average".to_owned(),
        law => format!(" on average ({law})"),
    };
    let skew = if trace.is_empty() { skew } else { "recorded" };
    let profile = printable(if trace.is_empty() { profile } else { trace });
    let profile = if profile == "constant" { String::new() } else { format!(" ({profile})") };
    let poll = poll_us.map(|us| format!(", polling every {} ms on average", us as f64 / 1e3));
    let servers = match run.primary_shares().len() {
        primaries @ 5.. => Some(format!(", {primaries} primaries")),
        _ => run.servers.as_ref().map(|servers| format!(", {}", counted(servers.len() as u64, "server"))),
    };
    let latency = (*latency_us > 0).then(|| format!(", {} ms of added latency", *latency_us as f64 / 1e3));
    let pairs = pairs.filter(|share| *share > 0.0).map(|share| format!(", {} pairs", percent(Some(share))));
    let kept = (*kept > 0).then(|| format!(" that keep {} each", counted((*kept).into(), "lease")));
    let faults = match run.servers_with_outages().count() {
        out @ 1.. if faults.is_empty() => format!("unplanned outages of {}", counted(out as u64, "server")),
        // An interruption prevents the later ones.
        _ => fault_kinds(faults.iter().filter(|fault| run.complete || fault.at_ms < run.measured_ms())),
    };
    format!(
        "{} lock{}, scenario {}: {} nodes{}{}{}, {} ({skew}){}, {} {arrivals}{profile} for {}, held for {} ms{varies}, TTL {}, \
         {faults}, seed {}",
        title(&run.lock),
        poll.unwrap_or_default(),
        run.scenario,
        run.nodes,
        kept.unwrap_or_default(),
        servers.unwrap_or_default(),
        latency.unwrap_or_default(),
        counted(u64::from(*keys), "name"),
        pairs.unwrap_or_default(),
        per_second(*rate_per_s),
        measured_length(run),
        ms(Some(*hold_us as f64)),
        length(*ttl_ms),
        run.seed,
    )
}

/// The load and the faults in a few words, without anything that depends on the lock.
pub(crate) fn brief_load(run: &Run) -> String {
    requests(run, &format!(" for {}", length(run.parameters.duration_ms)))
}

/// The same with these words for the run's length, if any.
pub(crate) fn requests(run: &Run, duration: &str) -> String {
    let Parameters { rate_per_s, keys, skew, hold_us, hold_law, trace, profile, kept, .. } = &run.parameters;
    let names = counted(u64::from(*keys), "name");
    let noted = |note: &str, usual: &str| {
        if note == usual { String::new() } else { format!(" ({})", printable(note)) }
    };
    let (rate, hold) = (per_second(*rate_per_s), time(*hold_us as f64 * 1e3));
    let load = if trace.is_empty() {
        let (profile, skew, law) = (noted(profile, "constant"), noted(skew, "uniform"), noted(hold_law, ""));
        format!("{rate}{profile}{duration} on {names}{skew}, held for {hold}{law}")
    } else {
        format!("{}: {rate}{duration} on {names}, held for {hold} on average", printable(trace))
    };
    let kept = (*kept > 0).then(|| format!(", {} kept by each node", whole((*kept).into())));
    load + &kept.unwrap_or_default()
}

/// How long the measured part lasted, and how long it should have if that differs.
pub(crate) fn measured_length(run: &Run) -> String {
    let planned = length(run.parameters.duration_ms);
    if run.complete {
        planned
    } else {
        format!("{:.1} s of the planned {planned}", run.measured_ms() as f64 / 1e3)
    }
}

/// The number and length of faults of each kind.
fn fault_kinds<'a>(faults: impl Iterator<Item = &'a FaultParameters>) -> String {
    let mut kinds: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    for fault in faults {
        kinds.entry(&fault.fault).or_default().push(fault.length_ms);
    }
    let described = kinds.into_iter().map(|(kind, lengths_ms)| {
        let (shortest, longest) =
            (lengths_ms.iter().min().unwrap_or(&0), lengths_ms.iter().max().unwrap_or(&0));
        let count = lengths_ms.len();
        match (*shortest, *longest) {
            (_, 0) => format!("{count} x {kind}"),
            (shortest, longest) if shortest == longest => format!("{count} x {kind} of {}", length(longest)),
            (shortest, longest) => format!("{count} x {kind} of {} to {}", length(shortest), length(longest)),
        }
    });
    let described = described.collect::<Vec<_>>().join(", ");
    if described.is_empty() { "no faults".to_owned() } else { described }
}

/// Describes what remains undecided because several machines' clocks differ.
fn sharing(run: &Run) -> Vec<String> {
    let ms = |us: f64| decimal(us / 1e3);
    let mut sentences = Vec::new();
    if let Some(shard) = run.shard {
        sentences.push(format!(
            "This is shard {shard}: the figures are those of its nodes. `loadgen merge` combines the shards and checks \
             between them."
        ));
    }
    if let Some(merged) = &run.merged {
        sentences.push(format!(
            "{} machines shared the run. They began within {} ms, and their clocks may disagree by {} ms.",
            merged.machines.len(),
            ms(merged.starts_apart_us),
            ms(merged.clocks_disagree_by_us)
        ));
    }
    if let Some(undecided) = &run.safety.undecided {
        sentences.push(format!(
            "{} of {} grants came within {} ms of another machine's lease. Whether they overlap is not shown.",
            whole(undecided.exclusion_violations.count),
            whole(undecided.exclusion_violations.of),
            ms(undecided.margin_us)
        ));
    }
    sentences
}

/// The rate, the share granted and the latency of each stage.
pub(crate) fn stages(run: &Run) -> Table {
    let mut table = Table::new(["stage", "rate", "granted", "p50 in ms", "p99 in ms", "max in ms"]);
    for Stage { start_s, end_s, attempted, granted, acquire_us } in &run.stages {
        let length_s = f64::from(*end_s).min(run.measured_ms() as f64 / 1e3) - f64::from(*start_s);
        let share = Count::new(*granted.min(attempted), *attempted).rate;
        let times =
            [(0.5, acquire_us.p50), (0.99, acquire_us.p99), (1.0, acquire_us.max)].map(|(quantile, us)| {
                let is_refused = share.is_some_and(|share| share < quantile);
                if is_refused { REFUSED.to_owned() } else { marked(ms(us), run.may_be_off_at(quantile)) }
            });
        let counts =
            [format!("{start_s} to {end_s} s"), per_second(*attempted as f64 / length_s), percent(share)];
        table.row(counts.into_iter().chain(times));
    }
    table
}

/// Acquisitions that were not granted, by cause. Below each are the endpoints' replies.
pub(crate) fn failures(run: &Run) -> Table {
    let mut table = Table::new(["not granted, because", "count"]);
    for (code, count) in run.failed.iter().filter(|(_, count)| **count > 0) {
        table.row([run.refusal_cause(code), whole(*count)]);
        for reply in run.failures.causes.iter().filter(|cause| cause.reason == *code).take(CAUSES_SHOWN) {
            table.row([format!("- endpoint {}: {}", reply.endpoint, reply.cause), whole(reply.count)]);
        }
    }
    table
}

/// The names with the most refusals and the most contention.
pub(crate) fn names(run: &Run) -> Table {
    let mut table = Table::new(["name, warm-up included", "acquisitions", "not granted", "met a holder"]);
    for name in &run.contention.names {
        let counts = [name.acquisitions, name.not_granted, name.met_a_holder].map(whole);
        table.row([run.name_of(name)].into_iter().chain(counts));
    }
    table
}

pub(crate) fn latencies(run: &Run) -> Table {
    let phases = &run.latency_us;
    let none = Latency::default();
    // These are the percentiles of verdicts, pages and comparisons, in which a refusal is slower than any grant.
    let [p50, p90, p99, p999] = PERCENTILES.map(|(_, quantile)| run.acquire_us(quantile));
    let has_refusals = run.granted < run.attempted;
    let max = if has_refusals { Some(f64::INFINITY) } else { phases.acquire.max };
    let rows = [
        (ACQUIRE, &Latency { p50, p90, p99, p999, max, count: run.attempted }),
        ("only those granted", if has_refusals { &phases.acquire } else { &none }),
        ("in a perfect queue", phases.perfect_queue.as_ref().unwrap_or(&none)),
        ("one attempt", &phases.attempt),
        ("hold", &phases.hold),
        ("renew", &phases.renew),
        ("release", &phases.release),
        ("hand-over to a waiter", &run.contention.handoff_us),
        ("loss notice after the deadline", &phases.loss_notice),
        ("last write after the deadline", &run.safety.late_act_us),
        ("sent late", &phases.due_to_sent),
        ("pipe to the program", phases.pipe.as_ref().unwrap_or(&none)),
    ];
    let cell = |us| if us == Some(f64::INFINITY) { REFUSED.to_owned() } else { ms(us) };
    let mut table = Table::new(["latency in ms", "p50", "p90", "p99", "p99.9", "max", "count"]);
    for (name, Latency { p50, p90, p99, p999, max, count }) in rows {
        // The other rows do not count from the due time.
        let may_be_off = |quantile| name == ACQUIRE && run.may_be_off_at(quantile);
        let times = PERCENTILES.into_iter().zip([p50, p90, p99, p999]);
        let times = times.map(|((_, quantile), us)| marked(cell(*us), may_be_off(quantile)));
        if *count > 0 {
            table.row([name.to_owned()].into_iter().chain(times).chain([cell(*max), whole(*count)]));
        }
    }
    table
}

pub(crate) fn safety(run: &Run) -> Table {
    let safety = &run.safety;
    let others = [
        ("stale-holder overlaps", Some(&safety.stale_holder_overlaps)),
        ("stale writes", Some(&safety.stale_writes)),
        ("unknown outcomes", Some(&safety.unknown_outcomes)),
    ];
    let mut table = Table::new(["safety, warm-up included", "count", "of", "rate", "95 % bound"]);
    for (name, count) in safety.must_be_zero().chain(others) {
        if let Some(Count { count, of: of @ 1.., rate, upper_95 }) = count {
            table.row([name.to_owned(), whole(*count), whole(*of), percent(*rate), percent(*upper_95)]);
        }
    }
    table
}

/// Contention, renewals, used resources, and the conditions of the run.
pub(crate) fn facts(run: &Run) -> Vec<(&'static str, String)> {
    let number = |number: Option<f64>| number.map_or_else(|| NOTHING.to_owned(), decimal);
    let (contention, renewals, usage) = (&run.contention, &run.renewals, &run.usage);
    let met = contention
        .met_a_holder
        .as_ref()
        .map_or_else(String::new, |met| format!("{} of the acquisitions met a holder, ", percent(met.rate)));
    let retries =
        contention.retries_per_grant.map(|retries| format!("{} retries per grant, ", decimal(retries)));
    let (retries, fairness) = (retries.unwrap_or_default(), number(contention.jain_fairness));
    let mut facts = vec![
        (
            "rate",
            format!("{} offered, {} granted", per_second(run.offered_per_s), per_second(run.achieved_per_s)),
        ),
        ("contention", format!("{met}{retries}fairness {fairness} (1 is fair)")),
    ];
    facts.extend(run.trace_account().map(|account| ("trace", account)));
    facts.extend(run.program.clone().map(|program| ("program", program)));
    facts.extend(
        run.round_trip_us.map(|us| ("round trip", format!("{} ms, the measured median", ms(Some(us))))),
    );
    facts.extend(against_perfect_queue(run).map(|text| ("perfect queue", text)));
    facts.extend(run.leases_lost.as_ref().map(|Count { count, of, .. }| {
        (
            "leases lost",
            format!("{} of {} ended before their release, warm-up included", whole(*count), whole(*of)),
        )
    }));
    if let Some(Count { count, of, rate, .. }) = run.renewed_count() {
        let slack = renewals.slack_us.min.map(|us| format!("; the closest had {} ms left", ms(Some(us))));
        let (count, of, grace) = (whole(count), whole(of), whole(renewals.grace));
        let slack = slack.unwrap_or_default();
        facts.push((
            "renewals",
            format!("{count} of {of} succeeded ({}), {grace} by grace locks{slack}", percent(rate)),
        ));
    }
    let burst = renewals.peak_per_100ms.map(|peak| format!("At most {} ended within 100 ms.", whole(peak)));
    let spread: Vec<String> = renewals.rate.map(|rate| rate.to_string()).into_iter().chain(burst).collect();
    facts.extend((!spread.is_empty()).then(|| ("spread of renewals", spread.join(" "))));
    if run.unconfirmed_releases > 0 {
        facts.push((
            "releases",
            format!(
                "no majority confirmed {} in time; those locks ended with their TTL",
                counted(run.unconfirmed_releases, "release")
            ),
        ));
    }
    facts.push((
        "processor time",
        format!(
            "{} s by the nodes, {} s by the servers, {}{} s by other processes; {} MiB of memory",
            decimal(usage.client_cpu_s),
            number(usage.server_cpu_s),
            usage.docker_cpu_s.map(|cpu_s| format!("{} s by Docker, ", decimal(cpu_s))).unwrap_or_default(),
            number(usage.other_cpu_s),
            decimal(usage.client_rss_mib)
        ),
    ));
    facts.extend(run.grant_cpu_us().map(|us| {
        ("busiest server", format!("{} ms of processor time per grant, at this rate", ms(Some(us))))
    }));
    let Environment { commit, dirty, compiler, profile, cpu, cores, kernel, server, .. } = &run.environment;
    let commit = commit.as_deref().map_or("unknown commit", |commit| commit.get(..12).unwrap_or(commit));
    let changes = if *dirty == Some(true) { " with changes" } else { "" };
    facts.push(("build", format!("{profile}, {commit}{changes}, {compiler}")));
    facts.push((
        "machine",
        format!(
            "{}, {}, {kernel}",
            cpu.as_deref().unwrap_or("unknown processor"),
            counted((*cores).into(), "core")
        ),
    ));
    if let Some(ServerInfo { version, image, settings }) = server {
        let image = image.as_ref().map(|image| format!(" in containers of {image}")).unwrap_or_default();
        let settings = settings.iter().map(|(name, value)| format!(", {name}={value:?}"));
        facts.push(("servers", version.clone() + &image + &settings.collect::<String>()));
    }
    if run.auto_create {
        facts.push((
            "auto_create",
            "on, unlike the default, so servers that lose all data get a new set without a person".to_owned(),
        ));
    }
    if !run.prefix.is_empty() {
        let namespace = run.namespace.as_ref().map(|namespace| format!(", in the namespace {namespace}"));
        facts.push((
            "names on the servers",
            format!("begin with {}{}", run.prefix, namespace.unwrap_or_default()),
        ));
    }
    facts
}

/// Splits p99 into what the load causes, and what the lock adds.
fn against_perfect_queue(run: &Run) -> Option<String> {
    let (limit_us, p99_us) = (run.latency_us.perfect_queue.as_ref()?.p99?, run.acquire_us(0.99)?);
    let cause = match run.round_trip_us {
        Some(_) => "the load and one round trip for each hand-over cause",
        None => "the load alone causes",
    };
    Some(if limit_us > 0.0 {
        format!(
            "{cause} a p99 of {} ms; this run's is {:.2} times that",
            ms(Some(limit_us)),
            p99_us / limit_us
        )
    } else {
        "99 % of these acquisitions would not wait, so the load adds nothing to p99".to_owned()
    })
}
