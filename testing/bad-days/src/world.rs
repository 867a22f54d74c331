//! The applications. Instances start, fail, move and end all the time, and the world records the truth about them.
//!
//! Marathon's stand-in places and runs its own tasks. For all other services the world runs the instances, in `fleet`,
//! and a file of its own tells the agents or the orchestrator about them.

mod agents;
pub mod database;
mod ecs;
mod fleet;
mod kubernetes;
mod marathon;
pub mod routes;
pub mod websites;
mod wrappers;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use anyhow::Result;
use fakes::kubernetes::ControlPlane;
use serde_json::{Value, json};

use crate::background::for_the_day;
use crate::cast::{Node, Orchestrator, Service};
use crate::diary::Diary;
use crate::dice::Dice;
use crate::site::Site;
pub use ecs::{ECS_REGISTRY, Ecs};
use fleet::Fleet;
pub use kubernetes::SINK_NAMESPACE;
pub use marathon::{Apps, WIKI_HOST};

/// The port of all virtual IPs.
pub const VIP_PORT: u16 = 8000;

/// Everything that runs beside rutter.
pub struct World {
    pub apps: Apps,
    pub ecs: &'static Ecs,
    pub kubernetes: Option<&'static ControlPlane>,
    fleets: BTreeMap<Service, Fleet>,
}

impl World {
    /// Starts the orchestrators and the first instances.
    pub fn start(
        site: &'static Site,
        kubernetes: Option<&'static ControlPlane>,
        seed: u64,
        diary: &'static Diary,
    ) -> Result<World> {
        // This also starts the threads of all stand-ins, which must belong to the test's own network.
        let apps = Apps::start(site, seed, diary)?;
        let ecs = for_the_day(Ecs::start(seed)?);

        let mut publishers = vec![
            agents::definitions(site, Service::Billing),
            agents::registrations(site, Service::Search),
            ecs.publisher(),
        ];
        if let Some(kubernetes) = kubernetes {
            publishers.push(kubernetes::publisher(kubernetes)?);
        }

        let mut fleets = BTreeMap::new();
        for publisher in publishers {
            let service = publisher.service;
            let dice = Dice::new(seed, service.name());
            fleets.insert(service, Fleet::start(publisher, site, dice, diary)?);
        }

        Ok(World { apps, ecs, kubernetes, fleets })
    }

    /// The services of this day.
    pub fn services(&self) -> Vec<Service> {
        self.fleets.keys().copied().chain(Service::OF_MARATHON).collect()
    }

    pub fn orchestrators(&self) -> Vec<Orchestrator> {
        let mut all = Orchestrator::ALL.to_vec();
        all.retain(|system| *system != Orchestrator::Kubernetes || self.kubernetes.is_some());
        all
    }

    /// Lets instances come and go for the rest of the day.
    pub fn begin_churn(&'static self) {
        self.fleets.values().for_each(Fleet::begin_churn);
        self.apps.begin_churn();
    }

    /// Ends everything that runs on a machine, without telling its agent.
    pub fn lose_machine(&self, node: Node) {
        for fleet in self.fleets.values() {
            fleet.lose_machine(node);
        }
        self.apps.lose_machine(node);
    }

    /// Ends everything that runs on a machine that never returns. Mesos reports its tasks as unreachable.
    pub fn lose_machine_for_good(&self, node: Node) -> Result<()> {
        if !Node::WORKERS.contains(&node) {
            return Ok(());
        }

        for fleet in self.fleets.values() {
            fleet.lose_machine(node);
        }
        self.apps.lose_agent(node)
    }

    /// Makes an orchestrator accept connections and never respond, or ends that.
    pub fn hang(&self, orchestrator: Orchestrator, hangs: bool) -> Result<()> {
        match orchestrator {
            Orchestrator::Marathon => self.apps.hang_marathon(hangs),
            Orchestrator::Mesos => self.apps.hang_mesos(hangs),
            Orchestrator::Ecs => self.ecs.hang(hangs),
            Orchestrator::Kubernetes => {
                return self.kubernetes.map_or(Ok(()), |api| api.hang(hangs));
            }
        }
        Ok(())
    }

    /// The instance that has sent this page.
    pub fn author_of(&self, page: &str) -> Option<SocketAddr> {
        page.parse().ok().or_else(|| self.apps.author_of(page))
    }
}

/// The labels that publish a service in HAProxy and as a virtual IP.
fn labels(service: Service) -> Value {
    json!({
        "HAPROXY_GROUP": "external",
        "HAPROXY_0_PORT": service.frontend_port().to_string(),
        "VIP_0": format!("/{service}:{VIP_PORT}"),
    })
}

fn hang(server: &fakes::http::Server, hangs: bool) {
    match hangs {
        true => server.fault("/", fakes::Fault::Stall { after: 0 }),
        false => server.heal(),
    }
}
