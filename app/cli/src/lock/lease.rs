//! How long a lock is certain to be held, even if the agent cannot be reached.
//!
//! A session lasts at least its TTL after a renewal, and the program must have ended by then. The lock delay cannot be
//! relied on for more time: servers lose it when the leader changes, and semaphores have none. Time is measured from
//! the moment the last successful renewal was sent, on a clock that includes the time a machine is suspended.
//!
//! ```text
//! renewed          9 s: SIGTERM                 14 s: SIGKILL   15 s: another client may hold the lock
//! ```

use nix::time::{ClockId, clock_gettime};
use std::time::Duration;
use tokio::sync::watch;

/// The minimum lifetime of a session after a renewal.
pub const TTL: Duration = Duration::from_secs(15);

/// The maximum time between SIGTERM and SIGKILL.
pub const GRACE: Duration = Duration::from_secs(5);

/// The time between SIGKILL and the earliest end of the session.
const MARGIN: Duration = Duration::from_secs(1);

/// The interval at which the clock is read, because timers stop while the machine is suspended.
pub const CLOCK_INTERVAL: Duration = Duration::from_secs(1);

/// The time since boot, including suspension.
pub fn now() -> Duration {
    clock_gettime(ClockId::CLOCK_BOOTTIME).expect("Linux has this clock since 2.6.39").into()
}

/// The time until SIGTERM is due, if the session was renewed at `renewed`.
pub fn time_left(renewed: Duration, now: Duration) -> Duration {
    (renewed + TTL - MARGIN - GRACE).saturating_sub(now)
}

/// The time from SIGTERM to SIGKILL, if SIGTERM is sent now.
pub fn grace(renewed: Duration, now: Duration) -> Duration {
    (renewed + TTL - MARGIN).saturating_sub(now).min(GRACE)
}

/// The time of a session's last renewal.
pub struct Lease(watch::Sender<Duration>);

impl Lease {
    /// A lease for a session whose creation was requested at `requested`.
    pub fn new(requested: Duration) -> Lease {
        Lease(watch::Sender::new(requested))
    }

    /// Records a successful renewal that was requested at `requested`.
    pub fn renew(&self, requested: Duration) {
        self.0.send_replace(requested);
    }

    /// A channel with the time of the last renewal, marked as changed from the start.
    pub fn renewals(&self) -> watch::Receiver<Duration> {
        let mut renewals = self.0.subscribe();
        renewals.mark_changed();
        renewals
    }

    /// The time from SIGTERM to SIGKILL, if SIGTERM is sent now.
    pub fn grace(&self) -> Duration {
        grace(*self.0.borrow(), now())
    }

    /// Whether the program has to end now.
    pub fn is_over(&self) -> bool {
        self.time_left().is_zero()
    }

    /// The time until the program has to end. The `borrow` must not be held across an await: it would block renewals.
    fn time_left(&self) -> Duration {
        time_left(*self.0.borrow(), now())
    }

    /// Waits until the program has to end.
    pub async fn over(&self) {
        loop {
            let left = self.time_left();
            if left.is_zero() {
                return;
            }
            tokio::time::sleep(left.min(CLOCK_INTERVAL)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_program_ends_before_its_session_can_expire() {
        let seconds = Duration::from_secs;
        let renewed = seconds(100);
        for (now, until_sigterm, until_sigkill) in
            [(100, 9, 5), (103, 6, 5), (109, 0, 5), (112, 0, 2), (114, 0, 0), (900, 0, 0)]
        {
            let now = seconds(now);
            let left = time_left(renewed, now);
            let grace = grace(renewed, now);
            assert_eq!((left, grace), (seconds(until_sigterm), seconds(until_sigkill)), "{now:?}");
            let ends = now + left + grace;
            assert!(ends < renewed + TTL || grace.is_zero(), "{now:?}: {ends:?}");
        }
    }

    #[tokio::test]
    async fn a_lease_can_be_renewed_while_its_end_is_awaited() {
        let lease = Lease::new(now());
        let renewing = async {
            tokio::task::yield_now().await;
            lease.renew(now());
        };
        tokio::select! {
            biased;
            () = lease.over() => panic!("it has only begun"),
            () = renewing => {}
        }
    }

    #[test]
    fn a_lease_ends_unless_it_is_renewed() {
        let lease = Lease::new(now().saturating_sub(TTL));
        // Shortly after boot, `now() - TTL` saturates to zero.
        assert!(lease.is_over() || now() < TTL);
        lease.renew(now());
        assert!(!lease.is_over() && lease.grace() == GRACE);
    }
}
