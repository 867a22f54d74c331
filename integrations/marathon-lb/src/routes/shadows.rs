//! Finds paths that get no request, because a rule for the same host comes first and matches them too.
//!
//! The order of the rules is Marathon-LB's: by weight and then by id, whatever the length of their paths.

use crate::Options;
use crate::diagnostic::EdgeDiagnostic;
use crate::route::LabelRoute;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The most routes of one host that are compared with each other.
const MAX_COMPARED: usize = 1_000;

/// A diagnostic for each route with a path that another route takes.
pub fn diagnostics(routes: &[LabelRoute], options: &Options) -> Vec<EdgeDiagnostic> {
    if !options.bind_http_https || routes.iter().all(|route| route.path.is_none()) {
        return Vec::new();
    }

    let mut by_host: BTreeMap<&str, Vec<&LabelRoute>> = BTreeMap::new();
    for route in routes.iter().filter(|route| is_plain(route, options)) {
        for host in route.host_names() {
            by_host.entry(host).or_default().push(route);
        }
    }

    let mut diagnostics = Vec::new();
    for (host, mut routes) in by_host {
        routes.sort_by_key(|route| Reverse(route.weight));
        routes.truncate(MAX_COMPARED);

        for (position, route) in routes.iter().enumerate() {
            let mut earlier = routes[..position].iter();
            diagnostics.extend(earlier.find_map(|earlier| shadowed(host, route, earlier)));
        }
    }
    diagnostics
}

/// Whether the built-in rules decide which requests a route gets, in the order of their weights.
fn is_plain(route: &LabelRoute, options: &Options) -> bool {
    let has_own_rules = route.templates.keys().any(|name| name.contains("_FRONTEND_"));
    let has_flags = prefixes(route).any(|prefix| !prefix.starts_with('/'));

    // A map of hosts is consulted after all rules.
    let is_mapped = options.haproxy_map && route.path.is_none();
    !has_own_rules && !has_flags && !is_mapped
}

fn prefixes(route: &LabelRoute) -> impl Iterator<Item = &str> {
    route.path.as_deref().unwrap_or("/").split(' ')
}

fn shadowed(host: &str, route: &LabelRoute, earlier: &LabelRoute) -> Option<EdgeDiagnostic> {
    let path = prefixes(route).find(|own| prefixes(earlier).any(|other| own.starts_with(other)))?;

    let message = format_args!(
        "label {}: the requests for {}{} go to app {}, whose rule comes first; set {} to {} or more",
        route.label("PATH"),
        host.escape_debug(),
        path.escape_debug(),
        earlier.app_name().escape_debug(),
        route.label("BACKEND_WEIGHT"),
        earlier.weight.saturating_add(1),
    );
    Some(EdgeDiagnostic::of_app(route.app_name(), "path gets no requests", message))
}
