//! How long a call to another system may take.
//!
//! The limit is short, so that a server that hangs is left within the round. A slow server must be read too, so it is
//! twice as long as the slowest recent call, which may be one that was given up.

use algorithms::sync::lock;
use net::client::Limits;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;

/// The bounds of the limit while calls are quick.
const SHORTEST: Duration = Duration::from_secs(2);
const USUAL: Duration = Duration::from_secs(10);
/// The longest limit.
const MAX_TIME: Duration = Duration::from_secs(80);
/// A response that keeps arriving may take so many times as long.
const BODY_FACTOR: u32 = 6;
/// The longest wait after a failed read.
pub const RETRY: Duration = Duration::from_secs(5);

/// The limit for one kind of call. Clones share it.
#[derive(Debug, Clone)]
pub struct Deadline {
    round: Duration,
    /// A longer limit, and until when it applies.
    raised: Arc<Mutex<(Duration, Instant)>>,
}

impl Deadline {
    /// For calls that are repeated at this interval.
    pub fn new(round: Duration) -> Deadline {
        Deadline { round, raised: Arc::new(Mutex::new((Duration::ZERO, Instant::now()))) }
    }

    /// The present limit.
    pub fn limit(&self) -> Duration {
        let (raised, until) = *lock(&self.raised);
        if Instant::now() < until { raised } else { (self.round / 3).clamp(SHORTEST, USUAL) }
    }

    /// The same for a request by HTTP.
    pub fn limits(&self) -> Limits {
        let limit = self.limit();
        Limits {
            connect: limit.min(Limits::default().connect),
            silence: limit,
            total: Some(limit * BODY_FACTOR),
        }
    }

    /// Makes a call that has the limit, and notes how long it takes.
    pub async fn measure<T>(&self, call: impl Future<Output = T>) -> T {
        let began = Instant::now();
        let result = call.await;
        let needed = (began.elapsed() * 2).min(MAX_TIME);
        let limit = self.limit();
        if needed > limit / 2 {
            let until = Instant::now() + self.round * 2 + RETRY + needed;
            *lock(&self.raised) = (needed.max(limit), until);
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::{sleep, timeout};

    #[tokio::test(start_paused = true)]
    async fn a_slow_server_is_read_after_a_few_attempts_and_the_limit_is_short_again_later() {
        let deadline = Deadline::new(Duration::from_secs(12));
        let mut seen = Vec::new();
        for seconds in [0, 11, 11, 11, 11, 0, 0, 0, 0, 0] {
            let limit = deadline.limit();
            let call = timeout(limit, sleep(Duration::from_secs(seconds)));
            seen.push((limit.as_secs(), deadline.measure(call).await.is_ok()));
            sleep(deadline.round).await;
        }
        assert_eq!(seen[..5], [(4, true), (4, false), (8, false), (16, true), (22, true)]);
        assert_eq!(seen[9], (4, true));
    }
}
