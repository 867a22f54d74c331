//! Limits what a sink reads to what its tokens may. Decision 0092.

use crate::factory::SinkFactory;
use algorithms::sync::lock;
use catalog::acl::machines::how_to_grant;
use catalog::acl::{Access, Lack, Resource};
use catalog::{Authorizer, Token, View, Watch};
use gocompat::settings::{Key, Settings};
use model::NodeName;
use rutter_core::{AgentTokens, CatalogReader, Finding, Reader, ReaderTokens};
use std::sync::{Arc, Mutex, Weak};

/// The key of every sink for its token.
pub const TOKEN: Key = Key::text_or(
    "token",
    "with ACLs, the secret of the token with which the sink reads; without it, a token of the joined machine, or else the agent's default token",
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
    node: NodeName,
    /// The value of `SinkFactory::reader` for the sink that has these tools.
    reader: Reader,
    filtered: Arc<Mutex<Vec<Filtered>>>,
}

/// The permissions of one sink.
#[derive(Clone, Default)]
pub struct Permissions {
    tokens: Tokens,
    own: Token,
}

impl Tokens {
    /// For the sinks of the agent on `node`.
    pub fn new(agent: AgentTokens, node: NodeName) -> Tokens {
        Tokens { agent, node, ..Tokens::default() }
    }

    /// The same tokens for the sinks of one kind.
    pub(crate) fn for_kind(&self, factory: &SinkFactory) -> Tokens {
        Tokens { reader: factory.reader, ..self.clone() }
    }

    /// The permissions of the sink with these settings.
    pub fn of_sink(&self, settings: &Settings) -> Permissions {
        Permissions { tokens: self.clone(), own: Token::new(settings.text(&TOKEN)) }
    }

    /// How an operator lets this machine write what it may not; `None` unless it writes with its grants.
    pub fn how_to_grant(&self, missing: &Lack) -> Option<String> {
        self.agent.writes_with_grants().then(|| how_to_grant(self.node.as_str(), missing))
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

    /// The sink's tokens at the moment.
    pub(crate) fn tokens(&self) -> ReaderTokens {
        self.tokens.agent.choose(self.tokens.reader, &self.own)
    }

    /// The sink's permissions in a view, whether or not its token is valid.
    pub fn authorizer(&self, view: &View) -> Authorizer {
        self.tokens().permissions(view)
    }

    /// The keys that are touched when the permissions of its present tokens change.
    pub(crate) fn watches(&self) -> Vec<Watch> {
        // The anonymous token is also written when the leader enables or disables ACLs.
        self.tokens().all().chain([&Token::default()]).map(Token::watch).collect()
    }

    /// Waits briefly until a client agent has the rows of the sink's tokens.
    pub(crate) async fn introduce(&self, reader: &dyn CatalogReader) {
        for token in self.tokens().all() {
            rutter_core::introduce(reader, token).await;
        }
    }

    /// How the sink gets a permission that it lacks; `None` unless a grant would reach it.
    pub fn advice(&self, missing: &Lack) -> Option<String> {
        let Tokens { agent, node, reader, .. } = &self.tokens;

        agent.reads_with_grants(*reader, &self.own).then(|| how_to_grant(node.as_str(), missing))
    }

    /// Completes when the agent's tokens change after this call.
    pub fn changed(&self) -> impl Future<Output = ()> + Send + use<> {
        self.tokens.agent.changed()
    }

    /// The sink's permissions in a view, for a sink that checks each of its reads. Fails if its token is not valid.
    pub fn of_valid_token(&self, view: &View) -> Result<Authorizer, Finding> {
        let permissions = self.authorizer(view);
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
