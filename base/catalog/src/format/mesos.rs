//! Converts `model::Mesos` to and from its message.

use super::error::Fault;
use super::wire::{mesos as wire, text_map, texts};
use model::{
    AddressSource, App, AppCheck, DefinedApp, Mesos, MesosAgent, MesosFramework, MesosMaster,
    MesosTask, PortScope, ServiceName, TaskAddress, TaskPort, Text,
};
use std::net::IpAddr;
use std::sync::Arc;

/// The sources of addresses by their number in messages.
const ADDRESS_SOURCES: [AddressSource; 3] =
    [AddressSource::NetworkInfo, AddressSource::DockerLabel, AddressSource::MesosLabel];

/// The scopes of ports by their number in messages.
const SCOPES: [PortScope; 3] = [PortScope::Unknown, PortScope::Host, PortScope::Container];

/// The task that formats 1 to 3 know by its names alone.
pub(super) fn named_task(task: Option<String>, framework: Option<String>) -> Option<Mesos> {
    if task.is_none() && framework.is_none() {
        return None;
    }
    let [name, framework] = [task, framework].map(|name| name.map_or(Text::EMPTY, Text::from));
    Some(Mesos::Task(Box::new(MesosTask { name, framework, ..MesosTask::default() })))
}

impl From<&Mesos> for wire::Mesos {
    fn from(mesos: &Mesos) -> Self {
        let role = match mesos {
            Mesos::Task(task) => wire::Role::Task((&**task).into()),
            Mesos::Framework(framework) => wire::Role::Framework(wire::Framework {
                name: framework.name.to_string(),
                addresses: framework.addresses.iter().map(ip_bytes).collect(),
                port: framework.port.into(),
                is_active: framework.is_active,
            }),
            Mesos::Agent(agent) => wire::Role::Agent(wire::Agent {
                addresses: agent.addresses.iter().map(ip_bytes).collect(),
                port: agent.port.into(),
            }),
            Mesos::Master(master) => wire::Role::Master(wire::Master {
                addresses: master.addresses.iter().map(ip_bytes).collect(),
                port: master.port.into(),
                position: master.position,
                is_leader: master.is_leader,
            }),
        };
        wire::Mesos { role: Some(role) }
    }
}

impl TryFrom<wire::Mesos> for Mesos {
    type Error = Fault;

    fn try_from(mesos: wire::Mesos) -> Result<Self, Fault> {
        Ok(match mesos.role.ok_or(Fault::Unknown("role in a Mesos cluster"))? {
            wire::Role::Task(task) => Mesos::Task(Box::new(task.try_into()?)),
            wire::Role::Framework(framework) => Mesos::Framework(MesosFramework {
                name: framework.name.into(),
                addresses: ips(&framework.addresses)?,
                port: port(framework.port)?,
                is_active: framework.is_active,
            }),
            wire::Role::Agent(agent) => Mesos::Agent(MesosAgent {
                addresses: ips(&agent.addresses)?,
                port: port(agent.port)?,
            }),
            wire::Role::Master(master) => Mesos::Master(MesosMaster {
                addresses: ips(&master.addresses)?,
                port: port(master.port)?,
                position: master.position,
                is_leader: master.is_leader,
            }),
        })
    }
}

impl From<&MesosTask> for wire::Task {
    fn from(task: &MesosTask) -> Self {
        wire::Task {
            id: task.id.to_string(),
            name: task.name.to_string(),
            discovery_name: task.discovery_name.to_string(),
            framework: task.framework.to_string(),
            agent: task.agent.to_string(),
            host_addresses: task.host_addresses.iter().map(ip_bytes).collect(),
            addresses: task.addresses.iter().map(Into::into).collect(),
            host_ports: task.host_ports.iter().map(|port| u32::from(*port)).collect(),
            ports: task.ports.iter().map(Into::into).collect(),
            app: task.app.as_deref().map(|app| Box::new(app.into())),
        }
    }
}

impl TryFrom<wire::Task> for MesosTask {
    type Error = Fault;

    fn try_from(task: wire::Task) -> Result<Self, Fault> {
        Ok(MesosTask {
            id: task.id.into(),
            name: task.name.into(),
            discovery_name: task.discovery_name.into(),
            framework: task.framework.into(),
            agent: task.agent.into(),
            host_addresses: ips(&task.host_addresses)?,
            addresses: task
                .addresses
                .into_iter()
                .map(TryInto::try_into)
                .collect::<Result<_, _>>()?,
            host_ports: task.host_ports.into_iter().map(port).collect::<Result<_, _>>()?,
            ports: task.ports.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            app: task.app.map(|app| App::try_from(*app)).transpose()?.map(Arc::new),
        })
    }
}

impl From<&App> for wire::App {
    fn from(app: &App) -> Self {
        wire::App {
            id: app.id.to_string(),
            version: app.version.to_string(),
            instances: app.instances,
            scaled: app.scaled.to_string(),
            service_ports: app.service_ports.iter().map(|port| u32::from(*port)).collect(),
            checks: app.checks.iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<wire::App> for App {
    type Error = Fault;

    fn try_from(app: wire::App) -> Result<Self, Fault> {
        Ok(App {
            id: app.id.into(),
            version: app.version.into(),
            instances: app.instances,
            scaled: app.scaled.into(),
            service_ports: app.service_ports.into_iter().map(port).collect::<Result<_, _>>()?,
            checks: app.checks.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
        })
    }
}

impl From<&DefinedApp> for wire::DefinedApp {
    fn from(defined: &DefinedApp) -> Self {
        wire::DefinedApp {
            app: (&*defined.app).into(),
            service: defined.service.to_string(),
            labels: texts(&defined.labels),
            is_suspended: defined.is_suspended,
        }
    }
}

impl TryFrom<wire::DefinedApp> for DefinedApp {
    type Error = Fault;

    fn try_from(defined: wire::DefinedApp) -> Result<Self, Fault> {
        Ok(DefinedApp {
            app: Arc::new(defined.app.try_into()?),
            service: ServiceName::new(defined.service),
            labels: text_map(defined.labels),
            is_suspended: defined.is_suspended,
        })
    }
}

impl From<&AppCheck> for wire::AppCheck {
    fn from(check: &AppCheck) -> Self {
        wire::AppCheck {
            protocol: check.protocol.to_string(),
            path: check.path.to_string(),
            port_index: check.port_index.map(Into::into),
            port: check.port.map(Into::into),
            interval_s: check.interval_s,
            timeout_s: check.timeout_s,
            grace_period_s: check.grace_period_s,
            max_failures: check.max_failures,
        }
    }
}

impl TryFrom<wire::AppCheck> for AppCheck {
    type Error = Fault;

    fn try_from(check: wire::AppCheck) -> Result<Self, Fault> {
        Ok(AppCheck {
            protocol: check.protocol.into(),
            path: check.path.into(),
            port_index: check.port_index.map(port).transpose()?,
            port: check.port.map(port).transpose()?,
            interval_s: check.interval_s,
            timeout_s: check.timeout_s,
            grace_period_s: check.grace_period_s,
            max_failures: check.max_failures,
        })
    }
}

impl From<&TaskAddress> for wire::TaskAddress {
    fn from(address: &TaskAddress) -> Self {
        wire::TaskAddress {
            ip: ip_bytes(&address.ip),
            from: number(&ADDRESS_SOURCES, address.from),
        }
    }
}

impl TryFrom<wire::TaskAddress> for TaskAddress {
    type Error = Fault;

    fn try_from(address: wire::TaskAddress) -> Result<Self, Fault> {
        let from = variant(&ADDRESS_SOURCES, address.from, "source of an address")?;
        Ok(TaskAddress { ip: ip(&address.ip)?, from })
    }
}

impl From<&TaskPort> for wire::TaskPort {
    fn from(port: &TaskPort) -> Self {
        wire::TaskPort {
            number: port.number.into(),
            name: port.name.to_string(),
            protocol: port.protocol.to_string(),
            scope: number(&SCOPES, port.scope),
            service_port: port.service_port.into(),
            labels: (!port.labels.is_empty()).then(|| texts(&port.labels)),
        }
    }
}

impl TryFrom<wire::TaskPort> for TaskPort {
    type Error = Fault;

    fn try_from(from: wire::TaskPort) -> Result<Self, Fault> {
        Ok(TaskPort {
            number: port(from.number)?,
            name: from.name.into(),
            protocol: from.protocol.into(),
            scope: variant(&SCOPES, from.scope, "scope of a port")?,
            service_port: port(from.service_port)?,
            labels: from.labels.map(text_map).unwrap_or_default(),
        })
    }
}

fn number<T: PartialEq>(all: &[T], one: T) -> u32 {
    let at = all.iter().position(|other| *other == one).expect("every variant is listed");
    at as u32
}

fn variant<T: Copy>(all: &[T], number: u32, what: &'static str) -> Result<T, Fault> {
    all.get(number as usize).copied().ok_or(Fault::Unknown(what))
}

fn port(number: u32) -> Result<u16, Fault> {
    u16::try_from(number).map_err(|_| Fault::Damaged(format!("a port {number}")))
}

fn ip_bytes(ip: &IpAddr) -> Vec<u8> {
    match ip {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    }
}

fn ips(all: &[Vec<u8>]) -> Result<Vec<IpAddr>, Fault> {
    all.iter().map(|bytes| ip(bytes)).collect()
}

fn ip(bytes: &[u8]) -> Result<IpAddr, Fault> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    let v6 = <[u8; 16]>::try_from(bytes).map(IpAddr::from);
    v4.or(v6).map_err(|_| Fault::Damaged(format!("an address of {} bytes", bytes.len())))
}
