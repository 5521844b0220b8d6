//! The thread that starts all server processes.
//!
//! On Linux, a server asks to be killed when its parent dies. For the kernel, the parent is the *thread* that
//! forked it, so a server started by a short-lived thread, such as a test, would die with that thread.
//! Therefore, a single thread starts all servers, and runs as long as this process.

use std::{
    io,
    process::{Child, Command},
    sync::{
        LazyLock,
        mpsc::{Receiver, Sender, SyncSender, channel, sync_channel},
    },
    thread,
};

struct Job {
    command: Command,
    done: SyncSender<io::Result<Child>>,
}

/// The sender is never dropped, so the thread runs as long as the process.
static SPAWNER: LazyLock<Result<Sender<Job>, io::ErrorKind>> = LazyLock::new(|| {
    let (sender, receiver) = channel();
    let thread = thread::Builder::new().name("server-spawner".to_owned());
    thread.spawn(move || spawn_all(&receiver)).map(|_detached| sender).map_err(|error| error.kind())
});

/// Starts another kind of server program in the same way: in its own process group, and on Linux killed when
/// this process ends for any reason, but not when the calling thread ends.
///
/// # Errors
///
/// The system's error if the program cannot be started.
pub fn spawn(mut command: Command) -> io::Result<Child> {
    use std::os::unix::process::CommandExt;

    // Ctrl-C then reaches only this process, which is in the terminal's foreground group, and not the
    // servers.
    command.process_group(0);
    #[cfg(target_os = "linux")]
    die_with_parent(&mut command);

    let gone = || io::Error::other("the thread that starts processes has ended");
    let (done, spawned) = sync_channel(1);
    let spawner = SPAWNER.as_ref().map_err(|kind| io::Error::from(*kind))?;
    spawner.send(Job { command, done }).map_err(|_| gone())?;
    spawned.recv().map_err(|_| gone())?
}

fn spawn_all(jobs: &Receiver<Job>) {
    while let Ok(mut job) = jobs.recv() {
        if let Err(unwanted) = job.done.send(job.command.spawn())
            && let Ok(mut child) = unwanted.0
        {
            // The caller no longer waits for the process. Errors do not matter either.
            drop(child.kill());
            drop(child.wait());
        }
    }
}

#[cfg(target_os = "linux")]
fn die_with_parent(command: &mut Command) {
    use rustix::{
        io::Errno,
        process::{Signal, getpid, getppid, set_parent_process_death_signal},
    };
    use std::os::unix::process::CommandExt;

    let parent = getpid();
    let ask = move || {
        set_parent_process_death_signal(Some(Signal::KILL))?;
        // If the parent died before the previous line, there will be no signal.
        if getppid() == Some(parent) { Ok(()) } else { Err(io::Error::from(Errno::SRCH)) }
    };
    #[expect(unsafe_code, reason = "the request must be made by the child itself, between fork and exec")]
    // SAFETY: after fork in a process with threads, only async-signal-safe work is allowed. `ask` makes two
    // plain system calls (prctl, getppid) and compares two integers. It captures one integer, allocates nothing
    // (an `io::Error` from an error number needs no allocation), takes no lock and cannot panic.
    unsafe {
        command.pre_exec(ask);
    }
}
