//! The objects of access control: tokens, policies, roles, and what a login needs.

mod admission;
mod invitation;

use crate::{Nanos, Text, Timestamp};
use uuid::Uuid;

pub use admission::{
    AccessEnd, Admission, Contact, EndCause, IssuedToken, Revocation, TokenPurpose,
};
pub use invitation::{Grant, Invitation, InvitationId, InvitationState, InvitedRole, Right};

/// The accessor of the token that requests without one have.
pub const ANONYMOUS: Uuid = Uuid::from_u128(2);

/// The secret of that token.
pub const ANONYMOUS_SECRET: &str = "anonymous";

/// The built-in policy that allows everything.
pub const GLOBAL_MANAGEMENT: Uuid = Uuid::from_u128(1);

/// The built-in policy that allows all reads.
pub const GLOBAL_READ_ONLY: Uuid = Uuid::from_u128(2);

/// The SHA-256 of a token's secret, by which the token is found.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct SecretDigest(pub [u128; 2]);

/// A token's secret, which is never printed.
#[derive(Clone, PartialEq, Eq, Hash, Default)]
pub struct Secret(pub Text);

/// A token without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Token {
    /// Its public id, which logs and errors show.
    pub accessor: Uuid,
    /// The digest of its secret.
    pub digest: SecretDigest,
    /// What it is for.
    pub description: Text,
    /// Where its permissions come from.
    pub links: Links,
    /// Whether it is valid only in the datacenter that created it.
    pub is_local: bool,
    /// For the token of a machine that has joined a secondary datacenter: that datacenter, which owns the token in
    /// place of the primary. All other datacenters copy it from there. Empty for other tokens.
    pub home: Text,
    /// The auth method whose login created it; empty for other tokens.
    pub auth_method: Text,
    /// When it was created.
    pub created: Timestamp,
    /// When it stops being valid.
    pub expires: Option<Timestamp>,
    /// The accessor ID of the token that has created it through the API. Copies in other datacenters lack it.
    pub creator: Option<Uuid>,
}

impl Token {
    /// How the description of a token ends with which the command line registers for an operator (decision 0072).
    pub const STAND_IN: &str = "in place of an operator's token";

    /// The accessor ID of the operator's token, if this one stands in for it.
    pub fn stands_in_for(&self) -> Option<Uuid> {
        if self.description.ends_with(Token::STAND_IN) { self.creator } else { None }
    }
}

/// Where the permissions of a token or a role come from. A link to an object that was deleted has no effect.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Links {
    /// The ids of policies.
    pub policies: Vec<Uuid>,
    /// The ids of roles; a role has none.
    pub roles: Vec<Uuid>,
    /// The services that it acts as.
    pub services: Vec<Identity>,
    /// The nodes that it acts as, each in one datacenter.
    pub nodes: Vec<Identity>,
    /// Built-in policies with a variable.
    pub templated: Vec<Templated>,
}

/// A service or a node that a token acts as.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Identity {
    /// Its name.
    pub name: Text,
    /// Where this applies; everywhere if empty.
    pub datacenters: Vec<Text>,
}

/// A built-in policy with its variable.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Templated {
    /// The template, such as `builtin/service`.
    pub template: Text,
    /// The value of its variable; empty if it has none.
    pub name: Text,
    /// Where this applies; everywhere if empty.
    pub datacenters: Vec<Text>,
}

/// Rules with a name.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Policy {
    /// Its id.
    pub id: Uuid,
    /// Its name, which is unique without regard to case.
    pub name: Text,
    /// What it is for.
    pub description: Text,
    /// The rules as they were written, in HCL or JSON.
    pub rules: Text,
    /// Where it applies; everywhere if empty.
    pub datacenters: Vec<Text>,
}

/// Policies and identities with a name.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Role {
    /// Its id.
    pub id: Uuid,
    /// Its name, which is unique without regard to case.
    pub name: Text,
    /// What it is for.
    pub description: Text,
    /// Where its permissions come from.
    pub links: Links,
}

/// A way to get a token in exchange for the proof of another system.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AuthMethod {
    /// Its name, which is its id, without regard to case.
    pub name: Text,
    /// Its type, such as `jwt`.
    pub kind: Text,
    /// Its name for people.
    pub display_name: Text,
    /// What it is for.
    pub description: Text,
    /// How long its tokens are valid; 0 for no limit.
    pub max_token_ttl: Nanos,
    /// `local`, `global`, or empty for `local`.
    pub token_locality: Text,
    /// The settings of its type, as a JSON object.
    pub config: Text,
}

/// What a login gets if its proof matches a selector.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BindingRule {
    /// Its id.
    pub id: Uuid,
    /// What it is for.
    pub description: Text,
    /// The name of its auth method.
    pub auth_method: Text,
    /// A filter expression; an empty one matches all logins.
    pub selector: Text,
    /// `service`, `node`, `role`, `policy` or `templated-policy`.
    pub bind_type: Text,
    /// The name of what is linked, which may contain values of the proof.
    pub bind_name: Text,
    /// The variable of a templated policy, which may contain such values too.
    pub bind_variable: Option<Text>,
}

/// How rules are applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Settings {
    /// Whether a request without a matching rule is allowed. Managing ACLs never is.
    pub default_allows: bool,
    /// Whether listing keys needs the access `list`.
    pub checks_key_lists: bool,
}

/// The leader's settings.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Enabled {
    /// How rules are applied.
    pub settings: Settings,
    /// The datacenter, for policies that apply only in some.
    pub datacenter: Text,
}

/// What servers allow client agents beyond their tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct AgentRules {
    /// Whether an agent needs a token even for its own node.
    pub need_tokens: bool,
}

/// Which client agent gets the certificates for a node's name.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Enrolment {
    /// The node.
    pub node: Text,
    /// The digest of a secret that only this agent has.
    pub digest: SecretDigest,
}

/// A node that an operator has shut out.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Exclusion {
    /// The node.
    pub node: Text,
    /// When it was admitted again. Its certificates from before stay invalid.
    pub lifted: Option<Timestamp>,
    /// The node IDs of the removed machines that had this name, the oldest first. They stay out when it is used again.
    pub barred: Vec<Uuid>,
}

/// Any object of access control.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Object {
    /// A token.
    Token(Token),
    /// A policy.
    Policy(Policy),
    /// A role.
    Role(Role),
    /// An auth method.
    AuthMethod(AuthMethod),
    /// A binding rule.
    BindingRule(BindingRule),
    /// Records that the first management token was issued. The index of its row is needed to issue another.
    Bootstrapped,
    /// Records that the leader has ACLs enabled, so that all nodes enforce them.
    Enabled(Enabled),
    /// What an operator has set for client agents.
    AgentRules(AgentRules),
    /// The agent of a node.
    Enrolment(Enrolment),
    /// A node that is or was shut out.
    Exclusion(Exclusion),
    /// An invitation for new machines.
    Invitation(Box<Invitation>),
    /// The record of a machine.
    Admission(Box<Admission>),
}

/// The kinds of objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// [`Token`].
    Token,
    /// [`Policy`].
    Policy,
    /// [`Role`].
    Role,
    /// [`AuthMethod`].
    AuthMethod,
    /// [`BindingRule`].
    BindingRule,
    /// [`Object::Bootstrapped`].
    Bootstrapped,
    /// [`Enabled`].
    Enabled,
    /// [`AgentRules`].
    AgentRules,
    /// [`Enrolment`].
    Enrolment,
    /// [`Exclusion`].
    Exclusion,
    /// [`Invitation`].
    Invitation,
    /// [`Admission`].
    Admission,
}

/// The key of an object: its kind, a slash, and its id in lower case.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Key(pub Text);

impl SecretDigest {
    /// Its 32 bytes.
    pub fn to_vec(self) -> Vec<u8> {
        self.0.map(u128::to_be_bytes).concat()
    }

    /// The digest with these bytes.
    pub fn from_bytes(bytes: [u8; 32]) -> SecretDigest {
        let (halves, _) = bytes.as_chunks();
        SecretDigest([u128::from_be_bytes(halves[0]), u128::from_be_bytes(halves[1])])
    }
}

impl Kind {
    /// The kinds that are about nodes. They apply also without ACLs.
    pub const OF_NODES: [Kind; 5] =
        [Kind::AgentRules, Kind::Enrolment, Kind::Exclusion, Kind::Invitation, Kind::Admission];

    /// Its name, which is stored in keys.
    pub fn as_str(self) -> &'static str {
        match self {
            Kind::Token => "token",
            Kind::Policy => "policy",
            Kind::Role => "role",
            Kind::AuthMethod => "auth-method",
            Kind::BindingRule => "binding-rule",
            Kind::Bootstrapped => "bootstrap",
            Kind::Enabled => "enabled",
            Kind::AgentRules => "agent-rules",
            Kind::Enrolment => "enrolment",
            Kind::Exclusion => "exclusion",
            Kind::Invitation => "invitation",
            Kind::Admission => "admission",
        }
    }

    /// The key of the object of this kind with an id.
    pub fn key(self, id: impl std::fmt::Display) -> Key {
        Key(Text::from(format!("{}/{id}", self.as_str()).to_lowercase()))
    }
}

impl Key {
    /// Whether it is the key of an object of this kind.
    pub fn is_of(&self, kind: Kind) -> bool {
        self.0.strip_prefix(kind.as_str()).is_some_and(|id| id.starts_with('/'))
    }

    /// Whether its kind is one of [`Kind::OF_NODES`].
    pub fn is_of_nodes(&self) -> bool {
        Kind::OF_NODES.into_iter().any(|kind| self.is_of(kind))
    }
}

impl Object {
    /// Its key.
    pub fn key(&self) -> Key {
        match self {
            Object::Token(token) => Kind::Token.key(token.accessor),
            Object::Policy(policy) => Kind::Policy.key(policy.id),
            Object::Role(role) => Kind::Role.key(role.id),
            Object::AuthMethod(method) => Kind::AuthMethod.key(&method.name),
            Object::BindingRule(rule) => Kind::BindingRule.key(rule.id),
            Object::Bootstrapped => Kind::Bootstrapped.key(""),
            Object::Enabled(_) => Kind::Enabled.key(""),
            Object::AgentRules(_) => Kind::AgentRules.key(""),
            Object::Enrolment(it) => Kind::Enrolment.key(&it.node),
            Object::Exclusion(it) => Kind::Exclusion.key(&it.node),
            Object::Invitation(it) => Kind::Invitation.key(it.id),
            Object::Admission(it) => it.key(),
        }
    }

    /// Its kind.
    pub fn kind(&self) -> Kind {
        match self {
            Object::Token(_) => Kind::Token,
            Object::Policy(_) => Kind::Policy,
            Object::Role(_) => Kind::Role,
            Object::AuthMethod(_) => Kind::AuthMethod,
            Object::BindingRule(_) => Kind::BindingRule,
            Object::Bootstrapped => Kind::Bootstrapped,
            Object::Enabled(_) => Kind::Enabled,
            Object::AgentRules(_) => Kind::AgentRules,
            Object::Enrolment(_) => Kind::Enrolment,
            Object::Exclusion(_) => Kind::Exclusion,
            Object::Invitation(_) => Kind::Invitation,
            Object::Admission(_) => Kind::Admission,
        }
    }

    /// The token, if it is one.
    pub fn token(&self) -> Option<&Token> {
        match self {
            Object::Token(token) => Some(token),
            _ => None,
        }
    }

    /// The invitation, if it is one.
    pub fn invitation(&self) -> Option<&Invitation> {
        match self {
            Object::Invitation(invitation) => Some(invitation),
            _ => None,
        }
    }

    /// The admission, if it is one.
    pub fn admission(&self) -> Option<&Admission> {
        match self {
            Object::Admission(admission) => Some(admission),
            _ => None,
        }
    }

    /// The links of a token or a role.
    pub fn links(&self) -> Option<&Links> {
        match self {
            Object::Token(Token { links, .. }) | Object::Role(Role { links, .. }) => Some(links),
            _ => None,
        }
    }
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret(…)")
    }
}
