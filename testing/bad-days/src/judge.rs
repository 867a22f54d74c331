//! Finds what was wrong on a day. It is a pure function of the chronicle, so a recorded day can be judged again.
//!
//! Each rule has a file. `reach` decides what the cluster could know at a given time.

mod agreement;
mod attention;
mod emptiness;
mod lingering;
mod orders;
mod reach;
mod returning;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use crate::cast::Service;
use crate::chronicle::{Chronicle, Instance, Observation, Observer, Span, Trouble};

pub use agreement::disagreement;

/// How long a change may take to reach every client while nothing is wrong.
///
/// The slowest way in is a source without events: it reads every 5 s, and `sources.md` calls it current for 3 s more.
/// HAProxy reloads at most once a second, and an agent's check runs once a second.
pub const CALM_BOUND: Duration = Duration::from_secs(10);

/// The same during and after a mishap.
///
/// A change may then also wait for gossip to notice a failure, for an election or the takeover of a source, and for an
/// agent to leave a silent server (`agents.md`: at most 6.5 s).
pub const TROUBLED_BOUND: Duration = Duration::from_secs(20);

/// How long the cluster may take to recover from a mishap that has ended.
pub const RECOVERY: Duration = Duration::from_secs(30);

/// The truth about Marathon's tasks is polled, so the cluster can hear of a failure slightly before the chronicle does.
const TRUTH_DELAY: Duration = Duration::from_secs(1);

/// A promise of the product.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    NeverEmpty,
    EndedInstancesLeave,
    NothingReturns,
    OrdersApply,
    AllAgree,
    TroubleIsReported,
    CalmIsSilent,
}

impl fmt::Display for Rule {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Rule::NeverEmpty => "a service with a healthy instance was answered as empty",
            Rule::EndedInstancesLeave => "an ended instance was served for too long",
            Rule::NothingReturns => "a withdrawn instance came back",
            Rule::OrdersApply => "an operator's drain, maintenance or weight was not followed",
            Rule::AllAgree => "an answer was wrong although all mishaps were over",
            Rule::TroubleIsReported => "`operator health` did not report a lasting trouble",
            Rule::CalmIsSilent => "`operator health` was not silent although all was well",
        })
    }
}

/// A broken promise.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub rule: Rule,
    pub at: Duration,
    pub subject: Subject,
    /// The evidence, as a sentence.
    pub detail: String,
}

/// What a finding is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    /// The answers that one client got about a service.
    Answers { observer: Observer, service: Service, instance: Option<Instance> },
    /// A trouble that no report mentioned.
    Trouble(Trouble),
    /// Wrong answers, of which no report gave a sign.
    Damage(Box<Finding>),
    /// A report without a cause.
    Report,
}

/// Everything that one client was told about one service, in order.
struct History<'c> {
    chronicle: &'c Chronicle,
    observer: Observer,
    service: Service,
    observations: Vec<&'c Observation>,
}

impl History<'_> {
    fn instances(&self) -> impl Iterator<Item = &Instance> {
        self.chronicle.instances_of(self.service)
    }

    /// The observations that count. Earlier ones only show what the client had seen.
    fn watched(&self) -> impl Iterator<Item = &Observation> {
        let start = self.chronicle.watched.from;
        self.observations.iter().copied().filter(move |seen| seen.span.from >= start)
    }

    fn finding(
        &self,
        rule: Rule,
        at: Duration,
        instance: Option<&Instance>,
        detail: String,
    ) -> Finding {
        let subject = Subject::Answers {
            observer: self.observer,
            service: self.service,
            instance: instance.cloned(),
        };
        Finding { rule, at, subject, detail }
    }
}

/// All findings of a day, the earliest first.
pub fn judge(chronicle: &Chronicle) -> Vec<Finding> {
    let mut findings = orders::wrong_weights(chronicle);

    for history in histories(chronicle) {
        findings.extend(emptiness::findings(&history));
        findings.extend(lingering::findings(&history));
        findings.extend(returning::findings(&history));
        findings.extend(orders::ignored_withdrawals(&history));
        findings.extend(agreement::finding(&history));
    }

    let attention = attention::findings(chronicle, &findings);
    findings.extend(attention);

    findings.sort_by_key(|finding| finding.at);
    findings
}

fn histories(chronicle: &Chronicle) -> impl Iterator<Item = History<'_>> {
    let mut histories = BTreeMap::new();

    for observation in &chronicle.observations {
        let Observation { observer, service, .. } = *observation;
        let empty = || History { chronicle, observer, service, observations: Vec::new() };
        histories.entry((observer, service)).or_insert_with(empty).observations.push(observation);
    }

    histories.into_values()
}

/// Whether no mishap lasted, and the cluster had recovered from all earlier ones, throughout this period.
fn is_calm(chronicle: &Chronicle, span: Span) -> bool {
    !chronicle.mishaps.iter().any(|episode| episode.span.extended(RECOVERY).overlaps(span))
}
