//! A service with a healthy instance that was served is never answered as empty. `availability` judges errors.

use super::{CALM_BOUND, Finding, History, Rule, TROUBLED_BOUND, TRUTH_DELAY, orders, reach};
use crate::cast::Service;
use crate::chronicle::{Instance, Observation, Span, Trouble};

/// One finding for each series of wrongly empty answers.
pub(super) fn findings(history: &History<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut is_reported = false;

    for observation in history.watched() {
        let Some(endpoints) = observation.answer.endpoints() else { continue };

        // Endpoints at which the service has never run are of no more use than an empty answer.
        if history.instances().any(|instance| observation.answer.contains(instance)) {
            is_reported = false;
            continue;
        }

        if !is_reported && let Some(owed) = owed_instance(history, observation) {
            let detail = format!("the answer was {endpoints:?}, but {} was healthy", owed.endpoint);
            let at = observation.span.to;
            findings.push(history.finding(Rule::NeverEmpty, at, Some(owed), detail));
            is_reported = true;
        }
    }

    findings
}

/// An instance that this client was served before, and that nothing has happened to since.
pub(super) fn owed_instance<'h>(
    history: &'h History<'_>,
    empty: &Observation,
) -> Option<&'h Instance> {
    history.instances().find(|instance| {
        let earlier = history.observations.iter().filter(|seen| seen.span.to <= empty.span.from);
        let Some(last_served) = earlier.rev().find(|seen| seen.answer.contains(instance)) else {
            return false;
        };

        let since = Span { from: last_served.span.from, to: empty.span.to + TRUTH_DELAY };

        instance.is_healthy_throughout(since)
            && !reach::was_in_doubt(history.chronicle, instance, history.observer, empty.span)
            && !orders::may_be_withdrawn(history.chronicle, instance, history.observer, empty.span)
            && !may_await_first_result(instance, empty)
            && !may_yield(history, instance, empty)
            && !may_be_restored_over(history, instance, empty)
    })
}

/// Whether the first result of Marathon's check may still be on its way.
///
/// The source for Mesos knows nothing of that check. If it is the first to read a task, the task is served until Marathon's
/// row arrives, and is then withheld until that check has a result. `mesos.md`: the instance has the checks of both.
pub(super) fn may_await_first_result(instance: &Instance, absence: &Observation) -> bool {
    Service::OF_MARATHON.contains(&instance.service)
        && instance.ready.is_some_and(|ready| absence.span.from <= ready + 3 * TRUTH_DELAY)
}

/// Whether a client may have an unusable instance from the backup in place of this one, which is newer than the backup.
///
/// A restore brings back the old rows until their owners register again. DNS and HTTP then name a dead instance, unless its
/// node has failed. A proxy's sample has only the instances that respond, and is empty in both cases.
fn may_be_restored_over(history: &History<'_>, instance: &Instance, empty: &Observation) -> bool {
    let mut troubles = history.chronicle.troubles_during(Span::before(empty.span.to, CALM_BOUND));
    let follows_a_restore = troubles.any(|trouble| trouble == Trouble::Restore);

    let backup = history.chronicle.backup;
    let is_in_backup = |it: &Instance| it.ready.is_some_and(|ready| ready <= backup);
    let is_dead = |it: &Instance| {
        !it.responds_after_its_end && it.ended.is_some_and(|ended| ended <= empty.span.to)
    };

    let is_unusable = |it: &Instance| {
        (history.observer.way.is_proxy() && is_dead(it))
            || reach::was_in_doubt(history.chronicle, it, history.observer, empty.span)
    };

    follows_a_restore
        && !is_in_backup(instance)
        && history.instances().any(|other| is_in_backup(other) && is_unusable(other))
}

/// Whether a proxy may still prefer another task to this one.
///
/// As in DC/OS, the tasks of a dead agent are left out while others remain. When the last of the others fails, requests
/// fail until the proxy has heard of it.
fn may_yield(history: &History<'_>, task: &Instance, empty: &Observation) -> bool {
    let has_dead_agent =
        reach::may_seem_dead(history.chronicle, task, history.observer, empty.span);

    let seems_to_remain = |other: &Instance| {
        let Some(lost) = other.failed.or(other.ended) else { return false };
        let since_loss = Span { from: lost, to: empty.span.to };

        other.host != task.host
            && lost <= empty.span.to + TRUTH_DELAY
            && !must_have_learned(history, other, since_loss)
    };

    history.observer.way.is_proxy() && has_dead_agent && history.instances().any(seems_to_remain)
}

/// Whether news about a task had a way to the client for long enough at some time in this period.
fn must_have_learned(history: &History<'_>, task: &Instance, period: Span) -> bool {
    let learned = reach::settled(history.chronicle, period.from, TROUBLED_BOUND, |situation| {
        situation.can_relay(task, history.observer)
    });

    learned < period.to
}
