//! The ports of an app as its labels publish them, before it is known whether it gets them.

use super::super::app::{App, Definition, Kind};
use super::super::labels::{self, Ignored, PortLabels};
use super::super::route::LabelRoute;
use super::checks;
use super::claims::Claim;
use crate::{Dialect, Options};
use model::Text;
use rutter_core::Finding;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The most labels without effect that are reported with the errors of an app.
const MAX_OTHERS: usize = 10;

/// The published ports of an app.
#[derive(Debug, Clone)]
pub struct Plan<'a> {
    /// The app.
    pub app: &'a App,
    /// The definition that it is published with.
    pub definition: Arc<Definition>,
    /// Its ports, without servers.
    pub ports: Vec<PlannedPort>,
    /// Labels that have no effect.
    pub ignored: Vec<Ignored>,
    /// Why it has lost hosts to reserved domains and to routes.
    pub refused_hosts: Vec<Finding>,
}

/// A published port of an app.
#[derive(Debug, Clone)]
pub struct PlannedPort {
    /// The route, without servers.
    pub route: LabelRoute,
    /// Whether the app has no service port, so that one is chosen for it.
    pub is_assigned: bool,
}

/// Why a definition cannot be used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rejection {
    /// What is wrong with its labels. An earlier definition may stand in for it.
    Mistakes(Vec<String>),
    /// The names of its labels that need a trust which the app lacks. Such a label may be what protects the app, so no
    /// other definition may stand in.
    Untrusted(Vec<Text>),
}

/// Reads the labels of an app.
///
/// `assigned` has the ports that were chosen for the app before. The plan has no ports if this router publishes none.
pub fn plan<'a>(
    app: &'a App,
    definition: &Arc<Definition>,
    options: &Options,
    assigned: &BTreeMap<usize, u16>,
) -> Result<Plan<'a>, Rejection> {
    let mut labels = labels::read(&definition.labels, definition.service_ports.len());
    let is_trusted = options.trusted_services.includes(app.name());
    let mut plan = Plan {
        app,
        definition: Arc::clone(definition),
        ports: Vec::new(),
        ignored: Vec::new(),
        refused_hosts: Vec::new(),
    };
    let mut errors = Vec::new();
    let mut untrusted = Vec::new();

    for (index, service_port) in definition.service_ports.iter().enumerate() {
        let mut port = labels.ports.remove(&index).unwrap_or_default();
        let groups = port.groups.as_ref().unwrap_or(&labels.groups);
        let has_group = !groups.is_empty();

        // A service with a port of its own needs no label. With a group, it is limited to the routers of that group.
        let has_own_port = definition.kind == Kind::Service && *service_port > 0;
        let is_for_all = has_own_port && !has_group;
        if !is_for_all && !is_selected(groups, options) {
            continue;
        }

        plan.ignored.extend(port.doubts.drain(..).map(Ignored::Doubtful));
        if !is_enabled(&port, options) {
            continue;
        }

        errors.append(&mut port.errors);
        if !is_trusted {
            untrusted.extend(labels::needing_trust(&definition.labels, index).cloned());
        }

        let number = port.port.unwrap_or(*service_port);
        let chosen = assigned.get(&index).copied().filter(|port| is_in_range(*port, options));
        let may_choose = definition.kind == Kind::App && app.variant_of.is_none();
        let is_assigned = number == 0 && may_choose && has_range(options);
        port.route.port = if is_assigned { chosen.unwrap_or(0) } else { number };
        port.route.app = app.id.clone();
        port.route.variant_of = app.variant_of.clone();
        port.route.index = index;

        let Some(mut planned) = plan.complete(port, is_assigned, options) else { continue };
        errors.extend(unenforced_password(&planned.route, options));
        if !has_group {
            plan.ignored.extend(planned.keep_from_network(options));
        }
        plan.ports.push(planned);
    }

    if !untrusted.is_empty() {
        return Err(Rejection::Untrusted(untrusted));
    }
    if !plan.is_empty() {
        plan.ignored.append(&mut labels.ignored);
    }
    if errors.is_empty() {
        return Ok(plan);
    }

    // All at once, so that they can be corrected at once.
    let others = plan.ignored.iter().chain(&labels.ignored).take(MAX_OTHERS);
    errors.extend(others.map(Ignored::to_string));
    Err(Rejection::Mistakes(errors))
}

/// Whether this router withholds the tasks with this definition, because one of their labels is not trusted.
pub fn is_withheld(app: &App, definition: &Arc<Definition>, options: &Options) -> bool {
    // This runs for every app after each change, and few apps have such a label.
    let mut all = definition.labels.pairs().iter();
    if !all.any(|(name, value)| labels::needs_trust(name, value)) {
        return false;
    }

    matches!(plan(app, definition, options, &BTreeMap::new()), Err(Rejection::Untrusted(_)))
}

/// Whether a router serves what has these groups.
fn is_selected(groups: &[String], options: &Options) -> bool {
    if options.dialect == Dialect::Servicerouter && options.groups.is_empty() {
        return groups.is_empty();
    }
    options.groups.iter().any(|own| own == "*" || groups.contains(own))
}

fn is_enabled(port: &PortLabels, options: &Options) -> bool {
    // Before there was a label for it, a port was disabled by empty templates.
    let is_empty = |name| port.route.templates.get(name).is_some_and(|it| it.trim().is_empty());
    let has_no_sections = is_empty("FRONTEND_HEAD") && is_empty("BACKEND_HEAD");

    port.is_enabled.unwrap_or(!options.strict) && !has_no_sections
}

/// The error for a password that HAProxy cannot ask for. A template may use the password itself.
fn unenforced_password(route: &LabelRoute, options: &Options) -> Option<String> {
    let is_unenforced = route.auth.is_some()
        && !route.is_http
        && !route.templates.values().any(|text| text.contains("http_auth"));

    (is_unenforced && options.guards_backends).then(|| {
        format!(
            "label {}: HAProxy cannot ask for a password in mode tcp; set {}=http, or remove the password",
            route.label("AUTH"),
            route.label("MODE")
        )
    })
}

/// Whether an app has ports that may be chosen after those of its tasks.
pub fn may_choose_ports(definition: &Definition, options: &Options) -> bool {
    definition.kind == Kind::App && has_range(options) && definition.service_ports.contains(&0)
}

/// Whether ports are chosen for apps without a service port.
fn has_range(options: &Options) -> bool {
    let (first, last) = options.ip_per_task_ports;
    first > 0 && first <= last
}

fn is_in_range(port: u16, options: &Options) -> bool {
    let (first, last) = options.ip_per_task_ports;
    has_range(options) && (first..=last).contains(&port)
}

impl Plan<'_> {
    /// Decides the mode and the check of a port. Returns `None` if nothing could reach the port.
    fn complete(
        &mut self,
        labels: Box<PortLabels>,
        is_assigned: bool,
        options: &Options,
    ) -> Option<PlannedPort> {
        let PortLabels { is_http, check_index, mut route, .. } = *labels;
        let index = route.index;
        let has_port = route.port > 0 || is_assigned;

        let own_check = checks::defined(&self.definition, index);
        let other_check = check_index.and_then(|other| checks::defined(&self.definition, other));
        let is_servicerouter = options.dialect == Dialect::Servicerouter;
        let check_suggests_http = match &own_check {
            Some(check) => check.protocol == "HTTP" && !is_servicerouter,
            None => other_check.as_ref().is_some_and(checks::is_http),
        };

        // A check only suggests a mode. The label decides, except that a host implies HTTP in servicerouter.
        route.is_http = if is_servicerouter {
            is_http.unwrap_or(check_suggests_http) || !route.hosts.is_empty()
        } else {
            is_http.unwrap_or(check_suggests_http || !route.hosts.is_empty() || !has_port)
        };

        if options.checks
            && let Some(check) = own_check.or(other_check)
        {
            let placed = checks::place(check, &self.definition, index, check_index);
            route.check = Some(placed.check);
            route.check_index = placed.at_index;
        }

        self.remove_pointless(&mut route, options);
        self.check_path(&route, options);
        self.check_hosts(&route, options);
        if route.path.is_some() && route.weight == 0 {
            route.weight = 1;
        }
        let has_host = options.bind_http_https && !route.hosts.is_empty();
        let is_plain = route.certificate.is_none() && route.bind_options.is_none();
        if has_host
            && is_plain
            && options.http_bind == format!("{}:{}", route.bind_address, route.port)
        {
            self.ignore(
                index,
                "PORT",
                "all apps share this port, so the app gets only the requests for",
                "VHOST",
            );
            route.port = 0;
        }
        // Requests with the header `X-Marathon-App-Id` go to the first port.
        let is_first = !self.ports.iter().any(|port| port.route.is_http);
        if !(has_port || has_host || route.is_http && is_first) {
            if !route.is_http {
                self.ignore(index, "MODE", "tcp needs a port; set", "PORT");
            }
            return None;
        }
        Some(PlannedPort { route, is_assigned })
    }

    /// Removes what has no effect without another label.
    fn remove_pointless(&mut self, route: &mut LabelRoute, options: &Options) {
        let index = route.index;
        if !route.is_http && !route.hosts.is_empty() && !options.passes_tls_on() {
            self.ignore(index, "VHOST", "connections in mode tcp have no host; change", "MODE");
            route.hosts.clear();
        } else if route.hosts.is_empty() {
            if route.path.take().is_some() {
                self.ignore(index, "PATH", "it has no effect without", "VHOST");
            }
            // servicerouter redirects at the app's own port.
            let needs_host = options.dialect != Dialect::Servicerouter;
            if needs_host && std::mem::take(&mut route.redirects_to_https) {
                self.ignore(index, "REDIRECT_TO_HTTPS", "it has no effect without", "VHOST");
            }
        }
    }

    /// Reports prefixes that match no request, unless a template may use them otherwise.
    fn check_path(&mut self, route: &LabelRoute, options: &Options) {
        let is_plain = |path: &&String| !path.contains("-m ") && !path.contains("-f ");
        let mut prefixes = route.path.iter().filter(is_plain).flat_map(|path| path.split(' '));
        let wrong = prefixes.find(|word| !word.starts_with(['/', '-', '"']));
        let mut templates =
            options.templates.keys().map(String::as_str).chain(route.templates.keys().copied());
        if let Some(wrong) = wrong
            && !templates.any(|name| name.contains("PATH"))
        {
            let message = format!(
                "label HAPROXY_{}_PATH: {wrong:?} matches no request; use the beginning of a path, such as /api",
                route.index
            );
            self.ignored.push(Ignored::Doubtful(message));
        }
    }

    /// The same for hosts.
    fn check_hosts(&mut self, route: &LabelRoute, options: &Options) {
        let mut templates =
            options.templates.keys().map(String::as_str).chain(route.templates.keys().copied());
        if let Some(why) = route.host_names().find_map(labels::host_doubt)
            && !templates.any(|name| name.contains("FRONTEND_ACL"))
        {
            self.ignored.push(Ignored::Doubtful(format!("label {}: {why}", route.label("VHOST"))));
        }
    }

    fn ignore(&mut self, index: usize, label: &str, why: &str, other: &str) {
        let message = format!("label HAPROXY_{index}_{label}: {why} HAPROXY_{index}_{other}");
        self.ignored.push(Ignored::Pointless(message));
    }

    /// Whether this router has nothing to do with the app.
    pub fn is_empty(&self) -> bool {
        self.ports.is_empty() && self.ignored.is_empty()
    }

    /// Whether a port must be chosen for it.
    pub fn needs_port(&self) -> bool {
        self.ports.iter().any(PlannedPort::needs_port)
    }

    /// Names the backends, when all ports are known, and removes what the app has twice.
    pub fn finish(&mut self) {
        let mut claimed: BTreeSet<Claim> = BTreeSet::new();
        let Plan { app, ports, ignored, .. } = self;
        ports.retain_mut(|port| {
            let route = &mut port.route;
            let index = route.index;
            route.backend = backend_name(&app.id, route.port, index);
            // The name contains the port.
            if !claimed.insert(Claim::Name(route.backend.clone())) {
                let message =
                    format!("port {index} has service port {}, as another port has", route.port);
                ignored.push(Ignored::Pointless(message));
                return false;
            }
            let path = route.path.clone();
            route.hosts.retain(|host| {
                let is_new = claimed.insert(Claim::host(host, path.as_deref()));
                if !is_new {
                    let message = format!(
                        "label HAPROXY_{index}_VHOST: {host} belongs to another port of the app"
                    );
                    ignored.push(Ignored::Pointless(message));
                }
                is_new
            });
            true
        });
    }
}

impl PlannedPort {
    /// Whether a port must be chosen for it.
    pub fn needs_port(&self) -> bool {
        self.is_assigned && self.route.port == 0
    }

    /// Moves a port without a group to the sink's `service_port_address`. Returns a note if that overrules a label.
    ///
    /// An address alone does not publish a port, because it does not say on which load balancers.
    fn keep_from_network(&mut self, options: &Options) -> Option<Ignored> {
        let address = options.service_port_address?;
        let route = &mut self.route;

        // The label may narrow what the key allows.
        let has_label = route.bind_address != "*";
        if route.is_on_loopback() || (has_label && address.is_unspecified()) {
            return None;
        }

        route.unpublish(address);
        has_label.then(|| {
            let label = route.label("BIND_ADDR");
            Ignored::Pointless(format!("label {label}: it has no effect without HAPROXY_GROUP"))
        })
    }
}

/// The name of a backend. One without a port has a hyphen before the index, so that no other has its name.
fn backend_name(app: &str, port: u16, index: usize) -> String {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "-.:_".contains(letter);
    let app = app.strip_prefix('/').unwrap_or(app);
    let mut name: String =
        app.chars().map(|letter| if is_allowed(letter) { letter } else { '_' }).collect();
    let number = if port > 0 { usize::from(port) } else { index };
    name.push(if port > 0 { '_' } else { '-' });
    name.push_str(&number.to_string());
    name
}
