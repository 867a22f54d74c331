//! `/v1/rutter/nodes` and `/v1/rutter/admission`: the machines of a secured cluster, and what each may do.

use crate::InvitationRole;
use crate::words::words;
use serde::{Deserialize, Serialize};

words! {
    /// Where a machine stands.
    pub enum MachineStatus {
        Alive = "alive",
        Failed = "failed",
        Left = "left",
        Absent = "absent",
        Active = "active",
        Expired = "expired",
        Removed = "removed",
    }
}

/// A node, a laptop or a job.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Machine {
    /// The node's name, or the host name of a machine without an agent. Where several machines have one name, those
    /// without an agent are listed as `NAME@ID`.
    pub name: String,
    /// What it has joined as.
    pub role: InvitationRole,
    /// A node is `alive`, `failed`, `left`, or `absent` if gossip does not know it. A machine without an agent is
    /// `active`, or `expired` once its token has expired or was deleted. Either can be `removed`.
    pub status: MachineStatus,
    /// The services that it may register.
    pub services: Vec<String>,
    /// The names of the policies that it has besides those of its role.
    pub policies: Vec<String>,
    /// The groups of load balancers whose sites' private keys it gets.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    /// Whether it has a token for a load balancer.
    pub load_balancer: bool,
    /// Its version of rutter; empty if that is not known.
    pub version: String,
    /// When the servers last heard from it; absent if that is not known. For a machine without an agent, it may be up
    /// to an hour too early.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("format" = "date-time")))]
    pub last_contact: Option<String>,
    /// When its access ends; absent if it has no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("format" = "date-time")))]
    pub expires: Option<String>,
    /// The ID of the invitation that it has redeemed last; absent for a first server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub invitation: Option<String>,
    /// False for a node that was set up by hand. The servers do not know its tokens, and so list no grants.
    pub has_record: bool,
}

/// Services and policies.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
pub struct MachineRights {
    /// The names of services.
    pub services: Vec<String>,
    /// The names of policies.
    pub policies: Vec<String>,
    /// The groups of load balancers, whose sites' private keys the machine gets.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    /// Only in a revocation: the machine's role as a load balancer, with all its groups. A node may give up its own.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub load_balancer: bool,
}

/// The result of a grant, a revocation or a removal.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct MachineChange {
    /// The machine as it is now.
    pub machine: Machine,
    /// False if the machine was already as requested.
    pub changed: bool,
    /// The IDs of the instances that a revocation or a removal has deregistered.
    pub deregistered: Vec<String>,
    /// What the machine had or has created, and what only an operator can decide to end.
    pub left_behind: Vec<Leftover>,
    /// What an operator should know or do, in sentences.
    pub warnings: Vec<String>,
}

words! {
    /// What a machine can leave behind.
    pub enum LeftoverKind {
        Instance = "instance",
        SiteKey = "site-key",
        Token = "token",
        Invitation = "invitation",
        Laptop = "laptop",
    }
}

/// Something that outlasts a machine's access.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Leftover {
    /// What it is.
    pub kind: LeftoverKind,
    /// Its name or description.
    pub name: String,
    /// The command that ends it.
    pub command: String,
}

/// What a machine says about itself.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct AdmissionRequest {
    /// Its version of rutter.
    pub version: String,
    /// The name of its node; empty for a machine without an agent.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub node: String,
}

/// What a machine needs to keep itself current.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Admission {
    /// The name in its record; empty if the request's token belongs to no such machine.
    pub name: String,
    /// The datacenter of the server that responds.
    pub datacenter: String,
    /// Where the servers serve HTTPS, if they all use the port of the server that responds.
    #[serde(rename = "HTTPSAddresses")]
    pub https_addresses: Vec<String>,
    /// Only for a node's agent token: the secret of the token for the node's services, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub services_token: Option<String>,
    /// Only for a node's agent token: the accessor IDs of the tokens that the node's grants reach.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub grantees: Vec<String>,
}
