//! The servers that HAProxy would get, for tests that judge a source without running HAProxy.

use crate::app::Condition;
use crate::apps::{self, Apps};
use crate::routes::{Memory, routes};
use crate::{Dialect, Options};
use catalog::View;
use rutter_core::BalancedApp;
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// The servers that get new connections from a sink for all groups, by service port.
///
/// # Panics
///
/// If the view does not have the whole registry.
pub fn ready_servers(view: &View) -> BTreeMap<u16, Vec<SocketAddr>> {
    let options = options(Dialect::Sink);
    let apps = apps::apps(view, &options).expect("the caller's view has the whole registry");

    by_port(&apps, &options)
}

/// The servers that get new connections from `marathon-lb --group '*' --health-check`, by service port.
pub fn ready_servers_of(apps: &[BalancedApp]) -> BTreeMap<u16, Vec<SocketAddr>> {
    let options = options(Dialect::MarathonLb);

    by_port(&apps::listed::apps(apps, options.health_check), &options)
}

fn options(dialect: Dialect) -> Options {
    Options { dialect, groups: vec!["*".into()], health_check: true, ..Options::default() }
}

fn by_port(apps: &Apps, options: &Options) -> BTreeMap<u16, Vec<SocketAddr>> {
    let mut ports: BTreeMap<u16, Vec<SocketAddr>> = BTreeMap::new();

    for route in routes(&apps.apps, options, &Memory::default()).routes {
        if route.port > 0 {
            let ready = route.servers.iter().filter(|server| server.condition == Condition::Ready);
            ports.entry(route.port).or_default().extend(ready.map(|server| server.address));
        }
    }
    ports
}
