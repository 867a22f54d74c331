//! The tokens that an agent has presented to this server, and what it may therefore receive.

use super::sender::Sender;
use crate::protocol::agents::{Cause, Failure, Follow, Relayed, Tokens};
use catalog::{Exposure, Interests, Token, View, Visibility};
use model::Folded;
use net::peers::Peer;
use rutter_core::TokenInUse;
use std::sync::Arc;

/// The most tokens of each kind, and the most bytes of their secrets together.
const MAX_TOKENS: usize = 2 * crate::protocol::agents::MAX_TOKENS;
const MAX_BYTES: usize = 16 << 20;

/// The most characters that are kept of what a token is used for.
const MAX_PURPOSE: usize = 256;

/// What a feed knows about the rights of its agent.
#[derive(Default)]
pub(super) struct Presented {
    of_clients: Vec<Token>,
    bytes: usize,
    pub configured: Arc<Vec<TokenInUse>>,
    failovers: Relayed,
    /// The last visibility, while tokens and queries were only added since.
    latest: Option<Latest>,
}

struct Latest {
    of_sender: (Exposure, Option<Folded>),
    /// The connection and the name of that sender.
    sender: (Arc<Peer>, String),
    /// How many tokens of clients it includes, and the names of the queries that it lacks.
    tokens: usize,
    new_queries: Vec<String>,
    visibility: Arc<Visibility>,
}

impl Presented {
    /// Takes over the tokens of a request.
    pub fn update(&mut self, request: &Follow, failovers: Relayed) -> Result<(), Failure> {
        if request.replaces_tokens {
            (self.of_clients, self.bytes) = Default::default();
        }
        let secrets = || request.tokens.iter().flat_map(|it| &it.secrets);
        self.bytes += secrets().map(String::len).sum::<usize>();
        let counts = [
            self.of_clients.len() + secrets().count(),
            request.configured.as_ref().map_or(0, |it| it.secrets.len()),
            failovers.services.len(),
        ];
        if self.bytes > MAX_BYTES || counts.iter().any(|count| *count > MAX_TOKENS) {
            return Err(Failure::new(
                Cause::Unavailable,
                format!(
                    "the agent has more than {MAX_TOKENS} tokens, or {MAX_BYTES} bytes of them"
                ),
            ));
        }
        if request.replaces_tokens || request.configured.is_some() || failovers != self.failovers {
            self.latest = None;
        }
        self.of_clients.extend(request.tokens.iter().flat_map(Tokens::read));
        if let Some(tokens) = &request.configured {
            let purposes = request.purposes.iter().map(|it| it.chars().take(MAX_PURPOSE).collect());
            let purposes = purposes.chain(std::iter::repeat("its configuration".to_owned()));
            let in_use =
                tokens.read().zip(purposes).map(|(token, purpose)| TokenInUse { token, purpose });
            self.configured = Arc::new(in_use.collect());
        }
        self.failovers = failovers;
        Ok(())
    }

    /// Notes that the agent executes a further query.
    pub fn add_query(&mut self, name: &str) {
        self.latest.iter_mut().for_each(|latest| latest.new_queries.push(name.to_owned()));
    }

    /// Notes that it has released a query.
    pub fn release_query(&mut self) {
        self.latest = None;
    }

    /// What the agent may receive of a view. Nothing that the last result depends on has changed up to `since`.
    pub fn visibility(
        &mut self,
        [since, view]: [&View; 2],
        sender: &Sender,
        interests: &Interests,
    ) -> Arc<Visibility> {
        let is_same = |it: &&Latest| {
            (it.tokens, it.new_queries.len()) == (self.of_clients.len(), 0)
                && Arc::ptr_eq(&it.sender.0, &sender.peer)
                && it.sender.1 == sender.name
        };
        if let Some(latest) =
            self.latest.as_ref().filter(|_| std::ptr::eq(since, view)).filter(is_same)
        {
            return Arc::clone(&latest.visibility);
        }
        let of_sender =
            (sender.exposure(view), sender.is_checked(view).then(|| sender.node(view)).flatten());
        let is_current =
            |it: &Latest| it.of_sender == of_sender && !it.visibility.is_outdated(since, view);
        let mut latest = self.latest.take().filter(is_current).unwrap_or_else(|| {
            let mut visibility = Visibility::new(view, of_sender.0, of_sender.1.clone());
            if !sender.is_older && !sender.is_relayed {
                visibility.add_exclusions(view);
            }
            self.configured.iter().for_each(|it| visibility.add_token(view, &it.token));
            for (secret, service) in
                self.failovers.tokens.secrets.iter().zip(&self.failovers.services)
            {
                visibility.add_execution(view, secret, service);
            }
            let new_queries = interests.queries().map(str::to_owned).collect();
            let sender = (Arc::clone(&sender.peer), sender.name.clone());
            Latest { of_sender, sender, tokens: 0, new_queries, visibility: Arc::new(visibility) }
        });
        self.of_clients[latest.tokens..]
            .iter()
            .for_each(|token| Arc::make_mut(&mut latest.visibility).add_token(view, token));
        latest
            .new_queries
            .drain(..)
            .for_each(|name| Arc::make_mut(&mut latest.visibility).add_query(view, &name));
        latest.tokens = self.of_clients.len();
        Arc::clone(&self.latest.insert(latest).visibility)
    }
}
