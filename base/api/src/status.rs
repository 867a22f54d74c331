//! `/v1/rutter/status`: a summary of the datacenter, whose size does not grow with it.

use crate::HealthFinding;
use crate::words::words;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The most members, versions and services that a summary lists.
const MAX_LISTED: usize = 100;

/// A summary of the datacenter.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct ClusterStatus {
    /// The name of the datacenter.
    pub datacenter: String,
    /// The agent that responded, if the token may read its name.
    pub node: Option<String>,
    /// Null if the agent knows no leader.
    pub leader: Option<StatusLeader>,
    /// How many more servers can fail without an outage.
    pub failure_tolerance: Option<usize>,
    /// The members that the token may see.
    pub members: Option<MemberSummary>,
    /// What is secured at this agent.
    pub security: SecuritySummary,
    /// The newest backup that any member knows to have made.
    pub last_backup: Option<LastBackup>,
    /// The services that the token may read.
    pub services: Option<ServiceSummary>,
    /// What needs attention, the worst first.
    pub findings: Vec<HealthFinding>,
    /// The number of further findings that an operator has silenced.
    pub silenced: usize,
    /// The parts that are missing, incomplete or possibly stale. Do not take them for healthy.
    pub unseen: Vec<Unseen>,
    /// Absent if the agent serves no DNS, or if the token may not read the agent's name.
    #[serde(rename = "DNS", skip_serializing_if = "Option::is_none")]
    pub dns: Option<DnsSummary>,
}

impl ClusterStatus {
    /// Records that a part is missing, incomplete or possibly stale.
    pub fn add_unseen(&mut self, part: StatusPart, reason: UnseenReason, text: impl Into<String>) {
        self.unseen.push(Unseen { part, reason, text: text.into() });
    }

    /// Whether there is a finding, no leader, or a service that is down or below its minimum.
    pub fn needs_attention(&self) -> bool {
        let lacks_instances = self
            .services
            .as_ref()
            .is_some_and(|services| services.down + services.below_minimum > 0);
        !self.findings.is_empty() || self.leader.is_none() || lacks_instances
    }
}

/// What a resolver on the agent's machine needs in order to forward queries to the agent.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct DnsSummary {
    /// The IP address and port of DNS.
    pub address: String,
    /// Up to 250 zones that such a resolver sees, without reverse zones. The first is the agent's domain.
    pub zones: Vec<String>,
    /// The number of further zones.
    pub omitted_zones: usize,
}

/// The leader of the servers.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct StatusLeader {
    /// The name of its node, if the token may read it.
    pub name: Option<String>,
    /// The address at which other servers reach it.
    pub address: String,
}

/// The members of the datacenter.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct MemberSummary {
    /// The number of members that respond.
    pub alive: usize,
    /// The number of members that have stopped responding.
    pub failed: usize,
    /// The number of members that are leaving or have left gracefully. They are not in the lists.
    pub left: usize,
    /// The versions in use, the most common first.
    pub versions: Vec<VersionCount>,
    /// At most 100 members: servers, then failed members, then members with rare versions.
    pub listed: Vec<StatusMember>,
}

impl MemberSummary {
    /// Counts all these members, and lists the most notable of those that `may_list` accepts.
    pub fn of(mut members: Vec<StatusMember>, may_list: impl Fn(&StatusMember) -> bool) -> Self {
        let total = members.len();
        members.retain(|member| member.status != Liveness::Left);
        let left = total - members.len();
        let failed = members.iter().filter(|member| member.status == Liveness::Failed).count();
        let alive = members.len() - failed;

        let mut counts: BTreeMap<Option<String>, usize> = BTreeMap::new();
        for member in &members {
            *counts.entry(member.version.clone()).or_default() += 1;
        }

        members.retain(may_list);
        members.sort_by_cached_key(|member| {
            let is_client = member.role == MemberRole::Client;
            let is_alive = member.status == Liveness::Alive;
            (is_client, is_alive, counts[&member.version], member.name.clone())
        });
        members.truncate(MAX_LISTED);

        let versions = counts.into_iter().map(|(version, count)| VersionCount { version, count });
        let mut versions = Vec::from_iter(versions);
        versions.sort_by_key(|version| Reverse(version.count));
        versions.truncate(MAX_LISTED);

        MemberSummary { alive, failed, left, versions, listed: members }
    }
}

/// How many members run a version of rutter.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct VersionCount {
    /// The version; null for members of 0.1, which do not announce it.
    pub version: Option<String>,
    /// The number of members.
    pub count: usize,
}

/// A member of the datacenter.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct StatusMember {
    /// The name of its node.
    pub name: String,
    /// The IP address that it advertises.
    pub address: String,
    /// What it does in the cluster.
    pub role: MemberRole,
    /// Whether it responds.
    pub status: Liveness,
    /// Its version of rutter with the commit, such as `0.3.0+f3350a2f`; null for 0.1, which does not announce it.
    pub version: Option<String>,
}

words! {
    /// What a member does in the cluster.
    pub enum MemberRole {
        Leader = "leader",
        Server = "server",
        Client = "client",
    }
}

words! {
    /// Whether a member responds.
    pub enum Liveness {
        Alive = "alive",
        Failed = "failed",
        Left = "left",
    }
}

/// What is secured at the agent that responded. A field is null if it could not be seen.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct SecuritySummary {
    /// The default policy of the ACLs, or `disabled`.
    #[serde(rename = "ACLs")]
    pub acls: Option<AclMode>,
    /// Whether a request without a token may write keys, services, nodes or other data of any name.
    pub anonymous_writes: Option<bool>,
    /// Whether gossip needs a key.
    pub gossip_encrypted: Option<bool>,
    /// Whether connections between nodes use TLS. `verified` means that only a server's certificate admits a server.
    #[serde(rename = "NodeTLS")]
    pub node_tls: Option<NodeTls>,
    /// Whether the API uses TLS. `optional` means that plain HTTP is served too.
    #[serde(rename = "HTTPS")]
    pub https: Option<HttpsMode>,
}

words! {
    /// The default policy of the ACLs.
    pub enum AclMode {
        Disabled = "disabled",
        Allow = "allow",
        Deny = "deny",
    }
}

words! {
    /// The TLS between nodes.
    pub enum NodeTls {
        Off = "off",
        Unverified = "unverified",
        Verified = "verified",
    }
}

words! {
    /// The TLS of the API.
    pub enum HttpsMode {
        Off = "off",
        Optional = "optional",
        Required = "required",
    }
}

/// A backup that was completed.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct LastBackup {
    /// When it was made, in RFC 3339.
    pub time: String,
    /// How long ago that was.
    pub age_seconds: u64,
    /// The node that saved or delivered it, if the token may read its name.
    pub node: Option<String>,
    /// Whether that node saved it by its schedule. Otherwise a client downloaded it.
    pub scheduled: bool,
}

/// The health of the services.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct ServiceSummary {
    /// The number of services.
    pub total: usize,
    /// The number of their instances.
    pub instances: u64,
    /// The number of services without a healthy instance.
    pub down: usize,
    /// The number of other services with an instance that is not passing, or with fewer healthy instances than they need.
    pub degraded: usize,
    /// The number of degraded services that have fewer healthy instances than they need.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub below_minimum: usize,
    /// At most 100 services: those that are down, then those below their minimum, then the other degraded services.
    pub worst: Vec<ServiceCounts>,
}

impl ServiceSummary {
    /// Counts these services, and lists the worst. Equally bad services keep their order.
    pub fn of(services: impl IntoIterator<Item = ServiceCounts>) -> Self {
        let mut summary = ServiceSummary::default();

        for service in services {
            summary.total += 1;
            summary.instances += service.passing + service.warning + service.critical;

            if service.is_down() {
                summary.down += 1;
                summary.worst.push(service);
            } else if service.is_below_minimum() {
                summary.degraded += 1;
                summary.below_minimum += 1;
                summary.worst.push(service);
            } else if service.warning + service.critical > 0 {
                summary.degraded += 1;
                summary.worst.push(service);
            }
        }

        summary.worst.sort_by_key(|service| {
            Reverse((service.is_down(), service.is_below_minimum(), service.critical))
        });
        summary.worst.truncate(MAX_LISTED);
        summary
    }
}

/// The instances of a service, by the worst status of their checks and of their node's checks.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct ServiceCounts {
    /// The name of the service.
    pub name: String,
    /// The number of passing instances.
    pub passing: u64,
    /// The number of instances with a warning.
    pub warning: u64,
    /// The number of critical instances, which includes drained instances and those in maintenance.
    pub critical: u64,
    /// The number of healthy instances that the service needs, if it states one.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub min_healthy: u64,
}

impl ServiceCounts {
    /// Whether fewer instances pass or warn than the service needs.
    pub fn is_below_minimum(&self) -> bool {
        self.passing + self.warning < self.min_healthy
    }

    /// Whether no instance is healthy.
    pub fn is_down(&self) -> bool {
        self.passing + self.warning == 0
    }
}

/// A part of the summary that is missing, incomplete or possibly stale.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Unseen {
    /// Which part it is.
    pub part: StatusPart,
    /// The cause, for programs.
    pub reason: UnseenReason,
    /// The cause, for people.
    pub text: String,
}

words! {
    /// A part of the summary.
    pub enum StatusPart {
        Members = "members",
        Security = "security",
        Backup = "backup",
        Services = "services",
        Findings = "findings",
    }
}

words! {
    /// Why a part could not be seen.
    pub enum UnseenReason {
        Permission = "permission",
        NoLeader = "no-leader",
        Unavailable = "unavailable",
    }
}
