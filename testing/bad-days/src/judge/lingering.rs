//! An instance that has ended or failed, or whose machine is dead, leaves every answer within its bound.
//!
//! The bound counts only the time in which the news had a way to the client.

use super::reach::{self, Situation};
use super::{CALM_BOUND, Finding, History, Rule, TROUBLED_BOUND, is_calm};
use crate::chronicle::{Instance, Observation, Span};

/// One finding for each instance that stayed too long.
pub(super) fn findings(history: &History<'_>) -> impl Iterator<Item = Finding> {
    history.instances().filter_map(|instance| {
        let mut served = history.watched().filter(|seen| seen.answer.contains(instance));
        served.find_map(|seen| objection(history, instance, seen))
    })
}

fn objection(history: &History<'_>, instance: &Instance, seen: &Observation) -> Option<Finding> {
    let History { chronicle, observer, .. } = *history;
    let endpoint = instance.endpoint;

    let asked = seen.span.from;
    let is_calm = is_calm(chronicle, Span::before(asked, CALM_BOUND));
    let recently = Span::before(asked, if is_calm { CALM_BOUND } else { TROUBLED_BOUND });

    if let Some(ended) = instance.ended
        && ended < recently.from
        && reach::had_a_way(chronicle, instance, observer, recently)
    {
        let detail = format!("{endpoint} had ended {:.0?} earlier", asked - ended);
        return Some(history.finding(Rule::EndedInstancesLeave, asked, Some(instance), detail));
    }

    if let Some(failed) = instance.failed
        && failed < recently.from
        && observer.way.follows_health()
        && Situation::worst_during(chronicle, recently)
            .all(|situation| situation.can_relay_health(instance, observer))
    {
        let detail = format!("{endpoint} had failed {:.0?} earlier", asked - failed);
        return Some(history.finding(Rule::FailedInstancesLeave, asked, Some(instance), detail));
    }

    if let Some(host) = instance.host
        && !reach::outlives_its_agent(instance, observer)
        && reach::knows_of_silence(chronicle, host, observer, seen.span.preceded(TROUBLED_BOUND))
    {
        let detail = format!("{endpoint} is on {host}, which was silent for {TROUBLED_BOUND:?}");
        return Some(history.finding(Rule::DeadMachinesLeave, asked, Some(instance), detail));
    }

    None
}
