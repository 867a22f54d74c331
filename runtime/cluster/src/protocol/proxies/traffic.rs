//! The parts of a question and a response that concern the traffic of routes.

use catalog::InstanceKey;
use model::{Folded, Index, Tenant};
use prost::Message;
use rutter_core::traffic::{
    Counts, Ejection, Failure, FailureKind, Figures, InstanceTraffic, RouteTraffic, Selection,
};
use std::cmp::Reverse;
use std::time::Duration;

/// The most bytes of traffic in a response, which can have 1 MiB. That holds the sums of about 10,000 routes.
const MAX_BYTES: usize = 900 << 10;

#[derive(Clone, PartialEq, Message)]
pub(super) struct Wanted {
    #[prost(bool, tag = "1")]
    sums: bool,
    #[prost(bool, tag = "2")]
    troubled: bool,
    #[prost(string, repeated, tag = "3")]
    routes: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct OfRoute {
    #[prost(string, tag = "1")]
    route: String,
    #[prost(string, tag = "2")]
    service: String,
    /// The total, and then the periods; like the next one.
    #[prost(message, repeated, tag = "3")]
    all: Vec<Requests>,
    #[prost(message, repeated, tag = "4")]
    present: Vec<Requests>,
    #[prost(uint64, optional, tag = "5")]
    watch: Option<u64>,
    #[prost(message, repeated, tag = "6")]
    instances: Vec<OfInstance>,
}

#[derive(Clone, PartialEq, Message)]
struct Requests {
    #[prost(uint64, tag = "1")]
    requests: u64,
    /// In the order of [`FailureKind::ALL`]; empty if none has failed.
    #[prost(uint64, repeated, tag = "2")]
    failures: Vec<u64>,
    #[prost(uint64, tag = "3")]
    millis: u64,
}

#[derive(Clone, PartialEq, Message)]
struct OfInstance {
    #[prost(string, tag = "1")]
    node: String,
    #[prost(string, tag = "2")]
    id: String,
    #[prost(message, required, tag = "3")]
    recent: Requests,
    /// A position in [`FailureKind::ALL`].
    #[prost(uint32, optional, tag = "4")]
    last_kind: Option<u32>,
    #[prost(uint32, tag = "5")]
    last_status: u32,
    #[prost(bool, tag = "6")]
    is_present: bool,
    /// Set if it is ejected.
    #[prost(bool, optional, tag = "7")]
    hangs: Option<bool>,
    #[prost(uint64, tag = "8")]
    unanswered: u64,
    #[prost(uint64, tag = "9")]
    silent_ms: u64,
}

impl From<&Selection> for Wanted {
    fn from(selection: &Selection) -> Wanted {
        match selection {
            Selection::Sums => Wanted { sums: true, ..Wanted::default() },
            Selection::Troubled => Wanted { troubled: true, ..Wanted::default() },
            Selection::Named(names) => Wanted {
                routes: names.iter().map(ToString::to_string).collect(),
                ..Wanted::default()
            },
        }
    }
}

impl From<Wanted> for Selection {
    fn from(wanted: Wanted) -> Selection {
        match wanted {
            Wanted { sums: true, .. } => Selection::Sums,
            Wanted { troubled: true, .. } => Selection::Troubled,
            Wanted { routes, .. } => {
                Selection::Named(routes.iter().filter_map(|name| name.parse().ok()).collect())
            }
        }
    }
}

/// The routes with the most recent failures, and then the busiest, are the last to be left out.
pub(super) fn as_much_as_fits(mut routes: Vec<RouteTraffic>) -> Vec<OfRoute> {
    routes.sort_by_cached_key(|route| {
        let recent = route.all.recent();
        Reverse((recent.failed(), recent.requests))
    });

    let mut bytes = 0;
    let fitting = routes.into_iter().map(OfRoute::new).take_while(|route| {
        bytes += route.encoded_len();
        bytes <= MAX_BYTES
    });
    fitting.collect()
}

impl OfRoute {
    fn new(
        RouteTraffic { route, service, all, present, watch, instances }: RouteTraffic,
    ) -> OfRoute {
        OfRoute {
            route: route.to_string(),
            service: service.to_string(),
            all: list_of(all),
            present: list_of(present),
            watch: watch.map(|id| id.0),
            instances: instances.into_iter().map(OfInstance::from).collect(),
        }
    }

    pub(super) fn read(self) -> Option<RouteTraffic> {
        Some(RouteTraffic {
            route: self.route.parse().ok()?,
            service: Folded::new(&self.service),
            all: figures_of(self.all),
            present: figures_of(self.present),
            watch: self.watch.map(Index),
            instances: self.instances.into_iter().map(InstanceTraffic::from).collect(),
        })
    }
}

fn list_of(Figures { total, periods }: Figures) -> Vec<Requests> {
    [total].into_iter().chain(periods).map(Requests::from).collect()
}

fn figures_of(list: Vec<Requests>) -> Figures {
    let mut counts = list.into_iter().map(Counts::from);

    Figures { total: counts.next().unwrap_or_default(), periods: counts.collect() }
}

impl From<Counts> for Requests {
    fn from(counts: Counts) -> Requests {
        let failures = if counts.failed() > 0 { counts.failures.to_vec() } else { Vec::new() };

        Requests { requests: counts.requests, failures, millis: counts.millis }
    }
}

impl From<Requests> for Counts {
    fn from(Requests { requests, failures, millis }: Requests) -> Counts {
        let failures = std::array::from_fn(|kind| failures.get(kind).copied().unwrap_or(0));

        Counts { requests, failures, millis }
    }
}

impl From<InstanceTraffic> for OfInstance {
    fn from(instance: InstanceTraffic) -> OfInstance {
        OfInstance {
            node: instance.key.node.to_string(),
            id: instance.key.id.to_string(),
            recent: instance.recent.into(),
            last_kind: instance.last_failure.map(|failure| failure.kind as u32),
            last_status: instance.last_failure.map_or(0, |failure| failure.status.into()),
            is_present: instance.is_present,
            hangs: instance.ejection.map(|ejection| ejection == Ejection::Hanging),
            unanswered: instance.unanswered,
            silent_ms: instance.silent_for.as_millis().try_into().unwrap_or(u64::MAX),
        }
    }
}

impl From<OfInstance> for InstanceTraffic {
    fn from(sent: OfInstance) -> InstanceTraffic {
        let kind =
            sent.last_kind.and_then(|position| FailureKind::ALL.get(position as usize).copied());
        let status = sent.last_status.try_into().unwrap_or_default();

        InstanceTraffic {
            key: InstanceKey {
                tenant: Tenant::DEFAULT,
                node: Folded::new(&sent.node),
                id: Folded::new(&sent.id),
            },
            recent: sent.recent.into(),
            last_failure: kind.map(|kind| Failure { kind, status }),
            is_present: sent.is_present,
            ejection: sent
                .hangs
                .map(|hangs| if hangs { Ejection::Hanging } else { Ejection::Failing }),
            unanswered: sent.unanswered,
            silent_for: Duration::from_millis(sent.silent_ms),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(number: u64) -> RouteTraffic {
        let counts = Counts { requests: number, failures: [0, 1, 2, 3, 4], millis: 70 };
        let instance = InstanceTraffic {
            key: InstanceKey {
                tenant: Tenant::DEFAULT,
                node: Folded::new("n1"),
                id: Folded::new("web-1"),
            },
            recent: counts,
            last_failure: Some(Failure { kind: FailureKind::Broken, status: 502 }),
            is_present: true,
            ejection: Some(Ejection::Hanging),
            unanswered: 5,
            silent_for: Duration::from_secs(4),
        };

        RouteTraffic {
            route: format!("r{number}.example/api").parse().unwrap(),
            service: Folded::new("web"),
            all: Figures { total: counts, periods: vec![Counts::default(), counts] },
            present: Figures::default(),
            watch: Some(Index(7)),
            instances: vec![instance],
        }
    }

    #[test]
    fn the_busiest_routes_arrive_as_they_were_sent() {
        let sent = as_much_as_fits((1..=20_000).map(route).collect());
        assert!((5_000..20_000).contains(&sent.len()), "{}", sent.len());

        let first = OfRoute::decode(&sent[0].encode_to_vec()[..]).unwrap();
        assert_eq!(first.read(), Some(route(20_000)));
    }
}
