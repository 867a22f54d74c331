//! Which version of each route is in effect. It believes only what was read from the running HAProxy. Pure.

use super::build::Built;
use crate::configuration::Entries;
use crate::plan::{Backend, NOWHERE, lookup_key, name_of_key};
use crate::renaming;
use crate::routes::destination::backend_of;
use crate::routes::{Placed, Placement, Stored};
use crate::runtime::{Running, ServerCounts};
use catalog::changed_keys;
use imbl::OrdMap;
use marathon_lb::routes::is_for_router;
use model::Index;
use model::route::RouteName;
use rutter_core::{RouteAtEdge, RouteState};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// The routes in effect.
#[derive(Debug, Clone, Default)]
pub struct InEffect {
    versions: OrdMap<RouteName, Version>,
    server_counts: ServerCounts,
    /// Whether HAProxy does not run or respond.
    is_down: bool,
    /// `None` if every route must be compared.
    compared: Option<Compared>,
}

#[derive(Debug, Clone, PartialEq)]
struct Version {
    modified: Index,
    outcome: Outcome,
    is_loopback_only: bool,
}

/// Where the traffic of a route ends.
#[derive(Debug, Clone, PartialEq)]
enum Outcome {
    /// At the servers of this backend, however many it has when somebody asks.
    Backend(String),
    /// At so many servers of this backend, because its port is closed or an old worker has them.
    Counted {
        backend: String,
        servers: usize,
    },
    Other(RouteState),
}

/// What the last comparison has seen. A host that is served stays so until its route or its entry changes.
#[derive(Debug, Clone)]
struct Compared {
    stored: Arc<Stored>,
    entries: Entries,
    are_hosts_closed: bool,
    /// All other names, which depend on more.
    unsettled: BTreeSet<RouteName>,
}

/// What the running HAProxy does with the newest version of a route.
enum Progress {
    Done(Outcome),
    /// It still does what it did before.
    Pending,
    /// It does nothing, as it should.
    NotServed,
}

/// The running HAProxy beside the configuration that it should have.
pub struct Comparison<'a> {
    built: &'a Built,
    running: &'a Running,
    server_counts: ServerCounts,
    /// See [`Omissions::closed`](crate::process::Omissions::closed).
    closed: &'a BTreeSet<String>,
    /// A backend for each port: as HAProxy should open the port, and as it has opened it.
    desired_ports: HashMap<u16, Backend<'a>>,
    loaded_ports: HashMap<u16, Backend<'a>>,
    /// The running map of routes.
    entries: Entries,
}

impl InEffect {
    /// See [`rutter_core::SinkAccess::routes`].
    pub fn list(&self, names: Option<&[RouteName]>) -> Vec<RouteAtEdge> {
        let at_edge = |(name, version): (&RouteName, &Version)| RouteAtEdge {
            name: name.clone(),
            modified: version.modified,
            state: match &version.outcome {
                _ if self.is_down => {
                    RouteState::Refused("HAProxy does not run or respond".to_owned())
                }
                Outcome::Backend(backend) => {
                    RouteState::Serving(self.server_counts.serving(backend))
                }
                Outcome::Counted { servers, .. } => RouteState::Serving(*servers),
                Outcome::Other(state) => state.clone(),
            },
            is_loopback_only: version.is_loopback_only,
        };

        match names {
            Some(names) => names
                .iter()
                .filter_map(|name| self.versions.get_key_value(name))
                .map(at_edge)
                .collect(),
            None => self.versions.iter().map(at_edge).collect(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.versions.is_empty()
    }

    /// The same routes while HAProxy serves none.
    pub fn without_haproxy(&self) -> InEffect {
        InEffect { versions: self.versions.clone(), is_down: true, ..InEffect::default() }
    }

    /// The names that have another version than `before`, are new, or are gone.
    pub fn changed_since(&self, before: &InEffect) -> Vec<RouteName> {
        let names = changed_keys(&before.versions, &self.versions);

        names.filter(|name| before.modified(name) != self.modified(name)).cloned().collect()
    }

    /// The version of a route; `None` if it is not listed.
    pub fn modified(&self, name: &RouteName) -> Option<Index> {
        self.versions.get(name).map(|version| version.modified)
    }

    /// The backend that gets the traffic of a route.
    pub fn backend(&self, name: &RouteName) -> Option<&str> {
        match &self.versions.get(name)?.outcome {
            Outcome::Backend(backend) | Outcome::Counted { backend, .. } => Some(backend),
            Outcome::Other(_) => None,
        }
    }

    /// Lists a route as it was `before`.
    pub fn take_back(&mut self, name: &RouteName, before: &InEffect) {
        match before.versions.get(name) {
            Some(version) => {
                self.versions.insert(name.clone(), version.counted(&before.server_counts))
            }
            None => self.versions.remove(name),
        };

        if let Some(compared) = &mut self.compared {
            compared.unsettled.insert(name.clone());
        }
    }

    /// The routes that are in effect now.
    pub fn next(&self, now: &Comparison<'_>) -> InEffect {
        let stored = &now.built.inputs.stored;
        let mut versions = self.versions.clone();
        let mut unsettled = BTreeSet::new();

        for name in self.doubtful_names(now) {
            let is_settled = now.update(&mut versions, &name);
            if !is_settled {
                unsettled.insert(name);
            }
        }

        let compared = Compared {
            stored: Arc::clone(stored),
            entries: now.entries.clone(),
            are_hosts_closed: now.are_hosts_closed(),
            unsettled,
        };
        InEffect {
            versions,
            server_counts: now.server_counts.clone(),
            is_down: false,
            compared: Some(compared),
        }
    }

    /// The names whose versions can have changed since the last comparison.
    fn doubtful_names(&self, now: &Comparison<'_>) -> BTreeSet<RouteName> {
        let stored = &now.built.inputs.stored;
        let comparable = self.compared.as_ref().filter(|before| {
            before.stored.withheld == stored.withheld
                && before.are_hosts_closed == now.are_hosts_closed()
        });
        let Some(before) = comparable else {
            let desired = stored.routes.iter().map(|placed| &placed.name);
            return desired.chain(self.versions.keys()).cloned().collect();
        };

        let mut names = before.unsettled.clone();
        names.extend(stored.changed_routes(&before.stored).cloned());
        names
            .extend(changed_keys(&before.entries, &now.entries).filter_map(|key| name_of_key(key)));
        names
    }
}

impl Version {
    /// A copy that keeps its number of servers.
    fn counted(&self, server_counts: &ServerCounts) -> Version {
        let Outcome::Backend(backend) = &self.outcome else { return self.clone() };
        let outcome =
            Outcome::Counted { backend: backend.clone(), servers: server_counts.serving(backend) };

        Version { outcome, ..*self }
    }
}

impl<'a> Comparison<'a> {
    pub fn new(
        built: &'a Built,
        loaded: Option<&'a Built>,
        running: &'a Running,
        server_counts: ServerCounts,
        closed: &'a BTreeSet<String>,
    ) -> Comparison<'a> {
        Comparison {
            built,
            running,
            server_counts,
            closed,
            desired_ports: by_port(built),
            loaded_ports: loaded.map(by_port).unwrap_or_default(),
            entries: running.route_entries(&built.inputs.options).cloned().unwrap_or_default(),
        }
    }

    /// Records the version of a route that is in effect. Returns whether that can change only with the route or its entry.
    fn update(&self, versions: &mut OrdMap<RouteName, Version>, name: &RouteName) -> bool {
        let stored = &self.built.inputs.stored;
        let Some(placed) = stored.route(name).filter(|placed| !placed.is_derived) else {
            return self.forget(versions, name);
        };

        let is_settled = match self.progress(placed) {
            Progress::Done(outcome) => {
                let has_backend = matches!(outcome, Outcome::Backend(_));
                let is_loopback_only = self.desired_port(name).is_some_and(is_on_loopback);

                let version = Version { modified: placed.modified, outcome, is_loopback_only };
                versions.insert(name.clone(), version);
                has_backend && !stored.withheld.contains_key(placed.service.text())
            }
            Progress::Pending => false,
            Progress::NotServed => self.forget(versions, name),
        };

        // A port also depends on its frontend, which the map does not show.
        is_settled && name.port().is_none()
    }

    /// Removes the version of a route unless HAProxy still serves it. Returns whether it is gone.
    fn forget(&self, versions: &mut OrdMap<RouteName, Version>, name: &RouteName) -> bool {
        if versions.contains_key(name) && self.lingers(name) {
            return false;
        }

        versions.remove(name);
        true
    }

    fn progress(&self, placed: &Placed) -> Progress {
        let name = &placed.name;

        match &placed.placement {
            // A change of the group changes no backend, and only a reload moves the port.
            Placement::Lane { .. } | Placement::ServicePort if self.is_moving(name) => {
                Progress::Pending
            }
            Placement::Lane { value, frontend } if self.entry(name) == Some(value) => {
                let withheld = self.built.inputs.stored.withheld.get(placed.service.text());

                match (self.of_lane(name, backend_of(value), frontend.as_deref()), withheld) {
                    (Progress::Done(outcome), Some(reason)) if self.reaches_nobody(&outcome) => {
                        refused(reason)
                    }
                    (progress, _) => progress,
                }
            }
            Placement::Lane { .. } => Progress::Pending,
            Placement::ServicePort => self.of_service_port(placed),
            Placement::Hidden if name.host().is_some() => match self.entry(name) {
                Some(backend) if backend == NOWHERE => {
                    Progress::Done(Outcome::Other(RouteState::Unreadable))
                }
                _ => Progress::Pending,
            },
            Placement::Hidden => Progress::Done(Outcome::Other(RouteState::Unreadable)),
            Placement::Refused(reason) => refused(reason),
            Placement::Elsewhere => Progress::NotServed,
        }
    }

    fn of_lane(&self, name: &RouteName, backend: &str, frontend: Option<&str>) -> Progress {
        match self.desired_port(name).zip(frontend) {
            Some((desired, frontend)) => self.of_port(desired, frontend, backend),
            None if self.are_hosts_closed() => refused("the ports for HTTP and HTTPS are not open"),
            None => Progress::Done(Outcome::Backend(backend.to_owned())),
        }
    }

    fn are_hosts_closed(&self) -> bool {
        let router = &self.built.inputs.options.router;

        self.closed.contains(&router.http_bind) && self.closed.contains(&router.https_bind)
    }

    fn reaches_nobody(&self, outcome: &Outcome) -> bool {
        match outcome {
            Outcome::Backend(backend) => self.server_counts.serving(backend) == 0,
            Outcome::Counted { servers, .. } => *servers == 0,
            Outcome::Other(_) => false,
        }
    }

    fn of_port(&self, desired: &Backend<'_>, frontend: &str, backend: &str) -> Progress {
        if self.closed.contains(&desired.bind()) {
            return refused("HAProxy cannot open the port; `rutter sinks` has the cause");
        }

        let frontends = &self.running.frontends;
        let is_open = frontends.get(frontend).or_else(|| frontends.get(&renaming::of(frontend)));
        Progress::Done(match is_open {
            Some(false) => Outcome::Counted { backend: backend.to_owned(), servers: 0 },
            // A template can give the frontend any name.
            Some(true) | None => Outcome::Backend(backend.to_owned()),
        })
    }

    fn of_service_port(&self, placed: &Placed) -> Progress {
        let inputs = &self.built.inputs;
        let port = placed.name.port().map_or(0, u16::from);
        let is_own = |it: &&Backend<'_>| {
            it.labels.is_some() && inputs.owners.service_of(it.app) == placed.service.as_str()
        };
        let loaded = self.loaded_ports.get(&port);

        if let Some(desired) = self.desired_ports.get(&port).filter(is_own) {
            if !loaded.is_some_and(|it| it.name == desired.name && it.is_http == desired.is_http) {
                return Progress::Pending;
            }
            return self.of_port(desired, desired.name, desired.name);
        }
        if loaded.is_some() || self.entry(&placed.name).is_some() {
            return Progress::Pending;
        }

        let apps = &inputs.apps.apps;
        let found = apps.binary_search_by(|app| app.id.as_str().cmp(placed.service.as_str()));
        match found.map(|at| &apps[at]) {
            Ok(app) if !is_for_router(app, &inputs.options.router) => Progress::NotServed,
            Ok(app) if app.tasks.iter().any(|task| task.condition.is_listed()) => refused(
                "the service's labels or another user of the port keep it closed; `rutter sinks` has the cause",
            ),
            _ => Progress::Done(Outcome::Other(RouteState::Serving(0))),
        }
    }

    /// Whether HAProxy still has a name that no route of this load balancer has any more.
    fn lingers(&self, name: &RouteName) -> bool {
        if let Some(port) = name.port().map(u16::from) {
            // Only a reload closes a port for good. A vacant route has closed it already.
            let awaits_reload = self.running.identity.structure != self.built.structure;
            return awaits_reload
                && (self.entry(name).is_some() || self.loaded_ports.contains_key(&port));
        }

        let map = self.built.configuration.route_map.as_ref();
        let desired = map.and_then(|map| map.entries.get(&lookup_key(name)));
        self.entry(name).is_some_and(|value| Some(value) != desired)
    }

    fn desired_port(&self, name: &RouteName) -> Option<&Backend<'a>> {
        self.desired_ports.get(&name.port()?.get())
    }

    /// Whether HAProxy still has the port of a route at another address.
    fn is_moving(&self, name: &RouteName) -> bool {
        let Some(desired) = self.desired_port(name) else { return false };

        self.loaded_ports
            .get(&desired.port)
            .is_some_and(|loaded| loaded.bind_address != desired.bind_address)
    }

    fn entry(&self, name: &RouteName) -> Option<&String> {
        self.entries.get(&lookup_key(name))
    }
}

fn by_port(built: &Built) -> HashMap<u16, Backend<'_>> {
    built.backends_of_ports().map(|it| (it.port, it)).collect()
}

fn is_on_loopback(backend: &Backend<'_>) -> bool {
    sinks::outside::hosts::address(backend.bind_address).is_some_and(|ip| ip.is_loopback())
}

fn refused(reason: &str) -> Progress {
    Progress::Done(Outcome::Other(RouteState::Refused(reason.to_owned())))
}
