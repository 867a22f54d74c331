//! Finds the services of Cloud Map that a task belongs to.
//!
//! The first of the configured modes that applies to a task decides. The names of Service Connect are added to that.

use super::documents::{Connect, Network, Registry, Service, last_segment};
use super::lookups::{Finder, Found, Lookup, Unknown};
use super::settings::{MAX_TTL, Mode, Rules, is_domain, label};
use super::task::Described;
use model::Text;
use model::cloud_map::{NamespaceKind, RecordType};
use rutter_core::{Finding, Item, NamedService, ServiceRef};
use std::collections::BTreeSet;

/// A service that a task belongs to.
#[derive(Debug, Clone, PartialEq)]
pub struct Mapped {
    pub service: ServiceRef,
    pub port: Port,
}

/// The port of a task in a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Port {
    None,
    /// This one, at the task's address.
    Fixed(u16),
    /// The one that leads to this port of a container; of any container if the name is empty.
    OfContainer(Text, u16),
}

impl Port {
    /// The number at the task's address; `None` if it has none, or none yet.
    pub fn number(&self, of: Described<'_>) -> Option<u16> {
        match self {
            Port::None => None,
            Port::Fixed(port) => Some(*port),
            Port::OfContainer(container, port) => of.port(container, *port),
        }
    }
}

/// Finds the services of the tasks of one cluster.
pub struct Mapper<'m, 'l> {
    pub rules: &'m Rules,
    pub region: &'m str,
    pub cluster: &'m Text,
    /// Whether the catalog has a service of Cloud Map with this id.
    pub is_local: &'m dyn Fn(&str) -> bool,
    pub finder: &'m mut Finder<'l>,
    /// The ports with which the task was last listed, by this reader or an earlier one.
    pub last_ports: &'m [u16],
    /// What is wrong with the task.
    pub item: &'m mut Item,
}

/// What a service is created for: an ECS service or a family, in a cluster.
pub fn origin(cluster: &str, group: &str) -> Text {
    format!("{cluster}/{group}").into()
}

impl Mapper<'_, '_> {
    /// The services of a task, which may be none.
    pub fn services(
        &mut self,
        of: Described<'_>,
        service: Option<&Service>,
    ) -> Result<Vec<Mapped>, Unknown> {
        let connect = service.and_then(|service| service.connect_of(of.task));
        let by_connect = match connect {
            Some(connect) if self.rules.has_service_connect => self.by_connect(of, connect),
            _ => Ok(Vec::new()),
        };

        let mut found =
            Vec::from_iter(self.first(of, service, by_connect.as_deref().unwrap_or_default())?);
        for mapped in by_connect? {
            if !found.iter().any(|known| known.service.key() == mapped.service.key()) {
                found.push(mapped);
            }
        }

        Ok(found)
    }

    fn first(
        &mut self,
        of: Described<'_>,
        service: Option<&Service>,
        by_connect: &[Mapped],
    ) -> Result<Option<Mapped>, Unknown> {
        for mode in &self.rules.modes {
            let mapped = match mode {
                Mode::Registry => match service.and_then(|service| service.registry_of(of.task)) {
                    Some(registry) => {
                        let mut port = port_in_registry(registry);
                        if service.is_some_and(|service| service.has_superseded(of.task)) {
                            port = self.port_at_start(of, port, by_connect);
                        }
                        self.by_registry(of, registry, port)?
                    }
                    None => None,
                },
                Mode::Label => self.by_labels(of),
                Mode::Service => of.task.service().map(|name| self.by_name(of, name)),
                Mode::Family => {
                    of.task.group.strip_prefix("family:").map(|name| self.by_name(of, name))
                }
            };
            if mapped.is_some() {
                return Ok(mapped);
            }
        }
        Ok(None)
    }

    /// The port of a task that an earlier deployment has started.
    ///
    /// A task keeps its port for life, but ECS describes only the port of the `newest` deployment.
    fn port_at_start(&self, of: Described<'_>, newest: Port, by_connect: &[Mapped]) -> Port {
        // Rows from an earlier reader do not say which of them was made for the registry.
        let is_of_connect =
            |port: u16| by_connect.iter().any(|mapped| mapped.port.number(of) == Some(port));
        let listed = || self.last_ports.iter().copied();
        let not_of_connect = listed().find(|port| !is_of_connect(*port));
        let same_as_newest = listed().find(|port| newest.number(of) == Some(*port));

        if let Some(port) = not_of_connect.or(same_as_newest).or(listed().next()) {
            return Port::Fixed(port);
        }

        // The task was never listed, but its own definition cannot have started with a port that it lacks.
        let Port::OfContainer(container, number) = &newest else { return newest };
        let is_defined = of.definition.ports().any(|(_, port)| port.container_port == *number);
        match default_port(of, container) {
            (own @ Port::OfContainer(..), _) if !is_defined => own,
            _ => newest,
        }
    }

    fn by_registry(
        &mut self,
        of: Described<'_>,
        registry: &Registry,
        port: Port,
    ) -> Result<Option<Mapped>, Unknown> {
        let id = last_segment(&registry.arn);
        if let Some((namespace, name)) = self.rules.registries.get(id) {
            let types = record_types(true, port != Port::None);
            let service = self.named(of, namespace.clone(), name.clone(), types, self.rules.ttl);
            return Ok(Some(Mapped { service, port }));
        }
        if (self.is_local)(id) {
            return Ok(Some(Mapped { service: ServiceRef::Id(id.into()), port }));
        }
        if self.rules.reads_cloud_map
            && let Found::Registry(twin) =
                self.finder.required(Lookup::Registry(registry.arn.clone()))?
        {
            let twin =
                NamedService { origin: origin(self.cluster, &of.task.group), ..twin.clone() };
            return Ok(Some(Mapped { service: ServiceRef::Named(twin), port }));
        }
        let fix = "use the ARN of a service of rutter, or set registries or read_cloud_map";
        self.diagnose(of, "registry is unknown", &format!("there is no service {id}; {fix}"));
        Ok(None)
    }

    fn by_labels(&mut self, of: Described<'_>) -> Option<Mapped> {
        let mapped = self.read_labels(of, &Labels::of(of));
        mapped.map_err(|why| self.diagnose(of, "label cannot be used", &why)).ok()?
    }

    fn read_labels(
        &self,
        of: Described<'_>,
        labels: &Labels<'_>,
    ) -> Result<Option<Mapped>, String> {
        let domain = |text: &str| is_domain(text).then(|| Text::new(text));
        let Some(name) = labels.parse("discovery.service", "a DNS name", domain)? else {
            return Ok(None);
        };
        let namespace = labels.parse("discovery.namespace", "a DNS name", domain)?;
        let number = |text: &str| text.parse().ok().filter(|port| *port > 0);
        let number = labels.parse("discovery.port", "a port", number)?;
        let seconds = |text: &str| text.parse().ok().filter(|ttl| i64::from(*ttl) <= MAX_TTL);
        let ttl = labels.parse("discovery.ttl", "a number of seconds", seconds)?;
        let types = labels.parse("discovery.records", "a list of A, AAAA and SRV", parse_types)?;
        let container =
            labels.get("discovery.container").or(labels.container).cloned().unwrap_or_default();
        let (port, default_types) = match number {
            Some(number) => {
                let mut owners =
                    of.definition.ports().filter(|(_, port)| port.container_port == number);
                let is_its = owners.any(|(owner, _)| owner.name == container);
                let is_named = is_its || labels.get("discovery.container").is_some();
                let container = if is_named { container } else { Text::EMPTY };
                (Port::OfContainer(container, number), record_types(true, true))
            }
            None => default_port(of, &container),
        };
        let types = types.unwrap_or(default_types);
        if types.contains(&RecordType::Srv) && port == Port::None {
            return Err("SRV records need a port mapping or discovery.port".to_owned());
        }
        let namespace = namespace.unwrap_or_else(|| self.namespace());
        let service = self.named(of, namespace, name, types, ttl.unwrap_or(self.rules.ttl));
        Ok(Some(Mapped { service, port }))
    }

    fn by_name(&self, of: Described<'_>, name: &str) -> Mapped {
        let (port, types) = default_port(of, "");
        let service = self.named(of, self.namespace(), label(name), types, self.rules.ttl);
        Mapped { service, port }
    }

    fn by_connect(&mut self, of: Described<'_>, connect: &Connect) -> Result<Vec<Mapped>, Unknown> {
        let mut found = Vec::new();
        let mut names = connect.services.clone();
        for (port_name, alias) in &connect.aliases {
            let namespace = self.namespace_of(connect)?.to_ascii_lowercase();
            let is_default = |(_, name): &(Text, Text)| {
                alias.strip_prefix(name.as_str()).is_some_and(|rest| rest.starts_with('.'))
            };
            match alias.strip_suffix(&format!(".{namespace}")) {
                Some(name) => names.push((port_name.clone(), name.into())),
                None if !alias.contains('.') => names.push((port_name.clone(), alias.clone())),
                // The name of its namespace is not known.
                None if !self.rules.reads_cloud_map && connect.services.iter().any(is_default) => {}
                // A zone for it would hide all other names of that domain.
                None => {
                    names.push((port_name.clone(), alias.clone()));
                    let why = format!(
                        "{alias} is outside of its namespace, and is served as {alias}.{namespace}"
                    );
                    self.diagnose(of, "name of Service Connect differs", &why);
                }
            }
        }
        for (port_name, name) in &names {
            let Some((owner, port)) =
                of.definition.ports().find(|(_, port)| port.name == *port_name)
            else {
                let why = format!("its definition has no port mapping named {port_name:?}");
                self.diagnose(of, "Service Connect cannot be used", &why);
                continue;
            };
            let namespace = self.namespace_of(connect)?;
            let name = if is_domain(name) { name.clone() } else { label(name) };
            let service = self.named(of, namespace, name, record_types(true, true), self.rules.ttl);
            found.push(Mapped {
                service,
                port: Port::OfContainer(owner.name.clone(), port.container_port),
            });
        }
        Ok(found)
    }

    /// The name of a namespace of Service Connect, or the configured one if it is not known or no domain name.
    fn namespace_of(&mut self, connect: &Connect) -> Result<Text, Unknown> {
        let mut name = connect.namespace.clone();
        if name.is_empty()
            && let Found::Namespace(default) =
                self.finder.required(Lookup::DefaultNamespace(self.cluster.clone()))?
        {
            name = default.clone();
        }
        if name.starts_with("arn:")
            && self.rules.reads_cloud_map
            && let Found::Namespace(found) =
                self.finder.required(Lookup::Namespace(name.clone()))?
        {
            name = found.clone();
        }
        Ok(if is_domain(&name) { name } else { self.namespace() })
    }

    fn namespace(&self) -> Text {
        let name = self.rules.namespace.replace("{cluster}", &label(self.cluster));
        name.replace("{region}", self.region).into()
    }

    fn named(
        &self,
        of: Described<'_>,
        namespace: Text,
        name: Text,
        mut types: Vec<RecordType>,
        ttl: u32,
    ) -> ServiceRef {
        let has_v6 = of.addresses(self.rules).v6.is_some();
        if has_v6 && types.contains(&RecordType::A) && !types.contains(&RecordType::Aaaa) {
            types.insert(1, RecordType::Aaaa);
        }
        ServiceRef::Named(NamedService {
            namespace,
            kind: NamespaceKind::Private,
            name,
            records: types.into_iter().map(|kind| (kind, ttl)).collect(),
            is_weighted: false,
            has_health: true,
            origin: origin(self.cluster, &of.task.group),
        })
    }

    /// Adds one diagnostic for all tasks of a group.
    pub fn diagnose(&mut self, of: Described<'_>, cause: &'static str, why: &str) {
        let detail = format!("{} in cluster {}: {why}", of.task.group, self.cluster);
        self.item.diagnostics.push(Finding::bad_input(cause, detail));
    }
}

/// The tags of a task, and the labels of its first container that names a service.
struct Labels<'d> {
    of: Described<'d>,
    container: Option<&'d Text>,
}

impl<'d> Labels<'d> {
    fn of(of: Described<'d>) -> Labels<'d> {
        let mut containers = of.definition.containers.iter();
        let container = containers.find(|one| one.labels.contains_key("discovery.service"));
        Labels { of, container: container.map(|one| &one.name) }
    }

    fn get(&self, key: &str) -> Option<&'d Text> {
        let containers = self.of.definition.containers.iter();
        let mut labelled =
            containers.filter(|one| self.container.is_none_or(|name| *name == one.name));
        self.of.task.tags.get(key).or_else(|| labelled.find_map(|one| one.labels.get(key)))
    }

    fn parse<T>(
        &self,
        key: &str,
        what: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<T>, String> {
        let parsed =
            |text: &Text| parse(text).ok_or_else(|| format!("{key} must be {what}, not {text:?}"));
        self.get(key).map(parsed).transpose()
    }
}

fn port_in_registry(registry: &Registry) -> Port {
    match *registry {
        Registry { port: 1.., .. } => Port::Fixed(registry.port),
        Registry { container_port: 1.., .. } => {
            Port::OfContainer(registry.container_name.clone(), registry.container_port)
        }
        _ => Port::None,
    }
}

/// The first port of a container, or of the task if that has none, with the types of records that fit.
fn default_port(of: Described<'_>, container: &str) -> (Port, Vec<RecordType>) {
    let mut ports: Vec<_> = of.definition.ports().collect();
    if ports.iter().any(|(owner, _)| owner.name == container) {
        ports.retain(|(owner, _)| owner.name == container);
    }
    let Some((owner, first)) = ports.first() else {
        return (Port::None, record_types(true, false));
    };
    // TCP and UDP on one port are two mappings.
    let is_only = ports.iter().all(|(_, port)| port.container_port == first.container_port);
    let has_own_address = of.definition.network == Network::Awsvpc;
    let types = record_types(is_only || has_own_address, is_only || !has_own_address);
    (Port::OfContainer(owner.name.clone(), first.container_port), types)
}

fn record_types(has_a: bool, has_srv: bool) -> Vec<RecordType> {
    [has_a.then_some(RecordType::A), has_srv.then_some(RecordType::Srv)]
        .into_iter()
        .flatten()
        .collect()
}

/// Parses a list such as `A,SRV`. Tags of ECS cannot have commas, so spaces separate too.
fn parse_types(text: &str) -> Option<Vec<RecordType>> {
    const TYPES: [(&str, RecordType); 3] =
        [("A", RecordType::A), ("AAAA", RecordType::Aaaa), ("SRV", RecordType::Srv)];
    let words: BTreeSet<String> =
        text.split([',', ' ']).filter(|word| !word.is_empty()).map(str::to_uppercase).collect();
    let types: Vec<_> =
        TYPES.into_iter().filter(|(name, _)| words.contains(*name)).map(|(_, kind)| kind).collect();
    (!types.is_empty() && types.len() == words.len()).then_some(types)
}
