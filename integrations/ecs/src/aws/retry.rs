//! Decides when a failed call is retried.
//!
//! A single call follows the standard mode of the SDK for Rust: [`Retries`]. That is not enough for a poll, which needs
//! dozens of calls to succeed in a row. If it started over whenever one of them ran out of attempts, it would never end
//! in a throttled account. So a poll keeps its responses and calls again: [`resuming`].
//!
//! Source: aws-smithy-runtime, `StandardRetryStrategy` with `RetrySpec::v2_1`; aws-runtime, `AwsErrorCodeClassifier`.

use super::{AwsError, FailureKind};
use algorithms::backoff::{Backoff, Jitter};
use algorithms::sync::lock;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tracing::debug;

/// The attempts of a call, unless `AWS_MAX_ATTEMPTS` or the profile sets another number.
pub const DEFAULT_ATTEMPTS: u32 = 3;

const MAX_BACKOFF: Duration = Duration::from_secs(20);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), MAX_BACKOFF);
const THROTTLED_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), MAX_BACKOFF);
/// The most that `x-amz-retry-after` adds to a back-off.
const MAX_EXTENSION: Duration = Duration::from_secs(5);

/// The tokens in a full [`Quota`], and what one retry costs.
const QUOTA_TOKENS: u32 = 500;
const RETRY_COST: u32 = 14;
const THROTTLED_RETRY_COST: u32 = 5;

/// How long a poll keeps trying one call, for each response that it would otherwise discard.
const RESUME_PER_RESPONSE: Duration = Duration::from_secs(2);
/// The time that is added for a throttled call, because starting over would only add to the load.
const RESUME_IF_THROTTLED: Duration = Duration::from_secs(10);
/// After this time the earlier responses are too old, and the operator must learn of the failure.
const MAX_RESUME: Duration = Duration::from_secs(30);
const RESUME_BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(2));

const THROTTLING_CODES: &[&str] = &[
    "BandwidthLimitExceeded",
    "EC2ThrottledException",
    "LimitExceededException",
    "PriorRequestNotComplete",
    "ProvisionedThroughputExceededException",
    "RequestLimitExceeded",
    "RequestThrottled",
    "RequestThrottledException",
    "SlowDown",
    "ThrottledException",
    "Throttling",
    "ThrottlingException",
    "TooManyRequestsException",
    "TransactionInProgressException",
];
const TRANSIENT_CODES: &[&str] = &["RequestTimeout", "RequestTimeoutException"];

/// What a failure means for another attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorClass {
    /// Another attempt would fail in the same way.
    Permanent,
    /// The account has exceeded a rate limit.
    Throttled,
    /// The connection has failed, or the machine behind it.
    Transient,
    /// No response arrived before the deadline.
    TimedOut,
    /// The signature had a wrong time, and the response has corrected our clock.
    ClockSkew,
}

impl ErrorClass {
    /// Classifies a failure. The code counts before the status, because EC2 throttles with status 503.
    pub fn of(failure: &FailureKind) -> ErrorClass {
        match failure {
            FailureKind::Credentials | FailureKind::Incomplete => ErrorClass::Permanent,
            FailureKind::Transport => ErrorClass::Transient,
            FailureKind::Service(status, code) => match status {
                _ if THROTTLING_CODES.contains(&code.as_str()) => ErrorClass::Throttled,
                _ if TRANSIENT_CODES.contains(&code.as_str()) => ErrorClass::Transient,
                429 => ErrorClass::Throttled,
                500 | 502..=504 => ErrorClass::Transient,
                _ => ErrorClass::Permanent,
            },
        }
    }

    /// Whether the connection is given up, so that the next attempt can reach another machine.
    ///
    /// This is the SDK's `ReconnectOnTransientError`, although its newest default is to keep the connection. Polls never
    /// let a connection idle out, so we would stay with a failing machine for ever.
    pub fn needs_new_connection(self) -> bool {
        matches!(self, ErrorClass::Transient | ErrorClass::TimedOut)
    }
}

/// The retry quota of a service. Retries spend tokens and successes return them, so an outage does not multiply our calls.
#[derive(Debug, Default)]
pub struct Quota {
    spent: Mutex<u32>,
}

impl Quota {
    fn try_spend(&self, tokens: u32) -> bool {
        let mut spent = lock(&self.spent);
        if *spent + tokens > QUOTA_TOKENS {
            return false;
        }

        *spent += tokens;
        true
    }

    fn refund(&self, tokens: u32) {
        let mut spent = lock(&self.spent);
        *spent = spent.saturating_sub(tokens);
    }
}

/// The retries of one call.
pub struct Retries<'q> {
    quota: &'q Quota,
    max_attempts: u32,
    retries: u32,
    last_cost: Option<u32>,
}

impl Retries<'_> {
    /// The retries of a call that is about to make its first attempt.
    pub fn new(max_attempts: u32, quota: &Quota) -> Retries<'_> {
        Retries { quota, max_attempts, retries: 0, last_cost: None }
    }

    /// The back-off before the next attempt; `None` if the call fails with this error.
    pub fn after(&mut self, error: &AwsError) -> Option<Duration> {
        let (backoff, cost) = match error.class {
            ErrorClass::Permanent => return None,
            // The deadline exists so that a hung server is reported within one polling interval. The caller retries.
            ErrorClass::TimedOut => return None,
            ErrorClass::Transient | ErrorClass::ClockSkew => (BACKOFF, RETRY_COST),
            ErrorClass::Throttled => (THROTTLED_BACKOFF, THROTTLED_RETRY_COST),
        };
        if self.retries + 1 >= self.max_attempts || !self.quota.try_spend(cost) {
            return None;
        }

        let jittered = Jitter::default().below(backoff.peek(self.retries));
        self.retries += 1;
        self.last_cost = Some(cost);

        Some(extended(jittered, error))
    }

    /// Refills the quota after a successful attempt.
    pub fn succeeded(self) {
        self.quota.refund(self.last_cost.unwrap_or(1));
    }
}

/// Lengthens a back-off if the response has asked for that.
fn extended(backoff: Duration, error: &AwsError) -> Duration {
    error.retry_after.unwrap_or_default().clamp(backoff, backoff + MAX_EXTENSION)
}

/// Makes one call of a poll that would discard so many `responses` if it failed. The more there are, the longer it tries.
pub async fn resuming<T, F>(responses: usize, call: impl Fn() -> F) -> Result<T, AwsError>
where
    F: Future<Output = Result<T, AwsError>>,
{
    let began = Instant::now();
    let earned = RESUME_PER_RESPONSE * u32::try_from(responses).unwrap_or(u32::MAX);
    let mut backoff = RESUME_BACKOFF;

    loop {
        let error = match call().await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };

        let limit = match error.class {
            ErrorClass::Permanent | ErrorClass::ClockSkew => return Err(error),
            ErrorClass::Throttled => earned + RESUME_IF_THROTTLED,
            ErrorClass::Transient | ErrorClass::TimedOut => earned,
        };
        let wait = extended(backoff.next_wait(), &error);
        if began.elapsed() + wait > limit.min(MAX_RESUME) {
            return Err(error);
        }

        debug!(call = error.call, class = ?error.class, ?wait, responses, "poll of ECS will be resumed");
        sleep(wait).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(status: u16) -> AwsError {
        AwsError::new("ListTasks", FailureKind::Service(status, String::new()), "")
    }

    /// Lets a hundred calls fail, and returns how many of them the quota allows to retry.
    fn retries_in_an_outage(quota: &Quota) -> usize {
        let mut retried = 0;

        for _ in 0..100 {
            let back_off = Retries::new(DEFAULT_ATTEMPTS, quota).after(&error(503));
            if back_off.is_some() {
                retried += 1;
            }
        }

        retried
    }

    #[test]
    #[ignore = "full tier: the AWS SDK"]
    fn retries_stop_in_an_outage_and_return_with_successes() {
        let quota = Quota::default();
        assert_eq!(retries_in_an_outage(&quota), 35);

        for _ in 0..20 {
            Retries::new(DEFAULT_ATTEMPTS, &quota).succeeded();
        }
        assert_eq!(retries_in_an_outage(&quota), 2);
    }

    #[tokio::test(start_paused = true)]
    #[ignore = "full tier: the AWS SDK"]
    async fn a_poll_outlasts_a_longer_fault_if_it_has_more_to_lose() {
        for (status, responses, fault_seconds, succeeds) in [
            (503, 0, 1, false),
            (503, 5, 7, true),
            (503, 5, 11, false),
            (429, 0, 7, true),
            (429, 100, 27, true),
            (429, 100, 31, false),
            (403, 100, 1, false),
        ] {
            let heals_at = Instant::now() + Duration::from_secs(fault_seconds);
            let call =
                || async { if Instant::now() < heals_at { Err(error(status)) } else { Ok(()) } };

            let result = resuming(responses, call).await;
            assert_eq!(
                result.is_ok(),
                succeeds,
                "{status} for {fault_seconds} s after {responses}"
            );
        }
    }
}
