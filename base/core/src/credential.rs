//! In whose name a client agent sends a request to its server, and why the server refuses one (decision 0028).

use crate::{BoxFuture, CatalogAccess, Committed, Proposal, WriteError, Writer};
use catalog::acl::Lack;
use catalog::acl::quotas::Exceeded;
use catalog::{Authorizer, Token, View};
use std::sync::Arc;

/// The permissions with which a request is made. A server does not check its own requests again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Credential {
    /// Each command must be allowed to one of them.
    pub tokens: Vec<Token>,
    /// Whether the agent's own permissions count too.
    pub is_own: bool,
}

impl Credential {
    /// The agent's own permissions.
    pub const OWN: Credential = Credential { tokens: Vec::new(), is_own: true };

    /// The permissions of this token alone. A recovery token never leaves its agent.
    pub fn of(token: &Token) -> Credential {
        let sent = Some(token).filter(|it| it.is_stored() && !it.is_anonymous());
        Credential { tokens: sent.cloned().into_iter().collect(), is_own: false }
    }

    /// Those of a configured token, or without one the agent's own.
    pub fn configured(token: &Token) -> Credential {
        if token.is_anonymous() { Credential::OWN } else { Credential::of(token) }
    }
}

/// Why a server refuses a request. Nothing changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    /// The token needs another rule.
    #[error("the token lacks {0}")]
    Lacks(#[from] Lack),
    /// Another token is needed.
    #[error("the token does not exist or has expired")]
    UnknownToken,
    /// The write would exceed a quota of the token.
    #[error(transparent)]
    OverQuota(#[from] Exceeded),
    /// The agent itself is not accepted; the text says what an operator can do.
    #[error("{0}")]
    Agent(String),
}

impl Denied {
    /// Checks that a token exists and passes a test.
    pub fn unless(
        view: &View,
        token: &Token,
        test: impl FnOnce(&Authorizer) -> Result<(), Lack>,
    ) -> Result<(), Denied> {
        match view.authorizer(token) {
            permissions if permissions.is_unknown() => Err(Denied::UnknownToken),
            permissions => Ok(test(&permissions)?),
        }
    }
}

impl CatalogAccess {
    /// The same access, whose writes have this credential in place of the agent's own permissions.
    pub fn acting_as(&self, credential: Credential) -> CatalogAccess {
        let writer = ActingAs(Arc::clone(&self.writer), credential.clone());
        let writer: Arc<dyn Writer> = Arc::new(writer);
        let leases = self.leases.acting_as(Arc::clone(&writer), credential);
        let leases = leases.unwrap_or_else(|| Arc::clone(&self.leases));

        CatalogAccess { writer, leases, ..self.clone() }
    }
}

struct ActingAs(Arc<dyn Writer>, Credential);

impl Writer for ActingAs {
    fn propose(&self, proposal: Proposal) -> BoxFuture<'_, Result<Committed, WriteError>> {
        let mut credential = self.1.clone();
        credential.tokens.extend(proposal.credential.tokens.iter().cloned());
        self.0.propose(Proposal { credential, ..proposal })
    }
}
