//! Waits until every live load balancer answers a challenge, because the CA may reach any of them.

use crate::ca::Refusal;
use futures_util::future::join_all;
use model::Index;
use model::site::{Challenge, FailureKind};
use rutter_core::{Proxies, ProxyAnswer, ProxyHost, ProxyQuestion, ProxyReach, RouteSupport};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long they may take. That is enough for a reload, and for gossip to notice a machine that has failed.
const WAIT_LIMIT: Duration = Duration::from_secs(30);

const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

/// The most load balancers that a message names.
const MAX_NAMED: usize = 5;

/// Which load balancers must answer the challenge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Quorum {
    All,
    /// The certificate is about to expire. One broken load balancer must not take the site down on all others.
    AllOrLaterAny,
}

/// What the load balancers have said.
#[derive(Debug, Default, PartialEq, Eq)]
struct Tally {
    answering: usize,
    /// The nodes that should answer the challenge, and do not.
    lacking: Vec<String>,
}

/// Refuses unless a load balancer is alive, so that no order is wasted.
pub(crate) fn require_any(proxies: &dyn Proxies) -> Result<(), Refusal> {
    if living(proxies).is_empty() {
        return Err(Refusal::new(FailureKind::LoadBalancers, "no load balancer is running"));
    }
    Ok(())
}

/// Returns when the validation may begin.
pub(crate) async fn await_challenge(
    proxies: &dyn Proxies,
    challenge: &Challenge,
    quorum: Quorum,
) -> Result<(), Refusal> {
    let question = ProxyQuestion::for_routes(vec![challenge.host().clone().into()], Index(0));
    let deadline = Instant::now() + WAIT_LIMIT;
    let mut pause = FIRST_PAUSE;

    loop {
        sleep(pause).await;
        pause = (2 * pause).min(LONGEST_PAUSE);

        let hosts = living(proxies);
        let answers = join_all(hosts.iter().map(|host| proxies.ask(host, &question))).await;

        let mut tally = Tally::default();
        for (host, answer) in hosts.iter().zip(answers) {
            tally.add(&host.node, answer.ok().as_ref(), challenge);
        }

        let is_late = Instant::now() >= deadline;
        let tolerates_lacking = is_late && quorum == Quorum::AllOrLaterAny;
        if tally.answering > 0 && (tally.lacking.is_empty() || tolerates_lacking) {
            return Ok(());
        }
        if is_late {
            return Err(tally.refusal());
        }
    }
}

fn living(proxies: &dyn Proxies) -> Vec<ProxyHost> {
    let mut hosts = proxies.hosts();

    hosts.retain(|host| {
        host.route_support == RouteSupport::HostsAndPorts
            && matches!(host.reach, ProxyReach::Local | ProxyReach::Alive)
    });
    hosts
}

impl Tally {
    fn add(&mut self, node: &str, answer: Option<&ProxyAnswer>, challenge: &Challenge) {
        let Some(answer) = answer else { return self.lacking.push(node.to_owned()) };

        for balancer in answer.routes.iter().filter(|proxy| proxy.is_load_balancer) {
            let at_edge = balancer.hosts.iter().find(|it| it.host == *challenge.host());

            match at_edge.map(|it| &it.challenges) {
                // It does not open the HTTP port, so the CA cannot reach it.
                Some(None) => {}
                Some(Some(tokens)) if tokens.iter().any(|it| it == challenge.token()) => {
                    self.answering += 1;
                }
                Some(Some(_)) | None => self.lacking.push(node.to_owned()),
            }
        }
    }

    fn refusal(mut self) -> Refusal {
        self.lacking.truncate(MAX_NAMED);

        let reason = if self.lacking.is_empty() {
            "no running load balancer opens port 80".to_owned()
        } else {
            format!(
                "the load balancer on {} does not answer the challenge",
                self.lacking.join(", ")
            )
        };
        Refusal::new(FailureKind::LoadBalancers, reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::host;
    use rutter_core::{HostAtEdge, HttpsState, ProxyRoutes};

    fn answer(tokens: Option<&[&str]>) -> ProxyAnswer {
        let challenges = tokens.map(|all| all.iter().map(ToString::to_string).collect());
        let balancer = ProxyRoutes {
            knows_protection: true,
            password_obstacle: None,
            sink: "haproxy/edge".into(),
            is_load_balancer: true,
            groups: Vec::new(),
            is_applied: true,
            routes: Vec::new(),
            hosts: vec![HostAtEdge {
                host: host("a.test"),
                https: HttpsState::Missing,
                challenges,
            }],
        };

        ProxyAnswer { routes: vec![balancer], ..ProxyAnswer::default() }
    }

    #[test]
    fn a_load_balancer_lacks_a_challenge_unless_it_says_otherwise() {
        let challenge = Challenge::new(host("a.test"), "new", "new.key").unwrap();
        let mut of_older_agent = answer(None);
        of_older_agent.routes[0].hosts.clear();

        let mut tally = Tally::default();
        for (node, answer) in [
            ("ready", Some(answer(Some(&["new"])))),
            ("without port 80", Some(answer(None))),
            ("behind", Some(answer(Some(&["old"])))),
            ("older", Some(of_older_agent)),
            ("silent", None),
        ] {
            tally.add(node, answer.as_ref(), &challenge);
        }

        assert_eq!(tally.answering, 1);
        assert_eq!(tally.lacking, ["behind", "older", "silent"]);
    }
}
