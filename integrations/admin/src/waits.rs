//! The round of questions that every wait for the proxies makes, and what it means if a host does not answer.
//!
//! `route set`, `drain`, `services find` and `rutter run` all come here, so they agree on when a change has arrived.

use crate::proxies::ask_all;
use rutter_core::{Proxies, ProxyAnswer, ProxyHost, ProxyQuestion, ProxyReach};
use std::time::Duration;

/// How long all hosts together may take. The others count as silent.
const ROUND_LIMIT: Duration = Duration::from_secs(4);

/// The most hosts that are asked. Load balancers come first; the others run the proxy for ports.
const MAX_HOSTS: usize = 1024;

/// What the hosts have said.
#[derive(Default)]
pub(crate) struct Round {
    pub replies: Vec<Reply>,
    /// How many further hosts there are.
    pub unasked: usize,
}

pub(crate) struct Reply {
    pub host: ProxyHost,
    /// `None` if it cannot be asked, or has not responded.
    pub answer: Option<ProxyAnswer>,
}

/// What the silence of a host means.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Silence {
    /// Its HAProxy may still serve the old state, so no wait may succeed.
    LeftBehind,
    /// It is no load balancer, and may respond in a moment.
    Unresponsive,
    /// Its proxies have ended with the agent or the machine.
    Down,
}

/// Asks the hosts that `is_concerned` selects.
pub(crate) async fn ask(
    proxies: &dyn Proxies,
    question: &ProxyQuestion,
    is_concerned: impl Fn(&ProxyHost) -> bool,
) -> Round {
    let mut hosts = proxies.roster().await;
    hosts.retain(is_concerned);
    hosts.sort_by_cached_key(|host| (!host.is_load_balancer(), host.node.clone()));

    let unasked = hosts.len().saturating_sub(MAX_HOSTS);
    hosts.truncate(MAX_HOSTS);

    let running = Vec::from_iter(hosts.iter().filter(|host| has_agent(host)).cloned());
    let mut answers = ask_all(proxies, &running, question, ROUND_LIMIT).await.into_iter();

    let mut replies = Vec::new();
    for host in hosts {
        let answer = if has_agent(&host) { answers.next().flatten() } else { None };
        replies.push(Reply { host, answer });
    }
    Round { replies, unasked }
}

/// Whether the agent of a host runs, as far as gossip knows.
pub(crate) fn has_agent(host: &ProxyHost) -> bool {
    matches!(host.reach, ProxyReach::Local | ProxyReach::Alive)
}

impl Silence {
    pub fn of(host: &ProxyHost) -> Silence {
        if host.is_load_balancer() && host.reach != ProxyReach::Gone {
            Silence::LeftBehind
        } else if has_agent(host) {
            Silence::Unresponsive
        } else {
            Silence::Down
        }
    }
}

/// Why a host has not answered, as a sentence. The caller knows the host as `node`.
pub(crate) fn why_silent(host: &ProxyHost, node: &str) -> String {
    const REMEDY: &str = "if the machine is gone for good, run `rutter nodes remove`, or without \
                          invitations `rutter force-leave -prune`";

    if has_agent(host) {
        format!("the agent on {node} is starting, or does not respond on its gossip port")
    } else if Silence::of(host) == Silence::LeftBehind {
        format!(
            "the agent on {node} is down, and its HAProxy may still serve the old state; start the agent, or {REMEDY}"
        )
    } else {
        format!("the agent on {node} is down, so its proxies were not asked; {REMEDY}")
    }
}
