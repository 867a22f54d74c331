//! How the requests of routes have ended, as the load balancers see it (decision 0106).
//!
//! The load balancers keep these figures in memory. A `survey` fetches them, `odds` tells whether two failure rates
//! differ, and `troubles` finds what needs attention.

mod odds;
mod survey;
mod troubles;

pub use odds::{Tally, clearly_above};
pub use survey::{HostTraffic, Survey};
pub use troubles::{Trouble, TroubleKind};

use catalog::InstanceKey;
use model::route::RouteName;
use model::{Folded, Index};
use std::fmt;
use std::ops::AddAssign;
use std::time::Duration;

/// The length of one of [`Figures::periods`].
pub const PERIOD: Duration = Duration::from_secs(10);

/// How many periods are kept.
pub const PERIODS: usize = 30;

/// An instance that has answered nothing for less time never counts as hanging.
pub const SILENCE: Duration = Duration::from_secs(3);

/// For how long an instance may answer nothing before it counts as hanging, given the usual response time.
pub fn patience(usual: Duration) -> Duration {
    SILENCE.max(10 * usual)
}

/// Which routes a question is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Selection {
    /// All, each with one period for the sum of its periods, and only the instances that are ejected or silent.
    Sums,
    /// Those with a recent failure, an ejection, or requests that hang.
    Troubled,
    /// These, or the routes of which they are aliases.
    Named(Vec<RouteName>),
}

/// Why a request has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailureKind {
    /// The instance has responded with a status from 500 to 599.
    Status,
    /// No instance has accepted the connection.
    Connect,
    /// The instance has not responded within the route's timeout.
    Timeout,
    /// The instance has closed the connection without a valid response.
    Broken,
    /// The route had no instance.
    NoInstance,
}

/// How a request has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Failure {
    /// Why.
    pub kind: FailureKind,
    /// The status that the client has got.
    pub status: u16,
}

/// Some requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Those that have got a response, or have failed.
    pub requests: u64,
    /// The failed ones, in the order of [`FailureKind::ALL`].
    pub failures: [u64; FailureKind::ALL.len()],
    /// The sum of their response times in milliseconds, estimated from the recent mean of each instance.
    pub millis: u64,
}

/// Requests over time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Figures {
    /// All since the counting began.
    pub total: Counts,
    /// Those of the last minutes, the present period first. Empty periods at the end are left out.
    pub periods: Vec<Counts>,
}

/// The requests that one route has led to one service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RouteTraffic {
    /// The route. Its aliases and the hosts below its wildcard count for it.
    pub route: RouteName,
    /// The service.
    pub service: Folded,
    /// All requests.
    pub all: Figures,
    /// Those since the route has its present target. Empty if that is another service.
    pub present: Figures,
    /// The id of the watch under which the route has got that target.
    pub watch: Option<Index>,
    /// The instances that have had requests in the last minutes, or are ejected.
    pub instances: Vec<InstanceTraffic>,
}

/// The requests of one route at one instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InstanceTraffic {
    /// The instance.
    pub key: InstanceKey,
    /// Those of the last minutes.
    pub recent: Counts,
    /// The last of them that has failed.
    pub last_failure: Option<Failure>,
    /// Whether the route still leads to it.
    pub is_present: bool,
    /// Why a load balancer avoids it.
    pub ejection: Option<Ejection>,
    /// The requests that it has got since it has last answered one.
    pub unanswered: u64,
    /// The age of the first of those.
    pub silent_for: Duration,
}

/// Why an instance is ejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ejection {
    /// It fails requests that its peers answer.
    Failing,
    /// It does not respond, although its peers do.
    Hanging,
}

impl FailureKind {
    /// All kinds. Nodes exchange the positions in this list, so a new kind goes to its end.
    pub const ALL: [FailureKind; 5] = [
        FailureKind::Status,
        FailureKind::Connect,
        FailureKind::Timeout,
        FailureKind::Broken,
        FailureKind::NoInstance,
    ];

    /// Its name in JSON, metrics and logs.
    pub fn word(self) -> &'static str {
        match self {
            FailureKind::Status => "5xx",
            FailureKind::Connect => "connect",
            FailureKind::Timeout => "timeout",
            FailureKind::Broken => "broken",
            FailureKind::NoInstance => "no-instance",
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            FailureKind::Status => write!(out, "status {}", self.status),
            FailureKind::Connect => out.write_str("no connection"),
            FailureKind::Timeout => out.write_str("no response in time"),
            FailureKind::Broken => out.write_str("a broken response"),
            FailureKind::NoInstance => out.write_str("no instance"),
        }
    }
}

impl Counts {
    /// The failed requests of all kinds.
    pub fn failed(&self) -> u64 {
        self.failures.iter().sum()
    }

    /// The failed requests of one kind.
    pub fn failed_by(&self, kind: FailureKind) -> u64 {
        self.failures[kind as usize]
    }

    /// The requests and the failures. A failure can be counted a moment before or after its request.
    pub fn tally(&self) -> Tally {
        Tally { requests: self.requests.max(self.failed()), failures: self.failed() }
    }

    /// The mean response time.
    pub fn response_time(&self) -> Duration {
        Duration::from_millis(self.millis.checked_div(self.requests).unwrap_or(0))
    }
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Counts) {
        self.requests += other.requests;
        self.millis += other.millis;

        for (own, added) in self.failures.iter_mut().zip(other.failures) {
            *own += added;
        }
    }
}

impl Figures {
    /// The sum of the periods.
    pub fn recent(&self) -> Counts {
        let mut sum = Counts::default();

        for period in &self.periods {
            sum += *period;
        }
        sum
    }

    fn add(&mut self, other: &Figures) {
        self.total += other.total;
        self.periods.resize(self.periods.len().max(other.periods.len()), Counts::default());

        for (own, added) in self.periods.iter_mut().zip(&other.periods) {
            *own += *added;
        }
    }
}

impl RouteTraffic {
    /// Adds the figures of another load balancer for the same route and service.
    pub fn add(&mut self, other: RouteTraffic) {
        self.all.add(&other.all);

        // A load balancer that is behind must not blame the new target for the requests of an earlier one.
        if other.watch > self.watch {
            self.watch = other.watch;
            self.present = other.present;
        } else if other.watch == self.watch {
            self.present.add(&other.present);
        }

        self.instances.extend(other.instances);
        self.instances.sort_by(|one, other| one.key.cmp(&other.key));
        self.instances.dedup_by(|next, kept| {
            let is_same = next.key == kept.key;
            if is_same {
                kept.add(next);
            }
            is_same
        });
    }
}

impl InstanceTraffic {
    /// Whether its unanswered requests are more than those that are on their way at any moment.
    pub fn is_silent(&self) -> bool {
        self.silent_for >= SILENCE
    }

    fn add(&mut self, other: &InstanceTraffic) {
        self.recent += other.recent;
        self.last_failure = self.last_failure.or(other.last_failure);
        self.is_present |= other.is_present;
        self.ejection = self.ejection.or(other.ejection);

        // A load balancer that gets no requests has seen no silence, and must not hide that of another.
        self.unanswered += other.unanswered;
        self.silent_for = self.silent_for.max(other.silent_for);
    }
}
