//! What goes on while an operator acts: a holder keeps a lease with the longest TTL, a rival with the old configuration keeps
//! asking for it, and a daily job has already run.

use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use leasehold::{Client, EndpointState, Lease};
use leasehold_splits::history::{History, now_ns};
use leasehold_test_servers::isolated;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

/// The leases, if they show no harm. Otherwise the harm, followed by all that the operator has read.
pub(crate) type Verdict = Result<History, String>;

/// The longest TTL of each set that a scene begins with, and the option for it.
const TTL: Duration = Duration::from_secs(10);
pub(crate) const NEW: &str = "members new --max-ttl 10";
/// The same for production. The scene's clients then create no set.
pub(crate) const CREATE: &str = "members create --max-ttl 10";

const NAME: &str = "account";
const JOB: &str = "run report --min-interval 24h --on-unknown run --wait 90s -- echo ran";
/// A job that may start again one interval after the last quarantine of a recipe.
const DUE_JOB: &str = "run payout --min-interval 20s --wait 90s -- echo ran";
const DUE_AFTER: Duration = Duration::from_secs(22);
/// Longer than two full quarantines.
const PATIENCE: Duration = Duration::from_secs(90);
/// How often a holder looks at its lease.
const LOOK_EVERY: Duration = Duration::from_millis(25);
pub(crate) const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

pub(crate) struct Scene {
    runtime: Runtime,
    /// The endpoints of the holder and the rival.
    pub(crate) urls: String,
    auto_create: bool,
    /// What commands have printed, and the sections of the manual that were read.
    read: String,
    history: Arc<Mutex<History>>,
    is_over: watch::Sender<bool>,
    callers: Vec<JoinHandle<()>>,
}

impl Scene {
    /// Makes a set with this command, and puts it to use.
    pub(crate) fn begin(urls: &str, declaration: &str) -> Self {
        Self::begin_with_clients(urls, declaration).0
    }

    /// The same, and waits until both clients have reached every endpoint. Names that change before then reach a client one by one.
    pub(crate) fn begin_connected(urls: &str, declaration: &str) -> Self {
        let (scene, clients) = Self::begin_with_clients(urls, declaration);
        let begun = Instant::now();
        while clients.iter().flat_map(Client::endpoints).any(|one| one.state != EndpointState::Ready) {
            assert!(begun.elapsed() < PATIENCE, "the clients do not connect");
            std::thread::sleep(LOOK_EVERY);
        }
        scene
    }

    fn begin_with_clients(urls: &str, declaration: &str) -> (Self, [Client; 2]) {
        let (is_made, told) = leasehold(declaration, urls);
        assert!(is_made, "{told}");
        assert!(runs_job(urls), "the job's first start");
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let (urls, read, is_over) = (urls.to_owned(), String::new(), watch::Sender::new(false));
        let (auto_create, history) = (!declaration.starts_with(CREATE), Arc::default());
        let mut scene = Self { runtime, urls, auto_create, read, history, is_over, callers: Vec::new() };

        let holder = scene.connect(&scene.urls);
        let lease = scene.runtime.block_on(holder.lease(NAME).ttl(TTL).wait(PATIENCE).acquire()).unwrap();
        let holding = hold(0, lease, Arc::clone(&scene.history), scene.is_over.subscribe());
        scene.callers.push(scene.runtime.spawn(holding));
        let rival = scene.connect(&scene.urls);
        scene.keep_asking(&rival);
        (scene, [holder, rival])
    }

    /// Runs `leasehold` with these endpoints, whatever comes of it. Returns its output.
    pub(crate) fn ask(&mut self, words: &str, urls: &str) -> String {
        let (_, told) = leasehold(words, urls);
        self.read += &format!("$ leasehold {words}\n{told}");
        told
    }

    /// Runs the command that `told` advises, which begins with these words. The shell has no settings. Returns its output.
    pub(crate) fn paste(&mut self, told: &str, words: &str) -> String {
        let is_it = |part: &&str| part.strip_prefix("leasehold ").unwrap_or(part).starts_with(words);
        let command = told.split('`').skip(1).step_by(2).find(is_it);
        self.shell(command.unwrap_or_else(|| panic!("no `{words}` is advised: {told}")), &[])
    }

    /// Runs the last block of commands in a section of the manual. `ports` stand in for its 7001, 7002 and so on.
    pub(crate) fn follow(
        &mut self,
        page: &str,
        heading: &str,
        ports: &[u16],
        variables: &[(&str, &str)],
    ) -> String {
        let block = |number: u32| {
            let mut script = Command::new(Path::new(ROOT).join("scripts/doc-commands"));
            script.current_dir(ROOT).args([page, heading, &number.to_string(), &number.to_string()]);
            Some(String::from_utf8(script.output().unwrap().stdout).unwrap())
                .filter(|block| !block.is_empty())
        };
        let script =
            (1..).map_while(block).last().unwrap_or_else(|| panic!("{page} has no commands under {heading}"));
        // In two passes, because a real port may contain the digits of the manual's.
        let script = script.replace(":700", ":PORT").replace(" 700", " PORT");
        let script = (1..)
            .zip(ports)
            .fold(script, |script, (at, port)| script.replace(&format!("PORT{at}"), &port.to_string()));
        let urls = self.urls.clone();
        self.shell(&script, &[&[("LEASEHOLD_ENDPOINTS", &*urls)], variables].concat())
    }

    /// Reads the text of a section of the manual, so that its warnings count.
    pub(crate) fn read(&mut self, page: &str, heading: &str) {
        let text = std::fs::read_to_string(Path::new(ROOT).join(page)).unwrap();
        let (_, rest) = text.split_once(&format!("\n{heading}\n")).unwrap();
        self.read += rest.split("\n#").next().unwrap();
    }

    /// Runs commands that must succeed. Returns their output.
    pub(crate) fn shell(&mut self, script: &str, variables: &[(&str, &str)]) -> String {
        let folder = Path::new(env!("CARGO_BIN_EXE_leasehold")).parent().unwrap();
        let path = format!("{}:{}", folder.display(), std::env::var("PATH").unwrap());
        let mut shell = isolated("sh");
        shell.args(["-euc", script]).current_dir(ROOT).env("PATH", path).envs(variables.iter().copied());
        let (has_succeeded, told) = finish(shell);
        self.read += &format!("$ {script}\n{told}");
        assert!(has_succeeded, "{}", self.read);
        told
    }

    /// Adds a rival with these endpoints, which begins to ask after `event`. It connects before, because on a busy machine that
    /// can outlast the holder's lease.
    pub(crate) fn ask_after(&mut self, urls: &str, event: impl FnOnce()) {
        let rival = self.connect(urls);
        drop(self.runtime.block_on(rival.lease("probe").wait(PATIENCE).acquire()).unwrap());
        assert!(self.is_held(), "the holder has lost its lease too early");
        event();
        self.keep_asking(&rival);
    }

    /// Whether the holder still has the lease that it began with.
    pub(crate) fn is_held(&self) -> bool {
        !self.callers[0].is_finished()
    }

    /// Follows a recipe after which the servers must remember every job, and ends the scene. The recipe returns the endpoints.
    pub(crate) fn keeping_jobs(mut self, recipe: impl FnOnce(&mut Self) -> String) -> Verdict {
        assert_eq!(leasehold(DUE_JOB, &self.urls), (true, "ran\n".to_owned()));
        let urls = recipe(&mut self);
        assert!(leasehold("run warm-up --wait 90s -- true", &urls).0);
        let due = Instant::now() + DUE_AFTER;
        if runs_job(&urls) {
            return Err(format!("the job ran twice\n{}", self.read));
        }
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        let calls = [(); 2].map(|()| leasehold(DUE_JOB, &urls));
        if calls != [(true, "ran\n".to_owned()), (false, String::new())] {
            return Err(format!("the due job did not run once: {calls:?}\n{}", self.read));
        }
        self.end(&urls)
    }

    /// Like [`end`](Self::end), but no warning excuses a second run of the job.
    pub(crate) fn end_without_repeat(self, urls: &str) -> Verdict {
        if runs_job(urls) { Err(format!("the job ran twice\n{}", self.read)) } else { self.end(urls) }
    }

    /// Demands grants for a client with these endpoints, and judges all leases and the job.
    pub(crate) fn end(mut self, urls: &str) -> Verdict {
        let outcome = self.judge(urls);
        outcome.map_err(|harm| format!("{harm}\n{}", self.read))
    }

    fn judge(&mut self, urls: &str) -> Verdict {
        let newcomer = self.connect(urls);
        self.keep_asking(&newcomer);
        let take = async |name| newcomer.lease(name).wait(PATIENCE).acquire().await;
        let no_grant = |error| format!("grants do not resume: {error}");
        // The holder goes on meanwhile, if it still can.
        drop(self.runtime.block_on(take("probe")).map_err(no_grant)?);
        let has_repeated = runs_job(urls);
        if let Ok(lease) = self.runtime.block_on(newcomer.lease(NAME).try_acquire()) {
            self.record(lease);
        }

        self.is_over.send_replace(true);
        for caller in std::mem::take(&mut self.callers) {
            self.runtime.block_on(caller).unwrap();
        }
        self.record(self.runtime.block_on(take(NAME)).map_err(no_grant)?);
        let history = std::mem::take(&mut *self.history.lock().unwrap());
        history.judge().map_err(|violation| violation.0)?;
        // This job runs where the default skips it.
        if has_repeated && !self.read.contains("may be skipped") {
            return Err("the job ran twice, and nothing had said that its start might be unknown".to_owned());
        }
        Ok(history)
    }

    fn connect(&self, urls: &str) -> Client {
        let _runtime = self.runtime.enter();
        let builder = Client::builder().endpoints(urls.split(',')).max_ttl(TTL).auto_create(self.auto_create);
        // Dozens of servers share the machine.
        builder
            .request_timeout(Duration::from_secs(2))
            .connect_timeout(Duration::from_secs(5))
            .connect_lazy()
            .unwrap()
    }

    /// Lets a client ask for the name until the scene is over. It releases each lease at once.
    fn keep_asking(&mut self, client: &Client) {
        let (client, number) = (client.clone(), self.callers.len());
        let (history, is_over) = (Arc::clone(&self.history), self.is_over.subscribe());
        self.callers.push(self.runtime.spawn(async move {
            while !*is_over.borrow() {
                if let Ok(lease) = client.lease(NAME).wait(Duration::from_secs(1)).acquire().await {
                    hold(number, lease, Arc::clone(&history), watch::channel(true).1).await;
                }
                sleep(4 * LOOK_EVERY).await;
            }
        }));
    }

    fn record(&self, lease: Lease) {
        self.runtime.block_on(hold(usize::MAX, lease, Arc::clone(&self.history), watch::channel(true).1));
    }
}

/// Holds a lease until it is lost or `is_over`, and records from when until when it was seen to be valid.
async fn hold(client: usize, lease: Lease, history: Arc<Mutex<History>>, is_over: watch::Receiver<bool>) {
    let (from, mut until) = (now_ns(), None);
    loop {
        // The clock comes first: a lease that is valid afterwards was valid then.
        let now = now_ns();
        if !lease.is_valid() {
            break;
        }
        until = Some(now);
        if *is_over.borrow() {
            break;
        }
        sleep(LOOK_EVERY).await;
    }
    if let Some(until) = until {
        let end = if lease.is_valid() { "kept" } else { "lost" };
        let report = format!("{NAME} {} {from} {from} {until} {end} 0", lease.fencing_token());
        history.lock().unwrap().add(client, &report).unwrap();
    }
    // A loss is recorded already.
    let _ = lease.release().await;
}

fn runs_job(urls: &str) -> bool {
    let output = command(JOB, urls).output().unwrap();
    let has_run = output.stdout == b"ran\n";
    assert_eq!(output.status.code(), Some(if has_run { 0 } else { 121 }), "{output:?}");
    has_run
}

/// `leasehold` with these words and endpoints.
pub(crate) fn command(words: &str, urls: &str) -> Command {
    let mut command = isolated(env!("CARGO_BIN_EXE_leasehold"));
    command.args(words.split(' ')).env("LEASEHOLD_ENDPOINTS", urls);
    command
}

fn leasehold(words: &str, urls: &str) -> (bool, String) {
    finish(command(words, urls))
}

fn finish(mut command: Command) -> (bool, String) {
    let output = command.output().unwrap();
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}
