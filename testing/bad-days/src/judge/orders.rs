//! An operator's drain, maintenance or weight reaches every client within the bound, and lasts until it is revoked.

use std::collections::BTreeSet;

use super::reach::{self, Situation};
use super::{Finding, History, Rule, Subject, TROUBLED_BOUND, TRUTH_DELAY, is_calm};
use crate::chronicle::{
    Chronicle, Instance, Instruction, NEVER, Observer, Order, Span, Trouble, WeightReading,
};

/// The weight with which all instances are registered.
const REGISTERED_WEIGHT: u16 = 1;

/// One finding for each instance that a client got although it was drained or in maintenance.
pub(super) fn ignored_withdrawals(history: &History<'_>) -> Vec<Finding> {
    let chronicle = history.chronicle;
    let mut findings = Vec::new();

    for order in &chronicle.orders {
        for instance in history.instances().filter(|it| order.instruction.withdraws(it)) {
            // The rule in `lingering` judges an instance that has ended.
            let wrong = history.watched().find(|seen| {
                seen.answer.contains(instance)
                    && instance.ended.is_none_or(|ended| ended > seen.span.to + TRUTH_DELAY)
                    && must_apply(chronicle, order, history.observer, seen.span)
            });
            let Some(wrong) = wrong else { continue };

            let detail =
                format!("{} was served despite {:?}", instance.endpoint, order.instruction);
            findings.push(history.finding(
                Rule::OrdersApply,
                wrong.span.to,
                Some(instance),
                detail,
            ));
        }
    }

    findings
}

/// One finding for each client that got a wrong weight.
pub(super) fn wrong_weights(chronicle: &Chronicle) -> Vec<Finding> {
    let mut reported = BTreeSet::new();
    let mut findings = Vec::new();

    for reading in &chronicle.weight_readings {
        let WeightReading { observer, service, span, ref weights } = *reading;
        let Some(owed) = owed_weight(chronicle, reading) else { continue };
        if weights.iter().all(|weight| *weight == owed) || reported.contains(&observer) {
            continue;
        }

        reported.insert(observer);
        findings.push(Finding {
            rule: Rule::OrdersApply,
            at: span.to,
            subject: Subject::Answers { observer, service, instance: None },
            detail: format!("the weights were {weights:?} instead of {owed}"),
        });
    }

    findings
}

/// The weight that a client must have got; `None` while a change may be on its way.
fn owed_weight(chronicle: &Chronicle, reading: &WeightReading) -> Option<u16> {
    for order in &chronicle.orders {
        let Instruction::Weight { service, weight } = order.instruction else { continue };
        if service != reading.service {
            continue;
        }

        if must_apply(chronicle, order, reading.observer, reading.span) {
            return Some(weight);
        }
        if may_apply(chronicle, order, reading.observer, reading.span) {
            return None;
        }
    }

    is_calm(chronicle, reading.span).then_some(REGISTERED_WEIGHT)
}

/// Whether an operator may have kept an instance out of use at some time in this period.
pub(super) fn may_be_withdrawn(
    chronicle: &Chronicle,
    instance: &Instance,
    observer: Observer,
    span: Span,
) -> bool {
    let mut orders = chronicle.orders.iter();
    orders.any(|order| {
        order.instruction.withdraws(instance) && may_apply(chronicle, order, observer, span)
    })
}

fn may_apply(chronicle: &Chronicle, order: &Order, observer: Observer, span: Span) -> bool {
    let to = match order.revoked {
        Some(revoked) if !may_return(chronicle, order, Span { from: revoked, to: NEVER }) => {
            reach::settled(chronicle, revoked, TROUBLED_BOUND, |it| has_a_way(it, order, observer))
        }
        _ => NEVER,
    };

    Span { from: order.first_try, to }.overlaps(span)
}

/// Whether an order was in force throughout a request, and had had a way to the client for long enough.
fn must_apply(chronicle: &Chronicle, order: &Order, observer: Observer, request: Span) -> bool {
    let Some(in_force) = order.in_force else { return false };
    if request.from <= in_force.from + TROUBLED_BOUND || request.to >= in_force.to {
        return false;
    }
    if may_be_lost(chronicle, order, Span { from: order.first_try, to: request.to }) {
        return false;
    }

    let recently = Span { from: request.from.saturating_sub(TROUBLED_BOUND), to: request.to };
    Situation::worst_during(chronicle, recently).all(|it| has_a_way(&it, order, observer))
}

fn has_a_way(situation: &Situation, order: &Order, observer: Observer) -> bool {
    situation.has_majority()
        && situation.can_tell(observer)
        && order.instruction.agent().is_none_or(|agent| situation.is_connected(agent))
}

/// Whether the place that stores an order may have gone back to an earlier state in this period.
fn may_be_lost(chronicle: &Chronicle, order: &Order, span: Span) -> bool {
    chronicle.troubles_during(span).any(|trouble| match trouble {
        Trouble::Wiped(node) | Trouble::RolledBack(node) => order.instruction.agent() == Some(node),
        _ => trouble.is_rewind(),
    })
}

/// Whether a revoked order may have come back in this period. Neither the backup nor an empty disk contains an order.
fn may_return(chronicle: &Chronicle, order: &Order, span: Span) -> bool {
    let cause = order.instruction.agent().map_or(Trouble::Recovery, Trouble::RolledBack);

    chronicle.troubles_during(span).any(|trouble| trouble == cause)
}
