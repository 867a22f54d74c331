//! The servers of a route.

use super::super::app::{App, Definition, Task};
use super::super::route::{LabelRoute, Server, cleaned};
use crate::{Dialect, Options};
use std::cmp::Reverse;
use std::fmt::Write;
use std::net::SocketAddr;

/// The servers of a route that was planned from `definition`, by host, then port.
pub fn servers(
    app: &App,
    definition: &Definition,
    route: &LabelRoute,
    options: &Options,
) -> Vec<Server> {
    let ports = definition.port_identities();
    let mut tasks: Vec<(SocketAddr, &Task)> = app
        .tasks
        .iter()
        .filter_map(|task| Some((task.address(&ports, route.index)?, task)))
        .collect();

    // The successor of a lost task can have its port. HAProxy refuses two servers of one name.
    tasks.sort_by_key(|(address, task)| (*address, Reverse(task.since), &task.instance));
    tasks.dedup_by_key(|(address, _)| *address);
    tasks.sort_by_key(|(address, task)| (&task.host, address.port(), *address));

    let check = route.check.as_ref();
    let server = |(address, task): (SocketAddr, &Task)| {
        let other = match route.check_index {
            Some(other) => task.address(&ports, other).map(|endpoint| endpoint.port()),
            None => check.and_then(|check| check.port),
        };
        let check_port = match options.is_standalone() {
            // Marathon-LB names the port even if it is the server's own.
            true => other.or(route.check_index.map(|_| address.port())),
            false => other.filter(|port| *port != address.port()),
        };
        Server {
            name: match options.dialect {
                Dialect::Servicerouter => cleaned(&format!("{}_{}", task.host, address.port())),
                Dialect::Sink | Dialect::MarathonLb => server_name(&task.host, address),
            },
            address,
            check_port: if check.is_some() { check_port } else { None },
            host: task.host.clone(),
            instance: task.instance.clone(),
            condition: task.condition,
            weight: task.weight,
        }
    };
    tasks.into_iter().map(server).collect()
}

/// Whether there are servers other than those that leave.
pub fn is_served(servers: &[Server]) -> bool {
    servers.iter().any(|server| server.condition.is_listed())
}

/// The name of a server: its host, its address unless that is the host, and its port.
pub fn server_name(host: &str, address: SocketAddr) -> String {
    let mut name = String::with_capacity(host.len() + 24);
    let ip = address.ip();
    write!(name, "{ip}").expect("a string accepts all text");
    if name != host {
        name.insert(0, '_');
        name.insert_str(0, host);
    }
    write!(name, "_{}", address.port()).expect("a string accepts all text");
    cleaned(&name)
}
