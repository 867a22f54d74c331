//! The virtual IPs that an instance declares, by labels of its task or by its metadata.
//!
//! | where | key | value | port of the instance |
//! |---|---|---|---|
//! | labels of a task's port | begins with `VIP` or `vip` | `NAME:PORT`, `ADDRESS:PORT` | that port |
//! | labels of a task | `vip_portN` | `tcp://…`, `udp://…` | the N-th port of the agent that it was given |
//! | metadata of a service | `VIP`, `VIP_N` | either form | its default port |
//! | metadata of a service | `vip_portN` | either form | its N-th named port |
//!
//! The catalog assigns addresses to the names that are read here, so a change of these rules changes its format.
//!
//! Source: dcos-net, `dcos_l4lb_mesos`.

use crate::{Instance, LabelRules, Mesos, MesosTask, TaskPort, Text};
use std::fmt;
use std::net::IpAddr;

/// The zone of the names.
pub const ZONE: &str = "l4lb.thisdcos.directory";

/// The label in which a source records the agent's port that a container's port is mapped from.
pub const MAPPED_FROM: &str = "network-host-port";

/// What stands for the framework in the names of services that are no tasks.
const NO_FRAMEWORK: &str = "consul";

/// The longest name below [`ZONE`] that DNS can carry.
const MAX_NAME: usize = 253 - ZONE.len() - 1;

/// A transport protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Protocol {
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
}

/// What clients connect to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Host {
    /// A name below [`ZONE`], such as `redis.marathon`. The catalog assigns its address.
    Name(Text),
    /// An explicit address.
    Address(IpAddr),
}

/// A virtual IP.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    /// Its name or address.
    pub host: Host,
    /// Its port.
    pub port: u16,
    /// Its protocol.
    pub protocol: Protocol,
}

/// The port of an instance that a virtual IP leads to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Port<'i> {
    /// One that its task announces.
    Announced(&'i TaskPort),
    /// One of its task's agent, or of the instance if it is no task.
    Number(u16),
}

/// A label that declares a virtual IP.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Declaration<'i> {
    /// The label's key.
    pub label: &'i str,
    /// The label's value.
    pub value: &'i str,
    /// What it declares, or why it is ignored.
    pub read: Result<(Key, Port<'i>), LabelError>,
}

/// Why a label is ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LabelError {
    /// The value does not end in a port.
    #[error("it must end in a colon and a port from 1 to 65535, as in /redis:6379")]
    Port,
    /// Nothing is left of the name.
    #[error("its name has no letter or digit")]
    Nameless,
    /// DNS cannot carry the name.
    #[error("its name is longer than {MAX_NAME} characters with that of the framework")]
    TooLong,
    /// Clients cannot connect to the address.
    #[error("its address is unspecified, or one for broadcasts or multicasts")]
    Address,
    /// The protocol is missing or unknown.
    #[error("its protocol must be tcp or udp")]
    Protocol,
    /// The instance lacks the port.
    #[error("the instance has no such port")]
    NoSuchPort,
}

impl fmt::Display for Protocol {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(if *self == Protocol::Tcp { "tcp" } else { "udp" })
    }
}

impl Protocol {
    fn parse(text: &str) -> Result<Protocol, LabelError> {
        match text.trim().to_ascii_lowercase().as_str() {
            "tcp" => Ok(Protocol::Tcp),
            "udp" => Ok(Protocol::Udp),
            _ => Err(LabelError::Protocol),
        }
    }
}

/// Host and port, as clients write them.
impl fmt::Display for Key {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.host {
            Host::Name(name) => write!(out, "{name}.{ZONE}:{}", self.port),
            Host::Address(ip) => std::net::SocketAddr::new(*ip, self.port).fmt(out),
        }
    }
}

impl Key {
    /// Reads `HOST:PORT`, with `tcp://` or `udp://` before it or the protocol of the port.
    fn parse(value: &str, framework: &str, protocol: &str) -> Result<Key, LabelError> {
        let (protocol, value) = value.trim().split_once("://").unwrap_or((protocol, value.trim()));
        let (host, port) = value.rsplit_once(':').ok_or(LabelError::Port)?;
        let port = port.parse().ok().filter(|port| *port > 0).ok_or(LabelError::Port)?;
        Ok(Key { host: Host::parse(host, framework)?, port, protocol: Protocol::parse(protocol)? })
    }
}

impl Host {
    fn parse(text: &str, framework: &str) -> Result<Host, LabelError> {
        if let Ok(ip) = text.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>() {
            let ip = ip.to_canonical();
            let is_wrong = ip.is_unspecified() || ip.is_multicast() || ip == IpAddr::from([255; 4]);
            return if is_wrong { Err(LabelError::Address) } else { Ok(Host::Address(ip)) };
        }
        let own = labels(text);
        let framework = labels(framework);
        let name = if framework.is_empty() { own.clone() } else { format!("{own}.{framework}") };
        match name.len() {
            _ if own.is_empty() => Err(LabelError::Nameless),
            ..=MAX_NAME => Ok(Host::Name(name.into())),
            _ => Err(LabelError::TooLong),
        }
    }
}

/// A text as labels of DNS, which dots separate.
fn labels(text: &str) -> String {
    let labels = text.split('.').map(|label| LabelRules::Rfc1123.cut(label));
    labels.filter(|label| !label.is_empty()).collect::<Vec<_>>().join(".")
}

impl Instance {
    /// The labels that declare virtual IPs; without any, nothing is allocated.
    pub fn vips(&self) -> Vec<Declaration<'_>> {
        let task = match self.mesos.as_deref() {
            Some(Mesos::Task(task)) => Some(&**task),
            _ => None,
        };
        let mut found = Vec::new();
        for (label, value) in self.meta.iter().flatten() {
            if let Some(position) = position(label, task.is_some()) {
                let read = match task {
                    Some(task) => of_task(task, position.unwrap_or_default(), value),
                    None => of_service(self, position, value),
                };
                found.push(Declaration { label, value, read });
            }
        }
        let Some(task) = task else { return found };
        for port in &task.ports {
            for (label, value) in &port.labels {
                if is_port_label(label) {
                    let key = Key::parse(value, &task.framework, &port.protocol);
                    let read = key.map(|key| (key, Port::Announced(port)));
                    found.push(Declaration { label, value, read });
                }
            }
        }
        found
    }
}

/// Whether a label of a port declares a virtual IP.
pub fn is_port_label(key: &str) -> bool {
    key.starts_with("VIP") || key.starts_with("vip")
}

/// Whether a key of the metadata of a service that is no task declares a virtual IP.
pub fn is_service_label(key: &str) -> bool {
    position(key, false).is_some()
}

/// If a key of the metadata declares a virtual IP: the position of its port, or none for the default port.
fn position(key: &str, is_task: bool) -> Option<Option<usize>> {
    let (start, rest) = key.split_at_checked(3)?;
    if !start.eq_ignore_ascii_case("vip") {
        return None;
    }
    match rest.split_at_checked(5) {
        Some((word, number)) if word.eq_ignore_ascii_case("_port") => number.parse().ok().map(Some),
        _ if is_task => None,
        _ if rest.is_empty() => Some(None),
        _ => rest.strip_prefix('_')?.parse::<u32>().ok().map(|_| None),
    }
}

fn of_task<'i>(task: &MesosTask, at: usize, value: &str) -> Result<(Key, Port<'i>), LabelError> {
    let key = Key::parse(value, &task.framework, "tcp")?;
    Ok((key, Port::Number(*task.host_ports.get(at).ok_or(LabelError::NoSuchPort)?)))
}

fn of_service<'i>(
    instance: &Instance,
    at: Option<usize>,
    value: &str,
) -> Result<(Key, Port<'i>), LabelError> {
    let key = Key::parse(value, NO_FRAMEWORK, "tcp")?;
    let number = match at {
        Some(at) if at > 0 || !instance.ports.is_empty() => {
            instance.ports.get(at).map_or(0, |port| port.number)
        }
        _ => instance.port,
    };
    let number = u16::try_from(number).ok().filter(|number| *number > 0);
    Ok((key, Port::Number(number.ok_or(LabelError::NoSuchPort)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(value: &str, framework: &str, expected: Result<&str, LabelError>) {
        let key = Key::parse(value, framework, "tcp").map(|key| format!("{} {key}", key.protocol));
        assert_eq!(key, expected.map(|text| text.replace('@', ZONE)), "{value}");
    }

    #[test]
    fn a_label_has_a_name_or_an_address_and_a_port() {
        check("/redis:6379", "marathon", Ok("tcp redis.marathon.@:6379"));
        check(" redis:6379\r\n", "marathon", Ok("tcp redis.marathon.@:6379"));
        check("/product/api:80", "marathon", Ok("tcp productapi.marathon.@:80"));
        check("/api.hello-world:80", "marathon", Ok("tcp api.hello-world.marathon.@:80"));
        check("broker:9092", "dev/kafka_Prod.eu-1", Ok("tcp broker.devkafka-prod.eu-1.@:9092"));
        check("UDP://11.5.0.7:53", "any", Ok("udp 11.5.0.7:53"));
        check("fd01:c::5:80", "any", Ok("tcp [fd01:c::5]:80"));
        check("[fd01:c::5]:80", "any", Ok("tcp [fd01:c::5]:80"));
        let a62 = "a".repeat(62);
        check(&format!("{a62}-bbb:1"), "m", Ok(&format!("tcp {a62}.m.@:1")));
        check(&format!("{a62}.{a62}.{a62}.{a62}:1"), "m", Err(LabelError::TooLong));
        for value in ["redis", "redis:", "redis:0", "redis:65536", "redis:http", ""] {
            check(value, "m", Err(LabelError::Port));
        }
        check("/:80", "m", Err(LabelError::Nameless));
        check("0.0.0.0:80", "m", Err(LabelError::Address));
        check("sctp://a:80", "m", Err(LabelError::Protocol));
    }

    #[test]
    fn only_some_keys_of_metadata_declare_a_vip() {
        for (key, of_service, of_task) in [
            ("vip", Some(None), None),
            ("VIP_12", Some(None), None),
            ("Vip_Port1", Some(Some(1)), Some(Some(1))),
            ("vip_port", None, None),
            ("vip_customer", None, None),
            ("viper", None, None),
            ("vé", None, None),
        ] {
            assert_eq!((position(key, false), position(key, true)), (of_service, of_task), "{key}");
        }
    }
}
