//! Asks the proxies of all hosts about some instances, and puts their responses into words.

use crate::proxies::{Audience, DETAILS_NEED};
use crate::waits::{self, Reply, Silence, why_silent};
use api::{DrainUse, UnknownProxy, UseState};
use rutter_core::{
    DelayCause, ProxyAnswer, ProxyDelay, ProxyGoal, ProxyHost, ProxyQuestion, ProxyReach, Routing,
};
use rutter_http::call::Call;
use std::collections::BTreeSet;

/// The most nodes that a report names for one reason.
const MAX_NAMED: usize = 5;

/// The most entries in each list of a report.
const MAX_ENTRIES: usize = 20;

/// Remembers which hosts have reached the goal, so that a long wait asks only the others again.
#[derive(Default)]
pub(super) struct Survey {
    question: Option<ProxyQuestion>,
    finished: BTreeSet<String>,
}

/// The proxies that are not known to have reached the goal.
#[derive(Default)]
pub(super) struct Report {
    pub delays: Vec<DrainUse>,
    pub unknown: Vec<UnknownProxy>,
    /// The findings of the proxies about the service.
    pub warnings: Vec<String>,
    /// The best that one of the proxies does for the instances.
    pub routing: Routing,
    /// Whether a host has not told what its proxies do for the instances, so that it may serve them.
    pub has_silent_host: bool,
    /// The nodes with a proxy whose token may not read the instances.
    pub unreadable_on: Vec<String>,
}

impl Survey {
    pub async fn ask(&mut self, call: &Call, question: ProxyQuestion) -> Report {
        let Some(proxies) = call.context.lifecycle.proxies() else { return Report::default() };
        if self.question.as_ref() != Some(&question) {
            *self = Survey { question: Some(question.clone()), finished: BTreeSet::new() };
        }

        let is_concerned = |host: &ProxyHost| {
            // A drain counts the connections of all this agent's sinks by itself.
            let is_counted = host.reach == ProxyReach::Local && question.goal == ProxyGoal::Unused;
            !is_counted && !self.finished.contains(&host.node)
        };
        let round = waits::ask(&*proxies, &question, is_concerned).await;

        let permissions = call.authorizer();
        let service = question.services.first().map_or("", String::as_str);
        let mut report = Report::default();

        for Reply { host, answer } in round.replies {
            let audience = Audience::new(&permissions, &host, service);
            let Some(answer) = answer else {
                report.add_silent(&host, audience.node);
                continue;
            };

            if answer.delays.is_empty() {
                self.finished.insert(host.node.clone());
            }
            report.add_answer(&audience, &answer);
        }

        if round.unasked > 0 {
            let text = format!("the proxies of {} further nodes were not asked", round.unasked);
            report.unknown.insert(0, UnknownProxy { is_temporary: false, text });
        }

        // Those that may respond decide how long a wait goes on, so they must not be cut off.
        report.unknown.sort_by_key(|proxy| !proxy.is_temporary);
        report.delays.truncate(MAX_ENTRIES);
        report.unknown.truncate(MAX_ENTRIES);
        report.warnings.truncate(MAX_ENTRIES);
        report.unreadable_on.truncate(MAX_NAMED);
        report
    }
}

impl Report {
    fn add_answer(&mut self, audience: &Audience<'_>, answer: &ProxyAnswer) {
        for delay in &answer.delays {
            self.add_delay(audience, delay, answer);
        }
        for finding in &answer.findings {
            self.warnings.push(audience.describe(finding).text);
        }

        match answer.routing {
            Some(routing) => self.routing = self.routing.max(routing),
            None => self.has_silent_host = true,
        }
        if answer.routing == Some(Routing::Unreadable) {
            self.unreadable_on.push(audience.node.to_owned());
        }
    }

    fn add_delay(&mut self, audience: &Audience<'_>, delay: &ProxyDelay, answer: &ProxyAnswer) {
        let ProxyDelay { sink, cause } = delay;
        let node = audience.node;
        let mut delay = DrainUse {
            by: format!("{sink}@{node}"),
            state: UseState::Unapplied,
            ..DrainUse::default()
        };

        delay.text = match cause {
            DelayCause::Unapplied => format!("{sink} on {node} has not applied the change yet"),
            DelayCause::Withheld(state) => format!("{sink} on {node} reports the state {state}"),
            DelayCause::Refused(reasons) if audience.sees_details && !reasons.is_empty() => {
                format!("{sink} on {node} does not publish it: {}", reasons.join("; "))
            }
            DelayCause::Refused(_) => {
                format!("{sink} on {node} does not publish it: {}", summary(audience, sink, answer))
            }
            DelayCause::Connections(count) => {
                delay.state = UseState::Connections;
                delay.connections = Some(*count);
                let noun = if *count == 1 { "connection" } else { "connections" };
                format!("{sink} on {node} has {count} {noun}")
            }
            DelayCause::Unknown(reason) => {
                return self.add_temporary(format!(
                    "the state of {sink} on {node} is unknown: {reason}; see `rutter sinks` there"
                ));
            }
        };

        self.delays.push(delay);
    }

    fn add_silent(&mut self, host: &ProxyHost, node: &str) {
        let text = why_silent(host, node);
        self.has_silent_host = true;

        match Silence::of(host) {
            Silence::LeftBehind => self.delays.push(DrainUse {
                by: format!("haproxy@{node}"),
                state: UseState::Unknown,
                text,
                ..DrainUse::default()
            }),
            Silence::Unresponsive => self.add_temporary(text),
            Silence::Down => self.unknown.push(UnknownProxy { is_temporary: false, text }),
        }
    }

    fn add_temporary(&mut self, text: String) {
        self.unknown.push(UnknownProxy { is_temporary: true, text });
    }
}

/// Why a sink refuses an instance, in words that name nothing, and where the details are.
fn summary(audience: &Audience<'_>, sink: &str, answer: &ProxyAnswer) -> String {
    let of_sink = answer.findings.iter().filter(|found| {
        found.finding.subject.component.as_ref().is_some_and(|component| component.name() == sink)
    });
    let mut clauses = Vec::from_iter(of_sink.map(|found| found.cause.as_str()));
    clauses.dedup();

    clauses.push(if audience.sees_details { "see `rutter sinks` there" } else { DETAILS_NEED });
    clauses.join("; ")
}
