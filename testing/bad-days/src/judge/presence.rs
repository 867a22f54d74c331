//! A new instance reaches every client within its bound, and stays in every answer for as long as it is healthy.

use std::time::Duration;

use super::agreement::WRONG_SAMPLES_IN_A_ROW;
use super::{Finding, History, Rule, TROUBLED_BOUND, TRUTH_DELAY, is_calm, orders, reach};
use crate::chronicle::{Instance, Observation, Span, Trouble};

/// One finding for each instance that was missing during or after a mishap. `agreement` judges the calm times.
pub(super) fn findings(history: &History<'_>) -> impl Iterator<Item = Finding> {
    history.instances().filter_map(|instance| absence_of(history, instance))
}

fn absence_of(history: &History<'_>, instance: &Instance) -> Option<Finding> {
    let ready = instance.ready?;
    let due = deadline(history, instance, ready);

    let limit = if history.observer.way.is_proxy() { WRONG_SAMPLES_IN_A_ROW } else { 1 };
    let mut absences = 0;

    for observation in history.watched().filter(|seen| seen.span.from > due) {
        if !is_wrongly_absent(history, instance, observation) {
            absences = 0;
            continue;
        }

        absences += 1;
        if absences == limit {
            let detail = format!("{} was healthy since {ready:.1?}", instance.endpoint);
            let at = observation.span.to;
            return Some(history.finding(Rule::HealthyIsServed, at, Some(instance), detail));
        }
    }

    None
}

fn deadline(history: &History<'_>, instance: &Instance, ready: Duration) -> Duration {
    // The watch begins when all clients have the first instances.
    if ready <= history.chronicle.watched.from {
        return ready;
    }

    reach::settled(history.chronicle, ready, TROUBLED_BOUND, |situation| {
        situation.can_introduce(instance, history.observer)
    })
}

fn is_wrongly_absent(history: &History<'_>, instance: &Instance, seen: &Observation) -> bool {
    let History { chronicle, observer, .. } = *history;

    seen.answer.endpoints().is_some()
        && !seen.answer.contains(instance)
        && instance.is_healthy_throughout(seen.span.extended(TRUTH_DELAY))
        && !is_calm(chronicle, seen.span)
        && !reach::was_in_doubt(chronicle, instance, observer, seen.span)
        && !orders::may_be_withdrawn(chronicle, instance, observer, seen.span)
        && !may_be_last_resort(history, instance, seen.span)
        && !may_be_rewound(history, instance, seen.span)
}

/// `traffic.md`: the tasks of a dead agent get traffic only while no other task does.
fn may_be_last_resort(history: &History<'_>, instance: &Instance, request: Span) -> bool {
    reach::may_seem_dead(history.chronicle, instance, history.observer, request)
}

/// Whether the catalog or the client's node may have gone back to a time before the instance was registered.
fn may_be_rewound(history: &History<'_>, instance: &Instance, request: Span) -> bool {
    let History { chronicle, observer, .. } = *history;

    instance.ready.is_some_and(|ready| ready > chronicle.backup)
        && reach::is_felt(
            chronicle,
            request,
            |it| it.is_rewind() || Some(it) == observer.node.map(Trouble::RolledBack),
            |situation| situation.can_introduce(instance, observer),
        )
}
