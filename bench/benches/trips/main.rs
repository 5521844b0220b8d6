//! Counts the round trips and the server commands of each operation of the Rust client, the Python package and the command.
//!
//! An operation runs over fast links and over slow ones. The difference, divided by the slow links' delay, is its round trips.
//!
//! ```console
//! $ cargo bench -p leasehold-bench --bench trips -- --leasehold target/release/leasehold --python target/python/venv/bin/python
//! ```

mod interfaces;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Parser;
use comfy_table::{CellAlignment, Table, presets};
use leasehold_bench::contender::Failure;
use leasehold_bench::fixture::Fixture;
use leasehold_bench::output;
use leasehold_test_servers::{Delay, LinkDirection, LinkFault, Proxy, Server};
use serde::Serialize;

use self::interfaces::{Interface, Setup};

/// How much longer the slow links make a round trip.
const ROUND_TRIP: Duration = Duration::from_millis(60);
/// How long after an operation its commands may still arrive: the lock on the third server, and writes that nobody awaits.
const AFTERMATH: Duration = Duration::from_millis(150);
/// Other programs' keys.
const FILL: &str = "if redis.call('DBSIZE') < 100000 then
        for n = 1, 100000 do redis.call('SET', 'shop:' .. n, n) end
    end";
/// How many locks of other holders a large server has.
const OTHER_LOCKS: usize = 1_000;

/// Counts the round trips and server commands of each operation.
#[derive(Debug, Parser)]
struct Options {
    /// The command `leasehold`.
    #[arg(long, value_name = "FILE")]
    leasehold: PathBuf,
    /// A Python that has the package. Without it, the table has no rows for Python.
    #[arg(long, value_name = "FILE")]
    python: Option<PathBuf>,
    /// Turns over each kind of link. The fastest counts.
    #[arg(long, default_value_t = 3, value_name = "COUNT")]
    repeats: u32,
    /// Folder for the table and the JSON. Default: `results/bench-<utc>` in the workspace.
    #[arg(long, value_name = "FOLDER")]
    out: Option<PathBuf>,
    /// What cargo says to every bench.
    #[arg(long, hide = true)]
    bench: bool,
}

/// What an operation costs in one case.
#[derive(Clone, Copy, Serialize)]
struct Cost {
    round_trips: f64,
    /// On all servers that answer, with those inside functions.
    commands: u64,
    /// Over the fast links.
    took_ms: f64,
}

#[derive(Serialize)]
struct Row {
    operation: String,
    /// Small and large on a healthy set, and then the same while one server hangs.
    costs: Vec<Cost>,
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let options = Options::parse();
    let (mut rows, mut heading) = (Vec::<Row>::new(), None);
    for (hangs, is_large) in [(false, false), (false, true), (true, false), (true, true)] {
        let fixture = Fixture::open().await?;
        let costs = measure(&options, &fixture, hangs, is_large).await?;
        for (place, (operation, cost)) in costs.into_iter().enumerate() {
            match rows.get_mut(place) {
                Some(row) => row.costs.push(cost),
                None => rows.push(Row { operation, costs: vec![cost] }),
            }
        }
        heading.get_or_insert((fixture.started, fixture.machine));
    }
    let (started, machine) = heading.ok_or("no case was measured")?;
    let text = format!("{started}: {machine}\n{LEGEND}\n\n{}\n", table(&rows));
    output::write(
        &output::folder(options.out.as_deref(), "bench", &started),
        "trips.txt",
        "trips.json",
        &text,
        &rows,
    )
}

const LEGEND: &str = "Each cell has round trips / commands on all servers. Opening a connection takes one more round trip, for TCP.
Small: empty servers, 3 names or holders. Large: 100,000 other keys, 1,000 locks, and 100 names or holders.
The last column is how much longer the small case takes while one of the three servers hangs.";

/// Makes a server large. The locks expire, so this runs before each turn.
fn fill(server: &Server) -> Result<(), Failure> {
    server.command(&["EVAL", FILL, "0"])?;
    let look = server.ask("FCALL lh_join 0 lh@0 look")?;
    let voter = look.split(", ").nth(2).ok_or("unexpected reply to lh_join")?;
    // `h` restores or extends a lock. Each reply is 1 for a grant, and the token.
    let restores = Vec::from_iter((0..OTHER_LOCKS).map(|n| format!("h other{n} {n:032x} 7 0 30000")));
    let reply = server.ask(&format!("FCALL lh_run 0 lh@0 {voter} {}", restores.join(" ")))?;
    if reply.matches(", 1, 7").count() == OTHER_LOCKS {
        Ok(())
    } else {
        Err(format!("a server has not granted the other locks: {reply:.200}").into())
    }
}

async fn measure(
    options: &Options,
    fixture: &Fixture,
    hangs: bool,
    is_large: bool,
) -> Result<Vec<(String, Cost)>, Failure> {
    let servers = fixture.servers.servers();
    let links = servers.iter().map(|server| Proxy::start(server.port())).collect::<Result<Vec<_>, _>>()?;
    let urls = Vec::from_iter(links.iter().map(Proxy::url));
    let answering = &servers[usize::from(hangs)..];
    if hangs {
        servers[0].pause()?;
    }
    let mut interfaces = vec![Interface::Rust];
    interfaces
        .extend(options.python.as_deref().map(|python| Interface::Python(output::in_workspace(python))));
    interfaces.push(Interface::Command(output::in_workspace(&options.leasehold)));
    let (mut costs, mut turn) = (Vec::new(), 0);
    for interface in &interfaces {
        // For each kind of link and each step, the least time and the fewest commands.
        let mut least = [(); 2].map(|()| vec![(Duration::MAX, u64::MAX); interface.steps().len()]);
        for _ in 0..options.repeats {
            for (delay, least) in [Duration::ZERO, ROUND_TRIP / 2].into_iter().zip(&mut least) {
                for link in &links {
                    link.end_all();
                    link.begin(LinkDirection::Both, LinkFault::Latency(Delay::Constant(delay)));
                }
                for server in answering.iter().filter(|_| is_large) {
                    fill(server)?;
                }
                turn += 1;
                let setup = Setup {
                    urls: urls.clone(),
                    name: format!("turn{turn}"),
                    count: if is_large { 100 } else { 3 },
                };
                let mut session = interface.begin(setup)?;
                for (step, least) in interface.steps().iter().zip(least) {
                    session.prepare(step).await?;
                    let (before, begun) = (commands(answering)?, Instant::now());
                    session.run(step).await.map_err(|error| format!("{interface}: {step}: {error}"))?;
                    let took = begun.elapsed();
                    tokio::time::sleep(AFTERMATH).await;
                    // Each server has also counted the first question.
                    *least = (
                        least.0.min(took),
                        least.1.min(commands(answering)? - before - answering.len() as u64),
                    );
                }
            }
        }
        let [fast, slow] = least;
        for (step, ((fast, commands), (slow, _))) in interface.steps().iter().zip(fast.into_iter().zip(slow))
        {
            let round_trips = slow.saturating_sub(fast).div_duration_f64(ROUND_TRIP);
            costs.push((
                format!("{interface}: {step}"),
                Cost { round_trips, commands, took_ms: fast.as_secs_f64() * 1e3 },
            ));
        }
    }
    Ok(costs)
}

fn commands(servers: &[Server]) -> Result<u64, Failure> {
    let of_one = |server: &Server| -> Result<u64, Failure> {
        let info = server.ask("INFO stats")?;
        let count = info.lines().find_map(|line| line.strip_prefix("total_commands_processed:"));
        Ok(count.ok_or("INFO does not count commands")?.trim().parse()?)
    };
    servers.iter().map(of_one).sum()
}

fn table(rows: &[Row]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::ASCII_MARKDOWN).set_header([
        "",
        "small",
        "large",
        "small, one hangs",
        "large, one hangs",
        "delay",
    ]);
    for Row { operation, costs } in rows {
        let cells = costs.iter().map(|cost| format!("{:.0} / {}", cost.round_trips, cost.commands));
        let delay = format!("{:.1} s", (costs[2].took_ms - costs[0].took_ms).max(0.0) / 1e3);
        table.add_row([operation.clone()].into_iter().chain(cells).chain([delay]));
    }
    table.column_iter_mut().skip(1).for_each(|column| column.set_cell_alignment(CellAlignment::Right));
    table
}
