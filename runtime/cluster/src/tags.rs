//! What nodes publish about themselves through gossip.
//!
//! Consul's tags come from the configuration. This crate adds:
//!
//! | tag | value |
//! |---|---|
//! | `rutter_version` | the version of rutter; `build` has the version of Consul's API |
//! | `rutter_backup` | the node's last backup: seconds since 1970, a colon, and `scheduled` or `manual` |
//! | `rutter_proxy` | the node runs a proxy: `ports` if one opens service ports, otherwise 1 |
//! | `rutter_routes` | its proxies know routes: `hosts` if one is a load balancer, otherwise 1 |
//! | `rutter_zones` | of a server: a digest of the description of its DNS zones |
//! | `rutter_log` | the server's ID in the log, in hexadecimal digits |
//! | `rutter_cluster` | the cluster's ID; only with entries in the log |
//! | `rutter_former` | the cluster's ID before a recovery, on the server that was recovered |
//! | `rutter_format` | the newest format of log entries that it reads |
//! | `rutter_removed` | an operator has removed the server, which may not join again with its data |
//! | `rutter_vouched` | of a client agent: the index of its recorded failure after which it has corrected its rows, or 0 |
//! | `rutter_disk` | of a client agent: why it cannot write its data directory |
//! | `rutter_clock` | of a client agent: `wrong` while its wall clock differs from the time of the servers |
//!
//! Tags with the prefix `rutter_` are not shown to clients.

use gossip::{Member, Tags};
use model::Index;
use rutter_core::{CompletedBackup, Finding, FindingKind, MemberStatus, Standing};
use std::net::SocketAddr;
use std::str::FromStr;

/// Tags with this prefix are for other servers only.
pub(crate) const PRIVATE: &str = "rutter_";

/// The tag with a node's version of rutter, which is among the tags that the node starts with.
pub const VERSION_TAG: &str = gossip::VERSION_TAG;

/// The tag by which client agents notice that the DNS zones of a server have changed.
pub(crate) const ZONES_TAG: &str = "rutter_zones";

const BACKUP_TAG: &str = "rutter_backup";

/// The roles of a server and of a client agent.
const SERVER: &str = "consul";
const CLIENT: &str = "node";

/// A server as it publishes itself.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct ServerTags {
    /// The node's ID, as text.
    pub node_id: String,
    /// The port for other servers.
    pub port: u16,
    /// The version that it reports to clients.
    pub version: String,
    /// Whether it was started to create a cluster of itself.
    pub bootstrap: bool,
    /// The number of servers for which it waits; `None` without an expectation.
    pub expect: Option<u32>,
    /// Its ID in the log.
    pub log: u64,
    /// The ID of its cluster, once it has entries of it.
    pub cluster: Option<u128>,
    /// The ID of the cluster that it was recovered from.
    pub former: Option<u128>,
    /// The newest format of entries that it reads.
    pub format: u32,
    /// Whether an operator has removed it from its cluster.
    pub is_removed: bool,
}

impl ServerTags {
    /// The tags of a member; `None` if it is not one of our servers.
    pub fn of(member: &Member) -> Option<ServerTags> {
        let tags = &member.tags;
        let text = |name: &str| tags.get(name).cloned().unwrap_or_default();
        let hexadecimal = |name: &str| u128::from_str_radix(tags.get(name)?, 16).ok();

        if tags.get("role").is_none_or(|role| role != SERVER) {
            return None;
        }

        // The tag is `VERSION:REVISION`.
        let build = text("build");
        let version = build.split_once(':').map_or(build.as_str(), |(version, _)| version);

        Some(ServerTags {
            node_id: text("id"),
            port: number(tags, "port")?,
            version: version.to_owned(),
            bootstrap: tags.contains_key("bootstrap"),
            expect: number(tags, "expect"),
            log: u64::try_from(hexadecimal("rutter_log")?).ok()?,
            cluster: hexadecimal("rutter_cluster"),
            former: hexadecimal("rutter_former"),
            format: number(tags, "rutter_format")?,
            is_removed: tags.contains_key("rutter_removed"),
        })
    }

    /// Replaces the `rutter_` tags in `tags` with these values, and leaves the version and Consul's tags as they are.
    pub fn add_to(&self, tags: &mut Tags) {
        tags.retain(|name, _| !name.starts_with(PRIVATE) || name == VERSION_TAG);

        let mut put = |name: &str, value: String| drop(tags.insert(name.to_owned(), value));
        put("rutter_log", format!("{:016x}", self.log));
        put("rutter_format", self.format.to_string());

        if let Some(id) = self.cluster {
            put("rutter_cluster", format!("{id:032x}"));
        }
        if let Some(id) = self.former {
            put("rutter_former", format!("{id:032x}"));
        }
        if self.is_removed {
            put("rutter_removed", "1".to_owned());
        }
    }
}

/// The most characters of the tag `rutter_disk`. All tags of a member must fit into one datagram.
const MAX_DISK_FAULT: usize = 60;

/// The configured tags of a client agent, plus `rutter_vouched` and, after a disk fault, `rutter_disk`.
pub(crate) fn with_standing(configured: &Tags, standing: &Standing) -> Tags {
    let mut tags = configured.clone();
    tags.insert("rutter_vouched".to_owned(), standing.vouched.unwrap_or_default().to_string());

    if let Some(fault) = &standing.disk_fault {
        tags.insert("rutter_disk".to_owned(), fault.chars().take(MAX_DISK_FAULT).collect());
    }

    tags
}

/// Adds that the wall clock of this client agent is wrong.
pub(crate) fn add_wrong_clock(tags: &mut Tags) {
    tags.insert("rutter_clock".to_owned(), "wrong".to_owned());
}

/// Whether a client agent has published that its wall clock is wrong.
pub(crate) fn has_wrong_clock(member: &Member) -> bool {
    member.tags.contains_key("rutter_clock")
}

/// The index at which the leader recorded a failure of this client agent, once the agent has corrected its rows after
/// that failure. Only then are its instances served again. `None` for a server.
pub(crate) fn vouched(member: &Member) -> Option<Index> {
    number(&member.tags, "rutter_vouched").map(Index)
}

/// Adds that a task of this client agent has failed. The tags have room for only one name.
pub(crate) fn add_failed_task(tags: &mut Tags, failed: &supervisor::TaskNames) {
    if let Some(task) = failed.first() {
        tags.insert("rutter_task".to_owned(), (*task).to_owned());
    }
}

/// The name of a task that has failed on a client agent.
pub(crate) fn failed_task(member: &Member) -> Option<&str> {
    member.tags.get("rutter_task").map(String::as_str)
}

/// Why a client agent cannot write its data directory.
pub(crate) fn disk_fault(member: &Member) -> Option<&str> {
    member.tags.get("rutter_disk").map(String::as_str)
}

/// The tags by which a node announces its last backup.
pub fn backup_tags(backup: CompletedBackup) -> Tags {
    let origin = if backup.is_scheduled { "scheduled" } else { "manual" };
    Tags::from([(BACKUP_TAG.to_owned(), format!("{}:{origin}", backup.time_s))])
}

fn last_backup(member: &Member) -> Option<CompletedBackup> {
    let (time, origin) = member.tags.get(BACKUP_TAG)?.split_once(':')?;
    Some(CompletedBackup { time_s: time.parse().ok()?, is_scheduled: origin == "scheduled" })
}

/// The tags of a client agent that is known only from the catalog of this server.
pub(crate) fn of_recalled_client(id: model::NodeId, server: &Member) -> Tags {
    let mut tags =
        Tags::from([("role".to_owned(), CLIENT.to_owned()), ("id".to_owned(), id.to_string())]);

    // `status` and `members` show these two tags of every member.
    for name in [VERSION_TAG, "build"] {
        tags.insert(name.to_owned(), "unknown".to_owned());
    }

    // All members have the same datacenter and protocol.
    for name in ["dc", "vsn"] {
        if let Some(value) = server.tags.get(name) {
            tags.insert(name.to_owned(), value.clone());
        }
    }

    tags
}

/// The name of a member's datacenter.
pub(crate) fn datacenter(member: &Member) -> &str {
    member.tags.get("dc").map_or("", String::as_str)
}

/// The tags that a server publishes in the WAN pool, given its tags in its own datacenter.
pub(crate) fn in_wan(tags: &Tags) -> Tags {
    tags.iter()
        .filter(|(name, _)| *name != "wan_join_port")
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect()
}

/// Whether a member is a client agent.
pub(crate) fn is_client(member: &Member) -> bool {
    member.tags.get("role").is_some_and(|role| role == CLIENT)
}

fn number<N: FromStr>(tags: &Tags, name: &str) -> Option<N> {
    tags.get(name)?.parse().ok()
}

/// The address of a member for other servers, as `ip:port`.
pub(crate) fn server_address(member: &Member, tags: &ServerTags) -> String {
    SocketAddr::new(member.address.ip(), tags.port).to_string()
}

/// The members that are servers, with their tags.
pub(crate) fn servers(members: &[Member]) -> impl Iterator<Item = (&Member, ServerTags)> + Clone {
    members.iter().filter_map(|member| Some((member, ServerTags::of(member)?)))
}

/// A member without the tags that only servers use.
pub(crate) fn shown(member: &Member) -> rutter_core::Member {
    let tags: Tags = member.tags.clone();
    rutter_core::Member {
        name: member.name.clone(),
        address: member.address.ip(),
        port: member.address.port(),
        version: member.tags.get(VERSION_TAG).cloned(),
        last_backup: last_backup(member),
        tags: tags.into_iter().filter(|(name, _)| !name.starts_with(PRIVATE)).collect(),
        status: match member.status {
            gossip::Status::Alive => MemberStatus::Alive,
            gossip::Status::Leaving => MemberStatus::Leaving,
            gossip::Status::Left => MemberStatus::Left,
            gossip::Status::Failed => MemberStatus::Failed,
        },
    }
}

/// Reports that gossip has rejected the tags of this node.
pub(crate) fn of_unpublished_tags(error: impl std::fmt::Display) -> Finding {
    FindingKind::Failing
        .finding(format!("it cannot publish its state by gossip: {error}"))
        .with_remedy("restart that node, and report the bug with its log")
}

#[cfg(test)]
mod tests {
    use super::*;
    use gossip::Status;

    fn member(tags: Tags) -> Member {
        let address = "127.0.0.1:8301".parse().unwrap();
        Member { name: "n1".into(), id: 1, address, tags, status: Status::Alive }
    }

    /// Consul's tags of a server.
    fn tags(more: &[(&str, &str)]) -> Tags {
        let usual = [("role", "consul"), ("id", "e1b7"), ("port", "8300"), ("build", "1.22.0:ab")];
        usual
            .iter()
            .chain(more)
            .map(|(name, value)| (name.to_string(), value.to_string()))
            .collect()
    }

    #[test]
    fn tags_are_read_as_they_were_written() {
        let waiting = ServerTags {
            node_id: "e1b7".into(),
            port: 8300,
            version: "1.22.0".into(),
            expect: Some(3),
            log: 0xfe,
            format: 2,
            ..ServerTags::default()
        };
        let in_cluster = ServerTags { cluster: Some(7), former: Some(6), ..waiting.clone() };
        let removed = ServerTags { is_removed: true, ..in_cluster.clone() };
        let mut tags = tags(&[("expect", "3")]);
        for server in [&waiting, &in_cluster, &removed, &waiting] {
            server.add_to(&mut tags);
            let member = member(tags.clone());
            assert_eq!(ServerTags::of(&member).as_ref(), Some(server));
            assert_eq!(server_address(&member, server), "127.0.0.1:8300");
        }
    }

    #[test]
    fn other_members_are_no_servers() {
        assert_eq!(ServerTags::of(&member(Tags::new())), None);
        assert_eq!(ServerTags::of(&member(tags(&[("role", "node")]))), None);
        assert_eq!(ServerTags::of(&member(tags(&[]))), None, "a server of another program");
    }
}
