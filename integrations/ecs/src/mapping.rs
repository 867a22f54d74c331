//! Finds the services of Cloud Map that a task belongs to.
//!
//! The first of the configured modes that applies to a task decides. The names of Service Connect are added to that.

use super::documents::{Connect, Registry, Service, last_segment};
use super::labels::{LabelError, Labels};
use super::lookups::{Finder, Found, Lookup, Unknown};
use super::ports::{self, Choice, Port, Stated};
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
        let labels = Labels::of(of, self.rules);
        let stated = service.map_or_else(Stated::default, |service| Stated {
            registry: service.registry_of(of.task),
            balancers: service.balancers_of(of.task),
            is_newer: service.has_superseded(of.task),
        });
        let choice = self.choose_port(of, &stated, &labels, by_connect);

        for mode in &self.rules.modes {
            let mapped = match mode {
                Mode::Registry => match stated.registry {
                    Some(registry) => self.by_registry(of, registry, &choice)?,
                    None => None,
                },
                // Labels that name both a service and its port describe something other than the registry does.
                Mode::Label if labels.get("discovery.port").is_some() => {
                    self.by_labels(of, &labels, &ports::choose(of, &Stated::default(), &labels))
                }
                Mode::Label => self.by_labels(of, &labels, &choice),
                Mode::Service => of.task.service().map(|name| self.by_name(of, name, &choice)),
                Mode::Family => {
                    let family = of.task.group.strip_prefix("family:");
                    family.map(|name| self.by_name(of, name, &choice))
                }
            };
            if mapped.is_some() {
                return Ok(mapped);
            }
        }
        Ok(None)
    }

    fn choose_port(
        &mut self,
        of: Described<'_>,
        stated: &Stated<'_>,
        labels: &Labels<'_>,
        by_connect: &[Mapped],
    ) -> Choice {
        if let Err(error) = labels.port() {
            self.diagnose(of, "label cannot be used", &error.to_string());
        }

        let mut choice = ports::choose(of, stated, labels);
        if stated.is_newer
            && let Some(port) = self.listed_port(of, &choice.port, by_connect)
        {
            choice.port = Port::Fixed(port);
        }
        choice
    }

    /// The port with which a task of an earlier deployment was listed.
    ///
    /// A task keeps its port for life, but ECS describes only the port of the `newest` deployment.
    fn listed_port(&self, of: Described<'_>, newest: &Port, by_connect: &[Mapped]) -> Option<u16> {
        // Rows from an earlier reader do not say which of them were made for Service Connect. Each of those services
        // accounts for one row.
        let mut others = self.last_ports.to_vec();
        let mut seen = BTreeSet::new();
        for mapped in by_connect.iter().filter(|mapped| seen.insert(mapped.service.key())) {
            if let Some(at) = others.iter().position(|port| mapped.port.number(of) == Some(*port)) {
                others.remove(at);
            }
        }
        if let Some(port) = others.first() {
            return Some(*port);
        }

        // A name of Service Connect may be the task's own service, and then shares its row.
        let newest = newest.number(of)?;
        self.last_ports.iter().find(|port| **port == newest).or(self.last_ports.first()).copied()
    }

    fn by_registry(
        &mut self,
        of: Described<'_>,
        registry: &Registry,
        choice: &Choice,
    ) -> Result<Option<Mapped>, Unknown> {
        let port = choice.port.clone();
        let id = last_segment(&registry.arn);
        if let Some((namespace, name)) = self.rules.registries.get(id) {
            // ECS requires a port in the registry exactly if the service has SRV records.
            let mut types = vec![RecordType::A];
            if registry.port > 0 || registry.container_port > 0 {
                types.push(RecordType::Srv);
            }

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

    fn by_labels(
        &mut self,
        of: Described<'_>,
        labels: &Labels<'_>,
        choice: &Choice,
    ) -> Option<Mapped> {
        match self.read_labels(of, labels, choice) {
            Ok(mapped) => mapped,
            Err(error) => {
                self.diagnose(of, "label cannot be used", &error.to_string());
                None
            }
        }
    }

    fn read_labels(
        &self,
        of: Described<'_>,
        labels: &Labels<'_>,
        choice: &Choice,
    ) -> Result<Option<Mapped>, LabelError> {
        let domain = |text: &str| is_domain(text).then(|| Text::new(text));
        let Some(name) = labels.parse("discovery.service", "a DNS name", domain)? else {
            return Ok(None);
        };

        // The choice has skipped an invalid port, but this service must not get a port that was not meant.
        labels.port()?;

        let namespace = labels.parse("discovery.namespace", "a DNS name", domain)?;
        let seconds = |text: &str| text.parse().ok().filter(|ttl| i64::from(*ttl) <= MAX_TTL);
        let ttl = labels.parse("discovery.ttl", "a number of seconds", seconds)?;
        let types = labels.parse("discovery.records", "a list of A, AAAA and SRV", parse_types)?;

        let port = choice.port.clone();
        let types = types.unwrap_or_else(|| choice.record_types(of.definition.network));
        if types.contains(&RecordType::Srv) && port == Port::None {
            return Err(LabelError::SrvWithoutPort);
        }

        let namespace = namespace.unwrap_or_else(|| self.namespace());
        let service = self.named(of, namespace, name, types, ttl.unwrap_or(self.rules.ttl));
        Ok(Some(Mapped { service, port }))
    }

    fn by_name(&self, of: Described<'_>, name: &str, choice: &Choice) -> Mapped {
        let types = choice.record_types(of.definition.network);
        let service = self.named(of, self.namespace(), label(name), types, self.rules.ttl);
        Mapped { service, port: choice.port.clone() }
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
            let types = vec![RecordType::A, RecordType::Srv];
            let service = self.named(of, namespace, name, types, self.rules.ttl);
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
