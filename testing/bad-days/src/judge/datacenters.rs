//! Two datacenters never deny each other's services or tokens, keep their last known answers, and catch up.
//!
//! Each excuse in this file names the page of the manual that justifies it.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::time::Duration;

use super::reach::{self, Situation};
use super::{CALM_BOUND, Finding, RECOVERY, Rule, TROUBLED_BOUND, is_calm};
use crate::cast::{Datacenter, Node};
use crate::chronicle::{Chronicle, Probe, Question, Sighting, Signal, Span, Trouble};

/// The chronicle without what the clients of dc1 saw while it was being rebuilt.
///
/// `backups.md`: "Until the restore, client agents serve the empty catalog".
pub(super) fn without_empty_primary(chronicle: &Chronicle) -> Cow<'_, Chronicle> {
    let rebuilding = Trouble::Rebuilding(Datacenter::Primary);
    let Some(entry) = chronicle.troubles.iter().find(|entry| entry.trouble == rebuilding) else {
        return Cow::Borrowed(chronicle);
    };

    // Agents and sources must then register their instances again.
    let to = reach::settled(chronicle, entry.span.to, TROUBLED_BOUND, Situation::can_commit);
    let refilling = Span { from: entry.span.from, to };

    let mut rest = chronicle.clone();
    rest.observations.retain(|seen| !seen.span.overlaps(refilling));
    rest.store.listings.retain(|listing| !listing.span.overlaps(entry.span));
    Cow::Owned(rest)
}

pub(super) fn findings(chronicle: &Chronicle) -> Vec<Finding> {
    let probes = BTreeSet::from_iter(chronicle.beacons.sightings.iter().map(|seen| seen.probe));

    probes
        .into_iter()
        .flat_map(|probe| of_probe(chronicle, probe))
        .chain(false_alarm(chronicle))
        .collect()
}

/// The first answer of a client that breaks each rule.
fn of_probe(chronicle: &Chronicle, probe: Probe) -> Vec<Finding> {
    let mut findings: Vec<Finding> = Vec::new();
    let mut last_answered = Duration::ZERO;

    for seen in chronicle.beacons.sightings.iter().filter(|seen| seen.probe == probe) {
        if seen.span.from >= chronicle.watched.from
            && let Some(rule) = broken_rule(chronicle, seen, last_answered)
            && findings.iter().all(|earlier| earlier.rule != rule)
        {
            let detail = format!("{:?} at {} got {:?}", probe.question, probe.node, seen.signal);
            findings.push(Finding::of_cluster(rule, seen.span.to, detail));
        }

        if let Signal::Edition(_) = seen.signal {
            last_answered = seen.span.from;
        }
    }
    findings
}

fn broken_rule(chronicle: &Chronicle, seen: &Sighting, last_answered: Duration) -> Option<Rule> {
    let probe = seen.probe;

    match seen.signal {
        Signal::Edition(number) => {
            is_outdated(chronicle, seen, number).then_some(Rule::BeaconsAreCurrent)
        }
        Signal::Denied if is_felt(chronicle, seen, last_answered, |it| empties(it, probe)) => None,
        Signal::Denied => Some(Rule::BeaconsExist),
        Signal::Failed(_) => {
            let is_starting = chronicle
                .troubles_during(seen.span.preceded(CALM_BOUND))
                .any(|it| it.stops(probe.node));
            let is_excused = is_starting
                || is_felt(chronicle, seen, last_answered, |it| takes_answer(it, probe));

            (!is_excused).then_some(Rule::BeaconsAreAnswered)
        }
    }
}

/// `backups.md`: until its restore, a rebuilt datacenter answers from its empty catalog. The other datacenter keeps
/// its own names and tokens meanwhile.
fn empties(trouble: Trouble, probe: Probe) -> bool {
    matches!(trouble, Trouble::Rebuilding(rebuilt) if rebuilt == probe.node.datacenter() || probe.is_remote())
}

/// Whether a trouble leaves a node without a last known answer.
fn takes_answer(trouble: Trouble, probe: Probe) -> bool {
    match trouble {
        // `findings.md`: "A node whose DNS token is gone responds with SERVFAIL".
        Trouble::DnsTokenDeleted => probe.question != Question::GlobalToken,
        // `datacenters.md`: a node keeps the rows of other datacenters only in memory.
        _ if trouble.stops(probe.node) => probe.is_remote(),
        _ => empties(trouble, probe),
    }
}

/// Whether a cause still excuses a missing answer. It ends with the next answer, or once the repair has had its way.
fn is_felt(
    chronicle: &Chronicle,
    seen: &Sighting,
    last_answered: Duration,
    is_cause: impl Fn(Trouble) -> bool,
) -> bool {
    let recently = seen.span.preceded(RECOVERY);
    // The effect of a cause may arrive after its end.
    let unanswered = Span { from: last_answered, to: seen.span.to }.preceded(CALM_BOUND);

    let is_repaired = has_way(chronicle, seen.probe.node, recently)
        && !chronicle.troubles_during(recently).any(&is_cause);
    !is_repaired && chronicle.troubles_during(unanswered).any(is_cause)
}

/// Whether an answer lacks an edition that has had its way to the client for long enough.
fn is_outdated(chronicle: &Chronicle, seen: &Sighting, number: u16) -> bool {
    // `limits.md`: a node retries lost datacenters at least every 30 s.
    let recently = seen.span.preceded(RECOVERY);
    let due = chronicle.beacons.last_edition(
        seen.probe.beacon(),
        recently.from,
        seen.span.from.saturating_sub(TROUBLED_BOUND),
    );
    if due.is_none_or(|due| due.number <= number) {
        return false;
    }

    if seen.probe.question == Question::LocalName {
        return !chronicle.troubles_during(recently).any(|trouble| trouble.stops(Node::T1));
    }
    has_way(chronicle, seen.probe.node, recently)
}

/// Whether both datacenters worked, and reached each other and this node, for the whole period.
fn has_way(chronicle: &Chronicle, node: Node, span: Span) -> bool {
    !chronicle
        .troubles_during(span)
        .any(|it| matches!(it, Trouble::DatacentersCut | Trouble::Rebuilding(_)))
        && Situation::worst_during(chronicle, span)
            .all(|it| it.can_commit() && it.is_connected(Node::T1) && it.is_connected(node))
}

/// The monitoring of dc2 reports something throughout the calm end of the day.
fn false_alarm(chronicle: &Chronicle) -> Option<Finding> {
    let evening = Span::before(chronicle.watched.to, CALM_BOUND);
    let reports =
        Vec::from_iter(chronicle.beacons.reports.iter().filter(|it| it.span.overlaps(evening)));

    let last = reports.last()?;
    if !is_calm(chronicle, evening) || reports.iter().any(|report| report.entries.is_empty()) {
        return None;
    }
    Some(Finding::of_cluster(
        Rule::CalmIsSilent,
        last.span.to,
        format!("dc2 reported {:?}", last.texts()),
    ))
}
