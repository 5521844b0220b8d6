//! An adapter's process and its three pipes.

use std::io;
use std::os::fd::OwnedFd;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::pipe::{Receiver, Sender};
use tokio::time::{Interval, MissedTickBehavior, interval, sleep};

use super::protocol::{Answer, Request, shown, take_line, without};

/// Silence is counted in ticks, not read from a clock: a paused node then has not been silent.
const TICK: Duration = Duration::from_millis(250);
/// How long the end of a line may follow an answer that looks complete.
const LINE_END_WITHIN: Duration = Duration::from_secs(5);
/// How long a program gets to end by itself.
const END_WITHIN: Duration = Duration::from_secs(2);
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// How much of standard error is kept, and how much of it is shown.
const WORDS_BYTES_MAX: usize = 16 * 1024;
const WORDS_LINES_MAX: usize = 12;
const READ_BYTES: usize = 8 * 1024;

/// A running adapter. Dropping it kills the process.
///
/// It stays in its worker's process group, so a pause or the end of the worker reaches it and its children too.
pub(super) struct AdapterProcess {
    child: Child,
    input: Option<Sender>,
    output: Receiver,
    errors: Option<Receiver>,
    /// Requests that the pipe has not taken yet. This is bounded, because each node limits its open requests.
    unsent: Vec<u8>,
    /// What was read from standard output, and is not yet a whole line.
    printed: Vec<u8>,
    /// The end of standard error.
    words: Vec<u8>,
    passwords: Vec<String>,
    ticks: Interval,
    silence: Duration,
    /// How long an answer that looks complete has lacked its line end.
    unended: Duration,
    /// Whether the program has exited, or has closed its output.
    has_ended: bool,
}

impl AdapterProcess {
    /// Starts a program. No message will contain these passwords.
    pub(super) fn start(mut command: Command, passwords: Vec<String>) -> io::Result<Self> {
        let ((their_input, input), (output, their_output)) = (io::pipe()?, io::pipe()?);
        let (errors, their_errors) = io::pipe()?;
        command.stdin(Stdio::from(their_input)).stdout(their_output).stderr(their_errors);
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Ok(Self {
            input: Some(Sender::from_owned_fd(OwnedFd::from(input))?),
            output: Receiver::from_owned_fd(OwnedFd::from(output))?,
            errors: Some(Receiver::from_owned_fd(OwnedFd::from(errors))?),
            child: command.spawn()?,
            unsent: Vec::new(),
            printed: Vec::new(),
            words: Vec::new(),
            passwords,
            ticks,
            silence: Duration::ZERO,
            unended: Duration::ZERO,
            has_ended: false,
        })
    }

    /// Queues a request. [`Self::next`] sends it.
    pub(super) fn send(&mut self, request: &Request) {
        self.unsent.extend(serde_json::json!(request).to_string().bytes().chain([b'\n']));
    }

    /// The next answer. If one is owed, the program may be silent for so long. Cancel safe.
    ///
    /// An error says what the program did, and must go through [`Self::blame`].
    pub(super) async fn next(&mut self, owed_within: Option<Duration>) -> Result<Answer, String> {
        loop {
            match take_line(&mut self.printed)? {
                Some(line) if line.trim_ascii().is_empty() => continue,
                Some(line) => {
                    (self.silence, self.unended) = (Duration::ZERO, Duration::ZERO);
                    return Answer::parse(&line);
                }
                None => self.printed.reserve(READ_BYTES),
            }
            self.words.drain(..self.words.len().saturating_sub(WORDS_BYTES_MAX));
            tokio::select! {
                Some(written) = write(&mut self.input, &self.unsent) => match written {
                    Ok(count) => drop(self.unsent.drain(..count)),
                    // What the program has printed, or how it ends, says more.
                    Err(_) => self.input = None,
                },
                read = self.output.read_buf(&mut self.printed) => if !matches!(read, Ok(1..)) {
                    return Err(self.how_it_ended());
                },
                Some(read) = read(&mut self.errors, &mut self.words) => if !matches!(read, Ok(1..)) {
                    self.errors = None;
                },
                _ = self.ticks.tick() => self.tick(owed_within)?,
            }
        }
    }

    fn tick(&mut self, owed_within: Option<Duration>) -> Result<(), String> {
        // Its children may keep the pipe open. What it printed last has had one tick to be read.
        if self.has_ended {
            return Err(self.how_it_ended());
        }
        self.has_ended = matches!(self.child.try_wait(), Ok(Some(_)));
        self.silence = owed_within.map_or(Duration::ZERO, |_| self.silence + TICK);
        let looks_complete = self.printed.trim_ascii_end().ends_with(b"}");
        self.unended = if looks_complete { self.unended + TICK } else { Duration::ZERO };
        match owed_within {
            Some(_) if self.unended > LINE_END_WITHIN => {
                let answer = String::from_utf8_lossy(&self.printed);
                Err(format!("printed an answer without a line end; end each with \\n: {answer}"))
            }
            Some(limit) if self.silence > limit => Err(format!(
                "has not answered for {:.0} s: it hangs, has lost a request, or does not flush its output",
                limit.as_secs_f64()
            )),
            _ => Ok(()),
        }
    }

    fn how_it_ended(&mut self) -> String {
        self.has_ended = true;
        match String::from_utf8_lossy(&self.printed).trim() {
            "" => "ended before the run did".to_owned(),
            rest => format!("ended in the middle of a line: {rest}"),
        }
    }

    /// A text of the program, fit to be shown.
    pub(super) fn shown(&self, text: &str) -> String {
        shown(text, &self.passwords)
    }

    /// Ends a program that has failed. Returns what it did, with its exit status and its last words.
    pub(super) async fn blame(mut self, deed: &str) -> String {
        // A program that still runs keeps its input, or its last words would be about that.
        let status = if self.has_ended { self.end().await } else { None };
        let mut rest = [0; WORDS_BYTES_MAX * 4];
        let count = self.errors.as_ref().and_then(|errors| rustix::io::read(errors, &mut rest).ok());
        self.words.extend(&rest[..count.unwrap_or(0)]);
        let words = without(&self.passwords, &String::from_utf8_lossy(&self.words));
        // If the beginning was dropped, the rest may begin with the end of a password.
        let longest =
            self.passwords.iter().map(String::len).max().filter(|_| self.words.len() >= WORDS_BYTES_MAX);
        let words: String = words.chars().skip(longest.unwrap_or(0)).collect();
        let lines: Vec<&str> = words.lines().filter(|line| !line.trim().is_empty()).collect();
        let mut message = self.shown(deed);
        message.extend(status.map(|status| format!(" ({status})")));
        if !lines.is_empty() {
            message.push_str("\n  its last words:");
        }
        for line in &lines[lines.len().saturating_sub(WORDS_LINES_MAX)..] {
            message.push_str("\n    ");
            message.push_str(&self.shown(line));
        }
        message
    }

    /// Closes the program's input, and waits a moment for it to end.
    pub(super) async fn end(&mut self) -> Option<std::process::ExitStatus> {
        self.input = None;
        for _ in 0..END_WITHIN.as_millis() / LOOK_EVERY.as_millis() {
            if let Some(status) = self.child.try_wait().ok()? {
                return Some(status);
            }
            sleep(LOOK_EVERY).await;
        }
        None
    }
}

impl Drop for AdapterProcess {
    fn drop(&mut self) {
        // Both fail only if the process has ended.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// `None` if there is nothing to write, or no pipe.
async fn write(pipe: &mut Option<Sender>, bytes: &[u8]) -> Option<io::Result<usize>> {
    Some(pipe.as_mut().filter(|_| !bytes.is_empty())?.write(bytes).await)
}

/// `None` if there is no pipe.
async fn read(pipe: &mut Option<Receiver>, bytes: &mut Vec<u8>) -> Option<io::Result<usize>> {
    bytes.reserve(READ_BYTES);
    Some(pipe.as_mut()?.read_buf(bytes).await)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_end_of_a_line_may_be_late_also_after_a_long_hold() {
        let mut process = AdapterProcess::start(Command::new("cat"), Vec::new()).unwrap();
        let wait = |process: &mut AdapterProcess, time: Duration| {
            (0..time.as_millis() / TICK.as_millis()).try_for_each(|_| process.tick(Some(LINE_END_WITHIN * 9)))
        };
        assert_eq!(wait(&mut process, LINE_END_WITHIN * 2), Ok(()));
        process.printed.extend(b"{}");
        assert_eq!(wait(&mut process, LINE_END_WITHIN), Ok(()));
        assert!(wait(&mut process, TICK).unwrap_err().contains("without a line end"));
    }
}
