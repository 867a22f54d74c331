//! The tokens that an agent uses where a request or a protocol has none.

pub mod readers;

use catalog::acl::{Access, Resource};
use catalog::{Authorizer, Token};
use readers::ContainerSecrets;
use tokio::sync::watch;
use uuid::Uuid;

/// What a token of an agent is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TokenUse {
    /// Requests without a token. [`AgentTokens::choose`] says which other readers get it.
    Default,
    /// DNS, and the HTTP API of Mesos-DNS.
    Dns,
    /// A secret that controls this agent also while no server responds.
    Recovery,
    /// The agent's own requests to servers.
    Agent,
    /// The definitions in configuration files that name no token.
    Registration,
    /// In Consul, the replication between datacenters.
    Replication,
}

impl TokenUse {
    /// All uses.
    pub const ALL: [TokenUse; 6] = {
        use TokenUse::*;
        [Default, Dns, Recovery, Agent, Registration, Replication]
    };

    /// Its names in `acl.tokens` and in `/v1/agent/token/`: the present one, then older ones.
    pub fn names(self) -> &'static [&'static str] {
        match self {
            TokenUse::Default => &["default", "acl_token"],
            TokenUse::Dns => &["dns", "dns_token"],
            TokenUse::Recovery => &["agent_recovery", "agent_master", "acl_agent_master_token"],
            TokenUse::Agent => &["agent", "acl_agent_token"],
            TokenUse::Registration => &["config_file_service_registration"],
            TokenUse::Replication => &["replication", "acl_replication_token"],
        }
    }

    /// The use with this name.
    pub fn named(name: &str) -> Option<TokenUse> {
        TokenUse::ALL.into_iter().find(|one| one.names().contains(&name))
    }
}

/// A token that a part of this process depends on. Servers report it before it expires, and when it is gone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenInUse {
    /// The token.
    pub token: Token,
    /// What it is used for, such as "the service web".
    pub purpose: String,
}

impl TokenInUse {
    /// A token with its purpose.
    pub fn new(token: Token, purpose: impl Into<String>) -> TokenInUse {
        TokenInUse { token, purpose: purpose.into() }
    }
}

/// What these permissions may write by default or by a rule for all names, in words such as `keys`.
///
/// A rule for certain names does not count, because whoever wrote it has meant to open just those.
pub fn writable_resources(permissions: &Authorizer) -> Vec<&'static str> {
    const RESOURCES: [(Resource, &str); 9] = [
        (Resource::Key, "keys"),
        (Resource::Service, "services"),
        (Resource::Node, "nodes"),
        (Resource::Session, "sessions"),
        (Resource::Query, "queries"),
        (Resource::Event, "events"),
        (Resource::Agent, "agents"),
        (Resource::Operator, "cluster settings"),
        (Resource::Acl, "ACLs"),
    ];

    let writable = RESOURCES.iter().filter(|(it, _)| permissions.allows(*it, "", Access::Write));
    writable.map(|(_, words)| *words).collect()
}

/// The present tokens of an agent. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct AgentTokens(watch::Sender<Present>);

#[derive(Debug, Default)]
struct Present {
    tokens: [Token; TokenUse::ALL.len()],
    /// Whether the cluster has issued these tokens for this machine.
    is_joined: bool,
    /// The accessor IDs of the tokens that this machine's grants reach, as far as they are known.
    grantees: Vec<Uuid>,
    /// Derived from `tokens`, and stored because each request is compared with them.
    containers: ContainerSecrets,
}

impl AgentTokens {
    /// The token for a use; the anonymous one if none is set. Readers ask [`AgentTokens::choose`] instead.
    pub fn get(&self, of: TokenUse) -> Token {
        self.0.borrow().tokens[of as usize].clone()
    }

    /// Whether sources and sinks without a token of their own write with the machine's grants (decision 0092).
    ///
    /// That is so on a joined machine without a default token. An agent that was configured by hand has no grants, because
    /// its operator has chosen each token for one purpose.
    pub fn writes_with_grants(&self) -> bool {
        let present = self.0.borrow();

        present.is_joined && present.tokens[TokenUse::Default as usize].is_anonymous()
    }

    /// The token with the machine's grants, if it has one and [writes with them](AgentTokens::writes_with_grants).
    pub fn of_granted_writes(&self) -> Option<Token> {
        let token = self.get(TokenUse::Registration);

        (!token.is_anonymous() && self.writes_with_grants()).then_some(token)
    }

    /// Notes that the cluster has issued these tokens for this machine.
    pub fn mark_as_joined(&self) {
        self.0.send_modify(|present| {
            present.is_joined = true;
            present.containers = ContainerSecrets::of(present);
        });
    }

    /// Whether `rutter nodes grant` for this machine reaches the token with this accessor ID.
    pub fn is_grantee(&self, accessor: Uuid) -> bool {
        self.0.borrow().grantees.contains(&accessor)
    }

    /// Replaces the tokens that [`AgentTokens::is_grantee`] knows. No permission depends on them, so nobody is woken.
    pub fn set_grantees(&self, accessors: Vec<Uuid>) {
        self.0.send_if_modified(|present| {
            present.grantees = accessors;
            false
        });
    }

    /// The tokens of these uses, each with the key of the configuration as its purpose.
    pub fn in_use(&self, uses: &[TokenUse]) -> Vec<TokenInUse> {
        let all = &self.0.borrow().tokens;
        let in_use = |of: &TokenUse| {
            TokenInUse::new(all[*of as usize].clone(), format!("acl.tokens.{}", of.names()[0]))
        };

        uses.iter().map(in_use).collect()
    }

    /// Whether this is the recovery token.
    pub fn is_recovery(&self, token: &Token) -> bool {
        !token.is_anonymous()
            && self.0.borrow().tokens[TokenUse::Recovery as usize].digest() == token.digest()
    }

    /// Replaces a token.
    pub fn set(&self, of: TokenUse, token: Token) {
        self.0.send_if_modified(|present| {
            if present.tokens[of as usize] == token {
                return false;
            }

            present.tokens[of as usize] = token;
            present.containers = ContainerSecrets::of(present);
            true
        });
    }

    /// Wakes those who wait for a change, because the tokens have other permissions now.
    pub fn announce_new_permissions(&self) {
        self.0.send_modify(|_| {});
    }

    /// Completes at the first change after this call.
    pub fn changed(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut tokens = self.0.subscribe();
        let kept = self.clone();
        async move {
            // It fails only without a sender, and this future has one.
            let _changed = tokens.changed().await;
            drop(kept);
        }
    }
}
