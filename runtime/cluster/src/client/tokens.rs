//! The tokens that a client agent presents to its server, which sends only what they may read.
//!
//! Their secrets are only in memory. A token of a client stays until it no longer exists or room is needed, so that it
//! works through an outage.

use crate::protocol::agents::{Follow, MAX_TOKENS, Statement, Tokens};
use crate::tokens_in_use::TokensInUse;
use algorithms::sync::lock;
use catalog::{Token, View};
use model::acl::{Kind, SecretDigest};
use model::{Author, Tenant};
use rutter_core::{AgentTokens, Credential, TokenInUse, TokenUse};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};

/// After this many new tokens, the list is cleared of tokens that the catalog does not know.
/// Recently used tokens are spared.
const MANY_UNKNOWN: usize = 2048;

/// The most bytes of a secret. A longer one is never sent to the server, so its token counts as
/// unknown.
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
    /// The tokens of clients.
    used: HashMap<SecretDigest, UsedToken>,
    /// How many tokens were ever added, which serves as the clock for their last use.
    added: usize,
    /// How many tokens the last [`Lists::make_room`] has left.
    kept: usize,
    /// The tokens of clients that were not sent to the server yet; `None` if the whole list must be
    /// sent again.
    unsent: Option<Vec<Token>>,
    /// The configured tokens, by the part of the process that uses them.
    configured: TokensInUse,
    is_configured_sent: bool,
}

struct UsedToken {
    token: Token,
    /// The value of [`Lists::added`] at its last use.
    used_at: usize,
}

impl Presenter {
    pub fn new(node: &str, agent: Option<AgentTokens>) -> Presenter {
        Presenter { node: node.to_owned(), agent, lists: Mutex::default() }
    }

    /// The sender's name and the tokens, by which the server authorizes a request with this
    /// credential.
    pub fn statement(&self, credential: &Credential) -> Statement {
        let agent = self.agent.as_ref().filter(|_| credential.is_own);
        let own = agent.map(|it| Tokens::of(&[it.get(TokenUse::Agent), it.get(TokenUse::Default)]));

        // On a joined machine, the agent's own permissions include what the machine was granted.
        let granted = agent.and_then(AgentTokens::of_granted_writes);

        Statement {
            node: self.node.clone(),
            is_server: self.agent.is_none(),
            tokens: Some(Tokens::of(credential.tokens.iter().chain(&granted))),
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
        if let Some(known) = lists.used.get_mut(&token.digest()) {
            known.used_at = lists.added;
            return false;
        }

        if lists.used.len() >= MAX_TOKENS.min(lists.kept + MANY_UNKNOWN) {
            lists.make_room(&view());
        }
        lists.added += 1;
        lists.used.insert(token.digest(), UsedToken { token: token.clone(), used_at: lists.added });
        if let Some(unsent) = &mut lists.unsent {
            unsent.push(token.clone());
        }
        true
    }

    /// The token of the client that is the author of a write.
    pub fn of_author(&self, view: &View, author: &Author) -> Option<Token> {
        let row = view.acl(Tenant::DEFAULT).get(Kind::Token.key(&author.actor))?;
        self.lock().used.get(&row.token()?.digest).map(|used| used.token.clone())
    }

    /// Replaces the configured tokens of one part of the process. Returns whether they have
    /// changed.
    pub fn configure(&self, part: &str, tokens: Vec<TokenInUse>) -> bool {
        let lists = &mut *self.lock();

        let has_changed = lists.configured.set(part, tokens);
        if has_changed {
            lists.is_configured_sent = false;
        }

        has_changed
    }

    /// Keeps the agent's own tokens among the configured tokens, and calls `changed` after each
    /// change. Never returns.
    pub async fn follow_agent(&self, changed: impl Fn()) {
        let Some(agent) = &self.agent else { return std::future::pending().await };
        loop {
            // Subscribe before reading the tokens, so that no change is missed.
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

        match lists.unsent.replace(Vec::new()) {
            Some(unsent) if !request.is_first => {
                request.replaces_tokens = false;
                request.tokens = (!unsent.is_empty()).then(|| Tokens::of(&unsent));
            }
            _ => lists.add_used_to(request),
        }

        if request.is_first || !lists.is_configured_sent {
            lists.add_configured_to(request);
            lists.is_configured_sent = true;
        }

        // A request that waits may be cancelled, and the server might then never get these tokens.
        request.waits &= request.tokens.is_none() && request.configured.is_none();
    }

    /// Adds all tokens to the request of a background transfer. They are not marked as sent,
    /// because the server keeps a separate list for the transfer.
    pub fn add_all_to(&self, request: &mut Follow) {
        let lists = self.lock();
        lists.add_used_to(request);
        lists.add_configured_to(request);
    }

    /// Whether a token that was not sent to the server yet is already known to `view`, as happens
    /// with the rows saved by the last run.
    pub fn has_unsent(&self, view: &View) -> bool {
        let lists = self.lock();
        let is_in_rows = |token: &Token| view.authorizer(token).accessor().is_some();

        if lists.unsent.iter().flatten().any(is_in_rows) {
            return true;
        }

        !lists.is_configured_sent && lists.configured.iter().any(|it| is_in_rows(&it.token))
    }

    fn lock(&self) -> MutexGuard<'_, Lists> {
        lock(&self.lists)
    }
}

impl Lists {
    fn add_used_to(&self, request: &mut Follow) {
        request.replaces_tokens = true;
        request.tokens = Some(Tokens::of(self.used.values().map(|used| &used.token)));
    }

    fn add_configured_to(&self, request: &mut Follow) {
        request.configured = Some(Tokens::of(self.configured.iter().map(|it| &it.token)));
        request.purposes = self.configured.iter().map(|it| it.purpose.clone()).collect();
    }

    /// Drops the tokens that do not exist and, if that is not enough, those unused for longest.
    fn make_room(&mut self, view: &View) {
        let before = self.used.len();

        // A recent token may only seem unknown, because its row has not arrived yet.
        let recent = self.added.saturating_sub(MANY_UNKNOWN / 2);
        self.used
            .retain(|_, used| used.used_at > recent || !view.authorizer(&used.token).is_unknown());

        if self.used.len() + MANY_UNKNOWN > MAX_TOKENS {
            let mut by_use: Vec<_> =
                self.used.iter().map(|(digest, used)| (used.used_at, *digest)).collect();
            by_use.sort_unstable();
            for (_, digest) in &by_use[..MAX_TOKENS / 2] {
                self.used.remove(digest);
            }
        }

        self.kept = self.used.len();
        if self.kept < before {
            // A request cannot withdraw single tokens, only replace all.
            self.unsent = None;
        }
    }
}
