//! A withdrawn instance never comes back for a client that saw it go, except after a restore or a recovery.

use super::{Finding, History, RECOVERY, Rule, TRUTH_DELAY, reach};
use crate::chronicle::{Instance, Span};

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
    let may_still_be_registered = |span: Span| {
        let is_in_doubt =
            || reach::was_in_doubt(history.chronicle, instance, history.observer, span);
        span.to < announced || (span.to < announced + TRUTH_DELAY && is_in_doubt())
    };

    let mut was_served = false;
    let mut last_absent = None;
    let mut was_absent_while_registered = false;

    for observation in &history.observations {
        if observation.answer.endpoints().is_none() {
            continue;
        }

        if !observation.answer.contains(instance) {
            if was_served && observation.span.from > ended {
                last_absent = Some(observation.span.from);
            }
            was_absent_while_registered |= was_served && may_still_be_registered(observation.span);
            continue;
        }

        was_served = true;
        let was_withheld = std::mem::take(&mut was_absent_while_registered);
        let Some(absent) = last_absent.take() else { continue };

        // It was absent for another reason, such as the failure of its node, and the news of its end may be on its way.
        if was_withheld && observation.span.to < announced + 2 * TRUTH_DELAY {
            continue;
        }

        let gap = Span { from: absent, to: observation.span.to };
        if !reach::follows_a_rewind(history.chronicle, gap, RECOVERY) {
            let detail = format!("{} had ended at {ended:.1?}", instance.endpoint);
            return Some(history.finding(Rule::NothingReturns, gap.to, Some(instance), detail));
        }
    }

    None
}
