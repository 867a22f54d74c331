//! Where an instance is reached.

use model::{Instance, Mesos, MesosTask, Node, PortPlace, TaskPort, Text};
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
    pub fn endpoints(&self, row: &Instance) -> Vec<Option<SocketAddr>> {
        if let Some(Mesos::Task(task)) = row.mesos.as_deref()
            && task.app.is_some()
        {
            return task.app_ports().into_iter().map(|port| self.of_task(task, port?)).collect();
        }
        let ip = if row.address.is_empty() { self.ip } else { row.address.parse().ok() };
        ports(row).map(|port| Some(SocketAddr::new(ip?, port?))).collect()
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
        Some(Finding::bad_input("instance cannot be reached", detail))
    }
}

/// The port of an instance, then its other named ports. `None` for a number that is no port.
pub fn ports(row: &Instance) -> impl Iterator<Item = Option<u16>> {
    let others = row.ports.iter().filter(|port| !port.is_default).map(|port| port.number);
    let numbers = [row.port].into_iter().chain(others);
    numbers.map(|number| u16::try_from(number).ok().filter(|port| *port > 0))
}
