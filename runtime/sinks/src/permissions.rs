//! Chooses the token of a sink, and limits what the sink reads to what that token may. Decision 0092.

use crate::factory::SinkFactory;
use algorithms::sync::lock;
use catalog::acl::machines::how_to_grant;
use catalog::acl::{Access, Lack, Resource};
use catalog::{Authorizer, Token, View};
use gocompat::settings::{Key, Settings};
use model::NodeName;
use rutter_core::{AgentTokens, CatalogReader, Finding, TokenUse};
use std::sync::{Arc, Mutex, Weak};

/// The key of every sink for its token.
pub const TOKEN: Key = Key::text_or(
    "token",
    "with ACLs, the secret of the token with which the sink reads; without it, the agent's default token, or else a token of the joined machine",
    "",
);

/// The key of every sink that passes over the anonymous token.
pub const PREFER_MACHINE_TOKEN: Key = Key::truth(
    "prefer_machine_token",
    "on a joined machine, whether the sink uses the machine's token even if the anonymous token may read something",
    false,
);

/// The cause of the finding for a token that may read no service, or no node.
const NO_INSTANCE: &str = "token may read no instance";

/// The finding for a read that is denied. `consequence` says what the sink does meanwhile.
pub fn denied(missing: &Lack, consequence: &str) -> Finding {
    let right = missing.right();
    if missing.name.is_empty() && missing.resource != Resource::Key {
        return Finding::failure(NO_INSTANCE, format!("it needs {right}; {consequence}"));
    }

    let detail = format!("it needs {right} on {:?}; {consequence}", missing.name);
    Finding::failure("token lacks a permission", detail)
}

/// A view, permissions, and what they show of it.
type Filtered = (Weak<View>, Authorizer, Weak<View>);

/// The agent's tokens, and the views that were filtered for sinks, which those with the same permissions share.
#[derive(Clone, Default)]
pub struct Tokens {
    agent: AgentTokens,
    /// `None` outside of an agent.
    reader: Option<Arc<dyn CatalogReader>>,
    node: NodeName,
    /// The value of `SinkFactory::uses_grants` for the sink that has these tools.
    uses_grants: bool,
    filtered: Arc<Mutex<Vec<Filtered>>>,
}

/// The permissions of one sink.
#[derive(Clone, Default)]
pub struct Permissions {
    tokens: Tokens,
    own: Token,
    prefers_machine_token: bool,
}

impl Tokens {
    /// For the sinks of the agent on `node`.
    pub fn new(agent: AgentTokens, reader: Arc<dyn CatalogReader>, node: NodeName) -> Tokens {
        Tokens { agent, reader: Some(reader), node, ..Tokens::default() }
    }

    /// The same tokens for the sinks of one kind.
    pub(crate) fn for_kind(&self, factory: &SinkFactory) -> Tokens {
        Tokens { uses_grants: factory.uses_grants, ..self.clone() }
    }

    /// The permissions of the sink with these settings.
    pub fn of_sink(&self, settings: &Settings) -> Permissions {
        Permissions {
            tokens: self.clone(),
            own: Token::new(settings.text(&TOKEN)),
            prefers_machine_token: settings.truth(&PREFER_MACHINE_TOKEN),
        }
    }

    /// How an operator lets this machine write what it may not; `None` unless it writes with its grants.
    pub fn how_to_grant(&self, missing: &Lack) -> Option<String> {
        self.agent.lends_tokens().then(|| how_to_grant(self.node.as_str(), missing))
    }
}

/// Whether a token may read at least one service and one node.
fn reads_instances(permissions: &Authorizer) -> bool {
    [Resource::Service, Resource::Node].iter().all(|it| permissions.allows_any(*it, Access::Read))
}

impl Permissions {
    /// The token in the sink's settings.
    pub fn own(&self) -> &Token {
        &self.own
    }

    /// The sink's token at the moment: its own, or else the agent's default token, or else one of the machine.
    pub fn token(&self) -> Token {
        if !self.own.is_anonymous() {
            return self.own.clone();
        }

        self.token_of_machine().unwrap_or_else(|| self.tokens.agent.get(TokenUse::Default))
    }

    fn token_of_machine(&self) -> Option<Token> {
        let Tokens { agent, reader, uses_grants, .. } = &self.tokens;
        let reading = agent.lend(TokenUse::Dns)?;
        let view = reader.as_ref()?.view();

        if !self.prefers_machine_token && self.works_without_token(&view) {
            return None;
        }
        if !uses_grants {
            return Some(reading);
        }

        // A token whose row has not arrived yet is still the right one. The reading token would hide the keys.
        let granted = agent.lend(TokenUse::Registration).filter(|token| {
            let permissions = view.authorizer(token);
            permissions.is_unknown() || reads_instances(&permissions)
        });
        Some(granted.unwrap_or(reading))
    }

    /// Whether an operator has opened something to the anonymous token that this sink reads. Such a sink must neither lose
    /// that, nor publish more than it did.
    fn works_without_token(&self, view: &View) -> bool {
        let anonymous = view.authorizer(&Token::default());
        if !self.tokens.uses_grants {
            return reads_instances(&anonymous);
        }

        let readable = [Resource::Service, Resource::Node, Resource::Key];
        readable.iter().any(|resource| anonymous.allows_any(*resource, Access::Read))
    }

    /// The tokens among which [`Permissions::token`] chooses. A change of any of them can change the choice.
    pub(crate) fn candidates(&self) -> Vec<Token> {
        let of_machine = [TokenUse::Dns, TokenUse::Registration];
        let lent = of_machine.into_iter().filter_map(|of| self.tokens.agent.lend(of));

        // The anonymous token is also written when the leader enables or disables ACLs.
        lent.chain([self.token(), Token::default()]).collect()
    }

    /// How the sink gets a permission that it lacks; `None` unless a grant would reach it.
    pub fn advice(&self, missing: &Lack) -> Option<String> {
        if !self.own.is_anonymous() || !self.tokens.uses_grants {
            return None;
        }

        let grant = self.tokens.how_to_grant(missing)?;
        if self.token().is_anonymous() {
            return Some(format!(
                "set `prefer_machine_token = true`, and if that is not enough, {grant}"
            ));
        }
        Some(grant)
    }

    /// Completes when the agent's tokens change after this call.
    pub fn changed(&self) -> impl Future<Output = ()> + Send + use<> {
        self.tokens.agent.changed()
    }

    /// The sink's permissions in a view, for a sink that checks each of its reads. Fails if its token is not valid.
    pub fn of_valid_token(&self, view: &View) -> Result<Authorizer, Finding> {
        let permissions = view.authorizer(&self.token());
        if permissions.is_unknown() {
            let detail = "nothing is changed until the sink's `token`, or the agent's default token, is valid";
            return Err(Finding::failure("token does not exist or has expired", detail.to_owned()));
        }

        Ok(permissions)
    }

    /// The sink's permissions in a view. A token that can read nothing is taken for a mistake, so that the sink keeps what
    /// it has instead of removing everything.
    pub fn of(&self, view: &View, reads_keys: bool) -> Result<Authorizer, Finding> {
        let permissions = self.of_valid_token(view)?;

        if reads_instances(&permissions)
            || reads_keys && permissions.allows_any(Resource::Key, Access::Read)
        {
            return Ok(permissions);
        }

        let detail = "nothing is changed until the sink's `token`, or the agent's default token, has \
                      service:read and node:read";
        Err(Finding::failure(NO_INSTANCE, detail.to_owned()))
    }

    /// A view with only the rows that these permissions include. It may read all rows, so it is for a thread that may block.
    pub fn visible(&self, view: &Arc<View>, permissions: &Authorizer) -> Arc<View> {
        if !permissions.is_enforced() {
            return Arc::clone(view);
        }
        let mut filtered = lock(&self.tokens.filtered);
        filtered.retain(|(.., shown)| shown.strong_count() > 0);
        let is_same =
            |(of, with, _): &&Filtered| of.as_ptr() == Arc::as_ptr(view) && with == permissions;
        if let Some(known) = filtered.iter().find(is_same).and_then(|(.., shown)| shown.upgrade()) {
            return known;
        }
        let shown = Arc::new(view.visible_to(permissions));
        filtered.push((Arc::downgrade(view), permissions.clone(), Arc::downgrade(&shown)));
        shown
    }
}
