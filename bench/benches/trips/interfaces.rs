//! The operations of each interface, as the steps of one session. `session.py` has Python's.

use std::fmt;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Stdio};
use std::time::Duration;

use leasehold::{AcquireError, Client, Lease, OnUnknown};
use leasehold_bench::contender::Failure;
use leasehold_test_servers::isolated;

const RUST: &[&str] = &[
    "first lease",
    "release",
    "acquire",
    "renew",
    "validate",
    "holder",
    "release again",
    "acquire names",
    "release names",
    "acquire a slot",
    "release the slot",
    "start a job",
    "end the job",
    "skip the job",
    "shutdown",
];
const PYTHON: &[&str] = &[
    "first lease",
    "release",
    "acquire",
    "holder",
    "release again",
    "acquire names",
    "release names",
    "acquire a slot",
    "release the slot",
    "start a job",
    "end the job",
    "skip the job",
    "shutdown",
];
/// Arguments. `NAME` is free, `HELD` is held, and `JOB` is a job that the first of its steps starts.
const COMMAND: &[&str] = &[
    "run NAME -- true",
    "run NAME --holders COUNT -- true",
    "run HELD --nonblock -- true",
    "run JOB --min-interval 1h --on-unknown run -- true",
    "run JOB --min-interval 1h -- true",
    "status HELD",
    "status JOB",
    "revoke HELD --reason bench",
    "status",
    "members show",
    "doctor",
];

/// A way to use leasehold, with the path of its program.
pub(crate) enum Interface {
    Rust,
    Python(PathBuf),
    Command(PathBuf),
}

/// What the steps of a session use.
pub(crate) struct Setup {
    pub(crate) urls: Vec<String>,
    /// A name that no other session has.
    pub(crate) name: String,
    /// How many names, and how many holders.
    pub(crate) count: u16,
}

/// The state between steps.
pub(crate) struct Session<'a> {
    interface: &'a Interface,
    setup: Setup,
    client: Option<Client>,
    lease: Option<Lease>,
    python: Option<(Child, BufReader<ChildStdout>)>,
}

impl Interface {
    pub(crate) const fn steps(&self) -> &'static [&'static str] {
        match self {
            Self::Rust => RUST,
            Self::Python(_) => PYTHON,
            Self::Command(_) => COMMAND,
        }
    }

    pub(crate) fn begin(&self, setup: Setup) -> Result<Session<'_>, Failure> {
        let mut session = Session { interface: self, setup, client: None, lease: None, python: None };
        if let Self::Python(program) = self {
            let Setup { urls, name, count } = &session.setup;
            let mut python = isolated(program);
            python.args(["-c", include_str!("session.py"), name, &count.to_string()]).args(urls);
            let mut python = python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
            let output = BufReader::new(python.stdout.take().ok_or("no pipe from Python")?);
            session.python = Some((python, output));
            session.run_python("import")?;
        }
        Ok(session)
    }
}

impl fmt::Display for Interface {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Rust => "Rust",
            Self::Python(_) => "Python",
            Self::Command(_) => "leasehold",
        })
    }
}

impl Session<'_> {
    /// Does what a step needs, and what is not counted.
    pub(crate) async fn prepare(&mut self, step: &str) -> Result<(), Failure> {
        if step.contains("HELD") && self.lease.is_none() {
            // Its first renewal comes after the last step that needs it.
            let client =
                Client::builder().endpoints(&self.setup.urls).ttl(Duration::from_secs(30)).connect().await?;
            self.lease = Some(client.lease(format!("{}-held", self.setup.name)).acquire().await?);
            tokio::time::sleep(super::AFTERMATH).await;
        }
        Ok(())
    }

    pub(crate) async fn run(&mut self, step: &str) -> Result<(), Failure> {
        match self.interface {
            Interface::Rust => self.run_rust(step).await,
            Interface::Python(_) => self.run_python(step),
            Interface::Command(program) => {
                let Setup { urls, name, count } = &self.setup;
                let words = step.replace("NAME", name).replace("HELD", &format!("{name}-held"));
                let words = words.replace("JOB", &format!("{name}-job")).replace("COUNT", &count.to_string());
                let output = isolated(program)
                    .args(words.split(' '))
                    .env("LEASEHOLD_ENDPOINTS", urls.join(","))
                    .output()?;
                let is_expected = match output.status.code() {
                    Some(121) => step.contains("--min-interval") && !step.contains("--on-unknown"),
                    Some(122) => step.contains("--nonblock"),
                    // It has found the server that hangs.
                    Some(1) => step == "doctor",
                    status => status == Some(0),
                };
                if is_expected { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into()) }
            }
        }
    }

    async fn run_rust(&mut self, step: &str) -> Result<(), Failure> {
        let Setup { urls, name, count } = &self.setup;
        let client = match &self.client {
            Some(client) => client,
            None => self.client.insert(Client::builder().endpoints(urls).connect().await?),
        };
        let (request, lease) = (client.lease(name), self.lease.as_ref().ok_or("no lease is held"));
        let job = request.clone().min_interval(Duration::from_secs(3_600)).on_unknown(OnUnknown::Run);
        match step {
            "first lease" | "acquire" => self.lease = Some(request.acquire().await?),
            "acquire names" => {
                let request =
                    (1..*count).fold(request, |request, number| request.and(format!("{name}-{number}")));
                self.lease = Some(request.acquire().await?);
            }
            "acquire a slot" => self.lease = Some(request.holders(*count).acquire().await?),
            "start a job" => self.lease = Some(job.acquire().await?),
            "skip the job" if matches!(job.acquire().await, Err(AcquireError::AlreadyStarted { .. })) => {}
            "skip the job" => return Err("it was not skipped".into()),
            "renew" => drop(lease?.renew().await?),
            "validate" => lease?.validate().await?,
            "holder" => drop(client.holder(name).await?),
            "shutdown" => drop(client.shutdown(Duration::from_secs(5)).await),
            _ => self.lease.take().ok_or("no lease is held")?.release().await?,
        }
        Ok(())
    }

    fn run_python(&mut self, step: &str) -> Result<(), Failure> {
        let (python, output) = self.python.as_mut().ok_or("Python does not run")?;
        writeln!(python.stdin.as_ref().ok_or("no pipe to Python")?, "{step}")?;
        match output.read_line(&mut String::new())? {
            0 => Err(format!("Python has ended: {}", python.wait()?).into()),
            _ => Ok(()),
        }
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        // Waiting closes its input, which ends it.
        self.python.iter_mut().for_each(|(python, _)| drop(python.wait()));
    }
}
