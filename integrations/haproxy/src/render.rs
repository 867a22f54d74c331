//! A plan and templates → the configuration. The same plan always gives the same bytes.
//!
//! The order of the file is that of Marathon-LB: the head, the lists of users, the shared frontends, the frontend of each
//! port, the backends.

mod backend;
mod checks;
mod frontend;
mod grouped;
pub mod head;
mod health;
mod hosts;
mod inherited;
mod limits;
pub mod lookup;
mod options;
mod paths;
mod port;
pub mod protection;
mod servers;
pub mod serving;
mod shared;
pub mod sites;
pub mod traffic;
mod unused;

use super::configuration::{Bind, Configuration, Frontend, Section};
use super::settings::Options;
use crate::plan::{Backend, Plan};
use frontend::Role;
use marathon_lb::EdgeDiagnostic;
use marathon_lb::routes::is_served;
use marathon_lb::templates::{Templates, lines};
use model::{Index, Text};
use port::{Port, PortText};
use shared::{SharedFrontend, SharedFrontends};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The cause of diagnostics about an app whose port cannot be written.
const CAUSE: &str = "a port of an app is not published";

/// The most labels without effect that are reported.
const MAX_UNUSED: usize = 100;

/// An app with a port that cannot be written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusedApp {
    /// The id of the app.
    pub app: Text,
    /// What is wrong with the port. It does not name the app.
    pub reason: String,
}

impl RefusedApp {
    /// The refusal as an operator sees it.
    pub fn diagnostic(&self) -> EdgeDiagnostic {
        EdgeDiagnostic::of_app(&self.app, CAUSE, &self.reason)
    }
}

/// A configuration, and what it does not contain.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Rendered {
    /// The configuration.
    pub configuration: Configuration,
    /// The apps with a port that is left out, and why.
    pub refused: Vec<RefusedApp>,
    /// The labels that have no effect.
    pub unused: Vec<EdgeDiagnostic>,
    /// What is wrong with the templates of all apps, or with the limits of this machine.
    pub diagnostics: Vec<EdgeDiagnostic>,
}

/// Renders a plan.
pub fn render(Plan { backends: planned, lookups }: &Plan<'_>, options: &Options) -> Rendered {
    let (templates, of_templates) = Templates::of(&options.router);
    let mut refused = Vec::new();
    let mut unused = Vec::new();

    let mut shared = SharedFrontends::new(options, &templates, lookups.paths.is_some());
    let mut users = String::new();
    let mut frontends = Vec::with_capacity(2 * planned.len());
    let mut backends = Vec::with_capacity(planned.len());
    let mut own_frontends = Vec::with_capacity(planned.len());

    for backend in planned {
        match Port::new(*backend, options, &templates).and_then(|port| port.render(&mut shared)) {
            Ok(port) => {
                users.push_str(&port.users);
                if !backend.is_vacant() {
                    unused.extend(port.unused.iter().take(MAX_UNUSED - unused.len()).cloned());
                }
                own_frontends.extend(frontends_of(backend, &port, options));
                frontends.extend(port.frontend.map(|text| (text, backend)));
                backends.push(port.backend);
            }
            Err(reason) => refused.push(RefusedApp { app: backend.unit.clone(), reason }),
        }
    }

    let has_http_port = planned.iter().any(|it| it.key.is_some() && it.port > 0 && it.is_http);
    let has_http_routes = lookups.paths.is_some() || has_http_port;

    let mut sections = head::sections(options, &templates);
    if has_http_routes {
        sections.push(Section { text: traffic::sections(), backend: None });
    }
    sections.push(Section { text: users, backend: None });
    let vacant_rules = std::mem::take(&mut shared.vacant_rules);
    let (texts, mut maps) = shared.finish();
    maps.extend(lookup::other_maps(lookups, options));
    let mut binds = Vec::new();
    for Section { text, .. } in &sections {
        push_binds(&mut binds, text, None);
    }

    // A load balancer that has only labels keeps the frontends of Marathon-LB.
    let health = if lookups.paths.is_some() { health::rules(options) } else { String::new() };
    for SharedFrontend { text, reads_hosts } in texts {
        let role = if reads_hosts { Role::of_hosts(planned, &health) } else { Role::default() };
        let text = frontend::completed(text, role, &options.traffic);
        push_binds(&mut binds, &text, None);
        sections.push(Section { text, backend: None });
    }
    for (text, backend) in frontends {
        let text = frontend::completed(text, Role::of_port(backend), &options.traffic);
        push_binds(&mut binds, &text, Some(backend));
        sections.push(Section { text, backend: None });
    }

    sections.extend(backends);
    sections.retain(|section| !section.text.is_empty());
    let sections: Vec<Arc<Section>> = sections.into_iter().map(Arc::new).collect();
    if has_http_routes {
        maps.push(options::cookies(&sections, options));
    }

    let (maxconn, too_low) = limits::maxconn(options, binds.len(), &sections);
    let diagnostics = of_templates.into_iter().map(EdgeDiagnostic::from).chain(too_low).collect();
    let configuration = Configuration {
        name: options.name.clone(),
        index: Index(0),
        maxconn,
        has_whole_head: options.router.is_standalone(),
        sections,
        maps: Arc::new(maps),
        route_map: lookup::map(lookups, options),
        binds: Arc::new(binds),
        frontends: Arc::new(own_frontends),
        vacant_rules: Arc::new(vacant_rules),
    };
    Rendered { configuration, refused, unused, diagnostics }
}

/// Renders these backends again and takes over the rest: the result of [`render`] if only their servers
/// have changed since. `None` if HAProxy would need a reload.
pub fn update(
    before: &Configuration,
    changed: &[Backend<'_>],
    options: &Options,
) -> Option<Rendered> {
    let (templates, of_templates) = Templates::of(&options.router);
    let backend = |backend: &Backend<'_>| {
        let port = Port::new(*backend, options, &templates).ok()?;
        let section = backend::section(&port, &port.values()).ok()?;
        Some((section.backend.as_ref()?.name.clone(), section))
    };
    let mut new: BTreeMap<String, Section> = changed.iter().map(backend).collect::<Option<_>>()?;
    let mut configuration = before.clone();
    for section in &mut configuration.sections {
        let name = section.backend.as_ref().map(|backend| &backend.name);
        let Some(new) = name.and_then(|name| new.remove(name)) else { continue };
        if !new.has_structure_of(section) {
            return None;
        }
        *section = Arc::new(new);
    }
    configuration.replace_map(options::cookies(&configuration.sections, options));

    let ports = configuration.binds.len();
    let (maxconn, too_low) = limits::maxconn(options, ports, &configuration.sections);
    configuration.maxconn = maxconn;
    let diagnostics = of_templates.into_iter().map(EdgeDiagnostic::from).chain(too_low).collect();
    new.is_empty().then_some(Rendered { configuration, diagnostics, ..Rendered::default() })
}

/// The frontends that the templates of a backend write. Its own template can have further sections.
fn frontends_of(planned: &Backend<'_>, port: &PortText, options: &Options) -> Vec<Frontend> {
    let Some(backend) = &port.backend.backend else { return Vec::new() };
    let texts = port.frontend.iter().chain([&port.backend.text]);
    let directives = texts.flat_map(|text| lines::directives(text));
    let is_open = match planned.labels {
        Some(labels) => !labels.is_vacant,
        None => options.router.keep_empty || is_served(planned.servers),
    };

    directives
        .filter(|(directive, _)| matches!(*directive, "frontend" | "listen"))
        .map(|(_, arguments)| Frontend {
            name: lines::unquoted(lines::first_word(arguments).0),
            backend: backend.name.clone(),
            is_open,
        })
        .collect()
}

/// Adds the ports that a section opens. Those without a number are HAProxy's own sockets.
fn push_binds(binds: &mut Vec<Bind>, text: &str, backend: Option<&Backend<'_>>) {
    for line in text.lines() {
        let Some(addresses) = line.trim_start().strip_prefix("bind ") else { continue };
        let addresses = addresses.split_ascii_whitespace().next().unwrap_or_default();
        let ports = addresses.split(',').filter(|address| !address.contains(['@', '/']));
        binds.extend(ports.map(|address| Bind {
            address: address.to_owned(),
            app: backend.map(|backend| backend.app.clone()),
            is_vacant: backend.is_some_and(Backend::is_vacant),
        }));
    }
}

#[cfg(test)]
mod tests;
