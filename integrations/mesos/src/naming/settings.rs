//! The settings of the Mesos-DNS names.

use dns::Soa;
use model::{AddressSource, LabelRules};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// The settings of a zone with Mesos-DNS names. Servers send them to their agents as JSON, so never rename a field.
///
/// Source: Mesos-DNS, "Mesos-DNS configuration parameters".
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MesosDns {
    /// The zone; default `mesos`.
    pub domain: String,
    /// The TTL of all records in seconds; default 60. A longer TTL delays changes.
    pub ttl: u32,
    /// Where a task's address is taken from. The first source that has any address decides. Default: the
    /// container's network, the label of Mesos's containerizer, the agent.
    pub ip_sources: Vec<IpSource>,
    /// Make labels as RFC 952 requires: at most 24 characters, the first one a letter; default false.
    pub enforce_rfc952: bool,
    /// The weight in SRV records; default 1.
    pub srv_weight: u16,
    /// The name server in the SOA and NS records; default `ns1.mesos`. A name in the zone has the addresses of
    /// `listeners`.
    pub soa_mname: String,
    /// The mailbox in the SOA record, with `@` or a dot; default `root.ns1.mesos`.
    pub soa_rname: String,
    /// The SOA record's refresh time in seconds; default 60.
    pub soa_refresh: u32,
    /// The SOA record's retry time in seconds; default 600.
    pub soa_retry: u32,
    /// The SOA record's expiry time in seconds; default 86400.
    pub soa_expire: u32,
    /// The addresses that clients reach this server at; none by default.
    #[serde(skip)]
    pub listeners: Vec<IpAddr>,
    /// Set RA in responses; default true.
    pub recurse_on: bool,
    /// Set TC if records did not fit, so that clients retry over TCP; default true.
    pub set_truncate_bit: bool,
    /// The largest response over UDP for clients that send EDNS; default 1232, between 512 and 4096.
    pub udp_size: u16,
    /// Behaviour of Mesos-DNS that we otherwise change; none by default.
    pub compat: Compat,
}

impl Default for MesosDns {
    fn default() -> MesosDns {
        MesosDns {
            domain: "mesos".to_owned(),
            ttl: 60,
            ip_sources: vec![IpSource::NETWORK, IpSource::MESOS, IpSource::Host],
            enforce_rfc952: false,
            srv_weight: 1,
            soa_mname: "ns1.mesos".to_owned(),
            soa_rname: "root.ns1.mesos".to_owned(),
            soa_refresh: 60,
            soa_retry: 600,
            soa_expire: 86400,
            listeners: Vec::new(),
            recurse_on: true,
            set_truncate_bit: true,
            udp_size: 1232,
            compat: Compat::default(),
        }
    }
}

impl MesosDns {
    /// The rules for labels.
    pub(super) fn rules(&self) -> LabelRules {
        if self.enforce_rfc952 { LabelRules::Rfc952 } else { LabelRules::Rfc1123 }
    }

    /// Whether a quirk is kept.
    pub(super) fn keeps(&self, quirk: Quirk) -> bool {
        self.compat.keeps(quirk)
    }

    /// The numbers of the SOA record. Negative responses have the TTL of all records, as in Mesos-DNS.
    pub(super) fn soa(&self) -> Soa {
        let MesosDns { soa_refresh: refresh, soa_retry: retry, soa_expire: expire, .. } = *self;
        Soa { refresh, retry, expire, min_ttl: self.ttl }
    }
}

/// Where a task's address can be taken from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub enum IpSource {
    /// The agent.
    Host,
    /// The task's status.
    Status(AddressSource),
}

impl IpSource {
    const NETWORK: IpSource = IpSource::Status(AddressSource::NetworkInfo);
    const MESOS: IpSource = IpSource::Status(AddressSource::MesosLabel);

    /// The source with this name in Mesos-DNS's configuration: `host`, `netinfo`, `docker` or `mesos`.
    pub fn parse(name: &str) -> Option<IpSource> {
        match name {
            "host" => Some(IpSource::Host),
            "netinfo" => Some(IpSource::NETWORK),
            "docker" => Some(IpSource::Status(AddressSource::DockerLabel)),
            "mesos" => Some(IpSource::MESOS),
            _ => None,
        }
    }

    /// The name in Mesos-DNS's configuration.
    pub fn name(self) -> &'static str {
        match self {
            IpSource::Host => "host",
            IpSource::Status(AddressSource::NetworkInfo) => "netinfo",
            IpSource::Status(AddressSource::DockerLabel) => "docker",
            IpSource::Status(AddressSource::MesosLabel) => "mesos",
        }
    }
}

impl From<IpSource> for String {
    fn from(source: IpSource) -> String {
        source.name().to_owned()
    }
}

impl TryFrom<String> for IpSource {
    type Error = &'static str;

    fn try_from(name: String) -> Result<IpSource, &'static str> {
        IpSource::parse(&name).ok_or("unknown source of addresses")
    }
}

/// Behaviour of Mesos-DNS that differs from our defaults, by its number in the manual.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Quirk {
    /// Queries for missing SRV records get an empty response with NOERROR and without SOA. Names that only have
    /// names below them do not exist.
    Misses = 4,
    /// SOA and NS records exist at every name, and are in the authority section. So are they for ANY.
    Authority = 5,
    /// EDNS is ignored, so that responses over UDP have at most 512 bytes.
    Edns = 6,
    /// Discovery names that are not valid host names have records, too.
    RawNames = 7,
    /// Labels that are an asterisk are ignored. We do so, too.
    Asterisks = 8,
    /// Unhealthy tasks are served like healthy ones.
    Health = 9,
    /// The network scope of ports is ignored.
    Scopes = 10,
    /// Ports that a task was given by its agent are served for TCP and UDP. We do so, too.
    Protocols = 11,
    /// HTTP responses for unknown names have the status 200.
    HttpMisses = 12,
    /// Labels with the task's hash may be longer than 63 bytes, and then have no records.
    LongLabels = 13,
    /// Masters found in ZooKeeper get other numbers when another one leads. Accepted without effect: nobody can
    /// rely on such numbers, and configured masters keep theirs in Mesos-DNS, too.
    Masters = 17,
    /// Inactive frameworks are served like active ones of the same name.
    Frameworks = 18,
}

impl Quirk {
    /// All of them. No client can depend on the numbers that are missing here.
    pub const ALL: [Quirk; 12] = [
        Quirk::Misses,
        Quirk::Authority,
        Quirk::Edns,
        Quirk::RawNames,
        Quirk::Asterisks,
        Quirk::Health,
        Quirk::Scopes,
        Quirk::Protocols,
        Quirk::HttpMisses,
        Quirk::LongLabels,
        Quirk::Masters,
        Quirk::Frameworks,
    ];
}

/// The name of a quirk is not known.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is neither `all` nor one of Q4 to Q13, Q17 and Q18")]
pub struct UnknownQuirk(pub String);

/// The quirks that are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Compat(u32);

impl Compat {
    /// The set of these quirks: `Q4`, or `all`.
    pub fn parse<'q>(names: impl IntoIterator<Item = &'q str>) -> Result<Compat, UnknownQuirk> {
        let mut kept = Compat::default();
        for name in names {
            let is_all = name.eq_ignore_ascii_case("all");
            let is_meant =
                |quirk: &Quirk| is_all || name.eq_ignore_ascii_case(&format!("Q{}", *quirk as u8));
            let before = kept;
            Quirk::ALL.into_iter().filter(is_meant).for_each(|quirk| kept.0 |= 1 << quirk as u32);
            if kept == before && !Quirk::ALL.iter().any(is_meant) {
                return Err(UnknownQuirk(name.to_owned()));
            }
        }
        Ok(kept)
    }

    /// Whether a quirk is kept.
    pub fn keeps(self, quirk: Quirk) -> bool {
        self.0 >> quirk as u32 & 1 == 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quirks_are_selected_by_number_or_all_together() {
        let kept = |names: &[&str]| {
            let compat = Compat::parse(names.iter().copied())?;
            let kept = Quirk::ALL.into_iter().filter(|quirk| compat.keeps(*quirk));
            Ok(kept.map(|quirk| quirk as u8).collect::<Vec<_>>())
        };
        assert_eq!(kept(&[]), Ok(vec![]));
        assert_eq!(kept(&["q18", "Q4", "Q4"]), Ok(vec![4, 18]));
        assert_eq!(kept(&["all"]), Ok(vec![4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 17, 18]));
        for unknown in ["Q1", "Q14", "4", "", "Q44"] {
            assert_eq!(kept(&["all", unknown]), Err(UnknownQuirk(unknown.to_owned())));
        }
    }

    #[test]
    fn ip_sources_have_the_names_of_mesos_dns() {
        for name in ["host", "netinfo", "docker", "mesos"] {
            assert_eq!(IpSource::parse(name).map(IpSource::name), Some(name));
        }
        assert_eq!(IpSource::parse("Host"), None);
    }
}
