//! Limits what a sink reads to what its token may.

use algorithms::sync::lock;
use catalog::acl::{Access, Lack, Resource};
use catalog::{Authorizer, Token, View};
use gocompat::settings::{Key, Settings};
use rutter_core::{AgentTokens, Finding, TokenUse};
use std::sync::{Arc, Mutex, Weak};

/// The key of every sink for its token.
pub const TOKEN: Key = Key::text_or(
    "token",
    "with ACLs, the secret of the token with which the sink reads; without it, the agent's default token",
    "",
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
    filtered: Arc<Mutex<Vec<Filtered>>>,
}

/// The permissions of one sink.
#[derive(Clone, Default)]
pub struct Permissions {
    tokens: Tokens,
    own: Token,
}

impl Tokens {
    /// For the sinks of an agent with these tokens.
    pub fn new(agent: AgentTokens) -> Tokens {
        Tokens { agent, filtered: Arc::default() }
    }

    /// The permissions of the sink with these settings.
    pub fn of_sink(&self, settings: &Settings) -> Permissions {
        Permissions { tokens: self.clone(), own: Token::new(settings.text(&TOKEN)) }
    }
}

impl Permissions {
    /// The token in the sink's settings.
    pub fn own(&self) -> &Token {
        &self.own
    }

    /// The sink's token at the moment.
    pub fn token(&self) -> Token {
        if self.own.is_anonymous() {
            self.tokens.agent.get(TokenUse::Default)
        } else {
            self.own.clone()
        }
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

        let any = |resource| permissions.allows_any(resource, Access::Read);
        if any(Resource::Service) && any(Resource::Node) || reads_keys && any(Resource::Key) {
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
