//! Passes each reading of HAProxy's counters to the ledger and to the judges of the lanes.
//!
//! It does no I/O apart from the log. `report` answers the questions about what they know.

mod report;

use super::ejected::Ejected;
use super::ejection::{Judge, Member};
use super::failures::FailedRequest;
use super::layout::{Layout, Origin};
use super::ledger::{Account, Ledger, Period};
use super::meter::{Meter, Responses, Worker};
use crate::routes::destination::{backend_of, selector_of};
use crate::routes::{Lane, Stored};
use catalog::InstanceKey;
use marathon_lb::app::Condition;
use marathon_lb::route::Server;
use model::{Folded, escaped};
use rutter_core::traffic::Counts;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tracing::{info, warn};

/// The most failed requests that are logged in one period of the ledger. Visitors can cause them.
const MAX_LOGGED: u64 = 20;

/// How often all servers are read while HAProxy has clients. Nothing else shows a lane in which every request hangs.
const CENSUS_PERIOD: Duration = Duration::from_secs(15);

/// All that a load balancer knows about its traffic.
#[derive(Default)]
pub struct Books {
    layout: Layout,
    meter: Meter,
    ledger: Ledger,
    /// By the name of the lane.
    judges: BTreeMap<String, Judge>,
    /// The period of the last reading, and its failed requests.
    period: Period,
    failures_in_period: u64,
    last_census: Option<Instant>,
}

/// A reading that still needs the counters of some servers.
pub struct Reading {
    pub is_new_worker: bool,
    /// Whether it only learns from where the worker counts on.
    pub is_baseline: bool,
    pub needs_all_servers: bool,
    /// The lanes whose servers it needs.
    pub lanes: BTreeSet<String>,
    responses: Vec<Responses>,
    failures: Vec<FailedRequest>,
}

/// The failures of one server in one reading.
#[derive(Clone, Copy, Default)]
struct Blame {
    failures: u64,
    /// Those among them whose headers HAProxy has counted as a success.
    false_successes: u64,
}

/// Why the next reading should come soon.
pub struct Attention {
    pub has_trial: bool,
    pub has_watch: bool,
}

impl Books {
    pub fn follow(&mut self, stored: &Arc<Stored>, now: Instant) {
        self.layout.follow(stored, now);

        let layout = &self.layout;
        self.judges.retain(|name, _| layout.lane(name).is_some_and(|lane| lane.ejects));
    }

    pub fn attention(&self) -> Attention {
        Attention {
            has_trial: self.judges.values().any(Judge::has_trial),
            has_watch: self.layout.watched().next().is_some(),
        }
    }

    /// Takes the response to `show table`, and the failures that came before it.
    pub fn begin(
        &mut self,
        worker: Worker,
        table: &str,
        mut failures: Vec<FailedRequest>,
        now: Instant,
    ) -> Reading {
        self.turn_period(now);

        let is_new_worker = !self.meter.is_of(worker);
        if is_new_worker {
            // Their ids are those of the former worker's servers.
            for request in failures.drain(..) {
                self.record_failure(&request, now);
            }
            self.meter.restart(worker);
        }
        let responses = self.meter.read_table(table);

        let destinations = responses
            .iter()
            .map(|it| &it.destination)
            .chain(failures.iter().map(|it| &it.destination));
        let mut lanes = BTreeSet::from_iter(destinations.map(|it| backend_of(it)));
        lanes.retain(|name| crate::routes::lanes::is_lane(name));
        lanes.extend(self.layout.watched().map(|(lane, _)| lane.name.as_str()));
        lanes.extend(
            self.judges.iter().filter(|(_, judge)| !judge.is_calm()).map(|(name, _)| name.as_str()),
        );

        lanes.extend(self.meter.waiting_lanes());
        let lanes = lanes.into_iter().map(str::to_owned).collect();

        let is_baseline = !self.meter.has_baseline();
        let is_census =
            worker.has_clients && self.last_census.is_none_or(|last| now - last >= CENSUS_PERIOD);
        if is_census {
            self.last_census = Some(now);
        }
        Reading {
            is_new_worker,
            is_baseline,
            needs_all_servers: is_baseline || is_census,
            lanes,
            responses,
            failures,
        }
    }

    /// Takes the responses to `show stat`.
    pub fn finish(&mut self, reading: Reading, statistics: &[String], now: Instant) -> Ejected {
        let layout = &self.layout;
        let instance_at = |lane: &str, address| {
            let server = layout.lane(lane)?.servers.iter().find(|it| it.address == address)?;
            Some(server.instance.clone())
        };
        self.meter.read_servers(statistics, instance_at, now);

        for responses in &reading.responses {
            self.record_responses(responses, now);
        }
        for request in &reading.failures {
            self.record_failure(request, now);
        }

        // A target that answers nothing would have no entry. Which routes of a lane its requests are for is unknown.
        let waiting = self.meter.waiting_lanes().filter_map(|name| self.layout.lane(name));
        let waiting =
            waiting.filter(|lane| !lane.pool.profile.is_tcp).map(|lane| (lane, &lane.sources[0]));
        for (lane, source) in self.layout.watched().chain(waiting) {
            let origin = Origin {
                source,
                service: Folded::new(&lane.service),
                present_selector: Some(&lane.selector),
            };
            self.ledger.record(origin, None, Counts::default(), None, now);
        }

        self.judge(&reading, now);
        let avoided = self.judges.iter().map(|(lane, judge)| (lane.clone(), judge.avoided()));
        Ejected(avoided.filter(|(_, addresses)| !addresses.is_empty()).collect())
    }

    fn turn_period(&mut self, now: Instant) {
        let period = self.ledger.period(now);
        if period == self.period {
            return;
        }

        if self.failures_in_period > MAX_LOGGED {
            info!(
                count = self.failures_in_period - MAX_LOGGED,
                "further requests have failed; see `rutter route list`"
            );
        }
        self.period = period;
        self.failures_in_period = 0;

        let layout = &self.layout;
        self.ledger.prune(|account, service| present_lane(layout, account, service).is_some(), now);
    }

    fn record_responses(
        &mut self,
        Responses { destination, server, count }: &Responses,
        now: Instant,
    ) {
        let Some(origin) = self.layout.origin(destination) else { return };
        let server = self.meter.server(backend_of(destination), *server);

        let millis = server.map_or(0, |it| it.response_time.as_millis() as u64) * count;
        let counts = Counts { requests: *count, millis, ..Counts::default() };
        self.ledger.record(origin, server.and_then(|it| it.instance.as_ref()), counts, None, now);
    }

    fn record_failure(&mut self, request: &FailedRequest, now: Instant) {
        let FailedRequest { failure, destination, host, path, .. } = request;
        let Some(origin) = self.layout.origin(destination) else { return };
        let server = request.server.and_then(|id| self.meter.server(backend_of(destination), id));
        let instance = server.and_then(|it| it.instance.as_ref());

        self.failures_in_period += 1;
        if self.failures_in_period <= MAX_LOGGED {
            info!(
                route = %origin.source.route,
                host = %escaped(host),
                path = %escaped(path),
                service = %origin.service,
                instance = instance.map(|key| key.id.as_str()),
                node = instance.map(|key| key.node.as_str()),
                kind = failure.kind.word(),
                status = failure.status,
                "request failed"
            );
        }

        // The table has counted the requests that have got a response.
        let mut counts = Counts { requests: u64::from(!request.has_response), ..Counts::default() };
        counts.failures[failure.kind as usize] = 1;
        self.ledger.record(origin, instance, counts, Some(*failure), now);
    }

    /// The failures that count against each server, by its lane and id.
    ///
    /// Any visitor can steer requests by a cookie. And a request from before a switch says nothing about the lane's present servers.
    fn blames<'r>(&self, failures: &'r [FailedRequest]) -> HashMap<(&'r str, u32), Blame> {
        let mut blames: HashMap<(&str, u32), Blame> = HashMap::new();

        for request in failures.iter().filter(|request| !request.is_steered) {
            let lane = backend_of(&request.destination);

            if let Some(server) = request.server
                && self
                    .layout
                    .lane(lane)
                    .is_some_and(|it| it.selector == selector_of(&request.destination))
            {
                let blame = blames.entry((lane, server)).or_default();
                blame.failures += 1;
                if request.has_response && request.failure.status < 500 {
                    blame.false_successes += 1;
                }
            }
        }
        blames
    }

    fn judge(&mut self, reading: &Reading, now: Instant) {
        let blames = self.blames(&reading.failures);

        for lane in reading
            .lanes
            .iter()
            .filter_map(|name| self.layout.lane(name))
            .filter(|lane| lane.ejects)
        {
            let candidates = BTreeMap::from_iter(
                candidates(lane).map(|server| (server.address, &server.instance)),
            );
            let servers = self
                .meter
                .servers(&lane.name)
                .filter(|(_, it)| it.is_up && candidates.contains_key(&it.address));

            let members = Vec::from_iter(servers.map(|(id, server)| {
                let blame = blames.get(&(lane.name.as_str(), *id)).copied().unwrap_or_default();

                Member {
                    address: server.address,
                    picks: server.added.picks,
                    successes: server.added.successes.saturating_sub(blame.false_successes),
                    failures: blame.failures,
                    response_time: server.response_time,
                    unanswered: server.unanswered,
                    silent_for: server.silent_for(now),
                }
            }));

            let judge = self.judges.entry(lane.name.clone()).or_default();
            let before =
                Vec::from_iter(members.iter().map(|member| judge.ejection(member.address)));
            judge.observe(&members, now);

            for (member, before) in members.iter().zip(before) {
                let InstanceKey { id, node, .. } = candidates[&member.address];
                let service = &lane.service;

                match (before, judge.ejection(member.address)) {
                    (None, Some(cause)) => {
                        warn!(%service, instance = %id, %node, ?cause, "instance ejected")
                    }
                    (Some(_), None) => {
                        info!(%service, instance = %id, %node, "ejected instance is back in use")
                    }
                    _ => {}
                }
            }
        }
    }
}

/// The lane of an account's route, if that still leads to this service.
fn present_lane<'l>(layout: &'l Layout, account: &Account, service: &Folded) -> Option<&'l Lane> {
    let (lane, _) = layout.source(&account.route_id)?;

    (lane.service == *service.text()).then_some(lane)
}

/// The servers that would get requests if none were ejected.
fn candidates(lane: &Lane) -> impl Iterator<Item = &Server> {
    lane.servers
        .iter()
        .filter(|it| it.condition == Condition::Ready || lane.ejected.contains(&it.address))
}
