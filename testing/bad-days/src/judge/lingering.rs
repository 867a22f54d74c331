//! An instance that has ended leaves every answer within its bound, once the cluster had a way to learn of it.

use std::time::Duration;

use super::{CALM_BOUND, Finding, History, Rule, TROUBLED_BOUND, is_calm, reach};
use crate::chronicle::{Instance, Observation, Span};

/// One finding for each instance that stayed too long.
pub(super) fn findings(history: &History<'_>) -> impl Iterator<Item = Finding> {
    history.instances().filter_map(|instance| {
        let ended = instance.ended?;
        let late = history.watched().find(|seen| is_late(history, instance, ended, seen))?;

        let age = late.span.from - ended;
        let detail = format!("{} had ended {age:.0?} earlier", instance.endpoint);
        Some(history.finding(Rule::EndedInstancesLeave, late.span.from, Some(instance), detail))
    })
}

fn is_late(
    history: &History<'_>,
    instance: &Instance,
    ended: Duration,
    observation: &Observation,
) -> bool {
    if !observation.answer.contains(instance) {
        return false;
    }

    let asked = observation.span.from;
    let is_calm = is_calm(history.chronicle, Span::before(asked, CALM_BOUND));
    let bound = if is_calm { CALM_BOUND } else { TROUBLED_BOUND };

    asked > ended + bound
        && reach::had_a_way(
            history.chronicle,
            instance,
            history.observer,
            Span::before(asked, bound),
        )
}
