//! Asks all load balancers for their traffic.

use super::{RouteTraffic, Selection};
use crate::{Proxies, ProxyQuestion, ProxyReach};
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;
use tokio::time::timeout;

/// How long the load balancers may take. They respond from memory, and `status` waits for them.
const LIMIT: Duration = Duration::from_secs(1);

/// The responses of the load balancers.
#[derive(Debug, Default)]
pub struct Survey {
    /// Of those that have responded.
    pub hosts: Vec<HostTraffic>,
    /// The nodes of the others, unless they have left the cluster.
    pub unanswered: Vec<String>,
}

/// The traffic of one machine.
#[derive(Debug)]
pub struct HostTraffic {
    /// The name of its node.
    pub node: String,
    /// Its routes.
    pub routes: Vec<RouteTraffic>,
}

impl Survey {
    /// The caller checks the permissions.
    pub async fn take(proxies: &dyn Proxies, selection: Selection) -> Survey {
        let mut balancers = proxies.hosts();
        balancers.retain(|host| host.is_load_balancer() && host.reach != ProxyReach::Left);

        let question = &ProxyQuestion { traffic: Some(selection), ..ProxyQuestion::default() };
        let requests = balancers.iter().map(|host| async move {
            match host.reach {
                ProxyReach::Local | ProxyReach::Alive => {
                    timeout(LIMIT, proxies.ask(host, question)).await.ok()?.ok()
                }
                _ => None,
            }
        });
        let answers = join_all(Vec::from_iter(requests)).await;

        let mut survey = Survey::default();
        for (host, answer) in balancers.into_iter().zip(answers) {
            match answer {
                Some(answer) => {
                    survey.hosts.push(HostTraffic { node: host.node, routes: answer.traffic })
                }
                None => survey.unanswered.push(host.node),
            }
        }
        survey
    }

    /// The traffic of all load balancers together, by route and service.
    pub fn summed(self) -> Vec<RouteTraffic> {
        RouteTraffic::summed(self.hosts.into_iter().flat_map(|host| host.routes))
    }
}

impl RouteTraffic {
    /// One sum for each route and service, in that order.
    pub fn summed(parts: impl IntoIterator<Item = RouteTraffic>) -> Vec<RouteTraffic> {
        let mut sums = BTreeMap::new();

        for part in parts {
            match sums.entry((part.route.clone(), part.service.clone())) {
                Entry::Vacant(free) => drop(free.insert(part)),
                Entry::Occupied(mut sum) => sum.get_mut().add(part),
            }
        }
        sums.into_values().collect()
    }
}
