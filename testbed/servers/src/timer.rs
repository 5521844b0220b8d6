//! Sleeps that end within microseconds of their time. Tokio's timers have a resolution of a millisecond.

use std::{
    collections::BTreeMap,
    pin::Pin,
    sync::{
        Condvar, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll, Waker},
    thread,
    time::{Duration, Instant},
};

use tokio::sync::Notify;

/// A thread or a task that wakes sleepers on time, and never early.
#[derive(Debug, Default)]
pub struct Alarm {
    state: Mutex<State>,
    /// Notified when the thread must ring earlier than it had planned.
    sooner: Condvar,
    /// The same for a task.
    task_sooner: Option<Notify>,
    next: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    /// Keyed by end time, and by number if the times are equal.
    sleeps: BTreeMap<(Instant, u64), Waker>,
    /// The least time between two rings.
    spacing: Duration,
    /// The last ring plus that time.
    quiet_until: Option<Instant>,
}

impl State {
    fn next_ring(&self) -> Option<Instant> {
        let (&(end, _), _) = self.sleeps.first_key_value()?;
        self.quiet_until.max(Some(end))
    }

    /// Moves the wakers of the sleeps that have ended to `due`, if it is time to ring.
    fn ring(&mut self, now: Instant, due: &mut Vec<Waker>) {
        if self.next_ring().is_none_or(|next| next > now) {
            return;
        }
        self.quiet_until = Some(now + self.spacing);
        while let Some(first) = self.sleeps.first_entry().filter(|first| first.key().0 <= now) {
            due.push(first.remove());
        }
    }
}

impl Alarm {
    /// Starts the thread, which runs as long as the process. It first calls `prepare`, for example to raise
    /// its priority.
    pub fn start(prepare: impl FnOnce() + Send + 'static) -> &'static Self {
        let alarm: &'static Self = Box::leak(Box::default());
        thread::spawn(move || {
            prepare();
            alarm.run()
        });
        alarm
    }

    /// Starts a task of the current runtime instead, which the kernel wakes directly. That saves a switch of threads
    /// for each ring. A long task can delay a ring, since no other thread may be watching the kernel's events.
    ///
    /// # Errors
    ///
    /// If the system has no timer for it.
    #[cfg(target_os = "linux")]
    pub fn spawn() -> std::io::Result<&'static Self> {
        use rustix::time::{
            Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
            timerfd_settime,
        };
        use tokio::io::{Interest, unix::AsyncFd};

        let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?;
        #[expect(unsafe_code, reason = "tokio has no safe way to watch a timer")]
        // SAFETY: an `OwnedFd` stays open and the same for as long as the `AsyncFd` owns it.
        let timer = unsafe { AsyncFd::register_with_interest(timer, Interest::READABLE) }?;
        let alarm: &'static Self =
            Box::leak(Box::new(Self { task_sooner: Some(Notify::new()), ..Self::default() }));
        tokio::spawn(async move {
            let (mut due, mut set_for) = (Vec::new(), None);
            while let Some(sooner) = &alarm.task_sooner {
                let (now, next) = (Instant::now(), alarm.state().next_ring());
                if next.is_some_and(|next| next <= now) {
                    alarm.state().ring(now, &mut due);
                    due.drain(..).for_each(Waker::wake);
                    // The sleepers begin their next sleeps first, so that the timer is set only once.
                    tokio::task::yield_now().await;
                    continue;
                }
                if let Some(next) = next.filter(|_| next != set_for) {
                    let it_value =
                        Timespec::try_from(next - now).unwrap_or(Timespec { tv_sec: i64::MAX, tv_nsec: 0 });
                    let once = Itimerspec { it_interval: Timespec::default(), it_value };
                    timerfd_settime(&timer, TimerfdTimerFlags::empty(), &once)?;
                    set_for = Some(next);
                }
                tokio::select! {
                    // Setting the timer clears it, so it needs no read.
                    fired = timer.readable() => fired?.clear_ready(),
                    () = sooner.notified() => {}
                }
            }
            std::io::Result::Ok(())
        });
        Ok(alarm)
    }

    /// Sleeps until this time.
    pub fn sleep_until(&'static self, end: Instant) -> Sleep {
        Sleep { alarm: self, key: (end, self.next.fetch_add(1, Ordering::Relaxed)) }
    }

    /// Lets sleeps end up to this much later, so that several share one wake-up of the threads. At first, it is zero.
    pub fn merge_within(&self, spacing: Duration) {
        self.state().spacing = spacing;
    }

    fn run(&self) -> ! {
        let mut due = Vec::new();
        loop {
            let (mut state, now) = (self.state(), Instant::now());
            state.ring(now, &mut due);
            if !due.is_empty() {
                // The sleepers need the mutex as soon as they run.
                drop(state);
                due.drain(..).for_each(Waker::wake);
            } else if let Some(next) = state.next_ring() {
                drop(self.sooner.wait_timeout(state, next.saturating_duration_since(now)));
            } else {
                drop(self.sooner.wait(state));
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Resolves at the given time. It may be dropped earlier.
#[derive(Debug)]
pub struct Sleep {
    alarm: &'static Alarm,
    key: (Instant, u64),
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if Instant::now() >= self.key.0 {
            return Poll::Ready(());
        }
        let mut state = self.alarm.state();
        let planned = state.next_ring();
        state.sleeps.insert(self.key, context.waker().clone());
        let is_sooner = state.next_ring() != planned;
        drop(state);
        match &self.alarm.task_sooner {
            _ if !is_sooner => {}
            Some(task) => task.notify_one(),
            None => self.alarm.sooner.notify_one(),
        }
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        self.alarm.state().sleeps.remove(&self.key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn no_sleep_ends_early_and_one_that_is_dropped_holds_up_nobody() {
        check_sleeps(Alarm::start(|| ())).await;
        #[cfg(target_os = "linux")]
        check_sleeps(Alarm::spawn().unwrap()).await;
    }

    async fn check_sleeps(alarm: &'static Alarm) {
        let start = Instant::now();
        let sleep = |us| async move {
            alarm.sleep_until(start + Duration::from_micros(us)).await;
            assert!(start.elapsed() >= Duration::from_micros(us));
        };
        tokio::select! {
            () = sleep(300) => {}
            () = sleep(60_000_000) => panic!("the shorter one ends first"),
        }
        tokio::join!(sleep(3_000), sleep(500), sleep(1_700), sleep(500), sleep(0));
        assert!(alarm.state().sleeps.is_empty());
    }

    #[test]
    fn merged_sleeps_end_neither_early_nor_later_than_the_spacing() {
        let (start, us) = (Instant::now(), Duration::from_micros);
        let rings = |spacing_us| {
            let mut state = State { spacing: us(spacing_us), ..State::default() };
            let ends = [0, 10, 240, 260, 900].map(|end_us| ((start + us(end_us), 0), Waker::noop().clone()));
            state.sleeps.extend(ends);
            let woken = |at_us| {
                let mut due = Vec::new();
                state.ring(start + us(at_us), &mut due);
                vec![at_us; due.len()]
            };
            (0..2_000).flat_map(woken).collect::<Vec<u64>>()
        };
        assert_eq!(rings(0), [0, 10, 240, 260, 900]);
        assert_eq!(rings(250), [0, 250, 250, 500, 900]);
    }
}
