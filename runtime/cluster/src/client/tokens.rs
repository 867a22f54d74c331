//! The tokens that a client agent presents to its server, which sends only what they may read.
//!
//! Their secrets are only in memory. A token of a client stays until it no longer exists or room is needed, so that it
//! works through an outage.

use crate::protocol::agents::MAX_TOKENS;
use crate::protocol::agents::{Follow, Statement, Tokens};
use crate::tokens_in_use::TokensInUse;
use catalog::{Token, View};
use model::acl::{Kind, SecretDigest};
use model::{Author, Tenant};
use rutter_core::{AgentTokens, Credential, TokenInUse, TokenUse};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Tokens that do not exist are dropped when there may be this many, except those of the last requests.
const MANY_UNKNOWN: usize = 2048;

/// A longer secret is not presented, and so is unknown.
const MAX_SECRET: usize = 1024;

/// The tokens of one agent for one datacenter.
pub(super) struct Presenter {
    node: String,
    /// `None` on a server that follows another datacenter, which sends it everything.
    pub agent: Option<AgentTokens>,
    lists: Mutex<Lists>,
}

#[derive(Default)]
struct Lists {
    /// The tokens of clients, each with the number of tokens that had been added at its last use.
    used: HashMap<SecretDigest, (Token, usize)>,
    added: usize,
    /// How many were left when some were dropped last.
    kept: usize,
    /// Those that the server lacks; `None` if it needs all again.
    unsent: Option<Vec<Token>>,
    /// The configured tokens by the part of the process, and whether the server has them.
    configured: TokensInUse,
    is_configured_sent: bool,
}

impl Presenter {
    pub fn new(node: &str, agent: Option<AgentTokens>) -> Presenter {
        Presenter { node: node.to_owned(), agent, lists: Mutex::default() }
    }

    /// What a request with this credential states.
    pub fn statement(&self, credential: &Credential) -> Statement {
        let own = self.agent.as_ref().filter(|_| credential.is_own);
        let own = own
            .map(|agent| Tokens::of(&[TokenUse::Agent, TokenUse::Default].map(|of| agent.get(of))));
        Statement {
            node: self.node.clone(),
            is_server: self.agent.is_none(),
            tokens: Some(Tokens::of(&credential.tokens)),
            own,
        }
    }

    /// Notes the use of a client's token; returns whether it is new.
    pub fn present(&self, token: &Token, view: impl FnOnce() -> Arc<View>) -> bool {
        if self.agent.is_none()
            || token.is_anonymous()
            || !token.is_stored()
            || token.secret().0.len() > MAX_SECRET
        {
            return false;
        }
        let lists = &mut *self.lock();
        if let Some((_, used)) = lists.used.get_mut(&token.digest()) {
            *used = lists.added;
            return false;
        }
        if lists.used.len() >= MAX_TOKENS.min(lists.kept + MANY_UNKNOWN) {
            lists.make_room(&view());
        }
        lists.added += 1;
        lists.used.insert(token.digest(), (token.clone(), lists.added));
        lists.unsent.iter_mut().for_each(|unsent| unsent.push(token.clone()));
        true
    }

    /// The token of the client that is the author of a write.
    pub fn of_author(&self, view: &View, author: &Author) -> Option<Token> {
        let row = view.acl(Tenant::DEFAULT).get(Kind::Token.key(&author.actor))?;
        self.lock().used.get(&row.token()?.digest).map(|(token, _)| token.clone())
    }

    /// Replaces the configured tokens of a part; returns whether they are other ones.
    pub fn configure(&self, part: &str, tokens: Vec<TokenInUse>) -> bool {
        let lists = &mut *self.lock();

        let has_changed = lists.configured.set(part, tokens);
        if has_changed {
            lists.is_configured_sent = false;
        }

        has_changed
    }

    /// Takes over the agent's own tokens, and calls `changed` each time, for ever.
    pub async fn follow_agent(&self, changed: impl Fn()) {
        let Some(agent) = &self.agent else { return std::future::pending().await };
        loop {
            let next = agent.changed();
            let uses = [TokenUse::Default, TokenUse::Dns, TokenUse::Agent, TokenUse::Registration];
            if self.configure("acl.tokens", agent.in_use(&uses)) {
                changed();
            }
            next.await;
        }
    }

    /// Adds to a request the tokens that the server lacks.
    pub fn add_to(&self, request: &mut Follow) {
        let lists = &mut *self.lock();
        let unsent = lists.unsent.replace(Vec::new()).filter(|_| !request.is_first);
        request.replaces_tokens = unsent.is_none();
        request.tokens = match unsent {
            None => Some(Tokens::of(lists.used.values().map(|(token, _)| token))),
            Some(unsent) => (!unsent.is_empty()).then(|| Tokens::of(&unsent)),
        };
        let is_sent = std::mem::replace(&mut lists.is_configured_sent, true) && !request.is_first;
        if !is_sent {
            lists.add_configured_to(request);
        }
        request.waits &= request.tokens.is_none() && request.configured.is_none();
    }

    /// Adds all tokens to a request for another feed.
    pub fn add_all_to(&self, request: &mut Follow) {
        let lists = self.lock();
        request.replaces_tokens = true;
        request.tokens = Some(Tokens::of(lists.used.values().map(|(token, _)| token)));
        lists.add_configured_to(request);
    }

    /// Whether a token is in use that the rows of the last run have, and that the server was not sent yet.
    pub fn has_unsent(&self, view: &View) -> bool {
        let lists = self.lock();
        let is_in_rows = |token: &Token| view.authorizer(token).accessor().is_some();

        if lists.unsent.iter().flatten().any(is_in_rows) {
            return true;
        }

        !lists.is_configured_sent && lists.configured.iter().any(|it| is_in_rows(&it.token))
    }

    fn lock(&self) -> MutexGuard<'_, Lists> {
        self.lists.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Lists {
    fn add_configured_to(&self, request: &mut Follow) {
        request.configured = Some(Tokens::of(self.configured.iter().map(|it| &it.token)));
        request.purposes = self.configured.iter().map(|it| it.purpose.clone()).collect();
    }

    fn make_room(&mut self, view: &View) {
        let before = self.used.len();
        let recent = self.added.saturating_sub(MANY_UNKNOWN / 2);
        self.used.retain(|_, (token, used)| *used > recent || !view.authorizer(token).is_unknown());
        if self.used.len() + MANY_UNKNOWN > MAX_TOKENS {
            let mut by_use: Vec<_> =
                self.used.iter().map(|(digest, (_, used))| (*used, *digest)).collect();
            by_use.sort_unstable();
            by_use[..MAX_TOKENS / 2].iter().for_each(|(_, digest)| _ = self.used.remove(digest));
        }
        self.kept = self.used.len();
        if self.kept < before {
            self.unsent = None;
        }
    }
}
