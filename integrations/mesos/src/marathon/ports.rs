//! The ports of an app in each form that Marathon has had, and what becomes of them in a task.
//!
//! | the app has | a task is reached at | its i-th port |
//! |---|---|---|
//! | the host's network: `portDefinitions`, or `ports` | the host | the i-th port of the task |
//! | a bridge, or a mapping with `hostPort` | the host | the next port of the task |
//! | a mapping without `hostPort` | the task's own address | `containerPort` |
//! | `ipAddress.discovery.ports` | the task's own address | `number` |
//!
//! Marathon announces the same ports to Mesos, with the labels `network-scope` and `network-name`, and one for each
//! protocol and network.
//!
//! Source: Marathon, "Ports", "Networking"; `PortDiscovery.scala`.

use super::types::{App, DiscoveryPort, Labels, Part, PortDefinition, PortMapping, text};
use model::{PortScope, TaskPort, Text, TextMap};

const SCOPE: &str = "network-scope";
const NETWORK: &str = "network-name";

/// A port that an app defines.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Port {
    /// The name; empty if it has none.
    pub name: Text,
    /// `tcp`, `udp` or `udp,tcp`.
    pub protocol: Text,
    /// Its labels.
    pub labels: TextMap,
    /// The port that load balancers open for it; 0 for none.
    pub service_port: u16,
    /// The port inside the container; 0 in the host's network, or if it is the same as on the host.
    pub container_port: u16,
    /// Where a task is reached.
    pub place: Place,
}

/// Where a port of a task is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Place {
    /// On the host: the port of the task at this position.
    Host {
        /// The position.
        position: usize,
        /// Whether the task has a network of its own, from which the port is mapped.
        is_mapped: bool,
    },
    /// At the task's own address.
    Container {
        /// The port.
        number: u16,
        /// The names of the networks.
        networks: Vec<Text>,
    },
    /// Nowhere, because its definition cannot be read.
    Nowhere,
}

impl Default for Place {
    fn default() -> Place {
        Place::Host { position: 0, is_mapped: false }
    }
}

/// Which network an app uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// The host's.
    Host,
    /// A bridge of the host, to which all ports are mapped.
    Bridge,
    /// One in which each task has an address.
    Container,
}

/// The network of an app.
pub fn mode(app: &App) -> Mode {
    let networks = app.networks.iter().flatten();
    let modes = networks.filter_map(|network| network.mode.as_deref());
    let docker = app.container.as_ref().and_then(|container| container.docker.as_ref());
    let docker = docker.and_then(|docker| docker.network.as_deref());
    // An app has one network, or several of containers.
    match modes.chain(docker).next() {
        Some("container/bridge" | "BRIDGE") => Mode::Bridge,
        Some("container" | "USER") => Mode::Container,
        Some(_) => Mode::Host,
        None if app.ip_address.is_some() => Mode::Container,
        None => Mode::Host,
    }
}

/// The ports that an app defines, each at its position. Adds what is wrong with one to `wrong`.
pub fn defined(app: &App, wrong: &mut Vec<String>) -> Vec<Port> {
    let mut reader = Reader { wrong, ports: Vec::new() };
    let discovered =
        app.ip_address.as_ref().and_then(|address| address.discovery.as_ref()?.ports.as_ref());

    // Old versions have only the numbers of service ports, which are definitions without further fields.
    let bare = |port| PortDefinition { port, ..PortDefinition::default() };
    let numbered =
        Vec::from_iter(app.ports.iter().flatten().map(|it| Part(it.0.clone().map(bare))));
    let definitions =
        app.port_definitions.as_ref().filter(|it| !it.is_empty()).unwrap_or(&numbered);

    let mode = mode(app);
    match (mode, app.port_mappings(), discovered) {
        (Mode::Bridge | Mode::Container, Some(mappings), _) if !mappings.is_empty() => {
            reader.mappings(app, mode, mappings);
            reader.service_ports(definitions);
            for port in
                reader.ports.iter_mut().take(app.port_definitions.as_ref().map_or(0, Vec::len))
            {
                port.labels = with(&port.labels, [(model::ALSO_DEFINED, "")]);
            }
        }
        (Mode::Container, _, Some(discovered)) => reader.discovered(discovered),
        (Mode::Host, ..) => reader.definitions(definitions),
        _ => {}
    }
    reader.ports
}

struct Reader<'a> {
    wrong: &'a mut Vec<String>,
    ports: Vec<Port>,
}

impl Reader<'_> {
    fn mappings(&mut self, app: &App, mode: Mode, mappings: &[Part<PortMapping>]) {
        let named = app.networks.iter().flatten().filter_map(|network| network.name.as_deref());
        let legacy = app.ip_address.as_ref().and_then(|address| address.network_name.as_deref());
        let all: Vec<Text> = named.chain(legacy).map(Text::new).collect();
        let mut on_host = 0;
        for (position, mapping) in mappings.iter().enumerate() {
            let Some(mapping) = self.readable(position, mapping) else { continue };
            let place = if mode == Mode::Bridge || mapping.host_port.is_some() {
                on_host += 1;
                Place::Host { position: on_host - 1, is_mapped: true }
            } else {
                let own = mapping.network_names.iter().flatten().map(Text::new).collect::<Vec<_>>();
                let networks = if own.is_empty() { all.clone() } else { own };
                self.in_container(position, mapping.container_port, networks)
            };
            let port = self.port(position, &mapping.name, &mapping.protocol, &mapping.labels);
            let service_port = self.number(position, mapping.service_port).unwrap_or_default();
            let container_port = u16::try_from(mapping.container_port).unwrap_or_default();
            self.ports.push(Port { service_port, container_port, place, ..port });
        }
    }

    /// Takes the service ports from where old versions repeat them, if the mappings have none.
    fn service_ports(&mut self, definitions: &[Part<PortDefinition>]) {
        if self.ports.iter().any(|port| port.service_port > 0) {
            return;
        }
        for (position, Part(given)) in definitions.iter().enumerate().take(self.ports.len()) {
            let number = given.as_ref().map_or(0, |given| given.port);
            let service_port = self.number(position, number).unwrap_or_default();
            self.ports[position].service_port = service_port;
        }
    }

    fn in_container(&mut self, position: usize, number: i64, networks: Vec<Text>) -> Place {
        let number = self.number(position, number);
        number.map_or(Place::Nowhere, |number| Place::Container { number, networks })
    }

    fn discovered(&mut self, ports: &[Part<DiscoveryPort>]) {
        for (position, port) in ports.iter().enumerate() {
            let Some(given) = self.readable(position, port) else { continue };
            let port = self.port(position, &given.name, &given.protocol, &given.labels);
            let place = self.in_container(position, given.number, Vec::new());
            let container_port = u16::try_from(given.number).unwrap_or_default();
            self.ports.push(Port { container_port, place, ..port });
        }
    }

    fn definitions(&mut self, definitions: &[Part<PortDefinition>]) {
        for (position, definition) in definitions.iter().enumerate() {
            let Some(given) = self.readable(position, definition) else { continue };
            let port = self.port(position, &given.name, &given.protocol, &given.labels);
            let service_port = self.number(position, given.port).unwrap_or_default();
            let place = Place::Host { position, is_mapped: false };
            self.ports.push(Port { service_port, place, ..port });
        }
    }

    fn port(
        &mut self,
        position: usize,
        name: &Option<String>,
        protocol: &Option<String>,
        labels: &Labels,
    ) -> Port {
        let mut wrong = Vec::new();
        let labels = text_map(labels, &mut wrong);
        self.wrong.extend(wrong.into_iter().map(|why| format!("port {position}: {why}")));
        let protocol = protocol.as_deref().filter(|protocol| !protocol.is_empty());
        Port {
            name: text(name),
            protocol: protocol.unwrap_or("tcp").into(),
            labels,
            ..Port::default()
        }
    }

    /// The definition of a port. One that cannot be read takes its position in the list, on which the names of labels
    /// depend.
    fn readable<'p, T>(&mut self, position: usize, part: &'p Part<T>) -> Option<&'p T> {
        let unreadable = |why| {
            self.wrong.push(format!("port {position}: {why}"));
            self.ports.push(Port { place: Place::Nowhere, ..Port::default() });
        };
        part.0.as_ref().map_err(unreadable).ok()
    }

    /// A port's number; 0 means that it is not known, or that there is none.
    fn number(&mut self, position: usize, number: i64) -> Option<u16> {
        match u16::try_from(number) {
            Ok(0) => None,
            Ok(number) => Some(number),
            Err(_) => {
                self.wrong.push(format!("port {position}: {number} is no port"));
                None
            }
        }
    }
}

/// The readable labels. Adds the others to `wrong`.
pub fn text_map(labels: &Labels, wrong: &mut Vec<String>) -> TextMap {
    let mut pairs = Vec::new();
    for (key, value) in labels.iter().flatten() {
        match &value.0 {
            Ok(value) => pairs.push((Text::new(key), Text::new(value))),
            Err(why) => wrong.push(format!("label {key:?}: {why}")),
        }
    }
    if pairs.is_empty() { TextMap::new() } else { pairs.into_iter().collect() }
}

/// The ports of a task that was given these ports of its host. Those that it was not given yet are left out.
pub fn of_task(ports: &[Port], host_ports: &[u16]) -> Vec<TaskPort> {
    let mut found = Vec::new();
    for port in ports {
        for protocol in port.protocol.split(',') {
            let announced = |number, scope, labels| TaskPort {
                number,
                name: port.name.clone(),
                protocol: protocol.trim().into(),
                scope,
                service_port: port.service_port,
                labels,
            };
            match &port.place {
                Place::Host { position, is_mapped } => {
                    let Some(number) = host_ports.get(*position) else { continue };
                    let (scope, labels) = match is_mapped {
                        true => (PortScope::Host, with(&port.labels, [(SCOPE, "host")])),
                        false => (PortScope::Unknown, port.labels.clone()),
                    };
                    found.push(announced(*number, scope, labels));
                }
                Place::Container { number, networks } => {
                    let of = |network: &Text| {
                        let labels = [(SCOPE, "container"), (NETWORK, network.as_str())];
                        announced(*number, PortScope::Container, with(&port.labels, labels))
                    };
                    found.extend(networks.iter().map(of));
                    if networks.is_empty() {
                        found.push(announced(*number, PortScope::Container, port.labels.clone()));
                    }
                }
                Place::Nowhere => {}
            }
        }
    }
    found.retain(|port| port.number > 0);
    found
}

fn with<const N: usize>(labels: &TextMap, more: [(&str, &str); N]) -> TextMap {
    let more = more.map(|(key, value)| (Text::new(key), Text::new(value)));
    labels.pairs().iter().cloned().chain(more).collect()
}
