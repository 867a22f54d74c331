//! Asks the proxies of all hosts about some instances, and puts their responses into words.

use crate::proxies::{Audience, DETAILS_NEED, ask_all, shown_node};
use api::{DrainUse, UnknownProxy, UseState};
use rutter_core::{
    DelayCause, ProxyAnswer, ProxyDelay, ProxyGoal, ProxyHost, ProxyQuestion, ProxyReach, Routing,
};
use rutter_http::call::Call;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long all hosts together may take. Those that have not responded by then are unknown.
const ROUND_LIMIT: Duration = Duration::from_secs(5);

/// The most nodes that one text names. The others are counted.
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

        let mut hosts = proxies.hosts();
        hosts.retain(|host| !self.finished.contains(&host.node));
        let mut report = Report::default();
        report.add_unaskable(call, &hosts);

        hosts.retain(|host| match host.reach {
            ProxyReach::Alive => true,
            // A drain counts the connections of all this agent's sinks by itself.
            ProxyReach::Local => question.goal == ProxyGoal::Served,
            ProxyReach::Failed | ProxyReach::Left => false,
        });

        let answers = ask_all(&*proxies, &hosts, &question, ROUND_LIMIT).await;
        let permissions = call.authorizer();
        let service = question.services.first().map_or("", String::as_str);

        for (host, answer) in hosts.iter().zip(answers) {
            let audience = Audience::new(&permissions, host, service);
            let Some(answer) = answer else {
                report.add_unresponsive(audience.node);
                continue;
            };

            if answer.delays.is_empty() {
                self.finished.insert(host.node.clone());
            }
            report.add_answer(&audience, &answer);
        }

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

    fn add_unresponsive(&mut self, node: &str) {
        self.has_silent_host = true;
        self.add_temporary(format!(
            "the state of the proxies on {node} is unknown: its agent does not respond on its gossip port"
        ));
    }

    fn add_temporary(&mut self, text: String) {
        self.unknown.push(UnknownProxy { is_temporary: true, text });
    }

    fn add_unaskable(&mut self, call: &Call, hosts: &[ProxyHost]) {
        let is_down =
            |host: &&ProxyHost| matches!(host.reach, ProxyReach::Failed | ProxyReach::Left);
        let hosts = Vec::from_iter(hosts.iter().filter(is_down));
        if hosts.is_empty() {
            return;
        }
        self.has_silent_host = true;

        let named = hosts.iter().take(MAX_NAMED).map(|host| shown_node(&call.authorizer(), host));
        let mut nodes = Vec::from_iter(named).join(", ");
        if hosts.len() > MAX_NAMED {
            nodes = format!("{nodes} and {} more nodes", hosts.len() - MAX_NAMED);
        }

        let text = format!(
            "the state of any proxies on {nodes} is unknown: the agent is down; `rutter force-leave -prune` forgets a \
             retired node"
        );
        self.unknown.push(UnknownProxy { is_temporary: false, text });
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
