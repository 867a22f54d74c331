//! The masters that contend for leadership, as nodes in ZooKeeper: pure.
//!
//! Each master has a numbered node, and the one with the lowest number leads. A node `json.info_0000000007` contains
//! JSON, one of a master before Mesos 0.24, `info_0000000007`, a protobuf message.
//!
//! Source: Apache Mesos, `src/master/detector/zookeeper.cpp`, `MasterInfo` in `include/mesos/mesos.proto`.

use super::super::loose::{self, Loose, Number, Word, key, object, value};
use super::super::members::HostPort;
use model::Text;
use prost::Message;
use std::net::Ipv4Addr;

/// The nodes of masters among these children, the leading one first.
pub fn contenders(children: Vec<String>) -> Vec<String> {
    let numbered = |name: String| {
        let number = name.strip_prefix("json.").unwrap_or(&name).strip_prefix("info_")?;
        Some((number.parse::<u64>().ok()?, name))
    };
    let mut contenders: Vec<(u64, String)> = children.into_iter().filter_map(numbered).collect();
    contenders.sort_unstable();
    contenders.into_iter().map(|(_, name)| name).collect()
}

/// Where a master is reached, as its node says.
pub fn master(name: &str, data: &[u8]) -> Option<HostPort> {
    if !name.starts_with("json.") {
        return MasterInfo::decode(data).ok()?.at();
    }
    let text = String::from_utf8_lossy(data);
    let info: JsonInfo<'_> = loose::parse(&text).ok()?;
    let address = info.address.as_deref().filter(|address| !address.ip.0.is_empty());
    let host = address.map(|address| Text::new(&address.ip.0));
    let port = address.and_then(|address| address.port.port());
    let at = host.zip(port).map(|(host, port)| HostPort { host, port });
    at.or_else(|| HostPort::of_pid(&info.pid.0))
}

/// The host name of a master, as its node says.
pub fn host_name(name: &str, data: &[u8]) -> Option<Text> {
    let found = if name.starts_with("json.") {
        let text = String::from_utf8_lossy(data);
        let info: JsonInfo<'_> = loose::parse(&text).ok()?;
        let in_address = info.address.map(|address| address.hostname);
        Text::new(&in_address.filter(|name| !name.0.is_empty()).unwrap_or(info.hostname).0)
    } else {
        MasterInfo::decode(data).ok()?.hostname.into()
    };
    Some(found).filter(|name| {
        !name.is_empty()
            && name.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_.".contains(&it))
    })
}

object! {
    /// A master in JSON.
    JsonInfo {
        pid: Word<'de> = "pid",
        hostname: Word<'de> = "hostname",
        address: Option<Box<JsonAddress<'de>>> = "address",
    }
}

object! {
    /// Its address.
    JsonAddress {
        ip: Word<'de> = "ip",
        hostname: Word<'de> = "hostname",
        port: Number = "port",
    }
}

/// A master in protobuf; the address has its bytes in network order, as they are in memory.
#[derive(Clone, PartialEq, Message)]
struct MasterInfo {
    #[prost(uint32, tag = "2")]
    ip: u32,
    #[prost(uint32, tag = "3")]
    port: u32,
    #[prost(string, tag = "4")]
    pid: String,
    #[prost(string, tag = "5")]
    hostname: String,
}

impl MasterInfo {
    fn at(&self) -> Option<HostPort> {
        if let Some(at) = HostPort::of_pid(&self.pid) {
            return Some(at);
        }
        let ip = Ipv4Addr::from(self.ip.to_le_bytes());
        let port = u16::try_from(self.port).ok().filter(|port| *port > 0)?;
        (!ip.is_unspecified()).then(|| HostPort { host: Text::from(ip.to_string()), port })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_master_with_the_lowest_number_leads() {
        let children = [
            "json.info_0000000012",
            "log_replicas",
            "info_0000000011",
            "json.info_9",
            "json.info_",
            "info_x",
        ];
        let found = contenders(children.map(str::to_owned).into());
        assert_eq!(found, ["json.info_9", "info_0000000011", "json.info_0000000012"]);
    }

    #[test]
    fn a_master_is_known_by_its_address() {
        let old = |ip, port, pid: &str| {
            MasterInfo { ip, port, pid: pid.to_owned(), ..MasterInfo::default() }.encode_to_vec()
        };
        let little = u32::from_le_bytes([10, 0, 0, 1]);
        for (name, data, expected) in [
            (
                "json.info_1",
                br#"{"address":{"hostname":"m1","ip":"10.0.0.1","port":5050},"ip":16777226}"#
                    .to_vec(),
                Some(("10.0.0.1", 5050)),
            ),
            (
                "json.info_1",
                br#"{"pid":"master@[fd00::1]:5050"}"#.to_vec(),
                Some(("fd00::1", 5050)),
            ),
            ("json.info_1", b"{".to_vec(), None),
            ("info_1", old(little, 5050, "master@10.0.0.2:5051"), Some(("10.0.0.2", 5051))),
            ("info_1", old(little, 5050, ""), Some(("10.0.0.1", 5050))),
            ("info_1", old(0, 5050, ""), None),
            ("info_1", vec![0xff], None),
        ] {
            let expected = expected.map(|(host, port)| HostPort { host: host.into(), port });
            assert_eq!(master(name, &data), expected, "{name} {data:?}");
        }
    }
}
