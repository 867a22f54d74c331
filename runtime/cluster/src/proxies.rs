//! Lets any node ask the proxies of all hosts about an instance.
//!
//! A node with proxies announces that in a gossip tag, and is asked directly. So nothing is counted or sent while nobody
//! waits, and the caller needs no token for the other agent. Decision 0056. Templates that list instances, and subscribers,
//! count as proxies here (`followers`).

mod followers;
mod load_balancers;
mod local;
mod roster;

pub use load_balancers::AnnouncedLoadBalancers;

use crate::protocol::proxies::{Question, Response, TOPIC, records};
use algorithms::sync::lock;
use gossip::{Gossip, Member, RequestError, Status, Tags};
use local::LocalProxies;
use prost::Message;
use rutter_core::{
    BoxFuture, CatalogReader, MemberError, Proxies, ProxyAnswer, ProxyHost, ProxyQuestion,
    ProxyReach, RouteSupport, Sinks, Subscribers,
};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::timeout;
use tracing::{debug, warn};

/// The tag of a node with proxies, and its values with and without service ports.
const TAG: &str = "rutter_proxy";
const WITH_PORTS: &str = "ports";
const WITHOUT_PORTS: &str = "1";

/// The tag of a node whose proxies know routes, and its values with and without a load balancer.
const ROUTES_TAG: &str = "rutter_routes";
const WITH_HOSTS: &str = "hosts";
const WITHOUT_HOSTS: &str = "1";

/// How long a host may take to respond.
const RESPONSE_LIMIT: Duration = Duration::from_secs(3);

/// This node's access to all proxies of its datacenter.
pub struct ClusterProxies {
    node: String,
    reader: Arc<dyn CatalogReader>,
    local: Arc<LocalProxies>,
    gossip: Option<Gossip>,
    /// Keeps an older announcement from overwriting a newer one.
    announcing: Mutex<()>,
}

impl ClusterProxies {
    /// From now on this node responds to other nodes. Must be called within a tokio runtime.
    pub fn start(
        node: String,
        reader: Arc<dyn CatalogReader>,
        sinks: Arc<dyn Sinks>,
        subscribers: Vec<Arc<dyn Subscribers>>,
        gossip: Option<Gossip>,
    ) -> ClusterProxies {
        let local = Arc::new(LocalProxies::new(Arc::clone(&reader), sinks, subscribers));
        if let Some(gossip) = &gossip {
            gossip.answer_topic(TOPIC, answerer(&local));
            gossip.answer_topic(records::TOPIC, records_answerer(&reader));
        }

        ClusterProxies { node, reader, local, gossip, announcing: Mutex::default() }
    }

    /// Tells the other nodes whether this node runs proxies. Call it whenever the set of sinks may have changed.
    pub fn announce(&self) {
        let Some(gossip) = &self.gossip else { return };
        let _turn = lock(&self.announcing);

        let result = match self.own_host() {
            Some(host) => gossip.set_extra_tags(tags(&host)),
            None => gossip.remove_extra_tag(TAG).and_then(|()| gossip.remove_extra_tag(ROUTES_TAG)),
        };

        if let Err(error) = result {
            warn!(%error, "cannot announce this node's proxies, so drains elsewhere ignore them");
        }

        let result = match load_balancers::value(self.local.all().iter().map(|it| &*it.access)) {
            Some(value) => gossip.set_extra_tags([(load_balancers::TAG.to_owned(), value)].into()),
            None => gossip.remove_extra_tag(load_balancers::TAG),
        };
        if let Err(error) = result {
            warn!(%error, "cannot announce the ports of this load balancer");
        }
    }

    fn members(&self) -> Arc<Vec<Member>> {
        let members = self.gossip.as_ref().map(|gossip| Arc::clone(&gossip.members().borrow()));

        members.unwrap_or_default()
    }

    fn own_host(&self) -> Option<ProxyHost> {
        let proxies = self.local.all();
        if proxies.is_empty() && self.local.followers.is_empty() {
            return None;
        }

        let route_support = if proxies.iter().any(|proxy| proxy.access.is_load_balancer()) {
            RouteSupport::HostsAndPorts
        } else {
            RouteSupport::Ports
        };

        Some(ProxyHost {
            node: self.node.clone(),
            reach: ProxyReach::Local,
            serves_service_ports: proxies.iter().any(|proxy| proxy.access.serves_service_ports()),
            route_support,
        })
    }

    async fn request(
        &self,
        host: &ProxyHost,
        question: &ProxyQuestion,
    ) -> Result<ProxyAnswer, MemberError> {
        let gossip = match &self.gossip {
            Some(gossip) if host.reach != ProxyReach::Local => gossip,
            _ => return Ok(self.local.answer(question).await),
        };

        let request = [TOPIC, &Question::from(question).encode_to_vec()].concat();
        let bytes =
            gossip.request(&host.node, request).await.map_err(|error| MemberError(error.0))?;
        let response =
            Response::decode(&bytes[..]).map_err(|error| MemberError(error.to_string()))?;

        Ok(response.into())
    }
}

impl Proxies for ClusterProxies {
    fn hosts(&self) -> Vec<ProxyHost> {
        let members = self.members();
        let others = members.iter().filter(|member| member.name != self.node);

        self.own_host().into_iter().chain(others.filter_map(host)).collect()
    }

    fn roster(&self) -> BoxFuture<'_, Vec<ProxyHost>> {
        Box::pin(async move {
            let members = self.members();
            let is_server = matches!(self.reader.view().holdings(), catalog::Holdings::Everything);
            let records = match &self.gossip {
                Some(gossip) if !is_server => roster::fetch(gossip, &members).await,
                _ => roster::records_in(&self.reader.view()),
            };

            let others = roster::others(&self.node, &members, &records).await;
            self.own_host().into_iter().chain(others).collect()
        })
    }

    fn ask<'a>(
        &'a self,
        host: &'a ProxyHost,
        question: &'a ProxyQuestion,
    ) -> BoxFuture<'a, Result<ProxyAnswer, MemberError>> {
        Box::pin(async move {
            let result = timeout(RESPONSE_LIMIT, self.request(host, question)).await;
            let result =
                result.unwrap_or_else(|_| Err(MemberError("no response in time".to_owned())));

            debug!(node = host.node, ?result, "asked the proxies of a host");
            result
        })
    }
}

/// The tags from which [`host`] makes this host again at the other nodes.
fn tags(host: &ProxyHost) -> Tags {
    let ports = if host.serves_service_ports { WITH_PORTS } else { WITHOUT_PORTS };
    let hosts =
        if host.route_support == RouteSupport::HostsAndPorts { WITH_HOSTS } else { WITHOUT_HOSTS };

    Tags::from([(TAG.to_owned(), ports.to_owned()), (ROUTES_TAG.to_owned(), hosts.to_owned())])
}

fn host(member: &Member) -> Option<ProxyHost> {
    let serves_service_ports = member.tags.get(TAG)? == WITH_PORTS;
    let reach = reach(member);
    let route_support = match member.tags.get(ROUTES_TAG).map(String::as_str) {
        Some(WITH_HOSTS) => RouteSupport::HostsAndPorts,
        _ => RouteSupport::Ports,
    };

    Some(ProxyHost { node: member.name.clone(), reach, serves_service_ports, route_support })
}

fn reach(member: &Member) -> ProxyReach {
    match member.status {
        Status::Alive => ProxyReach::Alive,
        Status::Failed => ProxyReach::Failed,
        Status::Leaving | Status::Left => ProxyReach::Left,
    }
}

/// Lists the load balancers for a client agent, whose view has no records.
fn records_answerer(reader: &Arc<dyn CatalogReader>) -> gossip::Answerer {
    let reader = Arc::downgrade(reader);

    Box::new(move |_| {
        let records = reader.upgrade().map(|reader| roster::records_in(&reader.view()));
        let response = records.map(|records| records.encode_to_vec());

        Box::pin(std::future::ready(response.ok_or_else(|| RequestError("it stops".to_owned()))))
    })
}

/// Responds on the caller's runtime, so that the thread of gossip stays free for its probes.
fn answerer(local: &Arc<LocalProxies>) -> gossip::Answerer {
    let runtime = tokio::runtime::Handle::current();
    // The sinks end when they are dropped, so gossip must not keep them.
    let local = Arc::downgrade(local);

    Box::new(move |request| {
        let local = local.upgrade();
        let responding = runtime.spawn(async move {
            let question = Question::decode(&request[..]).ok()?.into();
            // An agent that has not started its sinks would say that it has no proxy.
            let local = local.filter(|local| !local.are_pending())?;
            let answer = timeout(RESPONSE_LIMIT, local.answer(&question)).await.ok()?;

            Some(Response::from(answer).encode_to_vec())
        });

        Box::pin(async move {
            let response = responding.await.ok().flatten();
            response.ok_or_else(|| RequestError("it cannot query its proxies now".to_owned()))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_a_host_if_it_announces_a_proxy() {
        for (tags, status, expected) in [
            (&[TAG][..], Status::Alive, Some(ProxyReach::Alive)),
            (&[TAG], Status::Failed, Some(ProxyReach::Failed)),
            (&[TAG], Status::Left, Some(ProxyReach::Left)),
            (&[], Status::Alive, None),
        ] {
            let member = Member {
                name: "n1".into(),
                id: 1,
                address: "127.0.0.1:8301".parse().unwrap(),
                tags: tags.iter().map(|name| ((*name).to_owned(), "1".to_owned())).collect(),
                status,
            };

            assert_eq!(host(&member).map(|host| host.reach), expected, "{member:?}");
        }
    }
}
