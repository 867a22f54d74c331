//! Limits the rate of calls, with a token bucket for each of those that AWS has.
//!
//! AWS counts the calls of a whole account, so deployments and other tools need the rest. Its buckets of ECS hold at least
//! 50 calls and get 20 a second; by default ours hold 50 and get 10.

use algorithms::sync::lock;
use sources::deadline::Deadline;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

/// The most calls of a bucket that are under way at once.
const MAX_PARALLEL: usize = 20;
/// A bucket holds the calls of this time.
const BURST: Duration = Duration::from_secs(5);

/// The calls that share a rate limit.
#[derive(Debug, Clone, Copy)]
pub enum Bucket {
    Clusters,
    /// Tasks and container instances.
    Resources,
    Services,
    Definitions,
    Ec2,
    CloudMap,
    Balancers,
}

const BUCKETS: usize = Bucket::Balancers as usize + 1;

/// The buckets of one source.
#[derive(Debug)]
pub struct Limiter {
    /// The time in which a bucket gets one token.
    step: Duration,
    /// For each bucket, when it is full again.
    full_at: Mutex<[Instant; BUCKETS]>,
    parallel: [Semaphore; BUCKETS],
    deadlines: [Deadline; BUCKETS],
}

impl Limiter {
    /// Full buckets, for polls at this interval.
    pub fn new(calls_per_second: u32, interval: Duration) -> Limiter {
        Limiter {
            step: Duration::from_secs(1) / calls_per_second,
            full_at: Mutex::new([Instant::now(); _]),
            parallel: std::array::from_fn(|_| Semaphore::new(MAX_PARALLEL)),
            deadlines: std::array::from_fn(|_| Deadline::new(interval)),
        }
    }

    /// Makes a call when it may be made. The error is the time limit that it has exceeded.
    pub async fn run<T>(
        &self,
        bucket: Bucket,
        call: impl Future<Output = T>,
    ) -> Result<T, Duration> {
        let _permit = self.admit(bucket).await;
        let deadline = &self.deadlines[bucket as usize];
        let limit = deadline.limit();
        deadline.measure(tokio::time::timeout(limit, call)).await.map_err(|_| limit)
    }

    /// Waits until a call may be made. The permit must be held until it has ended.
    async fn admit(&self, bucket: Bucket) -> SemaphorePermit<'_> {
        let now = Instant::now();
        let wait = {
            let mut all = lock(&self.full_at);
            let full_at = &mut all[bucket as usize];
            *full_at = now.max(*full_at) + self.step;
            (*full_at - now).saturating_sub(BURST)
        };
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
        self.parallel[bucket as usize].acquire().await.expect("the semaphore is never closed")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    #[ignore = "full tier: the AWS SDK"]
    async fn after_a_burst_calls_wait_for_their_own_bucket() {
        let limiter = Limiter::new(10, BURST);
        let began = Instant::now();
        for (bucket, calls, seconds) in
            [(Bucket::Resources, 50, 0), (Bucket::Services, 50, 0), (Bucket::Resources, 50, 5)]
        {
            for _ in 0..calls {
                drop(limiter.admit(bucket).await);
            }
            assert_eq!(began.elapsed().as_secs(), seconds);
        }
    }
}
