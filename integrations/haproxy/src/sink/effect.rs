//! Which version of each route is in effect. It believes only what was read from the running HAProxy. Pure.

use super::build::Built;
use crate::plan::{Backend, NOWHERE, lookup_key};
use crate::renaming;
use crate::routes::destination::backend_of;
use crate::routes::{Placed, Placement};
use crate::runtime::Running;
use marathon_lb::routes::is_for_router;
use model::Index;
use model::route::RouteName;
use rutter_core::{RouteAtEdge, RouteState};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// The routes in effect.
#[derive(Debug, Clone, Default)]
pub struct InEffect(BTreeMap<RouteName, Version>);

#[derive(Debug, Clone)]
struct Version {
    modified: Index,
    state: RouteState,
    /// The backend that gets its traffic, if there is one.
    backend: Option<String>,
    is_loopback_only: bool,
}

/// What the running HAProxy does with the newest version of a route.
enum Progress {
    Done(RouteState, Option<String>),
    /// It still does what it did before.
    Pending,
    /// It does nothing, as it should.
    NotServed,
}

/// The running HAProxy beside the configuration that it should have.
pub struct Comparison<'a> {
    built: &'a Built,
    running: &'a Running,
    /// See [`Omissions::closed`](crate::process::Omissions::closed).
    closed: &'a BTreeSet<String>,
    /// A backend for each port: as HAProxy should open the port, and as it has opened it.
    desired_ports: HashMap<u16, Backend<'a>>,
    loaded_ports: HashMap<u16, Backend<'a>>,
    /// The running map of routes.
    entries: Option<&'a BTreeMap<String, String>>,
}

impl InEffect {
    /// See [`rutter_core::SinkAccess::routes`].
    pub fn list(&self, names: Option<&[RouteName]>) -> Vec<RouteAtEdge> {
        let at_edge = |(name, version): (&RouteName, &Version)| RouteAtEdge {
            name: name.clone(),
            modified: version.modified,
            state: version.state.clone(),
            is_loopback_only: version.is_loopback_only,
        };

        match names {
            Some(names) => {
                names.iter().filter_map(|name| self.0.get_key_value(name)).map(at_edge).collect()
            }
            None => self.0.iter().map(at_edge).collect(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The same routes while HAProxy serves none.
    pub fn without_haproxy(&self) -> InEffect {
        let mut routes = self.clone();

        for version in routes.0.values_mut() {
            version.state = RouteState::Refused("HAProxy does not run or respond".to_owned());
        }
        routes
    }

    /// The names that have another version than `before`, are new, or are gone.
    pub fn changed_since(&self, before: &InEffect) -> Vec<RouteName> {
        let is_changed = |name: &&RouteName| before.modified(name) != self.modified(name);
        let gone = before.0.keys().filter(|name| !self.0.contains_key(name));

        self.0.keys().filter(is_changed).chain(gone).cloned().collect()
    }

    /// The version of a route; `None` if it is not listed.
    pub fn modified(&self, name: &RouteName) -> Option<Index> {
        self.0.get(name).map(|version| version.modified)
    }

    /// The backend that gets the traffic of a route.
    pub fn backend(&self, name: &RouteName) -> Option<&str> {
        self.0.get(name)?.backend.as_deref()
    }

    /// Lists a route as it was `before`.
    pub fn take_back(&mut self, name: &RouteName, before: &InEffect) {
        match before.0.get(name) {
            Some(version) => self.0.insert(name.clone(), version.clone()),
            None => self.0.remove(name),
        };
    }

    /// The routes that are in effect now.
    pub fn next(&self, now: &Comparison<'_>) -> InEffect {
        let mut routes = BTreeMap::new();
        let mut pending = BTreeSet::new();

        for placed in now.built.inputs.stored.routes.iter().filter(|it| !it.is_derived) {
            match now.progress(placed) {
                Progress::Done(state, backend) => {
                    let is_loopback_only =
                        now.desired_port(&placed.name).is_some_and(is_on_loopback);
                    let version =
                        Version { modified: placed.modified, state, backend, is_loopback_only };
                    routes.insert(placed.name.clone(), version);
                }
                Progress::Pending => drop(pending.insert(&placed.name)),
                Progress::NotServed => {}
            }
        }

        for (name, old) in &self.0 {
            if routes.contains_key(name) || !(pending.contains(name) || now.lingers(name)) {
                continue;
            }

            let state = match &old.backend {
                Some(backend) => now.serving(backend),
                None => old.state.clone(),
            };
            routes.insert(name.clone(), Version { state, ..old.clone() });
        }
        InEffect(routes)
    }
}

impl<'a> Comparison<'a> {
    pub fn new(
        built: &'a Built,
        loaded: Option<&'a Built>,
        running: &'a Running,
        closed: &'a BTreeSet<String>,
    ) -> Comparison<'a> {
        Comparison {
            built,
            running,
            closed,
            desired_ports: by_port(built),
            loaded_ports: loaded.map(by_port).unwrap_or_default(),
            entries: running.route_entries(&built.inputs.options),
        }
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
                    (Progress::Done(RouteState::Serving(0), _), Some(reason)) => refused(reason),
                    (progress, _) => progress,
                }
            }
            Placement::Lane { .. } => Progress::Pending,
            Placement::ServicePort => self.of_service_port(placed),
            Placement::Hidden if name.host().is_some() => match self.entry(name) {
                Some(backend) if backend == NOWHERE => Progress::Done(RouteState::Unreadable, None),
                _ => Progress::Pending,
            },
            Placement::Hidden => Progress::Done(RouteState::Unreadable, None),
            Placement::Refused(reason) => refused(reason),
            Placement::Elsewhere => Progress::NotServed,
        }
    }

    fn of_lane(&self, name: &RouteName, backend: &str, frontend: Option<&str>) -> Progress {
        let options = &self.built.inputs.options;

        match self.desired_port(name).zip(frontend) {
            Some((desired, frontend)) => self.of_port(desired, frontend, backend),
            None if [&options.router.http_bind, &options.router.https_bind]
                .iter()
                .all(|address| self.closed.contains(*address)) =>
            {
                refused("the ports for HTTP and HTTPS are not open")
            }
            None => Progress::Done(self.serving(backend), Some(backend.to_owned())),
        }
    }

    fn of_port(&self, desired: &Backend<'_>, frontend: &str, backend: &str) -> Progress {
        if self.closed.contains(&desired.bind()) {
            return refused("HAProxy cannot open the port; `rutter sinks` has the cause");
        }

        let frontends = &self.running.frontends;
        let is_open = frontends.get(frontend).or_else(|| frontends.get(&renaming::of(frontend)));
        let state = match is_open {
            Some(false) => RouteState::Serving(0),
            // A template can give the frontend any name.
            Some(true) | None => self.serving(backend),
        };
        Progress::Done(state, Some(backend.to_owned()))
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
            _ => Progress::Done(RouteState::Serving(0), None),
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

        let key = lookup_key(name);
        let desired = self.built.configuration.route_map.as_ref().and_then(|map| {
            let at = map.entries.binary_search_by(|(own, _)| own.cmp(&key)).ok()?;
            Some(&map.entries[at].1)
        });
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

    fn entry(&self, name: &RouteName) -> Option<&'a String> {
        self.entries?.get(&lookup_key(name))
    }

    fn serving(&self, backend: &str) -> RouteState {
        let servers = self.running.backends.get(backend).into_iter().flatten();

        RouteState::Serving(servers.filter(|(_, server)| server.is_serving()).count())
    }
}

fn by_port(built: &Built) -> HashMap<u16, Backend<'_>> {
    built.backends().filter(|it| it.port > 0).map(|it| (it.port, it)).collect()
}

fn is_on_loopback(backend: &Backend<'_>) -> bool {
    sinks::outside::hosts::address(backend.bind_address).is_some_and(|ip| ip.is_loopback())
}

fn refused(reason: &str) -> Progress {
    Progress::Done(RouteState::Refused(reason.to_owned()), None)
}
