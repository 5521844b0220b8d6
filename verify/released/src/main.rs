//! Released versions beside this one. Each has a folder here, called like its commit.
//!
//! * `data/`: what that version wrote, unless an earlier one wrote the same formats. Nobody edits it, and tests open it.
//!
//! The last release has three more folders. They change only by an upgrade step of the changelog.
//!
//! * `programs/`: programs as users wrote them, outside of the workspace. `scripts/released` runs them with today's crates.
//!   It takes that release's examples from git history. Their upgrade steps go into `programs/examples.patch`: copy the folder
//!   `examples` to `released`, edit `examples`, and append the output of `diff -ru released examples`.
//! * `python/`: the same for the Python package. `scripts/python` runs them.
//! * `interfaces/`: names that users wrote into scripts, dashboards and alerts.
//!
//! `leasehold-released rollout OLD NEW` replaces running instances of one version by those of another, and back again. `leasehold-released write
//! OLD DIR` writes the data of a version, and `write-failovers OLD DIR` its sets for failovers. OLD and NEW are folders with built programs: `scripts/released` builds them.

use std::error::Error;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, ExitCode, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

use leasehold::internal::admin;
use leasehold::{Client, LeaseName};
use leasehold_proto::server::library::LIBRARY;
use leasehold_released::{CLUSTER, SENTINEL, start_set};
use leasehold_test_servers::{
    Data, Discovery, Fsync, Persistence, PostgresServer, RedisServers, Server, ServerOptions,
};

type Outcome = Result<(), Box<dyn Error>>;

/// The access control list that old instances were set up with.
const RULES: &str = include_str!("../20041aed/data/leasehold.acl");

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let outcome = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["rollout", old, new] => [Memory::Kept, Memory::Evicted]
            .into_iter()
            .try_for_each(|memory| rollout(Path::new(old), Path::new(new), memory))
            .and_then(|()| spread(Path::new(old), Path::new(new))),
        ["write", old, to] => write(Path::new(old), Path::new(to)),
        ["write-failovers", old, to] => write_failovers(Path::new(old), Path::new(to)),
        _ => Err("rollout OLD NEW, write OLD DIR, or write-failovers OLD DIR".into()),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("FAILED: {error}");
            ExitCode::FAILURE
        }
    }
}

/// A running instance. Dropping it kills it.
struct Instance {
    process: Child,
    output: BufReader<ChildStdout>,
    name: String,
}

impl Instance {
    fn start(programs: &Path, name: &str, urls: &[String], database: &str) -> Result<Self, Box<dyn Error>> {
        let mut command = Command::new(programs.join("instance"));
        command.args([database, name]).env("LEASEHOLD_ENDPOINTS", urls.join(","));
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = process.stdout.take().ok_or("no output")?;
        Ok(Self { process, output: BufReader::new(output), name: name.to_owned() })
    }

    /// Waits until it has done so much more work.
    fn work(&mut self, pieces: usize) -> Outcome {
        for _ in 0..pieces {
            if self.output.read_line(&mut String::new())? == 0 {
                return Err(format!("{} ended", self.name).into());
            }
        }
        Ok(())
    }

    /// Lets it end in order.
    fn end(mut self) -> Outcome {
        drop(self.process.stdin.take());
        std::io::copy(&mut self.output, &mut std::io::sink())?;
        let status = self.process.wait()?;
        if status.success() { Ok(()) } else { Err(format!("{} ended with {status}", self.name).into()) }
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        // It has ended already where all went well.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// What the servers of a rollout do with their keys.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Memory {
    /// In each phase, one server after the other restarts.
    Kept,
    /// They are caches, on which the new library is loaded first. Whenever an instance has worked, all keys are gone.
    Evicted,
}

fn with_released_users() -> ServerOptions {
    let users = RULES.lines().filter_map(|line| line.strip_prefix("user leasehold"));
    users.fold(ServerOptions::default(), |all, user| all.setting("user", format!("leasehold{user} >word")))
}

/// Lets a version create the instances' tables, or check them.
fn run_task(programs: &Path, task: &str, urls: &[String], database: &str) -> Outcome {
    let mut command = Command::new(programs.join("instance"));
    let status = command.args([database, task]).env("LEASEHOLD_ENDPOINTS", urls.join(",")).status()?;
    if status.success() { Ok(()) } else { Err(format!("{task} failed").into()) }
}

fn check_rights(server: &Server) -> Outcome {
    let denied = server.command(&["ACL", "LOG"])?.to_string();
    if denied != "[]" {
        return Err(format!("the released access control list forbids something: {denied}").into());
    }
    Ok(())
}

/// Restarts a server without its data. Returns how long it took to vote again.
fn restart(server: &mut Server) -> Result<Duration, Box<dyn Error>> {
    check_rights(server)?;
    server.restart(Data::Discard)?;
    let begun = Instant::now();
    loop {
        match server.ask("FCALL lh_ready 0 lh@0") {
            Ok(reply) if reply == "ready" => return Ok(begun.elapsed()),
            reply if begun.elapsed() > Duration::from_secs(90) => {
                return Err(format!("a restarted server does not vote: {reply:?}").into());
            }
            _ => sleep(Duration::from_millis(20)),
        }
    }
}

fn rollout(old: &Path, new: &Path, memory: Memory) -> Outcome {
    let rules = with_released_users();
    let rules = if memory == Memory::Evicted { rules.cache() } else { rules };
    let (mut servers, database) = (RedisServers::start_with(rules)?, PostgresServer::start()?);
    let urls = servers.urls();
    let sql = |programs, task| run_task(programs, task, &urls, &database.url());
    let caches = if memory == Memory::Evicted { 3 } else { 0 };
    for server in &servers.servers()[..caches] {
        server.command(&["FUNCTION", "LOAD", LIBRARY])?;
    }
    sql(old, "create")?;
    let mut running = Vec::new();
    // Two run at any time; each is replaced while the other works.
    let versions = [
        ("old", old),
        ("old", old),
        ("new", new),
        ("new", new),
        ("new", new),
        ("old", old),
        ("old", old),
        ("new", new),
    ];
    for (place, (version, programs)) in versions.into_iter().enumerate() {
        running.push(Instance::start(programs, &format!("{version}-{place}"), &urls, &database.url())?);
        for instance in &mut running {
            instance.work(50)?;
            servers.servers()[..caches].iter().try_for_each(|server| server.ask("FLUSHALL").map(drop))?;
        }
        if running.len() > 2 {
            running.remove(0).end()?;
        }
        for index in caches..3 {
            let pause = restart(servers.server(index))?;
            let names = Vec::from_iter(running.iter().map(|instance| instance.name.as_str()));
            println!("beside {}, server {index} voted {pause:.1?} after its restart", names.join(" and "));
        }
    }
    running.into_iter().try_for_each(Instance::end)?;
    servers.servers().iter().try_for_each(check_rights)?;
    sql(new, "check")?;
    sql(old, "check")?;
    println!(
        "PASSED (keys: {memory:?}): old and new instances replaced each other; nobody paid twice, no lease had two holders"
    );
    Ok(())
}

/// Spreads the old version's set in a cluster, and goes back to one set. Both versions work side by side each time.
fn spread(old: &Path, new: &Path) -> Outcome {
    let cluster = start_set(Discovery::Cluster { sets: 2, spares: 0 }, &with_released_users())?;
    let database = PostgresServer::start()?;
    let (builder, runtime) = (Client::builder().endpoints(&cluster.urls), tokio::runtime::Runtime::new()?);
    run_task(old, "create", &cluster.urls, &database.url())?;
    for sets in [2, 1] {
        runtime.block_on(admin::Operator::LOG.spread(&builder, sets))?;
        runtime.block_on(async {
            builder.clone().connect().await?.wait_until_ready(Duration::from_secs(60)).await
        })?;
        let start = |programs, name| {
            Instance::start(programs, &format!("{name}-on-{sets}"), &cluster.urls, &database.url())
        };
        let mut running = [start(new, "new")?, start(old, "old")?];
        running.iter_mut().try_for_each(|instance| instance.work(100))?;
        running.into_iter().try_for_each(Instance::end)?;
    }
    run_task(old, "check", &cluster.urls, &database.url())?;
    println!("PASSED (several sets): both versions used them, and then one set; nobody paid twice");
    Ok(())
}

/// Lets a program write to servers, and takes what it left when it was killed.
fn write_servers(mut writer: Command, kind: Discovery, to: &Path, library_file: &Path) -> Outcome {
    fs::create_dir_all(to)?;
    let persistence = Persistence::AppendOnly(Fsync::Always);
    let options =
        ServerOptions { persistence, ..ServerOptions::default() }.setting("aof-use-rdb-preamble", "no");
    let set = start_set(kind, &options)?;
    let servers = &set.nodes;
    let mut process = writer.stdout(Stdio::piped()).env("LEASEHOLD_ENDPOINTS", set.urls.join(",")).spawn()?;
    let mut lines = BufReader::new(process.stdout.take().ok_or("no output")?).lines();
    let line = lines.next().ok_or("it wrote nothing")??;
    assert_eq!(line, "stop two");
    servers[..2].iter().try_for_each(|server| server.pause())?;
    // Less than a quarter of the TTL of 3 s is left then.
    sleep(Duration::from_millis(2_400));
    servers[..2].iter().try_for_each(|server| server.resume())?;
    let mut written: Vec<String> = lines.collect::<Result<_, _>>()?;
    process.wait()?;
    for server in servers {
        // See `tests/servers.rs`.
        server.command(&[
            "SET",
            &leasehold_released::key(server, &format!("fence:{}", LeaseName::new("free")?.stripe()))?,
            "4102444800000000",
        ])?;
    }
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
    written.push(format!("at {}", now.as_millis()));
    fs::write(to.join("servers.txt"), written.join("\n") + "\n")?;
    let mut grace_locks = 0;
    for (index, server) in servers.iter().enumerate() {
        let mut files = Vec::new();
        for entry in fs::read_dir(server.dir().join("data/appendonlydir"))? {
            let path = entry?.path();
            files.extend(path.extension().is_some_and(|kind| kind == "aof").then_some(path));
        }
        files.sort();
        let parts: Vec<String> = files.iter().map(fs::read_to_string).collect::<Result<_, _>>()?;
        let text = parts.concat();
        let (library, data) = split_library(&text).ok_or("it has no function library")?;
        grace_locks += usize::from(data.contains(":grace:degraded"));
        fs::write(to.join(format!("server-{index}.aof")), data)?;
        fs::write(library_file, library)?;
    }
    if grace_locks < 2 {
        return Err("a renewal came before the grace locks: delete the files, and write them again".into());
    }
    Ok(())
}

/// Lets a version write a set for failovers on each kind of servers.
fn write_failovers(old: &Path, to: &Path) -> Outcome {
    for (kind, folder) in [(Discovery::Addresses, "addresses"), (SENTINEL, "sentinel"), (CLUSTER, "cluster")]
    {
        write_servers(
            Command::new(old.join("write_failovers")),
            kind,
            &to.join(folder),
            &to.join("library.lua"),
        )?;
    }
    Ok(())
}

/// Lets a version write its data.
fn write(old: &Path, to: &Path) -> Outcome {
    let writer = |target: &str| {
        let mut command = Command::new(old.join("write_data"));
        command.arg(target);
        command
    };
    write_servers(writer("servers"), Discovery::Addresses, to, &to.join("library.lua"))?;

    let database = PostgresServer::start()?;
    let sqlite = format!("sqlite:{}", to.join("sqlite.db").display());
    for url in [database.url(), sqlite] {
        let steps =
            [until_abort(&mut writer(&url))?, until_abort(Command::new(old.join("write_steps")).arg(url))?];
        fs::write(to.join("steps.txt"), steps.concat())?;
    }
    let dump = Command::new("pg_dump").args(["--inserts", "--no-owner", &database.url()]).output()?;
    // What begins like this is for psql alone.
    let sql = String::from_utf8(dump.stdout)?
        .lines()
        .filter(|line| !line.starts_with('\\'))
        .collect::<Vec<_>>()
        .join("\n");
    fs::write(to.join("postgres.sql"), sql)?;
    Ok(())
}

/// Returns what a writer has printed. It aborts in the middle of its work, so an exit status means that it has failed.
fn until_abort(writer: &mut Command) -> Result<Vec<u8>, Box<dyn Error>> {
    let output = writer.stderr(Stdio::inherit()).output()?;
    if output.status.code().is_none() { Ok(output.stdout) } else { Err(format!("{writer:?} failed").into()) }
}

/// Takes the function library out of an append-only file, most of which it is. All servers have the same.
fn split_library(text: &str) -> Option<(&str, String)> {
    let (before, after) = text.split_once("*3\r\n$8\r\nFUNCTION\r\n$4\r\nLOAD\r\n$")?;
    let (len, after) = after.split_once("\r\n")?;
    let (library, after) = after.split_at_checked(len.parse().ok()?)?;
    Some((library, format!("{before}{}", after.strip_prefix("\r\n")?)))
}
