//! The clients on every way out. They only record what they are told; the judge decides later what was wrong.
//!
//! A client runs in the network of the node that it uses, and reaches the node over loopback, as in the production guide.

pub mod beacons;
mod dns;
mod health;
mod held;
mod keys;
mod kubernetes;
mod locks;
mod monitor;
mod proxies;
mod routes;
mod template;
mod visitors;
mod xds;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use blackbox::http::Http;

use crate::background::{repeat, spawn};
use crate::cast::{Node, Service};
use crate::chronicle::{Entrance, Lock, Observer, RouteVisit, Store, Way, WeightReading};
use crate::site::Machine;
use crate::stage::Stage;
pub use health::endpoint as endpoint_of_row;
pub use template::TEMPLATE;

/// The pause of a client between two rounds of questions.
const PAUSE: Duration = Duration::from_secs(1);

/// The nodes whose DNS and HTTP API are read. Unlike the edge, a worker holds only the rows that were requested from it.
const READ_NODES: [Node; 5] = [Node::S1, Node::S2, Node::S3, Node::A1, Node::Edge];

/// The nodes at which clients write keys, read them and compete for a lock.
const STORE_NODES: [Node; 3] = [Node::S2, Node::S3, Node::A1];

/// `limits.md`: a request waits for a leader for up to 5 s. A client that gave up earlier would cause its own errors.
const LEADER_TIMEOUT: Duration = Duration::from_secs(7);

/// What a question yields: the endpoints, or an error that no client takes for an answer.
type Endpoints = Result<BTreeSet<SocketAddr>>;

/// Asks for the distinct weights of the instances of a service.
type AskWeights = fn(Stage, Service) -> Result<BTreeSet<u16>>;

/// One client, and one of the services that it asks about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Interest {
    pub observer: Observer,
    pub service: Service,
}

/// Starts all clients, and returns what they ask about.
pub fn start(stage: Stage) -> Vec<Interest> {
    let mut clients = Clients { stage, interests: Vec::new() };
    let all = stage.world.services();

    for node in READ_NODES {
        clients.poll(Way::ConsulDns, Some(node), &all, dns::consul_name);
        clients.poll(Way::HealthRead, Some(node), &all, health::read);
    }

    for node in [Node::S1, Node::S2, Node::S3, Node::Edge] {
        clients.poll(Way::MesosDns, Some(node), &Service::OF_MARATHON, dns::mesos_name);
        clients.poll(Way::CloudMapDns, Some(node), &[Service::Cart], dns::cloud_map_name);
    }

    for node in [Node::S1, Node::A2] {
        for service in &all {
            clients.follow(Way::BlockingQuery, Some(node), &[*service], health::watch);
        }
    }

    clients.follow(Way::Xds, Some(Node::A1), &all, xds::subscribe);
    clients.follow(Way::Xds, None, &all, xds::subscribe);

    clients.poll(Way::HaProxy, Some(Node::Edge), &all, proxies::through_haproxy);
    clients.poll(Way::VirtualIp, Some(Node::Edge), &all, proxies::through_virtual_ip);
    clients.poll(Way::Template, Some(Node::Edge), &all, template::read);

    if stage.world.kubernetes.is_some() {
        clients.poll(Way::KubernetesSink, None, &Service::OF_AGENTS, kubernetes::read);
    }

    for server in Node::SERVERS {
        clients.spawn_at(Some(server), move || monitor::watch(stage, server));
    }

    clients.use_store();
    clients.interests
}

/// Fails until the clients of keys and locks work, without which the rules about them could find nothing.
pub fn ensure_store_is_used(store: &Store) -> Result<()> {
    for node in STORE_NODES {
        let write = store.writes.iter().rfind(|write| write.node == node);
        ensure!(
            write.is_some_and(|it| it.error.is_none()),
            "the last write at {node} is {write:?}"
        );
        ensure!(store.listings.iter().any(|it| it.node == node), "{node} has listed no keys");
    }

    for lock in Node::WORKERS.map(Lock::OfMachine).into_iter().chain([Lock::Abandoned]) {
        ensure!(store.tenures.iter().any(|it| it.lock == lock), "nobody has acquired {lock:?}");
    }

    ensure!(!store.terms.is_empty(), "no server has shown its Raft term");
    Ok(())
}

/// A client of the local node's API for requests that need the leader.
fn patient_client() -> Http {
    Machine::local_client().timeout(LEADER_TIMEOUT)
}

/// Starts clients that read the weights of a service for the rest of the day.
pub fn watch_weights(stage: Stage, service: Service) {
    let clients = Clients { stage, interests: Vec::new() };

    for node in READ_NODES.map(Some) {
        clients.poll_weights(Observer { way: Way::ConsulDns, node }, service, dns::weights);
        clients.poll_weights(Observer { way: Way::HealthRead, node }, service, health::weights);
    }
}

/// Starts a client that visits a site through HAProxy for the rest of the day.
pub fn visit(stage: Stage, entrance: Entrance) {
    let clients = Clients { stage, interests: Vec::new() };

    let record = move |visit| stage.diary.chronicle().sites.visits.push(visit);
    clients.spawn_at(Some(Node::Edge), move || visitors::keep_visiting(stage, &entrance, record));
}

/// Starts a client that requests a route through the proxy of a node for the rest of the day.
pub fn visit_route(stage: Stage, proxy: Node, entrance: Entrance) {
    let clients = Clients { stage, interests: Vec::new() };

    let record =
        move |visit| stage.diary.chronicle().routes.visits.push(RouteVisit { proxy, visit });
    clients.spawn_at(Some(proxy), move || visitors::keep_visiting(stage, &entrance, record));
}

/// Starts a client that lists the routes for the rest of the day.
pub fn list_routes(stage: Stage) {
    spawn("observer", move || routes::keep_listing(stage));
}

struct Clients {
    stage: Stage,
    interests: Vec<Interest>,
}

impl Clients {
    fn use_store(&self) {
        let stage = self.stage;

        for node in STORE_NODES {
            self.spawn_at(Some(node), move || keys::keep_writing(stage, node));
            self.spawn_at(Some(node), move || keys::keep_listing(stage, node));
            self.spawn_at(Some(node), move || locks::take_turns(stage, node));
        }

        for node in Node::AGENTS {
            let lock = if node == Node::Edge { Lock::Abandoned } else { Lock::OfMachine(node) };
            self.spawn_at(Some(node), move || locks::take_and_keep(stage, node, lock));
        }
    }

    /// Starts a client that asks again and again.
    fn poll(
        &mut self,
        way: Way,
        node: Option<Node>,
        services: &[Service],
        ask: fn(Stage, Service) -> Endpoints,
    ) {
        let stage = self.stage;
        let observer = self.enlist(way, node, services);

        // Each of these reads costs a connection and a round trip to the leader.
        let pause = if way == Way::HealthRead { 2 * PAUSE } else { PAUSE };

        // A service whose requests time out must not keep the client from asking about the others.
        for service in services.iter().copied() {
            let step = move || {
                let asked = stage.diary.now();
                let answer = ask(stage, service).into();
                stage.diary.observe(observer, service, asked, answer);
                Ok(())
            };
            self.spawn_at(node, move || repeat(pause, step));
        }
    }

    fn poll_weights(&self, observer: Observer, service: Service, ask: AskWeights) {
        let stage = self.stage;

        let step = move || {
            let asked = stage.diary.now();

            // The other clients of the same node record its errors.
            if let Ok(weights) = ask(stage, service) {
                let reading =
                    WeightReading { observer, service, span: stage.diary.since(asked), weights };
                stage.diary.chronicle().weight_readings.push(reading);
            }
            Ok(())
        };
        self.spawn_at(observer.node, move || repeat(PAUSE, step));
    }

    /// Starts a client that is told of changes, and uses what it was told last.
    fn follow(
        &mut self,
        way: Way,
        node: Option<Node>,
        services: &[Service],
        listen: fn(Stage, &held::Held) -> Result<()>,
    ) {
        let stage = self.stage;
        let observer = self.enlist(way, node, services);
        let held = held::Held::start(observer, services, stage.diary);

        self.spawn_at(node, move || listen(stage, held));
    }

    fn enlist(&mut self, way: Way, node: Option<Node>, services: &[Service]) -> Observer {
        let observer = Observer { way, node };
        self.interests.extend(services.iter().map(|&service| Interest { observer, service }));
        observer
    }

    fn spawn_at(&self, node: Option<Node>, work: impl FnOnce() -> Result<()> + Send + 'static) {
        let site = self.stage.site;

        spawn("observer", move || {
            if let Some(node) = node {
                site.machine(node).host.enter_its_network()?;
            }
            work()
        });
    }
}
