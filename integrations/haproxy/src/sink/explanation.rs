//! Whether HAProxy really sends requests to an instance, and why not.

use super::access::Snapshot;
use super::datacenters::distant;
use super::statistics;
use crate::configuration::{Backend, ServerLine};
use crate::process::Process;
use crate::renaming;
use crate::routes::Lane;
use crate::runtime::is_plain;
use crate::settings::Options;
use catalog::InstanceKey;
use marathon_lb::EdgeDiagnostic;
use marathon_lb::app::{App, Task};
use marathon_lb::route::LabelRoute;
use marathon_lb::routes::is_for_router;
use rutter_core::AtEdge;
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

/// The most routes that are reported because a shared port is closed.
const MAX_CLOSED_HOSTS: usize = 100;

/// See [`rutter_core::SinkAccess::explain`].
pub fn explain(
    snapshot: &Snapshot,
    instances: &BTreeSet<InstanceKey>,
    datacenter: Option<&str>,
) -> Vec<(InstanceKey, AtEdge)> {
    let as_here = |key: &InstanceKey| InstanceKey {
        node: datacenter.map_or(key.node.clone(), |it| distant(&key.node, it)),
        ..key.clone()
    };
    let requested = BTreeMap::from_iter(instances.iter().map(|key| (as_here(key), key)));
    let frontends = LazyCell::new(|| snapshot.process.query(statistics::FRONTENDS));

    let mut found = Vec::new();
    for app in &snapshot.apps.apps {
        let mut tasks =
            app.tasks.iter().filter(|task| requested.contains_key(&task.instance)).peekable();
        if tasks.peek().is_none() {
            continue;
        }

        let messages = snapshot.diagnostics.iter().filter_map(|it| it.message_for(&app.id));
        let diagnostics = Vec::from_iter(messages.map(str::to_owned));
        let published = published(snapshot, app, || &frontends);

        for task in tasks {
            for state in states(snapshot, app, task, &published) {
                let state = AtEdge { diagnostics: diagnostics.clone(), ..state };
                found.push((requested[&task.instance].clone(), state));
            }
        }
    }

    for (lane, backend) in active_lanes(snapshot, &requested) {
        let published = Published::new(snapshot, backend, &frontends);
        let is_closed = snapshot.closed.contains(&crate::plan::Backend::from(lane).bind());

        for server in &backend.servers {
            let Some(key) = requested.get(&server.instance) else { continue };
            let mut states = states_of_server(snapshot, &published, server);
            if is_closed {
                states.push(AtEdge { state: "port not opened".to_owned(), ..AtEdge::default() });
            }
            found.extend(states.into_iter().map(|state| ((*key).clone(), state)));
        }
    }
    found
}

/// The backends to which a route of the catalog leads, and which have one of the instances.
fn active_lanes<'s>(
    snapshot: &'s Snapshot,
    instances: &BTreeMap<InstanceKey, &InstanceKey>,
) -> Vec<(&'s Lane, &'s Backend)> {
    let has_instance =
        |lane: &&Lane| lane.servers.iter().any(|it| instances.contains_key(&it.instance));
    let active =
        snapshot.stored.backends.iter().map(|lane| &**lane).filter(|lane| !lane.entries.is_empty());

    let rendered = |lane: &Lane| snapshot.configuration.backends().find(|it| it.name == lane.name);
    active.filter(has_instance).filter_map(|lane| Some((lane, rendered(lane)?))).collect()
}

/// A backend, with what HAProxy says of it.
struct Published<'s> {
    backend: &'s Backend,
    /// The statistics of its servers; the error is that HAProxy does not respond.
    stat: io::Result<String>,
    /// Whether its own frontend still refuses connections after a vacancy.
    is_paused: bool,
}

impl<'s> Published<'s> {
    /// `frontends` is the response to [`statistics::FRONTENDS`].
    fn new(
        snapshot: &Snapshot,
        backend: &'s Backend,
        frontends: &io::Result<String>,
    ) -> Published<'s> {
        let frontends = match frontends {
            Ok(frontends) => frontends,
            // Asking for each backend would wait for the time limit each time.
            Err(error) => {
                return Published {
                    backend,
                    stat: Err(io::Error::other(error.to_string())),
                    is_paused: false,
                };
            }
        };

        let own = snapshot.configuration.frontends.iter().filter(|it| it.backend == backend.name);
        let mut names = own.flat_map(|it| [it.name.clone(), renaming::of(&it.name)]);
        let is_paused = names.any(|name| statistics::is_paused(frontends, &name));

        let stat = servers_of(&snapshot.process, &backend.name);
        Published { backend, stat, is_paused }
    }
}

/// The statistics of a backend's servers; empty if HAProxy has none.
fn servers_of(process: &Process, backend: &str) -> io::Result<String> {
    // A template can give a backend any name. HAProxy loads none that would be more than one word of a command.
    if !is_plain(backend) {
        return Ok(String::new());
    }

    let states = process.query(&statistics::states_of(backend))?;
    match statistics::backend_id(&states, backend) {
        Some(id) => process.query(&statistics::servers_of(id)),
        None => Ok(String::new()),
    }
}

/// The routes of an app and of its variants.
fn published<'s>(
    snapshot: &'s Snapshot,
    app: &App,
    frontends: impl Fn() -> &'s io::Result<String>,
) -> Vec<(&'s LabelRoute, Published<'s>)> {
    let configuration = &snapshot.configuration;
    let routes = snapshot.routes.routes.iter().filter(|route| *route.app_name() == app.id);

    let with_state = |route: &'s LabelRoute| {
        // Routes and backends have the same order. Their names can differ, because a template may rename a backend.
        let position =
            snapshot.routes.routes_of(&route.app).iter().position(|it| it.index == route.index)?;
        let backend = configuration.backends().filter(|it| it.app == route.app).nth(position)?;

        Some((route, Published::new(snapshot, backend, frontends())))
    };
    routes.filter_map(with_state).collect()
}

/// The states of a task: one for each of its servers, and a further one for each obstacle in front of them.
fn states(
    snapshot: &Snapshot,
    app: &App,
    task: &Task,
    published: &[(&LabelRoute, Published<'_>)],
) -> Vec<AtEdge> {
    let mut states = Vec::new();
    let mut is_reachable = false;

    for (route, published) in published {
        let servers = published.backend.servers.iter();
        for server in servers.filter(|server| server.instance == task.instance) {
            states.extend(states_of_server(snapshot, published, server));
            is_reachable |= !is_closed(snapshot, route);
        }
    }

    let obstacle = if !states.is_empty() {
        (!is_reachable).then_some("port not opened")
    } else {
        let definition = Arc::clone(app.definition_of(&task.instance));
        let declared = App { id: app.id.clone(), definition, ..App::default() };
        (task.condition.is_listed() && is_for_router(&declared, &snapshot.options.router))
            .then_some("not published")
    };

    states.extend(obstacle.map(|state| AtEdge { state: state.to_owned(), ..AtEdge::default() }));
    states
}

fn states_of_server(
    snapshot: &Snapshot,
    published: &Published<'_>,
    server: &ServerLine,
) -> Vec<AtEdge> {
    let Published { backend, stat, is_paused } = published;
    let by_address = backend.reuses_servers(snapshot.options.runtime);
    let withheld = |state: String| AtEdge {
        server: format!("{}/{}", backend.name, server.name),
        state,
        ..AtEdge::default()
    };

    let own = match stat.as_ref().map(|stat| statistics::row_of(stat, backend, server, by_address))
    {
        Ok(Some(row)) if snapshot.stored.is_ejected(&backend.name, server.address) => {
            AtEdge { state: "ejected".into(), ..statistics::state(backend, &row) }
        }
        Ok(Some(row)) => statistics::state(backend, &row),
        Ok(None) => withheld("not loaded".into()),
        Err(error) => withheld(format!("unknown, HAProxy does not respond: {error}")),
    };

    // These are further states, because the server gets some requests meanwhile.
    let mut further = Vec::new();
    if !backend.is_lane && snapshot.has_outdated_route(&backend.name) {
        further.push(withheld("new route not loaded".into()));
    }
    if *is_paused && own.is_served {
        further.push(withheld("port not enabled yet".into()));
    }

    [own].into_iter().chain(further).collect()
}

/// Whether a route asks for a port or for hosts, and none of them can be reached.
fn is_closed(snapshot: &Snapshot, route: &LabelRoute) -> bool {
    let options = &snapshot.options;
    let has_hosts = options.router.bind_http_https && !route.hosts.is_empty();
    if !has_hosts && route.port == 0 && !route.is_port_denied {
        return false;
    }

    let own = format!("{}:{}", route.bind_address, route.port);
    let by_port = route.port > 0 && !snapshot.closed.contains(&own);
    let by_host = has_hosts && !has_closed_hosts(route, options, &snapshot.closed);
    !by_port && !by_host
}

/// Whether the shared ports that would serve the hosts of a route are among the `closed` addresses.
fn has_closed_hosts(route: &LabelRoute, options: &Options, closed: &BTreeSet<String>) -> bool {
    let lacks_http = route.redirects_to_https || closed.contains(&options.router.http_bind);

    options.router.bind_http_https
        && !route.hosts.is_empty()
        && lacks_http
        && closed.contains(&options.router.https_bind)
}

/// Tells the owners of services that their hosts cannot be reached. The finding about the shared port is not theirs to see.
pub fn closed_hosts(
    routes: &[LabelRoute],
    options: &Options,
    closed: &BTreeSet<String>,
) -> Vec<EdgeDiagnostic> {
    let affected =
        routes.iter().filter(|route| !route.is_vacant && has_closed_hosts(route, options, closed));
    let diagnostic = |route: &LabelRoute| {
        let why = if route.redirects_to_https {
            "they are redirected to HTTPS, whose port is"
        } else {
            "the ports for HTTP and HTTPS are"
        };
        let message = format_args!(
            "label {}: requests for its hosts fail, because {why} not open; ask the load balancer's operator",
            route.label("VHOST")
        );
        EdgeDiagnostic::of_app(route.app_name(), "host cannot be reached", message)
    };

    affected.take(MAX_CLOSED_HOSTS).map(diagnostic).collect()
}
