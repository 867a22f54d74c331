//! Asks the proxies of all hosts about some instances, and puts their responses into words.

use api::{DrainUse, UnknownProxy, UseState};
use futures_util::{FutureExt, StreamExt, stream};
use rutter_core::{DelayCause, ProxyDelay, ProxyGoal, ProxyHost, ProxyQuestion, ProxyReach};
use rutter_http::call::Call;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The most hosts that are asked at once.
const AT_ONCE: usize = 64;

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
            ProxyReach::Down | ProxyReach::Older => false,
        });

        let deadline = Instant::now() + ROUND_LIMIT;
        let requests: Vec<_> =
            hosts.iter().map(|host| timeout_at(deadline, proxies.ask(host, &question))).collect();
        let responding = stream::iter(requests).buffered(AT_ONCE).collect::<Vec<_>>().boxed();
        let responses = responding.await;

        for (host, response) in hosts.iter().zip(responses) {
            let node = shown(call, host);
            match response {
                Ok(Ok(delays)) if delays.is_empty() => {
                    self.finished.insert(host.node.clone());
                }
                Ok(Ok(delays)) => delays.into_iter().for_each(|delay| report.add(node, delay)),
                Ok(Err(_)) | Err(_) => report.add_temporary(format!(
                    "the state of the proxies on {node} is unknown: its agent does not respond on its gossip port"
                )),
            }
        }

        report.delays.truncate(MAX_ENTRIES);
        report.unknown.truncate(MAX_ENTRIES);
        report
    }
}

impl Report {
    fn add(&mut self, node: &str, ProxyDelay { sink, cause }: ProxyDelay) {
        let mut delay = DrainUse {
            by: format!("{sink}@{node}"),
            state: UseState::Unapplied,
            ..DrainUse::default()
        };

        delay.text = match cause {
            DelayCause::Unapplied => format!("{sink} on {node} has not applied the change yet"),
            DelayCause::Withheld(state) => format!("{sink} on {node} reports the state {state}"),
            DelayCause::Connections(count) => {
                delay.state = UseState::Connections;
                delay.connections = Some(count);
                let noun = if count == 1 { "connection" } else { "connections" };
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

    fn add_temporary(&mut self, text: String) {
        self.unknown.push(UnknownProxy { is_temporary: true, text });
    }

    fn add_unaskable(&mut self, call: &Call, hosts: &[ProxyHost]) {
        for (reach, cause) in [
            (
                ProxyReach::Down,
                "the agent is down; `rutter force-leave -prune` forgets a retired node",
            ),
            (ProxyReach::Older, "the agent is too old to report them; upgrade it"),
        ] {
            let hosts = Vec::from_iter(hosts.iter().filter(|host| host.reach == reach));
            if hosts.is_empty() {
                continue;
            }

            let named = hosts.iter().take(MAX_NAMED).map(|host| shown(call, host));
            let mut nodes = Vec::from_iter(named).join(", ");
            if hosts.len() > MAX_NAMED {
                nodes = format!("{nodes} and {} more nodes", hosts.len() - MAX_NAMED);
            }

            let text = format!("the state of any proxies on {nodes} is unknown: {cause}");
            self.unknown.push(UnknownProxy { is_temporary: false, text });
        }
    }
}

/// A proxy on a node that the token may not read is waited for, but not named.
fn shown<'h>(call: &Call, host: &'h ProxyHost) -> &'h str {
    if call.authorizer().node_read(&host.node) { &host.node } else { "another node" }
}
