//! A withdrawn instance never comes back for a client that saw it go, except after a restore or a recovery.

use std::time::Duration;

use super::{CALM_BOUND, Finding, History, RECOVERY, Rule, TRUTH_DELAY, emptiness, orders, reach};
use crate::chronicle::{Instance, Span, Trouble};

/// One finding for each instance that came back.
pub(super) fn findings(history: &History<'_>) -> Vec<Finding> {
    // An instance that is missing from a sample need not have gone.
    if history.observer.way.is_proxy() {
        return Vec::new();
    }

    history.instances().filter_map(|instance| return_of(history, instance)).collect()
}

fn return_of(history: &History<'_>, instance: &Instance) -> Option<Finding> {
    let ended = instance.ended?;

    // An agent needs nobody to tell it that a check fails.
    let announced = match instance.failed {
        Some(_) => ended,
        None => instance.end_announced.unwrap_or(ended),
    };

    // An agent that restarts is told of the end at once, while its node may still count as failed. A client of that agent
    // gets its first answer only then.
    let was_told_at_a_restart = has_just_started(history, instance, announced);
    let registered_until = if was_told_at_a_restart { announced + TRUTH_DELAY } else { announced };

    let mut was_served = false;
    let mut last_absent = None;
    let mut had_other_cause = false;

    for observation in &history.observations {
        if observation.answer.endpoints().is_none() {
            continue;
        }

        if !observation.answer.contains(instance) {
            if was_served && observation.span.from > ended {
                last_absent = Some(observation.span.from);
            }

            let is_registered = observation.span.to < registered_until;
            let is_new = emptiness::may_await_first_result(instance, observation);
            had_other_cause |= was_served && (is_registered || is_new);
            continue;
        }

        was_served = true;
        let was_withheld = std::mem::take(&mut had_other_cause);
        let Some(absent) = last_absent.take() else { continue };

        // It was absent for another reason, such as the failure of its node, and the news of its end may be on its way.
        if was_withheld && observation.span.to < announced + 2 * TRUTH_DELAY {
            continue;
        }

        let returned = observation.span.to;
        let recently = Span { from: absent.saturating_sub(RECOVERY), to: returned };

        // The client saw an operator withdraw it, and the cluster may not know of its end yet.
        if orders::may_be_withdrawn(history.chronicle, instance, history.observer, recently) {
            continue;
        }

        if !is_rewound(history, recently) {
            let detail = format!("{} had ended at {ended:.1?}", instance.endpoint);
            return Some(history.finding(Rule::NothingReturns, returned, Some(instance), detail));
        }
    }

    None
}

/// Whether a restore or a recovery has reached the client's node within this period.
fn is_rewound(history: &History<'_>, span: Span) -> bool {
    let chronicle = history.chronicle;
    let is_late = |node| reach::learns_of_recovery_late(chronicle, node, span);

    chronicle.troubles_during(span).any(Trouble::is_rewind)
        || history.observer.node.is_some_and(is_late)
}

/// Whether the agent on the machine of this instance was down or had left until shortly before this time.
fn has_just_started(history: &History<'_>, instance: &Instance, time: Duration) -> bool {
    let Some(host) = instance.host else { return false };
    let mut troubles = history.chronicle.troubles_during(Span::before(time, CALM_BOUND));

    troubles.any(|trouble| trouble == Trouble::Down(host) || trouble == Trouble::Left(host))
}
