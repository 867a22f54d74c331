//! Lets client agents serve the DNS zones of their servers. Decision 0093.
//!
//! Each server describes its zones, and announces a digest of that description by gossip. An agent fetches a description
//! when its digest changes (`follower`), and keeps it in its data directory (`known`). It makes the same naming schemes
//! from it as from a block of its own, so it fetches rows only when a name is queried.

mod follower;
mod known;

use crate::process::Process;
use crate::wiring::Role;
use algorithms::sync::lock;
use bytes::Bytes;
use catalog::{View, Watch};
use cluster::{Cluster, ZoneOffer};
use config::ServerZones;
use integration::Setup;
use known::Known;
use model::Tenant;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use supervisor::Task;
use tokio::sync::watch;
use tracing::{debug, warn};

/// The shortest time between two descriptions, each of which every agent fetches.
const PAUSE: Duration = Duration::from_millis(500);

/// The descriptions of a server's zones, by the names of their integrations.
pub type Descriptions = std::collections::BTreeMap<String, serde_json::Value>;

/// The configuration that decides which zones a node offers or adopts.
#[derive(Clone)]
pub struct Settings {
    pub setup: Setup,
    pub choice: ServerZones,
}

/// What a process knows about the zones of the servers.
pub struct Zones {
    settings: watch::Sender<Settings>,
    /// Stays empty on a server.
    known: Mutex<Known>,
}

impl Zones {
    pub fn new(settings: Settings) -> Zones {
        Zones { settings: watch::Sender::new(settings), known: Mutex::default() }
    }

    /// Loads what a client agent knew before its restart, so that it needs no server.
    pub fn load(&self, config: &config::Config) {
        if let Some(data) = config.data.as_deref().filter(|_| !config.server) {
            *lock(&self.known) = Known::load(data);
        }
    }

    /// The settings of the last reload.
    pub fn settings(&self) -> Settings {
        self.settings.borrow().clone()
    }

    /// Applies a reload that has succeeded.
    pub fn reconfigure(&self, settings: Settings) {
        self.settings.send_replace(settings);
    }
}

/// The naming schemes of the servers that this node serves with these settings.
pub fn adopted(process: &Process, Settings { setup, choice }: &Settings) -> dns::Adopted {
    let mut adopted =
        dns::Adopted { schemes: Vec::new(), precede_recursors: *choice == ServerZones::All };
    if *choice == ServerZones::None {
        return adopted;
    }

    let local = process.extensions.describe_names(setup, None);
    let known = lock(&process.zones.known);

    for integration in integration::all().iter().filter(|it| !local.contains_key(it.name)) {
        let Some(description) = known.description_for(integration.name) else { continue };

        match (integration.adopt_names)(description, setup) {
            Ok(schemes) => adopted.schemes.extend(schemes),
            Err(error) => warn!(
                integration = integration.name,
                error = format!("{error:#}"),
                "cannot serve a zone of the servers; upgrade this agent"
            ),
        }
    }
    adopted
}

/// Starts to offer the zones of a server, or to follow them on a client agent.
pub fn start(config: &config::Config, role: &Role, dns: dns::Live, process: &Arc<Process>) {
    let process = Arc::clone(process);

    match role {
        Role::Server(server) => {
            Task::reported("zone-offer").may_finish().spawn(offer(
                server.clone(),
                role.clone(),
                process,
            ));
        }
        Role::Client(client) => {
            dns.set_zones_settled(false);

            let follower = follower::Follower {
                client: client.clone(),
                dns,
                process,
                data: config.data.clone(),
            };
            Task::reported("server-zones").spawn(follower.run());
        }
    }
}

/// Keeps the description of this server's zones current.
async fn offer(server: Cluster, role: Role, process: Arc<Process>) {
    let Some(gossip) = role.gossip() else { return };
    let reader = Arc::clone(&role.access().reader);

    // With an incomplete catalog, the server would tell its agents that there are no namespaces.
    role.ready().await;

    let namespaces = reader.subscribe(&[Watch::Namespaces(Tenant::DEFAULT)]);
    let mut settings = process.zones.settings.subscribe();
    let mut offered = String::new();

    loop {
        let setup = settings.borrow_and_update().setup.clone();
        let offer = describe(&process, &setup, &reader.view());

        if offer.version != offered {
            debug!(bytes = offer.whole.len(), "the zones of this server have changed");
            offered.clone_from(&offer.version);
            let tags = offer.tags();
            server.offer_zones(offer);

            if let Err(error) = gossip.set_extra_tags(tags) {
                warn!(%error, "cannot announce this server's zones, so agents do not learn them");
            }
            tokio::time::sleep(PAUSE).await;
        }

        tokio::select! {
            () = namespaces.changed() => {}
            _ = settings.changed() => {}
        }
    }
}

fn describe(process: &Process, setup: &Setup, view: &View) -> ZoneOffer {
    let [whole, without_namespaces] = [Some(view), None].map(|view| {
        let descriptions = process.extensions.describe_names(setup, view);
        Bytes::from(serde_json::to_vec(&descriptions).expect("all keys are texts"))
    });

    ZoneOffer::new(view.index(), whole, without_namespaces)
}
