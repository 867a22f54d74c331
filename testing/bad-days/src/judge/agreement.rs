//! Once the cluster has had its time to recover, every client gets the truth.

use super::{CALM_BOUND, Finding, History, Rule, TRUTH_DELAY, is_calm, orders};
use crate::chronicle::{Answer, Chronicle, Observation, Span};

/// How many wrong answers in a row are a finding. A single one can be a lost datagram.
const WRONG_IN_A_ROW: usize = 3;

/// The same for the samples of a proxy. After HAProxy has got a new server, it can skip another one for a dozen requests.
pub(super) const WRONG_SAMPLES_IN_A_ROW: usize = 8;

/// The first series of wrong answers in a calm time.
pub(super) fn finding(history: &History<'_>) -> Option<Finding> {
    let chronicle = history.chronicle;
    let limit =
        if history.observer.way.is_proxy() { WRONG_SAMPLES_IN_A_ROW } else { WRONG_IN_A_ROW };
    let mut wrong_answers = 0;

    for observation in history.watched().filter(|seen| is_calm(chronicle, seen.span)) {
        let Some(detail) = disagreement(chronicle, observation) else {
            wrong_answers = 0;
            continue;
        };

        wrong_answers += 1;
        if wrong_answers == limit {
            return Some(history.finding(Rule::AllAgree, observation.span.to, None, detail));
        }
    }

    missing_last_answer(history)
}

/// A client whose requests time out gets too few answers to have a series of wrong ones.
fn missing_last_answer(history: &History<'_>) -> Option<Finding> {
    if history.observer.node.is_some_and(|node| history.chronicle.loses(node)) {
        return None;
    }

    let end = Span::before(history.chronicle.watched.to, CALM_BOUND);
    let is_recent_answer =
        |seen: &Observation| seen.span.overlaps(end) && seen.answer.endpoints().is_some();

    if !is_calm(history.chronicle, end) || history.watched().any(is_recent_answer) {
        return None;
    }

    let detail = match history.observations.last().map(|last| &last.answer) {
        Some(Answer::Failed(error)) => format!("the request failed: {error}"),
        _ => "the request was not answered".to_owned(),
    };
    Some(history.finding(Rule::AllAgree, end.to, None, detail))
}

/// How an answer differs from the truth. It may be unaware of changes that are younger than [`CALM_BOUND`].
pub fn disagreement(chronicle: &Chronicle, observation: &Observation) -> Option<String> {
    let endpoints = match &observation.answer {
        Answer::Endpoints(endpoints) => endpoints,
        Answer::Failed(error) => return Some(format!("the request failed: {error}")),
    };

    let settled = observation.span.from.saturating_sub(CALM_BOUND);
    let recently = Span { from: settled, to: observation.span.to + TRUTH_DELAY };
    let instances = || chronicle.instances_of(observation.service);

    for instance in instances() {
        let endpoint = instance.endpoint;

        if !endpoints.contains(&endpoint) {
            if instance.is_healthy_throughout(recently)
                && !orders::may_be_withdrawn(
                    chronicle,
                    instance,
                    observation.observer,
                    observation.span,
                )
            {
                return Some(format!("the healthy instance {endpoint} was missing"));
            }
            continue;
        }

        if instance.ended.is_some_and(|ended| ended < settled) {
            return Some(format!("the ended instance {endpoint} was served"));
        }

        let has_failed = instance.failed.is_some_and(|failed| failed < settled);
        if has_failed && observation.observer.way.follows_health() {
            return Some(format!("the failed instance {endpoint} was served"));
        }
    }

    let is_unknown = |endpoint| instances().all(|instance| instance.endpoint != endpoint);
    let unknown = endpoints.iter().find(|endpoint| is_unknown(**endpoint))?;
    Some(format!("{unknown} was served, where the service has never run"))
}
