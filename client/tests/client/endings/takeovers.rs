//! Tests that three processes with `Election::lead` never overlap, through an overrun, a stop and a `kill -9`.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{self, Child, Command, Stdio};
use std::time::Duration;
use std::{env, future};

use leasehold::{AcquireError, Client, LeaseHandle};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use crate::common;

const TTL: Duration = Duration::from_secs(6);
const STEP_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a call goes on after its step was cut off. At least 30 % of the TTL is left then.
const IN_FLIGHT: Duration = Duration::from_millis(200);

/// A line of the journal, to which all instances append.
#[derive(Clone, Debug)]
struct Event {
    process_id: u32,
    token: u64,
    what: String,
}

fn write(folder: &Path, lease: &LeaseHandle, what: &str) {
    let mut journal = OpenOptions::new().create(true).append(true).open(folder.join("journal")).unwrap();
    journal.write_all(format!("{} {} {what}\n", process::id(), lease.fencing_token()).as_bytes()).unwrap();
}

fn read(folder: &Path) -> Vec<Event> {
    let event = |line: &str| {
        let [process_id, token, what] = line.split(' ').collect::<Vec<_>>().try_into().ok()?;
        Some(Event {
            process_id: process_id.parse().ok()?,
            token: token.parse().ok()?,
            what: what.to_owned(),
        })
    };
    fs::read_to_string(folder.join("journal")).unwrap_or_default().lines().filter_map(event).collect()
}

/// Hangs if it finds the file `hang`, and takes another lease while the file `wait` does not exist.
async fn step(locks: Client, folder: PathBuf, lease: LeaseHandle) -> Result<(), AcquireError> {
    write(&folder, &lease, "begins");
    if fs::remove_file(folder.join("hang")).is_ok() {
        tokio::spawn(async move {
            sleep(STEP_TIMEOUT + IN_FLIGHT).await;
            write(&folder, &lease, "lands");
        });
        return future::pending().await;
    }
    if folder.join("wait").exists() {
        write(&folder, &lease, "waits");
        common::eventually("the test lets the step go on", || !folder.join("wait").exists()).await;
    }
    let _row = locks.lease(format!("row:{}", process::id())).acquire().await?;
    write(&folder, &lease, "ends");
    Ok(())
}

/// An instance.
#[tokio::test]
async fn child() {
    let (Ok(urls), Some(folder)) = (env::var("TAKEOVER_URLS"), env::var_os("TAKEOVER_FOLDER")) else {
        return;
    };
    let builder = Client::builder().endpoints(urls.split(',')).ttl(TTL).connect_timeout(TTL);
    let locks = common::connect(builder.request_timeout(common::REQUEST_TIMEOUT)).await;
    let mut stop = signal(SignalKind::terminate()).unwrap();
    let (shared, journal) = (locks.clone(), PathBuf::from(&folder));
    let step = move |lease| step(shared.clone(), journal.clone(), lease);
    let leader = locks.elect("relay").lead(step, Duration::from_millis(20), Some(STEP_TIMEOUT)).unwrap();
    stop.recv().await;
    tokio::join!(leader.stop(), async { fs::remove_file(Path::new(&folder).join("wait")).unwrap() });
    assert_eq!(locks.shutdown(TTL).await, [""; 0]);
}

struct Instance(Child);

impl Drop for Instance {
    fn drop(&mut self) {
        drop((self.0.kill(), self.0.wait()));
    }
}

/// Waits for the first such event of a term later than this token.
async fn next(folder: &Path, token: u64, what: &str) -> Event {
    let find = || read(folder).into_iter().find(|event| event.token > token && event.what == what);
    common::eventually(&format!("a step {what}"), || find().is_some()).await;
    find().unwrap()
}

#[tokio::test]
async fn three_instances_take_turns_through_an_overrun_a_stop_and_a_kill() {
    let (servers, folder) = (common::servers().await, tempfile::tempdir().unwrap());
    let folder = folder.path();
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--exact", "endings::takeovers::child"]).stdout(Stdio::null());
    command.env("TAKEOVER_URLS", servers.urls().join(",")).env("TAKEOVER_FOLDER", folder);
    let mut instances = [(); 3].map(|()| Instance(command.spawn().unwrap()));
    let ids = instances.each_ref().map(|instance| instance.0.id());
    let place = |event: &Event| ids.iter().position(|&id| id == event.process_id).unwrap();
    next(folder, 0, "ends").await;

    fs::write(folder.join("hang"), "").unwrap();
    let overrun = next(folder, 0, "lands").await;
    assert_ne!(next(folder, overrun.token, "ends").await.process_id, overrun.process_id);

    fs::write(folder.join("wait"), "").unwrap();
    let stopped = next(folder, overrun.token, "waits").await;
    let terminate = format!("kill -TERM {}", stopped.process_id);
    assert!(Command::new("sh").args(["-c", &terminate]).status().unwrap().success());
    let killed = next(folder, stopped.token, "ends").await;
    assert!(instances[place(&stopped)].0.wait().unwrap().success());

    instances[place(&killed)].0.kill().unwrap();
    let last = next(folder, killed.token, "ends").await;
    assert_eq!(place(&stopped) + place(&killed) + place(&last), 3, "each instance has led");

    let journal = read(folder);
    assert!(journal.is_sorted_by_key(|event| event.token), "{journal:?}");
    assert_eq!(journal.iter().rfind(|event| event.token == stopped.token).unwrap().what, "ends");
}
