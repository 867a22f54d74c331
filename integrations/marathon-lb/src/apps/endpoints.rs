//! Where an instance is reached.

use crate::app::{Endpoint, Network, PortDetails};
use model::{Instance, MesosTask, Node, PortPlace, PortScope, TaskPort, Text};
use rutter_core::Finding;
use std::net::{IpAddr, SocketAddr};

/// The host of an instance.
pub struct Host {
    /// Its address, or the name if it has none.
    pub name: Text,
    ip: Option<IpAddr>,
}

impl Host {
    /// The host that a node stands for.
    pub fn of(node: &Node) -> Host {
        let name = if node.address.is_empty() { node.name.text() } else { &node.address };
        Host { name: name.clone(), ip: node.address.parse().ok() }
    }

    /// The endpoints of an instance, by the index of its port.
    pub fn endpoints(&self, row: &Instance) -> Vec<Endpoint> {
        if let Some(task) = row.task()
            && let Some(app) = &task.app
        {
            let ports = task.app_ports().into_iter().zip(&app.service_ports);
            return ports
                .map(|(port, service_port)| Endpoint {
                    address: port.and_then(|port| self.of_task(task, port)),
                    name: name_of(port),
                    service_port: *service_port,
                })
                .collect();
        }

        let ip = if row.address.is_empty() { self.ip } else { row.address.parse().ok() };
        ports(row)
            .map(|number| Endpoint {
                name: name_of(announced(row, number)),
                ..Endpoint::at(ip.zip(number).map(SocketAddr::from))
            })
            .collect()
    }

    /// Where a route reaches an instance: at its first port.
    pub fn default_address(&self, row: &Instance) -> Option<SocketAddr> {
        self.endpoints(row).first()?.address
    }

    fn of_task(&self, task: &MesosTask, port: &TaskPort) -> Option<SocketAddr> {
        let ip = match task.place(port) {
            PortPlace::Agent => task.host_addresses.first().copied().or(self.ip)?,
            PortPlace::Task(ip) => ip,
            PortPlace::Unknown => return None,
        };
        Some(SocketAddr::new(ip, port.number))
    }

    /// Why a service's instance has no endpoint. The sources report tasks without an address.
    pub fn why_unreachable(&self, row: &Instance) -> Option<Finding> {
        let why = if row.mesos.is_some() {
            return None;
        } else if ports(row).all(|port| port.is_none()) {
            "it has no port".to_owned()
        } else {
            let address = if row.address.is_empty() { &self.name } else { &row.address };
            let address = address.escape_debug();
            format!("its address, {address}, is no IP address; register it with one")
        };
        let id = row.id.as_str().escape_debug();
        let node = row.node.as_str().escape_debug();
        let detail = format!("instance {id} on {node}: {why}");
        Some(
            Finding::bad_input("instance cannot be reached", detail)
                .about_service(row.service.as_str()),
        )
    }
}

/// The port of an instance, then its other named ports. `None` for a number that is no port.
pub fn ports(row: &Instance) -> impl Iterator<Item = Option<u16>> {
    let others = row.ports.iter().filter(|port| !port.is_default).map(|port| port.number);
    let numbers = [row.port].into_iter().chain(others);
    numbers.map(|number| u16::try_from(number).ok().filter(|port| *port > 0))
}

/// Whether nothing reveals the purpose of a task's ports, not even their position. The source lists such a task if
/// Marathon has forgotten its definition.
pub fn are_unidentified(endpoints: &[Endpoint], present: &model::App) -> bool {
    endpoints.len() != present.service_ports.len()
        && present.service_ports.iter().any(|port| *port > 0)
        && endpoints.iter().all(|port| port.service_port == 0 && port.name.is_empty())
}

/// The details of an instance's ports, in the order of its endpoints. Only the tasks of Mesos have any.
pub fn details(row: &Instance) -> Vec<PortDetails> {
    match row.task() {
        Some(task) if task.app.is_some() => task.app_ports().into_iter().map(details_of).collect(),
        Some(_) => ports(row).map(|number| details_of(announced(row, number))).collect(),
        None => Vec::new(),
    }
}

fn details_of(port: Option<&TaskPort>) -> PortDetails {
    // Marathon states a scope only for a task that has a network of its own.
    let network = match port.map(|port| port.scope).unwrap_or_default() {
        PortScope::Unknown => Network::Host,
        PortScope::Host => Network::Mapped { container_port: None },
        PortScope::Container => Network::Container,
    };

    PortDetails { name: name_of(port), network }
}

/// The port with this number, if the instance is a task that announces it.
fn announced(row: &Instance, number: Option<u16>) -> Option<&TaskPort> {
    row.task()?.ports.iter().find(|port| Some(port.number) == number)
}

fn name_of(port: Option<&TaskPort>) -> Text {
    port.map(|port| port.name.clone()).unwrap_or_default()
}
