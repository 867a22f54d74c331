//! A running node answers a name that it has answered before, and accepts writes while it reaches a majority.
//!
//! Each excuse in this file quotes the page of the manual that promises the error.

use std::collections::BTreeSet;
use std::time::Duration;

use super::reach::{self, Situation};
use super::{CALM_BOUND, Finding, History, Rule, TROUBLED_BOUND, emptiness};
use crate::cast::Node;
use crate::chronicle::{Answer, Chronicle, Instance, Observation, Span, Trouble, Way, Write};

/// How long a process may take to open its ports, and a client to notice that.
const START_BOUND: Duration = Duration::from_secs(5);

/// `cluster.md`: "A restarted server tries to catch up for five seconds, and then serves what it has."
const CATCH_UP: Duration = Duration::from_secs(5);

/// `limits.md`: an election takes up to 5 s, and an agent's move from a silent server 6.5 s.
const FAILOVER_BOUND: Duration = Duration::from_millis(11_500);

/// The first error that a client should not have got. All names are answered once before the watch begins.
pub(super) fn finding(history: &History<'_>) -> Option<Finding> {
    history.watched().find_map(|seen| {
        let Answer::Failed(error) = &seen.answer else { return None };
        if is_promised(history, seen) {
            return None;
        }

        let detail = format!("the request failed: {error}");
        Some(history.finding(Rule::RunningNodesAnswer, seen.span.to, None, detail))
    })
}

fn is_promised(history: &History<'_>, error: &Observation) -> bool {
    let chronicle = history.chronicle;
    let span = error.span;

    // The errors of a client without a node are those of Kubernetes.
    let Some(node) = history.observer.node else { return true };
    let may_lack_rows = is_not_running(chronicle, node, span) || is_empty(chronicle, node, span);

    match history.observer.way {
        Way::ConsulDns | Way::MesosDns | Way::CloudMapDns => {
            may_lack_rows || lacks_dns_token(chronicle, node, span)
        }
        Way::BlockingQuery => may_lack_rows,
        Way::HealthRead => may_lack_leader(chronicle, node, span),
        Way::HaProxy => may_time_out(history, span) || may_know_only_the_dead(history, error),
        Way::VirtualIp => {
            may_lack_rows || lacks_dns_token(chronicle, node, span) || may_time_out(history, span)
        }
        // These clients keep what they have while their node is away.
        Way::Xds | Way::Template | Way::KubernetesSink => false,
    }
}

fn is_not_running(chronicle: &Chronicle, node: Node, request: Span) -> bool {
    let start = if node.is_server() { START_BOUND + CATCH_UP } else { START_BOUND };

    chronicle.troubles_during(request.preceded(start)).any(|trouble| trouble.stops(node))
}

/// `cluster.md`: "A node that lacks the requested data returns 500 or SERVFAIL", whether it is a new server or an agent.
fn is_empty(chronicle: &Chronicle, node: Node, request: Span) -> bool {
    let is_cause = |trouble| trouble == Trouble::Wiped(node);

    reach::is_felt(chronicle, request, is_cause, |situation| situation.reaches_leader(node))
}

/// `findings.md`: "A node whose DNS token is gone responds with SERVFAIL".
fn lacks_dns_token(chronicle: &Chronicle, node: Node, request: Span) -> bool {
    let is_cause = |trouble| trouble == Trouble::DnsTokenDeleted;

    reach::is_felt(chronicle, request, is_cause, |situation| situation.reaches_leader(node))
}

/// A request through a proxy times out if the network drops it, until the proxy has heard of that.
fn may_time_out(history: &History<'_>, request: Span) -> bool {
    let History { chronicle, observer, .. } = *history;

    chronicle.troubles.iter().any(|entry| {
        let (Trouble::CutOff(machine) | Trouble::Lost(machine)) = entry.trouble else {
            return false;
        };
        if !entry.span.overlaps(request) {
            return false;
        }

        let recently = request.preceded(TROUBLED_BOUND);
        let may_be_used = history.instances().any(|instance| {
            // `traffic.md`: the tasks of a dead agent are a last resort. Only their orchestrator knows that they have ended.
            let is_last_resort = reach::outlives_its_agent(instance, observer)
                && instance
                    .ended
                    .is_none_or(|ended| request.from < end_known_by(history, instance, ended));

            instance.host == Some(machine)
                && (is_last_resort
                    || !reach::knows_of_silence(chronicle, machine, observer, recently))
        });

        observer.node == Some(machine) || may_be_used
    })
}

/// When the client must have heard that an instance has ended at this time.
fn end_known_by(history: &History<'_>, instance: &Instance, ended: Duration) -> Duration {
    let can_relay = |situation: &Situation| situation.can_relay(instance, history.observer);

    reach::settled(history.chronicle, ended, TROUBLED_BOUND, can_relay)
}

/// Whether HAProxy need not have heard of the end of an instance yet, and an empty answer would be right too.
///
/// `cluster.md`: a cut-off agent answers from its cache. HAProxy then retries for longer than the client waits.
fn may_know_only_the_dead(history: &History<'_>, error: &Observation) -> bool {
    if emptiness::owed_instance(history, error).is_some() {
        return false;
    }

    history.instances().any(|instance| {
        let Some(ended) = instance.ended else { return false };
        let learned = end_known_by(history, instance, ended);

        let mut earlier =
            history.observations.iter().filter(|seen| seen.span.to <= error.span.from);
        let was_used = earlier.any(|seen| seen.answer.contains(instance));

        was_used && error.span.overlaps(Span { from: ended, to: learned })
    })
}

/// `cluster.md`: without a leader, default reads and writes fail.
fn may_lack_leader(chronicle: &Chronicle, node: Node, request: Span) -> bool {
    let mut situations = Situation::worst_during(chronicle, request.preceded(TROUBLED_BOUND));
    if situations.any(|situation| !situation.reaches_leader(node)) {
        return true;
    }

    // A test machine that delays heartbeats causes elections. The monitoring sees them some seconds late.
    let around = request.preceded(FAILOVER_BOUND).extended(FAILOVER_BOUND);
    if chronicle.has_stall_during(around) && chronicle.has_election_during(around) {
        return true;
    }

    // The server that has just failed may have been the leader. `findings.md`: slow disks prolong the election.
    let bound = if has_slow_disk(chronicle, request) { TROUBLED_BOUND } else { FAILOVER_BOUND };

    chronicle.troubles.iter().any(|entry| {
        request.preceded(bound).contains(entry.span.from)
            && Node::SERVERS.into_iter().any(|server| entry.trouble.separates(server))
    })
}

fn has_slow_disk(chronicle: &Chronicle, span: Span) -> bool {
    chronicle.troubles_during(span).any(|trouble| matches!(trouble, Trouble::SlowDisk(_)))
}

/// The findings about nodes that refuse writes or reads of keys.
pub(super) fn of_store(chronicle: &Chronicle) -> Vec<Finding> {
    let store = &chronicle.store;
    let writers = BTreeSet::from_iter(store.writes.iter().map(|write| write.node));
    let readers = BTreeSet::from_iter(store.listings.iter().map(|listing| listing.node));

    let of_writers = writers.into_iter().filter_map(|node| refused_write(chronicle, node));
    let of_readers = readers.into_iter().filter_map(|node| missing_listing(chronicle, node));
    of_writers.chain(of_readers).collect()
}

/// The second failure in a row. The leader can change at any time, which leaves the outcome of one write unknown.
fn refused_write(chronicle: &Chronicle, node: Node) -> Option<Finding> {
    let writes = Vec::from_iter(chronicle.store.writes.iter().filter(|write| write.node == node));
    let pair = writes.windows(2).find(|pair| pair.iter().all(|it| is_refused(chronicle, it)))?;

    let detail = format!("writes at {node} failed: {}", pair[1].error.as_ref()?);
    Some(Finding::of_cluster(Rule::RunningNodesAnswer, pair[1].span.to, detail))
}

fn is_refused(chronicle: &Chronicle, write: &Write) -> bool {
    write.error.is_some()
        && write.span.from >= chronicle.watched.from
        && !may_lack_leader(chronicle, write.node, write.span)
}

/// A long gap between two successful reads, in which the rules for keys and locks would see nothing.
fn missing_listing(chronicle: &Chronicle, node: Node) -> Option<Finding> {
    let listings = chronicle.store.listings.iter().filter(|listing| listing.node == node);
    let times = Vec::from_iter(listings.map(|it| it.span.to).chain([chronicle.watched.to]));

    let gap = times.windows(2).find(|pair| {
        let recently = Span::before(pair[1], CALM_BOUND);
        pair[0].max(chronicle.watched.from) < recently.from
            && !may_lack_leader(chronicle, node, recently)
    })?;

    let detail = format!("no read of keys at {node} has succeeded since {:.1?}", gap[0]);
    Some(Finding::of_cluster(Rule::RunningNodesAnswer, gap[1], detail))
}
