//! The servers' record of one machine. It contains no secret, and outlives the machine's access (decision 0089).

use super::{Grant, InvitationId, InvitedRole, Key, Kind, Right, SecretDigest};
use crate::{Text, Timestamp};
use uuid::Uuid;

/// What a machine uses one of its tokens for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TokenPurpose {
    /// The commands of the user who has redeemed the invitation.
    User,
    /// The agent's own requests.
    Agent,
    /// Answering DNS queries.
    Dns,
    /// The services in the agent's configuration, and the programs behind them.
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

/// A right that an operator has taken from a machine. No invitation from before that time gives it back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Revocation {
    /// What was taken.
    pub right: Right,
    /// When it was taken.
    pub time: Timestamp,
}

/// Why a machine's access has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EndCause {
    /// An operator has removed the machine. No invitation from before that time admits it again.
    Removed,
    /// The machine has given its access up, with `rutter reset`.
    Retired,
    /// The node was missing from the catalog for too long.
    Absent,
}

/// The end of a machine's access.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AccessEnd {
    /// Why it has ended.
    pub cause: EndCause,
    /// When it has ended.
    pub time: Timestamp,
}

/// A command of a machine without an agent, of which gossip knows nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contact {
    /// When it reached a server.
    pub time: Timestamp,
    /// The version of rutter on that machine.
    pub version: Text,
}

/// The record of a machine. It makes retries of `join` free, and ties the machine's tokens to its name.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Admission {
    /// The node's name, or the host name of a machine without an agent.
    pub name: Text,
    /// The digest of a secret that only this machine has; zero for a first server, which has never shown one.
    pub digest: SecretDigest,
    /// The invitation that it has redeemed last; zero for a first server.
    pub invitation: InvitationId,
    /// What it was granted. Its tokens decide what it may do, because `acl token update` changes only them.
    pub grant: Grant,
    /// Whether that invitation had unlimited uses, as for an autoscaling group.
    pub is_ephemeral: bool,
    /// When it redeemed the invitation.
    pub created: Timestamp,
    /// The ID of the member that had the name at that time.
    pub predecessor: Option<Uuid>,
    /// Its tokens, some of which may have been deleted. Of several for one purpose, the first is the current one.
    pub tokens: Vec<IssuedToken>,
    /// The policy that was created for its user.
    pub policy: Option<Uuid>,
    /// Since when the node has been missing from the catalog, or a machine without an agent has had no token.
    pub absent_since: Option<Timestamp>,
    /// The rights that were taken from this machine or from its predecessors, the oldest first.
    pub revocations: Vec<Revocation>,
    /// Why the machine has no access any more; `None` while it is admitted.
    pub end: Option<AccessEnd>,
    /// The last recorded command of a machine without an agent.
    pub contact: Option<Contact>,
}

impl Admission {
    /// The key of a node's admission. Like all keys, it ignores case.
    pub fn key_of_node(name: &str) -> Key {
        Kind::Admission.key(format_args!("node/{name}"))
    }

    /// The beginning of the keys of all machines without an agent, whatever their role is.
    pub fn prefix_of_remote() -> Key {
        Kind::Admission.key("operator/")
    }

    /// Its key.
    pub fn key(&self) -> Key {
        match self.grant.role {
            InvitedRole::Agent | InvitedRole::Server => Admission::key_of_node(&self.name),
            InvitedRole::Operator | InvitedRole::User => {
                Key(format!("{}{}", Admission::prefix_of_remote().0, self.remote_id()).into())
            }
            InvitedRole::Datacenter => {
                Kind::Admission.key(format_args!("datacenter/{}", self.grant.datacenter))
            }
        }
    }

    /// What tells machines without an agent apart. Their host names need not be unique.
    pub fn remote_id(&self) -> String {
        format!("{:016x}", self.digest.0[0] >> 64)
    }

    /// When an operator removed the machine; `None` if that has not happened.
    pub fn removed(&self) -> Option<Timestamp> {
        match self.end {
            Some(AccessEnd { cause: EndCause::Removed, time }) => Some(time),
            _ => None,
        }
    }

    /// The tokens and the policy that were created for the machine.
    pub fn issued_objects(&self) -> Vec<Key> {
        let tokens = self.tokens.iter().map(|token| Kind::Token.key(token.accessor));
        tokens.chain(self.policy.map(|id| Kind::Policy.key(id))).collect()
    }

    /// The objects that are removed with this record.
    ///
    /// Logs of format 17 remove an operator's record after a day, and their replay must leave its token.
    pub fn owned_objects(&self) -> Vec<Key> {
        if self.grant.role == InvitedRole::Operator {
            return Vec::new();
        }

        self.issued_objects()
    }
}
