//! `/v1/rutter/invitations`: what lets new machines join a secured cluster.

use crate::words::words;
use serde::{Deserialize, Serialize};

/// The group of an invited load balancer, unless its invitation names another one.
pub const INVITED_GROUP: &str = "external";

words! {
    /// What a machine becomes by redeeming an invitation.
    pub enum InvitationRole {
        Agent = "agent",
        Server = "server",
        Operator = "operator",
        Datacenter = "datacenter",
        User = "user",
    }
}

words! {
    /// Whether an invitation can be redeemed.
    pub enum InvitationStatus {
        Valid = "valid",
        Revoked = "revoked",
        UsedUp = "used-up",
        Expired = "expired",
    }
}

/// The terms of a new invitation.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
pub struct InvitationRequest {
    /// What the machines become. The default is `agent`.
    pub role: InvitationRole,
    /// For the role `datacenter`: the name of the datacenter that the machine founds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub datacenter: Option<String>,
    /// The services that the machines may register.
    pub services: Vec<String>,
    /// The names of further policies for the machines.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<String>,
    /// For the roles `user` and `operator`: how long a machine's token is valid, such as `8h`. The default is
    /// `unlimited`.
    #[serde(rename = "AccessTTL", skip_serializing_if = "Option::is_none")]
    pub access_ttl: Option<String>,
    /// Whether the machines get a token for a load balancer.
    pub load_balancer: bool,
    /// With `LoadBalancer`: the group that the machines serve, and whose private keys they get. The default is
    /// `external`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// Has no effect. Only a server of version 0.3 needs it to give load balancers their group and safe settings.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub hardened: bool,
    /// Whether the machines open all service ports on loopback, and serve the named virtual IPs.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub proxy: bool,
    /// How many machines may redeem it. The default is 1.
    pub max_uses: Option<u32>,
    /// Whether any number of machines may redeem it.
    pub unlimited_uses: bool,
    /// Its lifetime, such as `30m`, or `unlimited`. The default is `1h`.
    #[serde(rename = "TTL")]
    pub ttl: Option<String>,
    /// Where new machines reach the servers' port, as `host` or `host:port`. The default is the servers' addresses.
    pub addresses: Vec<String>,
    /// What it is for.
    pub description: String,
}

/// An invitation without its secret.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Invitation {
    /// Its public ID.
    #[serde(rename = "ID")]
    pub id: String,
    /// Whether it can be redeemed.
    pub status: InvitationStatus,
    /// What the machines become.
    pub role: InvitationRole,
    /// The datacenter that the machine founds; absent for the other roles.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub datacenter: Option<String>,
    /// The services that the machines may register.
    pub services: Vec<String>,
    /// The names of the further policies that the machines get; absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<String>,
    /// How long a machine's token is valid; absent if it has no limit.
    #[serde(rename = "AccessTTL", skip_serializing_if = "Option::is_none")]
    pub access_ttl: Option<String>,
    /// Whether the machines get a token for a load balancer.
    pub load_balancer: bool,
    /// The groups of load balancers whose private keys the machines get; absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    /// How many machines have redeemed it.
    pub uses: u32,
    /// How many machines may redeem it; `null` for any number.
    pub max_uses: Option<u32>,
    /// When it was created.
    #[cfg_attr(test, schemars(extend("format" = "date-time")))]
    pub created: String,
    /// When it expires; absent if it never does.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("format" = "date-time")))]
    pub expires: Option<String>,
    /// The last machine that redeemed it; empty if none has.
    pub last_used_by: String,
    /// What it is for.
    pub description: String,
}

/// An invitation that was just created.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "PascalCase")]
pub struct CreatedInvitation {
    /// The argument for `rutter join`. It contains the secret, and cannot be read again.
    pub text: String,
    /// Whether the machines get a local proxy. Only the text records that, so the list does not show it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub proxy: bool,
    /// Its terms.
    #[serde(flatten)]
    pub invitation: Invitation,
}
