//! `/v1/rutter/why`: why the instances behind a name are served or withheld.

use crate::Trace;
use crate::words::words;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Why the instances behind a name are served or withheld.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
#[cfg_attr(test, schemars(bound = "Instance: Default + Serialize + schemars::JsonSchema"))]
pub struct Explanation<Instance = ExplainedInstance> {
    /// Whether ACLs may hide services or nodes from your token.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub may_hide: bool,
    /// What the name was taken for.
    pub kind: NameKind,
    /// The name that is explained.
    pub name: String,
    /// The tag of the query, or empty.
    pub tag: String,
    /// The node of the query, or empty.
    pub node: String,
    /// The index of the state that is explained.
    pub index: u64,
    /// The node that responded, if it is in this datacenter and you may read it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub agent: String,
    /// Why there are no instances.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub absence: Option<Absence>,
    /// The most similar name, if this name does not exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nearest: Option<String>,
    /// The nodes that have the service, if the requested node does not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub elsewhere: Option<Elsewhere>,
    /// For a node: who registered it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub registered: Option<Trace>,
    /// For a node: the agent, source or API that maintains it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub owner: String,
    /// For a node: its address.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub address: String,
    /// For a node: its own checks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<ExplainedCheck>,
    /// The permissions that the token of a protocol lacks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub denied: Vec<Denied>,
    /// The permissions that the token of a sink for HAProxy or virtual IPs lacks at this agent.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub denied_to_proxies: Vec<DeniedToProxy>,
    /// What is wrong with the names and addresses that sources have given.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The clients to which this agent pushes the service, for example by xDS.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub clients: Vec<Subscriber>,
    /// The number of clients that were left out.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub more_clients: usize,
    /// The response of each protocol as a whole.
    #[serde(rename = "Doors")]
    pub protocols: Vec<Protocol>,
    /// The instances in the catalog. If there are too many, withheld instances take precedence.
    pub instances: Vec<Instance>,
    /// The number of instances that were left out.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub more_instances: usize,
    /// For a node: the number of services that were left out.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub more_services: usize,
    /// Instances that this agent has, but the catalog does not.
    pub unsynced: Vec<ExplainedInstance>,
    /// The number of unsynced instances that were left out.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub more_unsynced: usize,
    /// Instances that were removed.
    pub gone: Vec<Gone>,
    /// Whether the service asks proxies for a port. If a proxy denies it, the cluster's findings say so.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub claims_port: bool,
    /// How the latest programs of `rutter run` have ended, newest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub endings: Vec<Ending>,
    /// For a service that states how many healthy instances it needs: that number, and how many it has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub minimum: Option<Minimum>,
}

words! {
    /// What a name refers to. `name` stands for any other name in a DNS zone.
    pub enum NameKind {
        Service = "service",
        Node = "node",
        Name = "name",
    }
}

words! {
    /// How clients find an instance. `catalog` is the verdict on an instance that only its agent has.
    pub enum ProtocolName {
        Dns = "dns",
        Http = "http",
        Catalog = "catalog",
    }
}

/// Why a name has no instances.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Absence {
    /// A fixed word for programs.
    pub name: String,
    /// A description for people.
    pub text: String,
}

/// The nodes that have a service.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Elsewhere {
    /// The first of the nodes.
    pub nodes: Vec<String>,
    /// The number of all these nodes.
    pub count: usize,
}

/// A permission that the token of a protocol lacks.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Denied {
    /// The protocol that uses the token.
    pub protocol: ProtocolName,
    /// `service:read` or `node:read`.
    pub right: String,
    /// The deciding rule, if you may read ACLs.
    pub reason: String,
}

/// A permission that the token of a proxy lacks.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct DeniedToProxy {
    /// The sink as `KIND/NAME`.
    pub sink: String,
    /// `service:read` or `node:read`.
    pub right: String,
    /// The deciding rule, if you may read ACLs.
    pub reason: String,
}

/// A client to which an agent pushes changes.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Subscriber {
    /// The protocol that pushes, such as `xds`.
    pub protocol: String,
    /// The ID that the client has given itself.
    #[serde(rename = "ID")]
    pub id: String,
    /// The address from which it has connected.
    pub address: String,
    /// The name to which it has subscribed.
    pub name: String,
    /// The index that it has acknowledged.
    pub version: Option<u64>,
    /// Whether it has acknowledged the latest change.
    pub current: bool,
    /// The index that it has rejected.
    pub rejected_version: Option<u64>,
    /// Its reason for the rejection.
    pub error: Option<String>,
    /// Why the client is refused or gets nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// A description for people.
    pub text: String,
}

/// The response of a protocol as a whole.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Protocol {
    /// The protocol that responds.
    #[serde(rename = "Door")]
    pub protocol: ProtocolName,
    /// The query that is explained; empty if the protocol cannot carry the name.
    pub asked: String,
    /// The number of instances that the response is made from.
    pub served: usize,
    /// The number of all instances.
    pub instances: usize,
    /// The DNS response code.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub code: String,
    /// The number of records in the DNS answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub records: Option<usize>,
    /// Why the response is empty or incomplete.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// How DNS prefers the agent's availability zone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub preference: Option<ZonePreference>,
}

/// How a DNS response prefers an availability zone.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct ZonePreference {
    /// The preferred zone.
    pub availability_zone: String,
    /// The number of usable instances in that zone.
    pub near: u32,
    /// The number of withheld instances in that zone.
    pub near_withheld: u32,
    /// The number of usable instances in other zones.
    pub far: u32,
    /// How many near instances are enough.
    pub min_instances: u32,
    /// Whether instances of other zones are served too.
    pub spills_over: bool,
    /// A description for people.
    pub text: String,
}

/// An instance with the verdict of each protocol.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct ExplainedInstance {
    /// The ID of the instance, which is unique on its node.
    #[serde(rename = "ID")]
    pub id: String,
    /// The node on which it runs.
    pub node: String,
    /// The name of its service.
    pub service: String,
    /// Its own address, or else the address of its node.
    pub address: String,
    /// Its default port.
    pub port: i64,
    /// Its named ports.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<ExplainedPort>,
    /// The tags with which it is registered.
    pub tags: Vec<String>,
    /// The zone in which it runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub availability_zone: Option<String>,
    /// Whether it is in the zone that DNS prefers, if DNS prefers one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub near: Option<bool>,
    /// The agent, source or API that maintains it.
    pub owner: String,
    /// Who registered it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub registered: Option<Trace>,
    /// Who changed it last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changed: Option<Trace>,
    /// Present while the loss guard retains an instance that its source no longer lists.
    #[serde(rename = "Held", skip_serializing_if = "Option::is_none")]
    pub retained: Option<Retention>,
    /// Its own checks and the checks of its node.
    pub checks: Vec<ExplainedCheck>,
    /// The number of checks that were left out.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub more_checks: usize,
    /// Whether each protocol serves it.
    pub verdicts: Vec<Verdict>,
    /// What the proxies of this agent's sinks do with it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub edges: Vec<Edge>,
    /// What other protocols and sinks do with it. Absent if it is healthy and running.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<PolicyDecision>,
}

/// What a protocol or sink does with an instance, if it publishes that instance.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct PolicyDecision {
    /// The protocol or the kind of sink, such as `mesos_dns` or `haproxy`.
    pub name: String,
    /// Its name for people, with the name of this agent's sink if that sink's settings apply.
    pub title: String,
    /// `serve`, `last_resort`, `drain` or `omit`.
    pub treatment: String,
    /// The reason that decides, such as `node_maintenance`. Absent if the instance is served.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The treatment and its reason for people.
    pub text: String,
}

/// A named port of an instance.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct ExplainedPort {
    /// The name, such as `http`.
    pub name: String,
    /// The port number.
    pub port: i64,
}

/// How long the loss guard retains an instance.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Retention {
    /// A description for people.
    pub text: String,
    /// When the source stopped listing the instance.
    #[cfg_attr(test, schemars(extend("format" = "date-time")))]
    pub since: String,
    /// When the instance is removed at the latest.
    #[cfg_attr(test, schemars(extend("format" = "date-time")))]
    pub until: String,
}

/// A check in an explanation.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct ExplainedCheck {
    /// The ID of the check, which is unique on its node.
    #[serde(rename = "CheckID")]
    pub id: String,
    /// Whether it applies to the whole node.
    pub of_node: bool,
    /// What it means, such as `drain`, `maintenance` or `node_maintenance`. Absent for an ordinary health check.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub role: String,
    /// Its status, such as `passing`.
    pub status: String,
    /// The beginning of its output.
    pub output: String,
    /// The index of its last change.
    pub since: u64,
    /// The agent, source or API that maintains it.
    pub owner: String,
}

/// Whether a protocol serves an instance.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Verdict {
    /// The protocol that decides.
    #[serde(rename = "Door")]
    pub protocol: ProtocolName,
    /// Whether clients get the instance.
    pub served: bool,
    /// Why the instance is withheld, in the order of evaluation.
    pub causes: Vec<Cause>,
    /// The number of causes that were left out.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub more_causes: usize,
}

/// A reason why an instance is withheld.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Cause {
    /// A fixed word for programs.
    pub name: String,
    /// A description for people.
    pub text: String,
    /// What you can do about it.
    pub remedy: String,
    /// The remedy as requests to this API, if requests can achieve it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub requests: Vec<RemedyRequest>,
    /// The output of the check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub output: Option<String>,
}

impl Cause {
    /// A cause without a check's output, which no request can remove.
    pub fn plain(name: &str, text: impl Into<String>, remedy: impl Into<String>) -> Cause {
        Cause {
            name: name.to_owned(),
            text: text.into(),
            remedy: remedy.into(),
            ..Cause::default()
        }
    }
}

/// A request that gets a withheld instance served again. You can send it unchanged.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct RemedyRequest {
    /// The HTTP method.
    pub method: String,
    /// The path with its query.
    pub path: String,
    /// The JSON body, if the request needs one.
    #[serde(skip_serializing_if = "Value::is_null")]
    pub body: Value,
    /// The node whose agent must get the request. Without it, any agent will do.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub node: String,
}

/// What a proxy does with an instance.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Edge {
    /// The sink as `KIND/NAME`.
    pub sink: String,
    /// The instance's name in the proxy, or empty.
    pub server: String,
    /// Whether the instance gets new connections.
    pub served: bool,
    /// The proxy's word for its state, such as `DOWN`.
    pub state: String,
    /// The proxy's last check of the instance, or empty.
    pub last_check: String,
    /// What the sink reports about the instance's app, if you may read the agent.
    #[serde(rename = "Complaints")]
    pub diagnostics: Vec<String>,
}

/// An instance that was removed.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Gone {
    /// The ID of the instance, which is unique on its node.
    #[serde(rename = "ID")]
    pub id: String,
    /// The node on which it ran.
    pub node: String,
    /// The agent, source or API that maintained it.
    pub owner: String,
    /// Who removed it.
    pub removed: Trace,
}

/// How a program of `rutter run` has ended.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Ending {
    /// The ID of its instance, which may have been registered again since.
    #[serde(rename = "ID")]
    pub id: String,
    /// The node of that instance.
    pub node: String,
    /// The cause, for example `exited with status 7` or `was killed by SIGSEGV`.
    pub text: String,
    /// False for a planned stop, and for a program that has finished successfully.
    pub is_crash: bool,
    /// When the cluster recorded it.
    pub recorded: Trace,
}

/// How many healthy instances a service needs.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Minimum {
    /// The stated number.
    pub needed: u64,
    /// The number of instances that pass or warn, among those that you may read.
    pub healthy: u64,
}
