//! What an instance is in a Mesos cluster: the facts behind its names in Mesos-DNS and its virtual IPs.

use crate::{Owner, ServiceName, Text, TextMap};
use std::net::IpAddr;
use std::sync::Arc;

/// The role of an instance in a Mesos cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Mesos {
    /// A task of a framework.
    Task(Box<MesosTask>),
    /// A framework's scheduler.
    Framework(MesosFramework),
    /// An agent, on which tasks run.
    Agent(MesosAgent),
    /// A master.
    Master(MesosMaster),
}

/// A task of a framework, from Mesos or from its framework.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MesosTask {
    /// The task's id, the same in all sources.
    pub id: Text,
    /// The name that the framework gave it.
    pub name: Text,
    /// The name for service discovery; empty if there is none, and then `name` is used.
    pub discovery_name: Text,
    /// The framework's name.
    pub framework: Text,
    /// The id of the agent that it runs on.
    pub agent: Text,
    /// The agent's addresses.
    pub host_addresses: Vec<IpAddr>,
    /// The task's own addresses.
    pub addresses: Vec<TaskAddress>,
    /// The ports of the agent that the task was given, ascending.
    pub host_ports: Vec<u16>,
    /// The ports that the task announces, in the order given.
    pub ports: Vec<TaskPort>,
    /// The app that it belongs to, if its framework has apps.
    pub app: Option<Arc<App>>,
}

/// The output of a check whose first result is still awaited. Its status is critical, as that of a failed one.
pub const NO_RESULT: &str = "no result yet";

/// Where a port of a task is reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PortPlace {
    /// At the addresses of its agent.
    Agent,
    /// At the task's own address.
    Task(IpAddr),
    /// At the task's own address, which is not known yet.
    Unknown,
}

impl MesosTask {
    /// Where a port of this task is reached.
    pub fn place(&self, port: &TaskPort) -> PortPlace {
        let of = |from| self.addresses.iter().find(|address| address.from == from);
        let own = of(AddressSource::NetworkInfo).or_else(|| of(AddressSource::MesosLabel));
        let own = own.map(|address| PortPlace::Task(address.ip));
        match port.scope {
            PortScope::Host => PortPlace::Agent,
            PortScope::Container => own.unwrap_or(PortPlace::Unknown),
            PortScope::Unknown if self.host_ports.contains(&port.number) => PortPlace::Agent,
            // The framework may use a port of the agent that it was not given.
            PortScope::Unknown => own.unwrap_or(PortPlace::Agent),
        }
    }

    /// The task's port for each service port of its app; `None` for one that the task does not have.
    pub fn app_ports(&self) -> Vec<Option<&TaskPort>> {
        let desired = self.app.as_deref().map_or(&[][..], |app| &app.service_ports);
        let mut found = vec![None; desired.len()];
        let mut next = 0;
        let mut last: Option<&TaskPort> = None;
        for port in &self.ports {
            // A port is announced once for each of its protocols and networks.
            let id = |port: &TaskPort| (port.number, port.service_port, port.name.clone());
            if last.is_some_and(|last| id(last) == id(port)) {
                continue;
            }
            last = Some(port);
            let same = |service_port: &u16| *service_port == port.service_port;
            if let Some(skipped) = desired[next..].iter().position(same) {
                found[next + skipped] = Some(port);
                next += skipped + 1;
            }
        }
        found
    }
}

/// An app of Marathon, as it was defined when a task of it started. Load balancers are configured from it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct App {
    /// The absolute path, such as `/shop/web`.
    pub id: Text,
    /// When the definition changed last, in Marathon's format, which sorts by time.
    pub version: Text,
    /// The number of tasks that it should have. Only for an app that replaces another one step by step (blue and
    /// green); otherwise 0, because every scaling would change all tasks.
    pub instances: u32,
    /// When that number changed last, in the format of `version`; empty for any other app.
    pub scaled: Text,
    /// The port that load balancers open for each of its ports, in the order of its definition; 0 for one without.
    /// Several apps may have the same one.
    pub service_ports: Vec<u16>,
    /// Its health checks.
    pub checks: Vec<AppCheck>,
}

impl App {
    /// The id under which an app is published while another source has an app with the same id: `/web@team`.
    pub fn id_in_source(id: &str, source: &Owner) -> Text {
        let name = source.as_source().map(|scope| scope.name).unwrap_or_default();

        format!("{id}@{name}").into()
    }
}

/// An app as it is defined now. Unlike the definitions in the rows of its tasks, it exists while the app has no task.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DefinedApp {
    /// Its id, service ports and health checks.
    pub app: Arc<App>,
    /// The service of its tasks. The permissions for this service apply to the app too.
    pub service: ServiceName,
    /// Its labels for load balancers.
    pub labels: TextMap,
    /// Whether it is scaled to zero tasks.
    pub is_suspended: bool,
}

/// The label of a mapped port that is also among the `portDefinitions` of its app, as up to Marathon 1.4.
pub const ALSO_DEFINED: &str = "port-definition";

/// A health check of an app.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AppCheck {
    /// `HTTP`, `HTTPS`, `TCP`, `COMMAND`, or one of these after `MESOS_`.
    pub protocol: Text,
    /// The path that is requested; empty if none is set.
    pub path: Text,
    /// The position of the port among the app's ports; `None` for a command, and for a fixed port.
    pub port_index: Option<u16>,
    /// A fixed port instead.
    pub port: Option<u16>,
    /// The time between two checks, in seconds.
    pub interval_s: u32,
    /// The longest time that a check may take, in seconds.
    pub timeout_s: u32,
    /// How long failures are ignored after a start, in seconds.
    pub grace_period_s: u32,
    /// After how many failures in a row the task is replaced; 0 for never.
    pub max_failures: u32,
}

/// An address of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TaskAddress {
    /// The address.
    pub ip: IpAddr,
    /// Where the status of the task has it.
    pub from: AddressSource,
}

/// Where a task's status has an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AddressSource {
    /// The container's network.
    NetworkInfo,
    /// The label `Docker.NetworkSettings.IPAddress`.
    DockerLabel,
    /// The label `MesosContainerizer.NetworkSettings.IPAddress`.
    MesosLabel,
}

/// A port that a task announces.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TaskPort {
    /// The number.
    pub number: u16,
    /// The name; empty if it has none.
    pub name: Text,
    /// The protocol as given; empty means TCP and UDP.
    pub protocol: Text,
    /// Whose port it is.
    pub scope: PortScope,
    /// The port that load balancers open for it; 0 if there is none.
    pub service_port: u16,
    /// The port's labels, for example `VIP_0`.
    pub labels: TextMap,
}

/// Whose port a task's port is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum PortScope {
    /// The source does not say.
    #[default]
    Unknown,
    /// The agent's: the port is reached at the agent's address.
    Host,
    /// The container's: it is reached at the task's own address.
    Container,
}

/// A framework's scheduler.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MesosFramework {
    /// The framework's name.
    pub name: Text,
    /// The scheduler's addresses.
    pub addresses: Vec<IpAddr>,
    /// The scheduler's port; 0 for a scheduler that only sends requests.
    pub port: u16,
    /// Whether the master regards it as active.
    pub is_active: bool,
}

/// An agent, on which tasks run.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MesosAgent {
    /// Its addresses.
    pub addresses: Vec<IpAddr>,
    /// Its port.
    pub port: u16,
}

/// A master.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MesosMaster {
    /// Its addresses.
    pub addresses: Vec<IpAddr>,
    /// Its port.
    pub port: u16,
    /// Its number in the name `master0.mesos`.
    pub position: u32,
    /// Whether it is the leading master.
    pub is_leader: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_has_a_port_for_each_service_port_of_its_app() {
        #[track_caller]
        fn check(service_ports: &[u16], ports: &[(u16, u16, &str)], expected: &[u16]) {
            let port = |(number, service_port, protocol): &(u16, u16, &str)| TaskPort {
                number: *number,
                service_port: *service_port,
                protocol: (*protocol).into(),
                ..TaskPort::default()
            };
            let app = App { service_ports: service_ports.into(), ..App::default() };
            let ports = ports.iter().map(port).collect();
            let task = MesosTask { app: Some(Arc::new(app)), ports, ..MesosTask::default() };
            let found = task.app_ports().into_iter();
            let found = found.map(|port| port.map_or(0, |port| port.number));
            assert_eq!(found.collect::<Vec<_>>(), expected);
        }
        check(&[1000, 1001], &[(1, 1000, "tcp"), (2, 1001, "tcp")], &[1, 2]);
        check(&[1000, 1001], &[(1, 1000, "tcp"), (1, 1000, "udp"), (2, 1001, "tcp")], &[1, 2]);
        check(&[1000, 1001], &[(2, 1001, "tcp")], &[0, 2]);
        check(&[1000, 1000], &[(1, 1000, "tcp"), (2, 1000, "tcp")], &[1, 2]);
        check(&[0, 0], &[(1, 0, "tcp"), (2, 0, "tcp")], &[1, 2]);
        check(&[1000], &[], &[0]);
        check(&[], &[(1, 1000, "tcp")], &[]);
    }
}
