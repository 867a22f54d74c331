//! Invitations, and what they grant. They contain no secret (decision 0089).

use super::SecretDigest;
use crate::route::Group;
use crate::{Nanos, Text, Timestamp};
use std::fmt;
use uuid::Uuid;

/// The public ID of an invitation, which lists, logs and the history show.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct InvitationId(pub u64);

/// What a machine becomes by redeeming an invitation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum InvitedRole {
    /// A client agent.
    #[default]
    Agent,
    /// A server.
    Server,
    /// An operator's machine, which runs no agent.
    Operator,
    /// The first server of a further datacenter.
    Datacenter,
    /// A laptop or a CI job with narrow access, which runs no agent.
    User,
}

/// Something that an operator can grant to a machine, and revoke.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Right {
    /// The identity of the service with this name, in lower case.
    Service(Text),
    /// The policy with this ID.
    Policy(Uuid),
    /// The private keys of the sites that this group of load balancers serves. No token carries this right.
    Group(Group),
}

/// What an invitation grants.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Grant {
    /// The machine's role.
    pub role: InvitedRole,
    /// The services whose identities the machine gets.
    pub services: Vec<Text>,
    /// Whether the machine gets a token for a load balancer.
    pub is_load_balancer: bool,
    /// The name of the datacenter that the machine founds; empty for the other roles.
    pub datacenter: Text,
    /// The IDs of the policies that the machine gets.
    pub policies: Vec<Uuid>,
    /// For a machine without an agent: how long its token is valid; `None` for no limit.
    pub access_ttl: Option<Nanos>,
    /// The groups of load balancers whose keys the machine gets.
    pub groups: Vec<Group>,
}

/// An invitation as the servers store it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Invitation {
    /// Its public ID.
    pub id: InvitationId,
    /// The digest of its secret.
    pub digest: SecretDigest,
    /// What it is for, in its creator's words.
    pub description: Text,
    /// What it grants.
    pub grant: Grant,
    /// When it was created.
    pub created: Timestamp,
    /// When it expires, if ever.
    pub expires: Option<Timestamp>,
    /// When an operator revoked it.
    pub revoked: Option<Timestamp>,
    /// How many machines may redeem it; `None` for any number.
    pub max_uses: Option<u32>,
    /// How many machines have redeemed it.
    pub uses: u32,
    /// When it was last redeemed.
    pub last_used: Option<Timestamp>,
    /// The name of the last machine that redeemed it.
    pub last_used_by: Text,
    /// Certificates as PEM: the root whose hash the invitation holds, and then each later root, signed by its
    /// predecessor. The certificate authority forgets a former root within days, but an invitation may last for years.
    pub lineage: Vec<Text>,
    /// The accessor ID of the token that has created it.
    pub creator: Option<Uuid>,
}

/// Whether an invitation can be redeemed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InvitationState {
    /// It can be redeemed.
    Valid,
    /// An operator has revoked it.
    Revoked,
    /// All its uses are taken.
    UsedUp,
    /// Its lifetime is over.
    Expired,
}

impl fmt::Display for InvitationId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:016x}", self.0)
    }
}

impl InvitedRole {
    /// Its name in the API and in messages.
    pub fn as_str(self) -> &'static str {
        match self {
            InvitedRole::Agent => "agent",
            InvitedRole::Server => "server",
            InvitedRole::Operator => "operator",
            InvitedRole::Datacenter => "datacenter",
            InvitedRole::User => "user",
        }
    }

    /// Whether the machine becomes a node of the inviting datacenter.
    pub fn is_member(self) -> bool {
        matches!(self, InvitedRole::Agent | InvitedRole::Server)
    }

    /// Whether the machine runs no agent, and sends its commands to the servers.
    pub fn is_remote(self) -> bool {
        matches!(self, InvitedRole::Operator | InvitedRole::User)
    }

    /// Its number in stored rows and in the text of invitations, which never changes.
    pub fn number(self) -> u8 {
        match self {
            InvitedRole::Agent => 1,
            InvitedRole::Server => 2,
            InvitedRole::Operator => 3,
            InvitedRole::Datacenter => 4,
            InvitedRole::User => 5,
        }
    }

    /// The role with this number; `None` for a role of a newer version.
    pub fn from_number(number: u32) -> Option<InvitedRole> {
        let all = [
            InvitedRole::Agent,
            InvitedRole::Server,
            InvitedRole::Operator,
            InvitedRole::Datacenter,
            InvitedRole::User,
        ];
        all.into_iter().find(|role| u32::from(role.number()) == number)
    }
}

impl Right {
    /// Whether it is a link of the machine's tokens. Otherwise only the machine's record has it.
    pub fn is_link(&self) -> bool {
        !matches!(self, Right::Group(_))
    }
}

impl Grant {
    /// Its services, policies and groups.
    pub fn rights(&self) -> impl Iterator<Item = Right> {
        let services = self.services.iter().cloned().map(Right::Service);
        let policies = self.policies.iter().copied().map(Right::Policy);
        let groups = self.groups.iter().cloned().map(Right::Group);

        services.chain(policies).chain(groups)
    }

    /// Adds a right, unless it is listed already.
    pub fn add(&mut self, right: Right) {
        match right {
            Right::Service(name) if !self.services.contains(&name) => self.services.push(name),
            Right::Policy(id) if !self.policies.contains(&id) => self.policies.push(id),
            Right::Group(group) if !self.groups.contains(&group) => self.groups.push(group),
            Right::Service(_) | Right::Policy(_) | Right::Group(_) => {}
        }
        self.services.sort();
    }

    /// Removes a right, if it is listed.
    pub fn remove(&mut self, right: &Right) {
        match right {
            Right::Service(name) => self.services.retain(|listed| listed != name),
            Right::Policy(id) => self.policies.retain(|listed| listed != id),
            Right::Group(group) => self.groups.retain(|listed| listed != group),
        }
    }
}

impl Invitation {
    /// Whether it can be redeemed at this time.
    pub fn state(&self, now: Timestamp) -> InvitationState {
        if self.revoked.is_some() {
            InvitationState::Revoked
        } else if self.max_uses.is_some_and(|max| self.uses >= max) {
            InvitationState::UsedUp
        } else if self.expires.is_some_and(|end| end <= now) {
            InvitationState::Expired
        } else {
            InvitationState::Valid
        }
    }

    /// When it became invalid; `None` while it is valid.
    pub fn invalid_since(&self, now: Timestamp) -> Option<Timestamp> {
        match self.state(now) {
            InvitationState::Valid => None,
            InvitationState::Revoked => self.revoked,
            InvitationState::UsedUp => self.last_used,
            InvitationState::Expired => self.expires,
        }
    }
}
