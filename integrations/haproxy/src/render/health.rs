//! The health check by which keepalived, or a balancer in front, chooses between load balancers.

use super::sites;
use crate::configuration::Map;
use crate::settings::Options;
use marathon_lb::route::cleaned;
use marathon_lb::templates::quote;

/// The key that the map has while the machine is in maintenance.
const MAINTENANCE: &str = "maintenance";

/// The lines for a frontend. HAProxy answers this path with a fixed text, before any rule.
pub fn rules(options: &Options) -> String {
    let map = options.directory.join(file_name(options));
    let lookup = quote::join([format!("str({MAINTENANCE}),map({})", map.display()).as_str()]);

    format!(
        "  monitor-uri /_haproxy_health_check\n  monitor fail if {{ {lookup} -m found }}\n{}",
        sites::readiness_rule(options)
    )
}

pub fn map(is_in_maintenance: bool, options: &Options) -> Map {
    let entry = is_in_maintenance.then(|| (MAINTENANCE.to_owned(), "yes".to_owned()));

    Map { name: file_name(options), entries: Vec::from_iter(entry), has_other_values: true }
}

/// The name of the map's file. It has the name of the sink, because two sinks can share a directory.
fn file_name(options: &Options) -> String {
    format!("health-{}.map", cleaned(&options.name))
}
