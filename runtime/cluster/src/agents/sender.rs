//! Identifies the sender of a request to a server, and decides what the sender may do. This module does no I/O.
//!
//! | sender | known by | may |
//! |---|---|---|
//! | an agent | its certificate, or else the name and ID that it states | what its tokens allow, and the exceptions listed in `writes` |
//! | a server, also of another datacenter | its certificate, or else its own claim to be a server | everything |

use crate::authority::BACKDATED_SECONDS;
use crate::member_rows::is_server;
use crate::protocol::agents::{Request, Statement, Tokens};
use catalog::acl::{Access, Lack, Resource};
use catalog::{Authorizer, Exposure, NodeKey, Token, View};
use model::{Folded, Tenant, Timestamp};
use net::peers::Peer;
use net::tls::Role;
use rutter_core::Denied;
use std::sync::Arc;

/// The most tokens that are read from one request. It is high because each registration may use a different token.
const MAX_TOKENS: usize = 16_384;

/// The sender of a request.
#[derive(Clone)]
pub(crate) struct Sender {
    pub peer: Arc<Peer>,
    /// The name that it states.
    pub name: String,
    pub is_server: bool,
    /// Whether it is an agent of another datacenter.
    pub is_relayed: bool,
    /// The tokens of the request, and after them the agent's own.
    pub tokens: Vec<Token>,
    /// The agent's `acl.tokens.agent`, which may be the anonymous token. `None` if the agent's own permissions do not
    /// apply to this request.
    pub own: Option<Token>,
}

/// Whether an agent needs a token even for its own node.
pub(super) fn agents_need_tokens(view: &View) -> bool {
    view.acl(Tenant::DEFAULT).agent_rules().is_some_and(|rules| rules.need_tokens)
}

/// Whether an operator has shut this node out, and has not admitted it again.
pub(super) fn is_shut_out(view: &View, name: &str) -> bool {
    view.acl(Tenant::DEFAULT).exclusion(name).is_some_and(|exclusion| exclusion.lifted.is_none())
}

impl Sender {
    /// Takes the sender's statement out of a request. `is_server` starts as false, and the caller must set it.
    pub fn new(peer: Arc<Peer>, request: &mut Request, now: Timestamp) -> Sender {
        let is_relayed = request.relayed.is_some();
        let Statement { node, tokens, own, .. } = std::mem::take(&mut request.sender);

        // A token's expiry is checked against the time at which it was presented.
        let present = |mut token: Token| {
            token.present_at(now);
            token
        };
        let mut tokens: Vec<_> =
            tokens.iter().flat_map(Tokens::read).take(MAX_TOKENS).map(present).collect();
        let own = own.map(|own| {
            // The agent sends `acl.tokens.agent` first, and then `acl.tokens.default`.
            let mut both = own.read().map(present);
            let agent = both.next().unwrap_or_default();
            let default = both.next().unwrap_or_default();

            // The anonymous token counts only for an agent that has neither of the two.
            if !agent.is_anonymous() {
                tokens.push(agent.clone());
            }
            if !default.is_anonymous() || agent.is_anonymous() {
                tokens.push(default);
            }
            agent
        });
        if tokens.is_empty() {
            tokens.push(Token::default());
        }

        Sender { peer, name: node, is_server: false, is_relayed, tokens, own }
    }

    /// Checks that the sender is admitted at all. If this fails, it may not even request a certificate.
    pub fn admit(&self, view: &View) -> Result<(), Denied> {
        let is_local_agent = !self.is_relayed && !self.is_server;
        let stated = is_local_agent.then_some(self.name.as_str());
        let mut names = stated.into_iter().chain(self.certified());
        if let Some(name) = names.find(|name| is_shut_out(view, name)) {
            return Err(Denied::Agent(format!(
                "an operator has shut {name} out; `rutter operator shut-out -undo {name}` admits it again"
            )));
        }
        Ok(())
    }

    /// What is wrong with the sender's certificate, if anything. Such a sender may only request a new certificate.
    pub fn certificate_fault(&self, view: &View) -> Option<String> {
        if self.peer.role == Role::Applicant {
            return Some(
                "this agent has no certificate yet, and the server has verify_incoming".to_owned(),
            );
        }

        let name = self.certified()?;
        let certificate = self.peer.certificate.as_ref()?;
        if !Folded::same(name, &self.name) || self.is_relayed {
            return Some(format!("this agent is {}, and has the certificate of {name}", self.name));
        }

        // Admitting a node again must not revive the certificate with which it was shut out.
        let issued_seconds = certificate.not_before.saturating_add_signed(BACKDATED_SECONDS);
        let lifted = view.acl(Tenant::DEFAULT).exclusion(name)?.lifted?;
        let lifted_seconds = lifted.0 / 1000;
        if issued_seconds < lifted_seconds {
            let text = "this agent's certificate is from before it was admitted again; \
                        restart it for a new one";
            return Some(text.to_owned());
        }
        None
    }

    /// The agent that its certificate names.
    pub fn certified(&self) -> Option<&str> {
        self.peer.certificate.as_ref()?.agent.as_deref()
    }

    /// The sender's node, if its certificate or its node ID proves the name. Never the node of a server.
    pub fn node(&self, view: &View) -> Option<Folded> {
        let name = self.name.as_str().into();
        let key = NodeKey::new(Tenant::DEFAULT, &name);

        let is_proved = match self.certified() {
            _ if self.is_relayed => false,
            Some(_) => self.certificate_fault(view).is_none(),
            // The node's ID is proof enough, unless the node has a certificate that it could show.
            None => {
                let id = view.node_row(&key).ok()??.id?.as_u128();
                // Without `verify_incoming`, every peer has `Role::Server` and need not show a certificate.
                let has_own_certificate = self.peer.role != Role::Server
                    && view.acl(Tenant::DEFAULT).enrolment(&self.name).is_some();
                self.peer.identity.as_ref()?.node == id && !has_own_certificate
            }
        };

        (is_proved && is_server(&name, view) == Ok(false)).then_some(key.node)
    }

    /// Which rows the sender may read regardless of its tokens.
    pub fn exposure(&self, view: &View) -> Exposure {
        if self.is_checked(view) { Exposure::OwnNode } else { Exposure::All }
    }

    /// Whether its tokens decide what it may do.
    pub fn is_checked(&self, view: &View) -> bool {
        view.acl_settings().is_some() && !self.is_server
    }

    /// Checks that one of its tokens has this access.
    pub fn require(
        &self,
        view: &View,
        resource: Resource,
        name: &str,
        access: Access,
    ) -> Result<(), Denied> {
        if !self.is_checked(view) {
            return Ok(());
        }
        self.any_token(view, |permissions| permissions.require(resource, name, access))
    }

    /// Checks that one of its tokens passes a test; otherwise returns the error of the first.
    pub fn any_token(
        &self,
        view: &View,
        test: impl Fn(&Authorizer) -> Result<(), Lack>,
    ) -> Result<(), Denied> {
        let mut results = self.tokens.iter().map(|token| Denied::unless(view, token, &test));
        let first = results.next().unwrap_or(Err(Denied::UnknownToken));
        if first.is_err() && results.any(|result| result.is_ok()) {
            return Ok(());
        }
        first
    }
}
