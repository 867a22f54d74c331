//! The map from the names of routes to their backends, and the rules that read it (decision 0097).
//!
//! No host, path or tag appears in the configuration itself. HAProxy keeps the keys of `map_beg` in a tree and finds the
//! longest prefix, so a request costs the same with any number of routes.

use super::hosts::Rules;
use super::sites::HOST;
use crate::configuration::Map;
use crate::route::{LABELS, Lane, NOWHERE, Route, cleaned, label_host, lookup_key};
use crate::settings::Options;
use crate::templates::quote;
use model::route::{Host, RouteName};
use std::collections::BTreeMap;

/// The map; `None` if no rule reads it.
pub fn map(routes: &[Route], options: &Options) -> Option<Map> {
    let mut entries = BTreeMap::new();
    for route in routes {
        let keys = route.lookup_keys().iter();
        entries.extend(keys.map(|key| (key.clone(), route.backend.clone())));
    }
    if entries.is_empty() {
        return None;
    }

    // An entry of its own keeps the host of a label from a wildcard, also while its service has no instance.
    if has_hosts(routes) {
        let names = routes.iter().flat_map(Route::host_names);
        let hosts = names.filter_map(|name| label_host(name).parse::<Host>().ok());

        for host in hosts.filter(|host| !host.is_wildcard()) {
            entries.entry(lookup_key(&RouteName::from(host))).or_insert_with(|| LABELS.to_owned());
        }
    }

    Some(Map { name: file_name(options), entries: entries.into_iter().collect() })
}

/// The rules for a shared frontend, which come before those of labels. `None` if no route has a host.
pub fn host_rules(routes: &[Route], options: &Options) -> Option<Rules> {
    if !has_hosts(routes) {
        return None;
    }

    let find = converter(options);
    let lookup = quote::join([format!("var(txn.route_key),{find}").as_str()]);
    let wildcard = quote::join(["var(txn.route_key),regsub(^[^./]+,*)"]);

    // The final slash makes a prefix match whole segments. A slash in the header must not pass for a part of the path.
    // In the end the key is the one that has found the route, by which the redirect to HTTPS is looked up.
    let requests = format!(
        "  http-request set-var(txn.route_path) path
  http-request set-var(txn.route_key) {HOST},concat(,txn.route_path,/)
  http-request set-var(txn.route) {lookup}
  http-request set-var(txn.route_key) {wildcard} unless {{ var(txn.route) -m found }}
  http-request set-var(txn.route) {lookup} unless {{ var(txn.route) -m found }}
"
    );
    let routes = format!(
        "  use_backend %[var(txn.route)] if {{ var(txn.route) -m found }} !{{ var(txn.route) -m str {LABELS} }}\n"
    );
    Some(Rules { requests, routes, ..Rules::default() })
}

/// The rule of a port's frontend.
pub fn port_rule(lane: &Lane, options: &Options) -> String {
    let key = lane.keys.first().map_or("", String::as_str);
    let backend = format!("%[str({key}),{}]", converter(options));

    format!("  use_backend {}\n", quote::join([backend.as_str()]))
}

/// The lines of a backend for the options of its routes.
pub fn options_of_backend(lane: &Lane, is_http: bool) -> String {
    let mut text = String::new();

    if let Some(timeout) = lane.timeout {
        text += &format!("  timeout server {}ms\n", timeout.as_millis());
        if !is_http {
            // In mode tcp this timeout replaces the other as soon as the connection is established.
            text += &format!("  timeout tunnel {}ms\n", timeout.as_millis());
        }
    }

    // The map has compared the segments, so counting them is enough.
    if lane.stripped_segments > 0 {
        let segments = lane.stripped_segments;
        text += &format!(
            "  http-request set-header X-Forwarded-Prefix /%[path,field(2,/,{segments})]\n"
        );

        let prefix = "/[^/]*".repeat(segments);
        text += &format!("  http-request replace-path '^{prefix}/?(.*)' '/\\1'\n");
    }
    text
}

fn has_hosts(routes: &[Route]) -> bool {
    routes.iter().any(|route| route.backend == NOWHERE)
}

fn converter(options: &Options) -> String {
    format!("map_beg({})", options.directory.join(file_name(options)).display())
}

/// The name of the map's file. It has the name of the sink, because two sinks can share a directory.
pub fn file_name(options: &Options) -> String {
    format!("routes-{}.map", cleaned(&options.name))
}
