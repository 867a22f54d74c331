//! `limits.request_limits`: the most reads and writes a second that a server accepts from all clients together.
//!
//! Source: Consul, "Set a global limit on traffic rates", with its statuses and texts.

use crate::admission::Class;
use crate::problem::Problem;
use algorithms::sync::lock;
use http::StatusCode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use rutter_core::{FindingKind, Reporter};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::Instant;

/// The requests of this time may arrive at once, as in Consul. It is also the time between two lines in the log.
const BURST: Duration = Duration::from_secs(10);

/// What an operator needs during an overload, and what concerns only the agent.
const EXEMPT: [&str; 7] = [
    "/v1/agent/",
    "/v1/status/",
    "/v1/operator/",
    "/v1/rutter/health",
    "/v1/rutter/ready",
    "/v1/rutter/status",
    "/metrics",
];

/// What happens to a request above a limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Mode {
    /// Nothing.
    #[default]
    Disabled,
    /// It is counted and logged.
    Permissive,
    /// It is also rejected.
    Enforcing,
}

/// The settings.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct RateLimits {
    /// What happens above a limit.
    pub mode: Mode,
    /// Reads a second; `None` for no limit.
    pub reads: Option<f64>,
    /// Writes a second.
    pub writes: Option<f64>,
}

/// Applies them.
#[derive(Debug, Default)]
pub struct Rates {
    /// Saves the lock without limits.
    is_enabled: AtomicBool,
    /// With the buckets for reads and for writes.
    state: Mutex<(RateLimits, [Bucket; 2])>,
    exceeded: Counter,
    excess: Reporter,
}

#[derive(Debug, Default)]
struct Bucket {
    used: f64,
    at: Option<Instant>,
    logged_at: Option<Instant>,
}

impl Bucket {
    fn admit(&mut self, rate: f64, now: Instant) -> bool {
        let passed = self.at.replace(now).map_or(0.0, |at| (now - at).as_secs_f64());
        self.used = (self.used - passed * rate).max(0.0);
        let has_room = self.used + 1.0 <= (rate * BURST.as_secs_f64()).ceil();
        self.used += f64::from(has_room);
        has_room
    }
}

impl Rates {
    /// Replaces the settings.
    pub fn set(&self, limits: RateLimits) {
        *lock(&self.state) = (limits, Default::default());
        self.excess.clear();
        self.is_enabled.store(limits.mode != Mode::Disabled, Relaxed);
    }

    /// Adds the metric to a registry.
    pub fn register(&self, registry: &mut Registry) {
        registry.register(
            "request_limit_exceeded",
            "Requests above limits.request_limits",
            self.exceeded.clone(),
        );
    }

    /// Counts a request for a route. Heartbeats always pass, so that no lock is lost.
    #[inline]
    pub(crate) fn admit(&self, class: Class, route: &str) -> Result<(), Problem> {
        if !self.is_enabled.load(Relaxed)
            || class == Class::Heartbeat
            || EXEMPT.iter().any(|it| route.starts_with(it))
        {
            return Ok(());
        }
        self.count(class == Class::Write, route)
    }

    fn count(&self, is_write: bool, route: &str) -> Result<(), Problem> {
        let (limits, [reads, writes]) = &mut *lock(&self.state);
        let (key, rate, bucket) = if is_write {
            ("write_rate", limits.writes, writes)
        } else {
            ("read_rate", limits.reads, reads)
        };
        let now = Instant::now();
        if rate.is_none_or(|rate| bucket.admit(rate, now)) {
            return Ok(());
        }
        self.exceeded.inc();
        let rejected = limits.mode == Mode::Enforcing;
        if bucket.logged_at.is_none_or(|at| now - at >= BURST) {
            bucket.logged_at = Some(now);
            tracing::warn!(key, route, rejected, "requests exceed limits.request_limits");

            let fate =
                if rejected { "are rejected" } else { "would be rejected in the mode enforcing" };
            let finding = FindingKind::LimitReached
                .finding(format!("requests keep exceeding limits.request_limits.{key}, and {fate}"))
                .with_remedy("slow down the clients of the route in that node's log, or raise the limit and reload");
            self.excess.repeat(finding, 2 * BURST);
        }
        let (status, text) = match is_write {
            _ if !rejected => return Ok(()),
            true => (
                StatusCode::SERVICE_UNAVAILABLE,
                "rate limit exceeded for operation that can only be performed by the leader, try again later",
            ),
            false => (
                StatusCode::TOO_MANY_REQUESTS,
                "rate limit exceeded, try again later or against a different server",
            ),
        };
        Err(Problem::Own { status, code: "Throttling", text: text.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_allows_a_burst_and_then_its_rate() {
        for (rate, expected) in [(2.0, [20, 2, 20]), (0.05, [1, 0, 1]), (0.0, [0, 0, 0])] {
            let mut bucket = Bucket::default();
            let start = Instant::now();
            let taken = [0, 1, 600].map(|second| {
                (0..100).filter(|_| bucket.admit(rate, start + Duration::from_secs(second))).count()
            });
            assert_eq!(taken, expected, "{rate}");
        }
    }
}
