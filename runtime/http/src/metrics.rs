//! The metrics of the HTTP API.

use crate::cache;
use crate::problem::{Overload, Problem, Unverified};
use crate::routes::{Endpoint, Routes, Verb};
use net::http::{Limit, Traffic};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};
use rutter_core::{Finding, FindingKind, Severity, WriteError};
use std::sync::OnceLock;
use std::time::Duration;

/// The metrics of the HTTP API. Clones share the counters.
#[derive(Debug, Clone)]
pub struct Metrics {
    requests: Family<RequestLabels, Counter>,
    seconds: Family<RouteLabels, Histogram, fn() -> Histogram>,
    waiting: Gauge,
    woken: Family<WakeLabels, Counter>,
    traffic: Traffic,
    cache: cache::Metrics,
    rejected: Rejected,
    denied: Family<DenialLabels, Counter>,
    over_quota: Family<QuotaLabels, Counter>,
    findings: Family<FindingLabels, Gauge>,
    site_expiries: Family<SiteLabels, Gauge>,
}

/// The counters for responses with status 200, by endpoint and method. They are looked up once, because a
/// lookup by labels is slower.
#[derive(Debug)]
pub struct EndpointMetrics(Box<[OnceLock<(Counter, Histogram)>]>);

impl EndpointMetrics {
    /// Creates empty slots for the routes.
    pub fn of(routes: &Routes) -> EndpointMetrics {
        EndpointMetrics((0..routes.iter().count() * Verb::COUNT).map(|_| OnceLock::new()).collect())
    }
}

/// Requests that were rejected temporarily, by limit.
#[derive(Debug, Clone, Default)]
struct Rejected {
    lists: Counter,
    lists_time: Counter,
    writes: Counter,
}

impl Default for Metrics {
    fn default() -> Metrics {
        Metrics {
            requests: Family::default(),
            seconds: Family::new_with_constructor(seconds),
            waiting: Gauge::default(),
            woken: Family::default(),
            traffic: Traffic::default(),
            cache: cache::Metrics::default(),
            rejected: Rejected::default(),
            denied: Family::default(),
            over_quota: Family::default(),
            findings: Family::default(),
            site_expiries: Family::default(),
        }
    }
}

/// Buckets from 50 µs to 6.6 s, each twice as large as the previous one.
fn seconds() -> Histogram {
    Histogram::new(exponential_buckets(0.000_05, 2.0, 18))
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RouteLabels {
    route: &'static str,
    method: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RequestLabels {
    route: &'static str,
    method: &'static str,
    status: u16,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct SiteLabels {
    host: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct WakeLabels {
    result: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct DenialLabels {
    reason: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct QuotaLabels {
    quota: String,
    limit: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct FindingLabels {
    kind: &'static str,
    urgency: &'static str,
}

/// Why a blocking query woke.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wake {
    /// One of its keys changed, and so did its response.
    Changed,
    /// One of its keys changed, but its response did not.
    Unchanged,
    /// Its time was over.
    TimedOut,
}

impl Metrics {
    /// Registers the metrics; `docs/manual/metrics.md` describes them.
    pub fn register(&self, registry: &mut Registry) {
        registry.register(
            "acl_denied",
            "Requests refused because of their token",
            self.denied.clone(),
        );
        registry.register("acl_over_quota", "Writes refused by a quota", self.over_quota.clone());
        registry.register(
            "http_requests",
            "Requests by route, method and status",
            self.requests.clone(),
        );
        registry.register_with_unit(
            "http_request",
            "Response time by route and method, without requests that may wait for a change",
            Unit::Seconds,
            self.seconds.clone(),
        );
        registry.register(
            "http_blocked_queries",
            "Blocking queries that are waiting",
            self.waiting.clone(),
        );
        registry.register(
            "http_blocked_queries_looked",
            "Wakeups of blocking queries by result",
            self.woken.clone(),
        );
        registry.register(
            "findings",
            "On a server: what needs attention in the cluster, by kind",
            self.findings.clone(),
        );
        registry.register_with_unit(
            "site_certificate_expiry_timestamp",
            "On a server: when the certificate of a host or wildcard expires",
            Unit::Seconds,
            self.site_expiries.clone(),
        );
        self.cache.register(registry);
        let traffic = self.traffic.clone();
        let rejected = self.rejected.clone();
        registry.register_collector(Box::new(Connections { traffic, rejected }));
    }

    /// Sets the gauge of each kind of finding to their number in this list.
    pub fn set_findings(&self, findings: &[Finding]) {
        for kind in FindingKind::ALL.iter().filter(|kind| kind.is_listed()) {
            for severity in [Severity::Problem, Severity::Note] {
                let labels = FindingLabels { kind: kind.word(), urgency: severity.word() };
                let count = findings
                    .iter()
                    .filter(|it| it.kind == *kind && it.severity == severity)
                    .count();

                // Most kinds have only one severity, so the series of the other exists only while it is needed.
                if count > 0 || severity == kind.severity() {
                    self.findings.get_or_create(&labels).set(count as i64);
                } else {
                    self.findings.remove(&labels);
                }
            }
        }
    }

    /// Sets when the certificate of a site expires; `None` removes its series.
    pub fn set_site_expiry(&self, host: &model::route::Host, expires: Option<model::Timestamp>) {
        let labels = SiteLabels { host: host.to_string() };

        match expires {
            Some(time) => _ = self.site_expiries.get_or_create(&labels).set((time.0 / 1000) as i64),
            None => _ = self.site_expiries.remove(&labels),
        }
    }

    /// Counts a request that was rejected temporarily. The server in `net` counts its own rejections.
    pub(crate) fn count_rejection(&self, problem: &Problem) {
        let denied = |reason| self.denied.get_or_create(&DenialLabels { reason }).inc();
        match problem {
            Problem::Denied { .. } => denied("permission"),
            Problem::Unverified(Unverified::Unknown | Unverified::NotBootstrapped) => {
                denied("unknown_token")
            }
            Problem::Unverified(Unverified::NoLeader) => denied("no_leader"),
            Problem::OverQuota { quota, limit, .. } => self
                .over_quota
                .get_or_create(&QuotaLabels { quota: quota.to_string(), limit })
                .inc(),
            Problem::Overloaded(Overload::QueueFull) => self.rejected.lists.inc(),
            Problem::Overloaded(Overload::TimedOut) => self.rejected.lists_time.inc(),
            Problem::Write(WriteError::Busy) => self.rejected.writes.inc(),
            _ => return,
        };
    }

    /// The counters of the server in `net`.
    pub(crate) fn traffic(&self) -> Traffic {
        self.traffic.clone()
    }

    /// The counters of the response cache.
    pub(crate) fn cache(&self) -> cache::Metrics {
        self.cache.clone()
    }

    /// Counts a response. If `could_wait`, its duration is not recorded.
    pub fn count_request(
        &self,
        route: &'static str,
        method: &'static str,
        status: u16,
        took: Duration,
        could_wait: bool,
    ) {
        self.requests.get_or_create(&RequestLabels { route, method, status }).inc();
        if !could_wait {
            self.seconds.get_or_create(&RouteLabels { route, method }).observe(took.as_secs_f64());
        }
    }

    /// Counts a response with status 200.
    pub fn count_success(
        &self,
        handles: &EndpointMetrics,
        endpoint: Endpoint,
        verb: Verb,
        took: Duration,
        could_wait: bool,
    ) {
        let slot = &handles.0[endpoint.number * Verb::COUNT + verb as usize];
        let (count, seconds) = slot.get_or_init(|| {
            let route = endpoint.pattern;
            let method = verb.as_str();
            let count = self.requests.get_or_create(&RequestLabels { route, method, status: 200 });
            let seconds = self.seconds.get_or_create(&RouteLabels { route, method });
            (count.clone(), seconds.clone())
        });
        count.inc();
        if !could_wait {
            seconds.observe(took.as_secs_f64());
        }
    }

    /// Counts a blocking query as waiting until the returned guard is dropped.
    pub fn track_waiting(&self) -> Waiting {
        self.waiting.inc();
        Waiting(self.waiting.clone())
    }

    /// Counts why a blocking query woke.
    pub fn count_wake(&self, wake: Wake) {
        let result = match wake {
            Wake::Changed => "answered",
            Wake::Unchanged => "nothing_new",
            Wake::TimedOut => "timed_out",
        };
        self.woken.get_or_create(&WakeLabels { result }).inc();
    }
}

/// Collects the counters of the server's connections.
#[derive(Debug)]
struct Connections {
    traffic: Traffic,
    rejected: Rejected,
}

impl Collector for Connections {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let help = "Open HTTP connections";
        let open = encoder.encode_descriptor("http_connections", help, None, MetricType::Gauge)?;
        ConstGauge::new(self.traffic.open()).encode(open)?;
        let counts = [
            ("http_connections_accepted", "Accepted HTTP connections", self.traffic.accepted()),
            (
                "http_connections_refused",
                "HTTP connections rejected because of a limit on their number",
                self.traffic.refused(Limit::Connections)
                    + self.traffic.refused(Limit::ConnectionsOfClient),
            ),
        ];
        for (name, help, value) in counts {
            let counter = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
            ConstCounter::new(value).encode(counter)?;
        }
        let help = "Rejected requests and closed connections by limit";
        let mut rejected =
            encoder.encode_descriptor("http_refused", help, None, MetricType::Counter)?;
        let of_server = Limit::ALL.map(|limit| (limit.name(), self.traffic.refused(limit)));
        let Rejected { lists, lists_time, writes } = &self.rejected;
        let of_api = [("lists", lists), ("lists_time", lists_time), ("writes", writes)];
        let of_api = of_api.map(|(name, counter)| (name, counter.get()));
        for (limit, count) in of_server.into_iter().chain(of_api) {
            let labels = [("limit", limit)];
            ConstCounter::new(count).encode(rejected.encode_family(&labels)?)?;
        }
        Ok(())
    }
}

/// A blocking query that waits.
#[derive(Debug)]
pub struct Waiting(Gauge);

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.dec();
    }
}
