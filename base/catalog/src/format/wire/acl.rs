//! The messages of access control. Since format 11.

use prost::{Message, Oneof};

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Change {
    /// 1 creates, 2 updates, 3 removes, 4 bootstraps, 5 is the change in `invitation`, and 6 updates if unchanged.
    #[prost(uint32, tag = "1")]
    pub verb: u32,
    #[prost(message, optional, tag = "2")]
    pub object: Option<Object>,
    #[prost(string, optional, tag = "3")]
    pub secret: Option<String>,
    #[prost(string, tag = "4")]
    pub key: String,
    /// The index of the last bootstrap, or of the object's last change.
    #[prost(uint64, tag = "5")]
    pub unchanged: u64,
    #[prost(oneof = "InvitationChange", tags = "6, 7, 8, 9, 10")]
    pub invitation: Option<InvitationChange>,
}

/// Any object. Fields that its kind does not have are empty.
#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Object {
    #[prost(bytes = "vec", tag = "1")]
    pub id: Vec<u8>,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(string, tag = "3")]
    pub description: String,
    #[prost(message, optional, tag = "4")]
    pub links: Option<Links>,
    #[prost(oneof = "Kind", tags = "5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16")]
    pub kind: Option<Kind>,
    /// The node IDs of an exclusion. Since format 19.
    #[prost(bytes = "vec", repeated, tag = "17")]
    pub barred: Vec<Vec<u8>>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(in crate::format) enum Kind {
    #[prost(message, tag = "5")]
    Token(Token),
    #[prost(message, tag = "6")]
    Policy(Policy),
    #[prost(message, tag = "7")]
    Role(()),
    #[prost(message, tag = "8")]
    AuthMethod(AuthMethod),
    #[prost(message, tag = "9")]
    BindingRule(BindingRule),
    #[prost(message, tag = "10")]
    Bootstrapped(()),
    /// The name is that of the datacenter.
    #[prost(message, tag = "11")]
    Enabled(Enabled),
    /// This and the following kinds exist since format 15.
    #[prost(message, tag = "12")]
    AgentRules(AgentRules),
    /// The digest; the name is that of the node.
    #[prost(bytes, tag = "13")]
    Enrolment(Vec<u8>),
    /// When it was lifted, or 0; the name is that of the node.
    #[prost(uint64, tag = "14")]
    Exclusion(u64),
    /// This and the following kind exist since format 17.
    #[prost(message, boxed, tag = "15")]
    Invitation(Box<Invitation>),
    #[prost(message, boxed, tag = "16")]
    Admission(Box<Admission>),
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct AgentRules {
    // The number 1 has said that agents are trusted. It is skipped: a write of this row never depends on its old value, so a
    // server of 0.3 computes the same indexes.
    #[prost(bool, tag = "2")]
    pub need_tokens: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Token {
    #[prost(bytes = "vec", tag = "1")]
    pub digest: Vec<u8>,
    #[prost(bool, tag = "2")]
    pub is_local: bool,
    #[prost(string, tag = "3")]
    pub auth_method: String,
    #[prost(uint64, tag = "4")]
    pub created: u64,
    #[prost(uint64, optional, tag = "5")]
    pub expires: Option<u64>,
    /// Since format 17.
    #[prost(string, tag = "6")]
    pub home: String,
    #[prost(bytes = "vec", optional, tag = "7")]
    pub creator: Option<Vec<u8>>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Policy {
    #[prost(string, tag = "1")]
    pub rules: String,
    #[prost(string, repeated, tag = "2")]
    pub datacenters: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct AuthMethod {
    #[prost(string, tag = "1")]
    pub kind: String,
    #[prost(string, tag = "2")]
    pub display_name: String,
    #[prost(int64, tag = "3")]
    pub max_token_ttl_ns: i64,
    #[prost(string, tag = "4")]
    pub token_locality: String,
    #[prost(string, tag = "5")]
    pub config: String,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct BindingRule {
    #[prost(string, tag = "1")]
    pub auth_method: String,
    #[prost(string, tag = "2")]
    pub selector: String,
    #[prost(string, tag = "3")]
    pub bind_type: String,
    #[prost(string, tag = "4")]
    pub bind_name: String,
    #[prost(string, optional, tag = "5")]
    pub bind_variable: Option<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Enabled {
    #[prost(bool, tag = "1")]
    pub default_allows: bool,
    #[prost(bool, tag = "2")]
    pub checks_key_lists: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Links {
    #[prost(bytes = "vec", repeated, tag = "1")]
    pub policies: Vec<Vec<u8>>,
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub roles: Vec<Vec<u8>>,
    #[prost(message, repeated, tag = "3")]
    pub services: Vec<Identity>,
    #[prost(message, repeated, tag = "4")]
    pub nodes: Vec<Identity>,
    #[prost(message, repeated, tag = "5")]
    pub templated: Vec<Identity>,
}

/// An identity, or with a template a templated policy.
#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Identity {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, repeated, tag = "2")]
    pub datacenters: Vec<String>,
    #[prost(string, tag = "3")]
    pub template: String,
}

/// Since format 17, like all the following messages.
#[derive(Clone, PartialEq, Oneof)]
pub(in crate::format) enum InvitationChange {
    #[prost(message, boxed, tag = "6")]
    Redeem(Box<Redemption>),
    #[prost(uint64, tag = "7")]
    Revoke(u64),
    #[prost(message, tag = "8")]
    SetAbsent(Cleanup),
    #[prost(message, tag = "9")]
    Forget(Cleanup),
    /// Since format 19.
    #[prost(message, boxed, tag = "10")]
    Amend(Box<Amendment>),
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Amendment {
    #[prost(message, optional, tag = "1")]
    pub admission: Option<Admission>,
    #[prost(message, repeated, tag = "2")]
    pub objects: Vec<NewObject>,
    #[prost(uint64, tag = "3")]
    pub checked_at: u64,
    #[prost(string, repeated, tag = "4")]
    pub removals: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Redemption {
    #[prost(message, optional, tag = "1")]
    pub admission: Option<Admission>,
    #[prost(message, repeated, tag = "2")]
    pub objects: Vec<NewObject>,
    #[prost(uint64, tag = "3")]
    pub checked_at: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct NewObject {
    #[prost(message, optional, tag = "1")]
    pub object: Option<Object>,
    #[prost(string, optional, tag = "2")]
    pub secret: Option<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Cleanup {
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(uint64, tag = "2")]
    pub unchanged: u64,
    #[prost(uint64, optional, tag = "3")]
    pub absent_since: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Grant {
    #[prost(uint32, tag = "1")]
    pub role: u32,
    #[prost(string, repeated, tag = "2")]
    pub services: Vec<String>,
    #[prost(bool, tag = "3")]
    pub is_load_balancer: bool,
    #[prost(string, tag = "4")]
    pub datacenter: String,
    /// This and the following field exist since format 19.
    #[prost(bytes = "vec", repeated, tag = "5")]
    pub policies: Vec<Vec<u8>>,
    #[prost(int64, optional, tag = "6")]
    pub access_ttl_ns: Option<i64>,
    /// Since format 21.
    #[prost(string, repeated, tag = "7")]
    pub groups: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Invitation {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(bytes = "vec", tag = "2")]
    pub digest: Vec<u8>,
    #[prost(string, tag = "3")]
    pub description: String,
    #[prost(message, optional, tag = "4")]
    pub grant: Option<Grant>,
    #[prost(uint64, tag = "5")]
    pub created: u64,
    #[prost(uint64, optional, tag = "6")]
    pub expires: Option<u64>,
    #[prost(uint64, optional, tag = "7")]
    pub revoked: Option<u64>,
    #[prost(uint32, optional, tag = "8")]
    pub max_uses: Option<u32>,
    #[prost(uint32, tag = "9")]
    pub uses: u32,
    #[prost(uint64, optional, tag = "10")]
    pub last_used: Option<u64>,
    #[prost(string, tag = "11")]
    pub last_used_by: String,
    #[prost(string, repeated, tag = "12")]
    pub lineage: Vec<String>,
    #[prost(bytes = "vec", optional, tag = "13")]
    pub creator: Option<Vec<u8>>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Admission {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(bytes = "vec", tag = "2")]
    pub digest: Vec<u8>,
    #[prost(uint64, tag = "3")]
    pub invitation: u64,
    #[prost(message, optional, tag = "4")]
    pub grant: Option<Grant>,
    #[prost(bool, tag = "5")]
    pub is_ephemeral: bool,
    #[prost(uint64, tag = "6")]
    pub created: u64,
    #[prost(bytes = "vec", optional, tag = "7")]
    pub predecessor: Option<Vec<u8>>,
    #[prost(message, repeated, tag = "8")]
    pub tokens: Vec<IssuedToken>,
    #[prost(bytes = "vec", optional, tag = "9")]
    pub policy: Option<Vec<u8>>,
    #[prost(uint64, optional, tag = "10")]
    pub absent_since: Option<u64>,
    /// This and the following fields exist since format 19.
    #[prost(message, repeated, tag = "11")]
    pub revocations: Vec<Revocation>,
    #[prost(message, optional, tag = "12")]
    pub end: Option<AccessEnd>,
    #[prost(message, optional, tag = "13")]
    pub contact: Option<Contact>,
}

/// It has either a service or a policy.
#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Revocation {
    #[prost(string, tag = "1")]
    pub service: String,
    #[prost(bytes = "vec", optional, tag = "2")]
    pub policy: Option<Vec<u8>>,
    #[prost(uint64, tag = "3")]
    pub time: u64,
    /// Since format 21.
    #[prost(string, optional, tag = "4")]
    pub group: Option<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct AccessEnd {
    /// 1 is removed, 2 retired, and 3 absent.
    #[prost(uint32, tag = "1")]
    pub cause: u32,
    #[prost(uint64, tag = "2")]
    pub time: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Contact {
    #[prost(uint64, tag = "1")]
    pub time: u64,
    #[prost(string, tag = "2")]
    pub version: String,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct IssuedToken {
    #[prost(uint32, tag = "1")]
    pub purpose: u32,
    #[prost(bytes = "vec", tag = "2")]
    pub accessor: Vec<u8>,
}
