//! A lock has one holder. A dead holder loses it, and a living holder keeps it.

use std::time::Duration;

use super::durability::{may_be_undone, may_go_back};
use super::reach::{self, Situation};
use super::{CALM_BOUND, Finding, Rule, TROUBLED_BOUND};
use crate::chronicle::{Chronicle, Listing, Lock, Observer, SESSION_TTL, Span, Tenure, Way};

/// `kv.md`: a session expires after twice its TTL. A new leader starts that time again (decision 0038).
const EXPIRY_BOUND: Duration = SESSION_TTL.saturating_mul(2).saturating_add(CALM_BOUND);

/// A holder renews for some seconds, and a renewal whose response was lost counts too.
const LONGEST_TURN: Duration = Duration::from_secs(20);

pub(super) fn findings(chronicle: &Chronicle) -> Vec<Finding> {
    let mut findings = Vec::new();

    for tenure in &chronicle.store.tenures {
        findings.extend(second_holder(chronicle, tenure));
        findings.extend(kept_by_the_dead(chronicle, tenure));
        findings.extend(taken_from_the_living(chronicle, tenure));
    }

    findings
}

/// Another client that got the lock while this holder certainly had it.
fn second_holder(chronicle: &Chronicle, first: &Tenure) -> Option<Finding> {
    let held = Span { from: first.acquired, to: first.renewed? };

    let second = chronicle.store.tenures.iter().find(|second| {
        // The response to an earlier holder can be late, so its acknowledgement alone proves nothing.
        let is_proven = second.requested > held.from || second.renewed.is_some();
        let both = Span { from: first.requested.min(second.requested), to: held.to };

        second.lock == first.lock
            && second.session != first.session
            && held.contains(second.acquired)
            && is_proven
            && !may_go_back(chronicle, both.extended(CALM_BOUND))
    })?;

    let detail = format!(
        "{} got {:?}, which {} held from {:.1?} to {:.1?}",
        second.node, first.lock, first.node, held.from, held.to
    );
    Some(Finding::of_cluster(Rule::OneHolder, second.acquired, detail))
}

fn kept_by_the_dead(chronicle: &Chronicle, tenure: &Tenure) -> Option<Finding> {
    let late = chronicle.store.listings.iter().find(|listing| {
        listing.shows(tenure)
            && (has_expired(chronicle, tenure, listing) || has_failed(chronicle, tenure, listing))
    })?;

    let detail = format!(
        "the session that acquired {:?} on {} at {:.1?} still held it",
        tenure.lock, tenure.node, tenure.acquired
    );
    Some(Finding::of_cluster(Rule::DeadHoldersLose, late.span.from, detail))
}

/// Whether one leader has had the time to let the session expire.
fn has_expired(chronicle: &Chronicle, tenure: &Tenure, listing: &Listing) -> bool {
    let last_sign_of_life = match tenure.lock {
        Lock::Abandoned => tenure.acquired,
        Lock::Contended => tenure.acquired + LONGEST_TURN,
        Lock::OfMachine(_) => return false,
    };
    let recently = listing.span.preceded(EXPIRY_BOUND);

    last_sign_of_life < recently.from
        && !chronicle.has_election_during(recently)
        && Situation::worst_during(chronicle, recently).all(|situation| situation.can_commit())
}

/// `kv.md`: a session ends when one of its checks becomes critical. All sessions of a day have the check `serfHealth`.
fn has_failed(chronicle: &Chronicle, tenure: &Tenure, listing: &Listing) -> bool {
    let reader = Observer { way: Way::HealthRead, node: Some(listing.node) };

    reach::knows_of_silence(chronicle, tenure.node, reader, listing.span.preceded(TROUBLED_BOUND))
}

/// A session without a TTL that has lost its lock, although its agent never seemed dead.
fn taken_from_the_living(chronicle: &Chronicle, tenure: &Tenure) -> Option<Finding> {
    let Lock::OfMachine(node) = tenure.lock else { return None };

    let mut later = chronicle.store.listings.iter().filter(|it| it.span.from > tenure.acquired);
    let without = later.find(|listing| !listing.shows(tenure))?;

    let acquisition = Span { from: tenure.requested, to: tenure.acquired };
    let since = Span { from: tenure.requested, to: without.span.to };
    let may_have_failed = reach::is_felt(
        chronicle,
        since,
        |trouble| reach::hides(chronicle, trouble, node),
        |situation| situation.reaches_leader(node),
    );
    if may_have_failed || may_be_undone(chronicle, acquisition, without.span) {
        return None;
    }

    let detail = format!("{node} had acquired its lock at {:.1?}", tenure.acquired);
    Some(Finding::of_cluster(Rule::LivingHoldersKeep, without.span.to, detail))
}
