//! Invitations, and the record of each machine that has redeemed one. Neither contains a secret (decision 0068).

use super::{Key, Kind, SecretDigest};
use crate::{Text, Timestamp};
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

/// What a machine uses one of its tokens for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TokenPurpose {
    /// The commands of the user who has redeemed the invitation.
    User,
    /// The agent's own requests.
    Agent,
    /// Answering DNS queries.
    Dns,
    /// The services in the agent's configuration.
    Services,
    /// The sink of a load balancer.
    LoadBalancer,
}

/// A token that was created for a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IssuedToken {
    /// What it is for.
    pub purpose: TokenPurpose,
    /// Its accessor ID.
    pub accessor: Uuid,
}

/// Records that a machine has redeemed an invitation. It makes retries free, and ties a node's tokens to its name.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Admission {
    /// The node's name, or the host name of an operator's machine.
    pub name: Text,
    /// The digest of a secret that only this machine has.
    pub digest: SecretDigest,
    /// The invitation that it has redeemed.
    pub invitation: InvitationId,
    /// What it was granted.
    pub grant: Grant,
    /// Whether that invitation had unlimited uses, as for an autoscaling group.
    pub is_ephemeral: bool,
    /// When it redeemed the invitation.
    pub created: Timestamp,
    /// The ID of the member that had the name at that time.
    pub predecessor: Option<Uuid>,
    /// Its tokens.
    pub tokens: Vec<IssuedToken>,
    /// The policy that was created for its user.
    pub policy: Option<Uuid>,
    /// Since when the node has been missing from the catalog.
    pub absent_since: Option<Timestamp>,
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
        }
    }

    /// Whether the machine becomes a node of the inviting datacenter.
    pub fn is_member(self) -> bool {
        matches!(self, InvitedRole::Agent | InvitedRole::Server)
    }

    /// Its number in stored rows and in the text of invitations, which never changes.
    pub fn number(self) -> u8 {
        match self {
            InvitedRole::Agent => 1,
            InvitedRole::Server => 2,
            InvitedRole::Operator => 3,
            InvitedRole::Datacenter => 4,
        }
    }

    /// The role with this number; `None` for a role of a newer version.
    pub fn from_number(number: u32) -> Option<InvitedRole> {
        let all = [
            InvitedRole::Agent,
            InvitedRole::Server,
            InvitedRole::Operator,
            InvitedRole::Datacenter,
        ];
        all.into_iter().find(|role| u32::from(role.number()) == number)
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

impl Admission {
    /// The key of a node's admission. Like all keys, it ignores case.
    pub fn key_of_node(name: &str) -> Key {
        Kind::Admission.key(format_args!("node/{name}"))
    }

    /// Its key. The machines of operators need no unique names, so their secrets tell them apart.
    pub fn key(&self) -> Key {
        match self.grant.role {
            InvitedRole::Agent | InvitedRole::Server => Admission::key_of_node(&self.name),
            InvitedRole::Operator => {
                Kind::Admission.key(format_args!("operator/{:016x}", self.digest.0[0] >> 64))
            }
            InvitedRole::Datacenter => {
                Kind::Admission.key(format_args!("datacenter/{}", self.grant.datacenter))
            }
        }
    }

    /// The tokens and the policy that are removed with it. An operator's token stays until somebody deletes it.
    pub fn owned_objects(&self) -> Vec<Key> {
        if self.grant.role == InvitedRole::Operator {
            return Vec::new();
        }

        let tokens = self.tokens.iter().map(|token| Kind::Token.key(token.accessor));
        tokens.chain(self.policy.map(|id| Kind::Policy.key(id))).collect()
    }
}
