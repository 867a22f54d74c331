//! The routes of the catalog as backends of the plan, and the keys that lead to them (decision 0097). Pure.
//!
//! `reader` follows the views. For it, `table` reads the table of names, `members` the instances of a service and `guard`
//! their protection; `pool`, `pool_routes` and `lanes` give them backends, and `destination` writes their entries. A plain
//! service port is planned with the labels of its service, which may set its mode, address and group.

pub mod destination;
mod guard;
pub mod lanes;
mod members;
mod pool;
mod pool_routes;
mod reader;
mod table;

pub use guard::Guard;
pub use reader::{Context, Reader, Surroundings};
pub use table::HostLookups;

use crate::configuration::Entries;
use catalog::InstanceKey;
use lanes::Lanes;
use marathon_lb::EdgeDiagnostic;
use marathon_lb::app::App;
use marathon_lb::route::Server;
use marathon_lb::routes::{Names, is_served, variants};
use members::Members;
use model::route::RouteName;
use model::site::Fingerprint;
use model::{Folded, Index, Text};
use pool::Pool;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::net::SocketAddr;
use std::sync::Arc;

/// The routes of the catalog, as this load balancer serves them. It shares the unchanged routes and lanes with the last one.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Stored {
    /// By name.
    pub routes: Vec<Arc<Placed>>,
    /// The lanes of all pools, and the backend for names that lead nowhere.
    pub backends: Vec<Arc<Lane>>,
    /// The entries of all lanes.
    pub entries: Entries,
    /// What labels may not have.
    pub names: Names,
    /// `None` if no host is looked up.
    pub hosts: Option<HostLookups>,
    /// The selectors of the lanes.
    pub lanes: Lanes,
    /// The services of which a healthy instance is missing in the lanes, each with the reason.
    pub withheld: BTreeMap<Text, &'static str>,
    /// The instances that cannot be reached.
    pub diagnostics: Vec<EdgeDiagnostic>,
    /// The password files that routes need, and that have not arrived.
    pub missing_passwords: BTreeSet<Fingerprint>,
    /// Whether this machine is in maintenance.
    pub is_in_maintenance: bool,
}

/// A backend for routes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Lane {
    pub name: String,
    pub pool: Arc<Pool>,
    /// Whether it is the first of that pool.
    pub is_first: bool,
    /// Empty while it is idle.
    pub service: Text,
    /// The [`lookup_key`] of each route that leads to it, with the value in the map; none while it is idle.
    pub entries: Vec<(String, String)>,
    /// The id of its selector, if one of its routes finds servers in the map of cookies.
    pub cookie_scope: Option<String>,
    /// Whether an instance gets the host and the path of one of its routes.
    pub keeps_name: bool,
    pub servers: Vec<Server>,
    /// All instances of its service, with or without its tag.
    members: Arc<Members>,
    /// If set, the connections to all other addresses are closed.
    pub may_stay: Option<BTreeSet<SocketAddr>>,
    /// The id of its selector; empty while it is idle.
    pub selector: Text,
    /// The routes whose requests it gets. A route that has several keys is there for each.
    pub sources: Vec<Source>,
    /// Whether a server that fails its requests is ejected.
    pub ejects: bool,
    /// The servers that drain only for that reason.
    pub ejected: BTreeSet<SocketAddr>,
}

/// A route as a source of traffic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    /// See [`destination::route_id`].
    pub id: String,
    /// The requests of an alias count for the route of its host.
    pub route: RouteName,
    /// The id of the watch of its last switch.
    pub watch: Option<Index>,
    /// Whether that watch still runs.
    pub is_watched: bool,
}

/// A route of the catalog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placed {
    pub name: RouteName,
    /// Whether the route has another name: a shorter path, or a wildcard.
    pub is_derived: bool,
    pub modified: Index,
    /// Empty if the route is hidden.
    pub service: Folded,
    pub placement: Placement,
    /// Whether it asks for HTTPS, which no backend depends on.
    pub is_https: bool,
    pub group: Option<model::route::Group>,
}

/// What this load balancer does with a route.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Placement {
    /// It has this value in the map. A port has a frontend of its own.
    Lane { value: String, frontend: Option<String> },
    /// It is a service port, which the plan of the labels opens.
    ServicePort,
    /// The sink's token may not read its service.
    Hidden,
    /// This machine cannot open its port or enforce its protection, for this reason.
    Refused(String),
    /// It is meant for other load balancers.
    Elsewhere,
}

impl Stored {
    /// Takes the instances out of the lanes that are withheld for a label. A route must be no way around that label.
    pub fn withhold(&mut self, apps: &[App], options: &marathon_lb::Options) {
        let withheld: HashSet<&InstanceKey> =
            apps.iter().flat_map(|app| variants::withheld_instances(app, options)).collect();
        if withheld.is_empty() {
            return;
        }

        for lane in &mut self.backends {
            if lane.remove_servers(|server| withheld.contains(&server.instance)) {
                let reason = "a label of the service is not trusted; `rutter sinks` has the remedy";
                self.withheld.insert(lane.service.clone(), reason);
            }
        }
    }

    pub fn route(&self, name: &RouteName) -> Option<&Placed> {
        let position = self.routes.binary_search_by(|placed| placed.name.cmp(name)).ok()?;

        Some(&self.routes[position])
    }

    /// The names of all routes that are new, changed or gone since `before`, and of some between them.
    pub fn changed_routes<'s>(&'s self, before: &'s Stored) -> impl Iterator<Item = &'s RouteName> {
        let is_shared = |(own, other): &(&Arc<Placed>, &Arc<Placed>)| Arc::ptr_eq(own, other);

        let leading = self.routes.iter().zip(&before.routes).take_while(is_shared).count();
        let own = &self.routes[leading..];
        let other = &before.routes[leading..];
        let trailing = own.iter().rev().zip(other.iter().rev()).take_while(is_shared).count();

        let between = [own, other].map(|routes| &routes[..routes.len() - trailing]);
        between.into_iter().flatten().map(|placed| &placed.name)
    }

    /// The addresses of all ports of an instance, if its service has a lane.
    pub fn addresses_of(&self, instance: &InstanceKey) -> Option<Vec<SocketAddr>> {
        self.backends.iter().find_map(|lane| lane.members.addresses_of(instance))
    }

    /// Whether a server of a backend drains because it has failed its requests.
    pub fn is_ejected(&self, backend: &str, address: SocketAddr) -> bool {
        self.backends.iter().any(|lane| lane.ejected.contains(&address) && lane.name == backend)
    }

    /// The lanes that have changed since `before`, each as it was and is; `None` if the backends or the ports have changed.
    pub fn changed_lanes<'s>(&'s self, before: &'s Stored) -> Option<Vec<(&'s Lane, &'s Lane)>> {
        if self.hosts.is_some() != before.hosts.is_some()
            || self.backends.len() != before.backends.len()
        {
            return None;
        }

        let pairs = before.backends.iter().zip(&self.backends);
        let changed = Vec::from_iter(
            pairs.filter(|(old, new)| old != new).map(|(old, new)| (&**old, &**new)),
        );

        let has_same_structure = changed.iter().all(|(old, new)| {
            // A port is closed with its last instance, and its frontend belongs to the lane to which it leads.
            let opens_alike = new.pool.profile.port == 0
                || (is_served(&old.servers) == is_served(&new.servers)
                    && old.entries.len() == new.entries.len());
            old.name == new.name && old.pool == new.pool && opens_alike
        });
        has_same_structure.then_some(changed)
    }
}

impl Lane {
    /// Removes these servers, and returns whether there were any. Without any, the lane stays shared.
    pub fn remove_servers(
        self: &mut Arc<Lane>,
        mut is_removed: impl FnMut(&Server) -> bool,
    ) -> bool {
        let removed = self.servers.iter().filter(|server| is_removed(server));
        let removed = BTreeSet::from_iter(removed.map(|server| server.address));
        if removed.is_empty() {
            return false;
        }

        Arc::make_mut(self).servers.retain(|server| !removed.contains(&server.address));
        true
    }
}
