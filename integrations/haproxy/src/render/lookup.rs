//! The map from the names of routes to their backends, and the rules that read it (decision 0097).
//!
//! No host, path or tag appears in the configuration itself. HAProxy keeps the keys of `map_beg` in a tree and finds the
//! longest prefix, so a request costs the same with any number of routes.

use super::hosts::Rules;
use super::paths;
use super::sites::{self, HOST};
use crate::configuration::{Map, RouteMap};
use crate::plan::{LABELS, Lookups};
use crate::settings::Options;
use marathon_lb::route::cleaned;
use marathon_lb::templates::quote;

/// Refuses `Host: private:443,public` and `Host: public:x@private`, which HAProxy 2.6 passes on. It would choose the route
/// of one name, and a program that serves both could answer for the other.
const AMBIGUOUS_HOST_RULE: &str =
    "  http-request deny deny_status 400 if { req.fhdr(host) -m sub , @ }\n";

/// The map; `None` if no rule reads it.
pub fn map(lookups: &Lookups<'_>, options: &Options) -> Option<RouteMap> {
    (!lookups.backends.is_empty() || lookups.paths.is_some())
        .then(|| RouteMap { name: file_name(options), entries: lookups.backends.clone() })
}

/// The other maps that a load balancer's rules read, apart from those of cookies and labels.
pub fn other_maps(lookups: &Lookups<'_>, options: &Options) -> Vec<Map> {
    let mut maps = Vec::new();

    if !options.router.is_standalone() {
        maps.push(super::health::map(lookups.is_in_maintenance, options));
    }
    maps.extend(lookups.paths.map(|paths| paths::map(paths, options)));
    maps
}

/// The rules that follow those of [`host_rules`] in a frontend.
#[derive(Clone, Copy)]
pub enum Following {
    Nothing,
    /// Only the redirect to HTTPS.
    Redirect,
    /// Rules of labels or templates, which every request must pass.
    Others,
}

/// The rules for a shared frontend, which come before those of labels.
pub fn host_rules(following: Following, options: &Options) -> Rules {
    let find = converter(options);
    let lookup = quote::join([format!("var(txn.route_key),{find}").as_str()]);
    let wildcard = quote::join(["var(txn.route_key),regsub(^[^./]+,*)"]);

    // Most hosts have neither paths nor options. `allow` ends the frontend's rules, and spares them forty conditions.
    let shortcut = |condition: &str| match following {
        Following::Nothing => format!("  http-request allow if {condition}\n"),
        Following::Redirect => {
            format!(
                "  http-request allow if {condition} !{}\n",
                sites::is_redirected(sites::ROUTE_KEY, options)
            )
        }
        Following::Others => String::new(),
    };

    // The final slash makes a prefix match whole segments. A slash in the header must not pass for a part of the path.
    // In the end the key is the one that has found the route, by which the redirect to HTTPS is looked up.
    let requests = format!(
        "{AMBIGUOUS_HOST_RULE}  http-request set-var-fmt(txn.route_key) %[{HOST}]%[path]/
  http-request set-var(txn.route) {lookup}
  acl has_route var(txn.route) -m found
  acl has_route_options var(txn.route),field(4,:) -m len gt 0
{}{}  http-request set-var(txn.host) var(txn.route_key),field(1,/) unless has_route
  http-request set-var(txn.route_key) {wildcard} unless has_route
  http-request set-var(txn.route) {lookup} unless has_route
{}{}{}{}{}{}",
        paths::acl(options),
        shortcut("has_route !has_route_options !host_has_paths"),
        paths::lookup_rules(options),
        shortcut("!has_route_options !has_paths"),
        paths::rules(&find, options),
        super::options::frontend_rules(options),
        super::serving::frontend_rules(options),
        super::traffic::frontend_lines(options),
    );
    let routes = format!(
        "  use_backend %[var(txn.route),field(1,:)] if has_route !{{ var(txn.route) -m str {LABELS} }}\n"
    );
    Rules { requests, routes, ..Rules::default() }
}

/// The rules of a port's frontend.
pub fn port_rules(key: &str, is_http: bool, options: &Options) -> String {
    let value = format!("str({key}),{}", converter(options));
    if !is_http {
        let backend = format!("%[{value},field(1,:)]");
        return format!("  use_backend {}\n", quote::join([backend.as_str()]));
    }

    format!(
        "  http-request set-var(txn.route) {}\n{}{}  use_backend %[var(txn.route),field(1,:)]\n",
        quote::join([value.as_str()]),
        super::options::frontend_rules(options),
        super::traffic::frontend_lines(options),
    )
}

fn converter(options: &Options) -> String {
    format!("map_beg({})", options.directory.join(file_name(options)).display())
}

/// The name of the map's file. It has the name of the sink, because two sinks can share a directory.
pub fn file_name(options: &Options) -> String {
    format!("routes-{}.map", cleaned(&options.name))
}
