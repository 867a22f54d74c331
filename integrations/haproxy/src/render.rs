//! Routes and templates → the configuration. The same routes always give the same bytes.
//!
//! The order of the file is that of Marathon-LB: the head, the lists of users, the shared frontends, the frontend of each
//! port, the backends.

mod backend;
mod checks;
mod frontend;
mod grouped;
pub mod head;
mod hosts;
mod inherited;
mod limits;
pub mod lookup;
mod port;
mod servers;
mod shared;
pub mod sites;
mod unused;

use super::configuration::{Bind, Configuration, Frontend, Section};
use super::route::Route;
use super::routes::is_served;
use super::settings::Options;
use super::templates::{Templates, lines};
use crate::diagnostic::EdgeDiagnostic;
use model::Text;
use port::{Port, PortText};
use shared::SharedFrontends;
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

/// Renders the routes, which are sorted by app and port.
pub fn render(routes: &[Route], options: &Options) -> Rendered {
    let (templates, of_templates) = Templates::of(options);
    let mut refused = Vec::new();
    let mut unused = Vec::new();
    let mut shared = SharedFrontends::new(options, &templates, lookup::host_rules(routes, options));
    let mut users = String::new();
    let mut frontends = Vec::with_capacity(2 * routes.len());
    let mut backends = Vec::with_capacity(routes.len());
    let mut own_frontends = Vec::with_capacity(routes.len());
    for route in routes {
        let port = Port::new(route, options, &templates).and_then(|port| port.render(&mut shared));
        match port {
            Ok(port) => {
                users.push_str(&port.users);
                if !route.is_vacant {
                    unused.extend(port.unused.iter().take(MAX_UNUSED - unused.len()).cloned());
                }
                own_frontends.extend(frontends_of(route, &port, options));
                frontends.extend(port.frontend.map(|text| (text, Some(route))));
                backends.push(port.backend);
            }
            Err(reason) => refused.push(RefusedApp { app: route.app.clone(), reason }),
        }
    }
    let mut sections = head::sections(options, &templates);
    sections.push(Section { text: users, backend: None });
    let vacant_rules = std::mem::take(&mut shared.vacant_rules);
    let (texts, maps) = shared.finish();
    let mut binds = Vec::new();
    for Section { text, .. } in &sections {
        push_binds(&mut binds, text, None);
    }
    for (text, route) in texts.into_iter().map(|text| (text, None)).chain(frontends) {
        let text = frontend::completed(text, route, &options.traffic);
        push_binds(&mut binds, &text, route);
        sections.push(Section { text, backend: None });
    }
    sections.extend(backends);
    sections.retain(|section| !section.text.is_empty());
    let sections: Vec<Arc<Section>> = sections.into_iter().map(Arc::new).collect();
    let (maxconn, too_low) = limits::maxconn(options, binds.len(), &sections);
    let diagnostics = of_templates.into_iter().map(EdgeDiagnostic::from).chain(too_low).collect();
    let configuration = Configuration {
        name: options.name.clone(),
        maxconn,
        has_whole_head: options.is_standalone(),
        sections,
        maps: Arc::new(maps),
        route_map: lookup::map(routes, options).map(Arc::new),
        binds: Arc::new(binds),
        frontends: Arc::new(own_frontends),
        vacant_rules: Arc::new(vacant_rules),
    };
    Rendered { configuration, refused, unused, diagnostics }
}

/// Renders the backends of these routes again and takes over the rest: the result of [`render`] if only the servers of
/// these routes have changed since. `None` if HAProxy would need a reload.
pub fn update(before: &Configuration, routes: &[Route], options: &Options) -> Option<Rendered> {
    let (templates, of_templates) = Templates::of(options);
    let backend = |route: &Route| {
        let port = Port::new(route, options, &templates).ok()?;
        let section = backend::section(&port, &port.values()).ok()?;
        Some((section.backend.as_ref()?.name.clone(), section))
    };
    let mut new: BTreeMap<String, Section> = routes.iter().map(backend).collect::<Option<_>>()?;
    let mut configuration = before.clone();
    for section in &mut configuration.sections {
        let name = section.backend.as_ref().map(|backend| &backend.name);
        let Some(new) = name.and_then(|name| new.remove(name)) else { continue };
        if !new.has_structure_of(section) {
            return None;
        }
        *section = Arc::new(new);
    }
    let ports = configuration.binds.len();
    let (maxconn, too_low) = limits::maxconn(options, ports, &configuration.sections);
    configuration.maxconn = maxconn;
    let diagnostics = of_templates.into_iter().map(EdgeDiagnostic::from).chain(too_low).collect();
    new.is_empty().then_some(Rendered { configuration, diagnostics, ..Rendered::default() })
}

/// The frontends that the templates of a route write. That of its backend can have further sections.
fn frontends_of(route: &Route, port: &PortText, options: &Options) -> Vec<Frontend> {
    let Some(backend) = &port.backend.backend else { return Vec::new() };
    let texts = port.frontend.iter().chain([&port.backend.text]);
    let directives = texts.flat_map(|text| lines::directives(text));
    let is_open = match route.lane {
        Some(_) => options.keep_empty || is_served(route),
        None => !route.is_vacant,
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
fn push_binds(binds: &mut Vec<Bind>, text: &str, route: Option<&Route>) {
    for line in text.lines() {
        let Some(addresses) = line.trim_start().strip_prefix("bind ") else { continue };
        let addresses = addresses.split_ascii_whitespace().next().unwrap_or_default();
        let ports = addresses.split(',').filter(|address| !address.contains(['@', '/']));
        binds.extend(ports.map(|address| Bind {
            address: address.to_owned(),
            app: route.map(Route::app_name).cloned(),
            is_vacant: route.is_some_and(|route| route.is_vacant),
        }));
    }
}

#[cfg(test)]
mod tests;
