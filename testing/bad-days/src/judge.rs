//! Finds what was wrong on a day. It is a pure function of the chronicle, so a recorded day can be judged again.
//!
//! Each rule has a file. `reach` decides what the cluster could know at a given time.

mod agreement;
mod attention;
mod availability;
mod datacenters;
mod durability;
mod emptiness;
mod hanging;
mod lingering;
mod locks;
mod operations;
mod orders;
mod presence;
mod reach;
mod returning;
mod routes;
mod sites;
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
/// The slowest way in is a source without events: it reads every 5 s, and `protocols/sources.md` calls it current for
/// 3 s more. HAProxy reloads at most once a second, and an agent's check runs once a second.
pub const CALM_BOUND: Duration = Duration::from_secs(10);

/// The same during and after a mishap.
///
/// A change may then also wait for gossip to notice a failure, for an election or the takeover of a source, and for an
/// agent to leave a silent server (`limits.md`: at most 6.5 s).
pub const TROUBLED_BOUND: Duration = Duration::from_secs(20);

/// How long the report of a closed gossip port may take. Gossip needs up to 30 s to give up on a member whose failure
/// nobody can confirm, and `limits.md` promises a finding about 10 s later.
pub const GOSSIP_BOUND: Duration = Duration::from_secs(40);

/// How long the labels of a service's instances may differ without a report. They differ in every rollout too, so
/// this time starts again whenever an instance starts or ends.
pub const LABEL_GRACE: Duration = Duration::from_secs(30);

/// How long the cluster may take to recover from a mishap that has ended.
pub const RECOVERY: Duration = Duration::from_secs(30);

/// The truth about Marathon's tasks is polled, so the cluster can hear of a failure slightly before the chronicle does.
const TRUTH_DELAY: Duration = Duration::from_secs(1);

/// A promise of the product.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    RunningNodesAnswer,
    NeverEmpty,
    HealthyIsServed,
    EndedInstancesLeave,
    FailedInstancesLeave,
    DeadMachinesLeave,
    NothingHangs,
    NothingReturns,
    OrdersApply,
    AllAgree,
    SitesKeepWorking,
    SitesAreFollowed,
    RoutesKeepTheirService,
    RoutesKeepWorking,
    RoutesLast,
    SwitchesArrive,
    WritesLast,
    OneHolder,
    DeadHoldersLose,
    LivingHoldersKeep,
    BeaconsExist,
    BeaconsAreAnswered,
    BeaconsAreCurrent,
    OperationsSucceed,
    TroubleIsReported,
    CalmIsSilent,
}

impl fmt::Display for Rule {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Rule::RunningNodesAnswer => "a request failed where the manual promises an answer",
            Rule::NeverEmpty => "a service with a healthy instance was answered as empty",
            Rule::HealthyIsServed => "a healthy instance was missing from an answer",
            Rule::EndedInstancesLeave => "an ended instance was served for too long",
            Rule::FailedInstancesLeave => "a failed instance was served for too long",
            Rule::DeadMachinesLeave => "an instance of a dead agent was served for too long",
            Rule::NothingHangs => "a connection to a dead machine stayed open",
            Rule::NothingReturns => "a withdrawn instance came back",
            Rule::OrdersApply => "an operator's drain, maintenance or weight was not followed",
            Rule::AllAgree => "an answer was wrong although all mishaps were over",
            Rule::SitesKeepWorking => "a working site lost a request",
            Rule::SitesAreFollowed => "HAProxy did not follow the instances of a site",
            Rule::RoutesKeepTheirService => "a request went where its route has never led",
            Rule::RoutesKeepWorking => "a working route lost a request",
            Rule::RoutesLast => "an acknowledged change of a route was lost",
            Rule::SwitchesArrive => "a proxy did not follow a change of a route",
            Rule::WritesLast => "an acknowledged write was lost",
            Rule::OneHolder => "a lock had two holders",
            Rule::DeadHoldersLose => "a dead holder kept its lock",
            Rule::LivingHoldersKeep => "a living holder lost its lock",
            Rule::BeaconsExist => "with two datacenters, an existing service or token was denied",
            Rule::BeaconsAreAnswered => "with two datacenters, a node lost its last known answer",
            Rule::BeaconsAreCurrent => "a change did not reach the other datacenter",
            Rule::OperationsSucceed => "an operation still failed after the other mishaps",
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

impl Finding {
    fn of_cluster(rule: Rule, at: Duration, detail: String) -> Finding {
        Finding { rule, at, subject: Subject::Cluster, detail }
    }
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
    /// Anything else, which the finding's detail names.
    Cluster,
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
    let chronicle = &*datacenters::without_empty_primary(chronicle);

    let mut findings = orders::wrong_weights(chronicle);
    findings.extend(availability::of_store(chronicle));
    findings.extend(durability::finding(chronicle));
    findings.extend(locks::findings(chronicle));
    findings.extend(operations::findings(chronicle));
    findings.extend(datacenters::findings(chronicle));
    findings.extend(hanging::finding(chronicle));
    findings.extend(sites::findings(chronicle));
    findings.extend(routes::findings(chronicle));

    for history in histories(chronicle) {
        let empty_answers = emptiness::findings(&history);
        if empty_answers.is_empty() {
            // Otherwise this rule would report the same answers again.
            findings.extend(presence::findings(&history));
        }

        findings.extend(empty_answers);
        findings.extend(availability::finding(&history));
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
        let Observation { observer, service, span, .. } = *observation;

        // A client dies with its machine.
        let loss = observer.node.map(Trouble::Lost);
        if chronicle.troubles_during(span).any(|trouble| Some(trouble) == loss) {
            continue;
        }

        let empty = || History { chronicle, observer, service, observations: Vec::new() };
        histories.entry((observer, service)).or_insert_with(empty).observations.push(observation);
    }

    histories.into_values()
}

/// Whether no mishap lasted, and the cluster had recovered from all earlier ones, throughout this period.
fn is_calm(chronicle: &Chronicle, span: Span) -> bool {
    !chronicle.mishaps.iter().any(|episode| episode.span.extended(RECOVERY).overlaps(span))
}
