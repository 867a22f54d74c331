//! The records of one instance: a task, a framework, an agent or a master.
//!
//! `T` is a task's label, `C` the same with its hash and agent, `F` its framework's labels. Names are below the
//! zone.
//!
//! | owner | type | of |
//! |---|---|---|
//! | `T.F`, `C.F` | A, AAAA | the task's addresses |
//! | `T.F.slave`, `C.F.slave` | A, AAAA | its agent's addresses |
//! | `_T._tcp.F.slave`, `_T._udp.F.slave` | SRV | the ports that it was given by its agent |
//! | `_T._tcp.F`, `_T._udp.F` | SRV | the same, if it has no discovery name |
//! | `_T._PROTOCOL.F`, `_PORT._T._PROTOCOL.F` | SRV | the ports that it announces |
//! | `F`, `_framework._tcp.F` | A, AAAA, SRV | the framework |
//! | `slave`, `_slave._tcp` | A, AAAA, SRV | all agents |
//! | `leader`, `_leader._tcp`, `_leader._udp` | A, AAAA, SRV | the leading master |
//! | `master`, `master0` … | A, AAAA | all masters, and each |

use super::label::{hash, tail};
use super::settings::{IpSource, MesosDns, Quirk};
use model::{Mesos, MesosAgent, MesosFramework, MesosMaster, MesosTask, PortScope, TaskPort};
use std::net::IpAddr;

/// A record of an instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Record {
    /// The owner below the zone, in its original case.
    pub owner: String,
    pub data: Data,
    /// Whether healthy instances take precedence under this name.
    pub is_shared: bool,
}

/// The data of a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Data {
    /// None, because there is no address: the name is there only to explain this.
    Nothing,
    Address(IpAddr),
    Service {
        port: u16,
        /// The target below the zone.
        target: String,
        /// The target's addresses that belong to this instance.
        addresses: Vec<IpAddr>,
    },
}

/// The most bytes of a label (RFC 1035 §2.3.4).
const MAX_LABEL: usize = 63;

/// The records of one instance so far.
#[derive(Debug, Default)]
struct Records(Vec<Record>);

impl Records {
    fn put(&mut self, owner: String, data: Data, is_shared: bool) {
        self.0.push(Record { owner, data, is_shared });
    }

    fn addresses(&mut self, owner: &str, addresses: &[IpAddr], is_shared: bool) {
        if addresses.is_empty() {
            self.put(owner.to_owned(), Data::Nothing, is_shared);
        }
        for ip in addresses {
            self.put(owner.to_owned(), Data::Address(*ip), is_shared);
        }
    }

    fn service(&mut self, owner: String, port: u16, target: &Target<'_>, is_shared: bool) {
        let Target { name, addresses } = target;
        let target = (*name).to_owned();
        let addresses = addresses.to_vec();
        self.put(owner, Data::Service { port, target, addresses }, is_shared);
    }
}

/// The target of SRV records, and its addresses.
struct Target<'t> {
    name: &'t str,
    addresses: &'t [IpAddr],
}

/// The records of an instance with this role in a cluster.
pub(super) fn records(settings: &MesosDns, of: &Mesos) -> Vec<Record> {
    let mut records = Records::default();
    match of {
        Mesos::Task(task) => of_task(settings, task, &mut records),
        Mesos::Framework(framework) => of_framework(settings, framework, &mut records),
        Mesos::Agent(agent) => of_agent(agent, &mut records),
        Mesos::Master(master) => of_master(master, &mut records),
    }
    records.0
}

/// A task on an agent whose address nobody knows has no records.
fn of_task(settings: &MesosDns, task: &MesosTask, records: &mut Records) {
    let framework = settings.rules().labels(&task.framework);
    if framework.is_empty() && !settings.keeps(Quirk::RawNames) {
        return;
    }
    let suffix = format!("-{}-{}", hash(&task.id), tail(&task.agent));
    for name in names(settings, task) {
        let own = match settings.keeps(Quirk::LongLabels) {
            true => format!("{name}{suffix}.{framework}"),
            false => format!("{}{suffix}.{framework}", shortened(&name, suffix.len())),
        };
        Named { settings, task, framework: &framework, name: &name, own: &own }.put(records);
    }
    if task.host_addresses.is_empty() {
        records.0.sort_by(|one, other| one.owner.cmp(&other.owner));
        records.0.dedup_by(|next, kept| next.owner == kept.owner);
        records.0.iter_mut().for_each(|record| record.data = Data::Nothing);
    }
}

/// The names that a task has records under: the discovery name as it is, and as a label; or else its own.
fn names(settings: &MesosDns, task: &MesosTask) -> Vec<String> {
    let rules = settings.rules();
    let keeps_raw = settings.keeps(Quirk::RawNames);
    if task.discovery_name.is_empty() {
        return [rules.label(&task.name)]
            .into_iter()
            .filter(|name| keeps_raw || !name.is_empty())
            .collect();
    }
    let raw = match keeps_raw {
        true => Some(task.discovery_name.to_string()),
        false => host_name(&task.discovery_name),
    };
    let label =
        Some(rules.label(&task.discovery_name)).filter(|label| keeps_raw || !label.is_empty());
    let mut names: Vec<String> = raw.into_iter().chain(label).collect();
    names.dedup();
    names
}

/// The text in lower case, if it is a host name (RFC 1123 §2.1).
fn host_name(text: &str) -> Option<String> {
    let is_label = |label: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
        (1..=MAX_LABEL).contains(&label.len())
            && label.bytes().all(is_allowed)
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    text.split('.').all(is_label).then(|| text.to_ascii_lowercase())
}

/// A task's name, shortened so that its last label has room for a suffix of this length.
fn shortened(name: &str, suffix: usize) -> &str {
    let begin = name.rfind('.').map_or(0, |dot| dot + 1);
    let longest = begin + MAX_LABEL.saturating_sub(suffix);
    match name.get(..longest) {
        Some(short) if short.len() < name.len() => short.trim_end_matches('-'),
        _ => name,
    }
}

/// The beginning of an SRV name: `_` before the name, whose first label is shortened to have room for it.
fn underscored(settings: &MesosDns, name: &str) -> String {
    let (label, rest) = name.split_at(name.find('.').unwrap_or(name.len()));
    let label = match label.get(..MAX_LABEL - 1) {
        Some(short) if short.len() < label.len() && !settings.keeps(Quirk::LongLabels) => {
            short.trim_end_matches('-')
        }
        _ => label,
    };
    format!("_{label}{rest}")
}

/// A task under one of its names.
struct Named<'t> {
    settings: &'t MesosDns,
    task: &'t MesosTask,
    framework: &'t str,
    name: &'t str,
    /// The name that no other task has.
    own: &'t str,
}

impl Named<'_> {
    fn put(&self, records: &mut Records) {
        let Named { settings, task, framework, name, own } = self;
        let addresses = self.addresses();
        let on_agent = format!("{own}.slave");
        let target = Target { name: own, addresses: &addresses };
        let agent = Target { name: &on_agent, addresses: &task.host_addresses };
        let service = underscored(settings, name);
        records.addresses(&format!("{name}.{framework}"), &addresses, true);
        records.addresses(own, &addresses, false);
        records.addresses(&format!("{name}.{framework}.slave"), &task.host_addresses, true);
        records.addresses(&on_agent, &task.host_addresses, false);
        for port in &task.host_ports {
            for protocol in ["tcp", "udp"] {
                let owner = format!("{service}._{protocol}.{framework}");
                if task.discovery_name.is_empty() {
                    records.service(owner.clone(), *port, &agent, true);
                }
                records.service(format!("{owner}.slave"), *port, &agent, true);
            }
        }
        if task.discovery_name.is_empty() {
            return;
        }
        for port in task.ports.iter().filter(|port| !self.is_nowhere(port)) {
            let is_agents = port.scope == PortScope::Host && !settings.keeps(Quirk::Scopes);
            let target = if is_agents && !self.is_all_on_agent() { &agent } else { &target };
            self.port(port, target, records);
        }
    }

    /// The records of a port that the task announces.
    fn port(&self, port: &TaskPort, target: &Target<'_>, records: &mut Records) {
        let Named { settings, framework, name, .. } = self;
        let rules = settings.rules();
        let given = [settings.rules().label(&port.protocol)];
        let both = ["tcp", "udp"].map(str::to_owned);
        let protocols = if port.protocol.is_empty() { &both[..] } else { &given };
        let service = underscored(settings, name);
        let port_name = rules.label(&port.name);
        for protocol in protocols {
            let protocol = underscored(settings, protocol);
            let owner = format!("{service}.{protocol}.{framework}");
            if !port_name.is_empty() {
                let port_name = underscored(settings, &port_name);
                records.service(format!("{port_name}.{owner}"), port.number, target, true);
            }
            records.service(owner, port.number, target, true);
        }
    }

    /// Whether all announced ports are the agent's, so that the task is reached at the agent's address.
    fn is_all_on_agent(&self) -> bool {
        let ports = &self.task.ports;
        !ports.is_empty() && ports.iter().all(|port| port.scope == PortScope::Host)
    }

    /// Whether a port of the container waits for the task's own address. The same number on the agent is another
    /// program's port.
    fn is_nowhere(&self, port: &TaskPort) -> bool {
        let is_own = port.scope == PortScope::Container && !self.settings.keeps(Quirk::Scopes);
        is_own && self.task.addresses.is_empty()
    }

    /// The addresses that the task is reached at.
    fn addresses(&self) -> Vec<IpAddr> {
        let Named { settings, task, .. } = self;
        if self.is_all_on_agent() && !settings.keeps(Quirk::Scopes) {
            return task.host_addresses.clone();
        }
        let from = |source: &IpSource| match source {
            IpSource::Host => task.host_addresses.clone(),
            IpSource::Status(status) => {
                let from = task.addresses.iter().filter(|address| address.from == *status);
                from.map(|address| address.ip).collect()
            }
        };
        let mut sources = settings.ip_sources.iter().map(from);
        sources.find(|addresses| !addresses.is_empty()).unwrap_or_default()
    }
}

fn of_framework(settings: &MesosDns, framework: &MesosFramework, records: &mut Records) {
    let name = settings.rules().labels(&framework.name);
    if name.is_empty() && !settings.keeps(Quirk::RawNames) {
        return;
    }
    let is_shared = !framework.is_active && !settings.keeps(Quirk::Frameworks);
    records.addresses(&name, &framework.addresses, is_shared);
    if framework.port > 0 {
        let target = Target { name: &name, addresses: &framework.addresses };
        records.service(format!("_framework._tcp.{name}"), framework.port, &target, is_shared);
    }
}

fn of_agent(agent: &MesosAgent, records: &mut Records) {
    records.addresses("slave", &agent.addresses, false);
    let target = Target { name: "slave", addresses: &agent.addresses };
    records.service("_slave._tcp".to_owned(), agent.port, &target, false);
}

fn of_master(master: &MesosMaster, records: &mut Records) {
    records.addresses("master", &master.addresses, false);
    records.addresses(&format!("master{}", master.position), &master.addresses, false);
    if master.is_leader {
        records.addresses("leader", &master.addresses, false);
        let target = Target { name: "leader", addresses: &master.addresses };
        for protocol in ["tcp", "udp"] {
            records.service(format!("_leader._{protocol}"), master.port, &target, false);
        }
    }
}
