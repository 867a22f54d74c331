//! Access control: what a token may do, as a pure function of a view.
//!
//! Requests are authorized by the HTTP APIs, DNS, the sinks and the servers of client agents, never by `apply`.
//!
//! | to find | look in |
//! |---|---|
//! | the language of rules; the built-in policies and identities | the crate `policy` |
//! | the rules of a token | `grants`, which `token_entry` derives on demand |
//! | the decision, and its reason | `authorizer` |
//! | the permissions that each command needs | `permit`, `config_entries`; `quotas` |
//! | what an access key may do in Cloud Map | `namespaces` |
//! | tokens, policies and roles by id or name | `directory` |
//! | a view without the rows that a token may not read | `visible` |
//! | which reads of a sink are denied | `reads` |
//! | what admits a new machine | `invitations`, `voucher` |
//! | what a machine may do, and how that changes | `machines` |
//!
//! Decision 0028.

mod authorizer;
pub mod config_entries;
mod directory;
pub(crate) mod grants;
mod invitations;
pub mod machines;
mod namespaces;
mod permit;
pub mod quotas;
mod reads;
pub(crate) mod token_entry;
mod visible;
pub mod voucher;

pub use authorizer::{Authorizer, Fingerprint};
pub use directory::{Directory, Stored};
pub use invitations::{Amendment, InvitationChange, NewObject, Redemption};
pub use permit::{Forbidden, Lack};
pub use policy::{Access, Quota, Resource, Rules, RulesError, templates};

use model::acl::{self, Key, Object, Secret, SecretDigest, Settings};
use model::{Index, Text, Timestamp};
use sha2::{Digest, Sha256};

/// The name of the policy with which `operator secure` lets requests without a token keep their access for a while.
pub const TRANSITION_POLICY: &str = "before-acls";

/// The access control in the configuration of a node. The leader's applies too, where it is stricter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Acl {
    /// ACLs are disabled: everything is allowed.
    #[default]
    Off,
    /// ACLs are enabled.
    On(Settings),
}

impl Acl {
    /// ACLs are enabled, and a request needs a rule.
    pub const DENY: Acl = Acl::On(Settings { default_allows: false, checks_key_lists: false });
}

/// A change of the objects of access control. Its condition fails if it would break a rule that is named here.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Adds an object whose id and name are new. A token comes with its secret, which must be new too. The auth
    /// method of a token or a binding rule must exist.
    Create(Object, Option<Secret>),
    /// Replaces an object that exists. Its name must not be that of another, and a token keeps its secret.
    Update(Object),
    /// The same, but only if the object was last changed at this index.
    UpdateUnchanged(Object, Index),
    /// Removes an object that exists and is not built in; with an auth method, its binding rules and tokens.
    /// An admission is removed with its tokens.
    Remove(Key),
    /// Creates a token, and records that the cluster is bootstrapped.
    Bootstrap {
        /// The token.
        token: acl::Token,
        /// Its secret.
        secret: Secret,
        /// The index of the last bootstrap; 0 if there must have been none.
        reset: Index,
    },
    /// Redeems or revokes an invitation, or changes the record of a machine.
    Invitation(InvitationChange),
}

impl Change {
    /// The key of the object.
    pub fn key(&self) -> Key {
        match self {
            Change::Create(object, _)
            | Change::Update(object)
            | Change::UpdateUnchanged(object, _) => object.key(),
            Change::Remove(key) => key.clone(),
            Change::Invitation(change) => change.key(),
            Change::Bootstrap { token, .. } => acl::Kind::Token.key(token.accessor),
        }
    }
}

/// What a client presents: the secret of a token, or nothing.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Token {
    secret: Secret,
    digest: SecretDigest,
    /// When it was presented.
    time: Timestamp,
    kind: TokenKind,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
enum TokenKind {
    /// Its permissions are in the catalog.
    #[default]
    Stored,
    /// The recovery token of the agent on this node.
    Recovery(Text),
    /// It could not be checked, and the configuration allows everything then.
    Unchecked,
}

/// The digest of a secret.
pub fn digest(secret: &str) -> SecretDigest {
    SecretDigest::from_bytes(Sha256::digest(secret).into())
}

impl Token {
    /// A token with this secret; the anonymous one if it is empty.
    pub fn new(secret: &str) -> Token {
        match secret {
            "" | acl::ANONYMOUS_SECRET => Token::default(),
            _ => {
                Token { secret: Secret(secret.into()), digest: digest(secret), ..Token::default() }
            }
        }
    }

    /// What a client agent has in place of the token of a prepared query, from its secret or from the alias itself.
    /// No client can present it: its digest is not that of its text.
    pub(crate) fn alias(secret: &str) -> Token {
        const PREFIX: &str = "<hidden>";
        let text = match secret.starts_with(PREFIX) {
            true => secret.to_owned(),
            false => format!("{PREFIX}{:032x}", digest(&format!("alias {secret}")).0[0]),
        };
        Token { digest: SecretDigest(digest(&text).0.map(|half| !half)), ..Token::new(&text) }
    }

    /// Whether no secret was sent.
    pub fn is_anonymous(&self) -> bool {
        self.secret.0.is_empty()
    }

    /// The secret; empty if none was sent.
    pub fn secret(&self) -> &Secret {
        &self.secret
    }

    /// The digest of the secret; all zeros if none was sent.
    pub fn digest(&self) -> SecretDigest {
        self.digest
    }

    /// When it was presented.
    pub fn time(&self) -> Timestamp {
        self.time
    }

    /// Records when it was presented. It has expired if this time or that of the log says so.
    pub fn present_at(&mut self, time: Timestamp) {
        self.time = time;
    }

    /// Makes it the recovery token of a node, which may control that agent and read nodes.
    pub fn recover(&mut self, node: &str) {
        self.kind = TokenKind::Recovery(node.into());
    }

    /// Gives it all permissions except those on ACLs, for `down_policy = "allow"`.
    pub fn leave_unchecked(&mut self) {
        self.kind = TokenKind::Unchecked;
    }

    /// Whether its permissions are those in the catalog, and not given by the agent's configuration.
    pub fn is_stored(&self) -> bool {
        self.kind == TokenKind::Stored
    }

    /// The key that is touched when its permissions change.
    pub fn watch(&self) -> crate::Watch {
        crate::Watch::permissions(self.digest)
    }
}

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.is_anonymous() { "Token(none)" } else { "Token(…)" })
    }
}
