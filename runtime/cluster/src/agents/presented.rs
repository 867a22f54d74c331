//! The tokens that an agent has presented to this server, and what it may therefore receive.
//!
//! The result is a `Visibility`: the filter for the rows that are sent to the agent.

use super::sender::Sender;
use crate::protocol::agents::{Cause, Follow, Relayed, RpcFailure, Tokens};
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

/// What a feed knows about the permissions of its agent.
#[derive(Default)]
pub(super) struct Presented {
    /// The tokens that the agent's clients have used.
    of_clients: Vec<Token>,
    /// The length of all secrets in `of_clients`.
    bytes: usize,
    /// The tokens of the agent's configuration and registrations.
    pub configured: Arc<Vec<TokenInUse>>,
    /// For an agent of another datacenter, the tokens of the prepared queries that fail over to this datacenter.
    failovers: Relayed,
    /// The cached visibility. It can only be extended, so it is dropped when a token or a query may have been removed.
    latest: Option<Latest>,
}

/// A visibility, with what it was computed from.
struct Latest {
    baseline: Baseline,
    /// The connection and the name of the sender.
    peer: Arc<Peer>,
    name: String,
    /// How many tokens of clients it includes.
    tokens: usize,
    /// The names of the queries that it does not include yet.
    new_queries: Vec<String>,
    visibility: Arc<Visibility>,
}

/// What a sender receives whatever its tokens are.
#[derive(PartialEq)]
struct Baseline {
    exposure: Exposure,
    own_node: Option<Folded>,
}

impl Presented {
    /// Takes over the tokens of a request.
    pub fn update(&mut self, request: &Follow, failovers: Relayed) -> Result<(), RpcFailure> {
        if request.replaces_tokens {
            self.of_clients = Vec::new();
            self.bytes = 0;
        }

        let secrets = || request.tokens.iter().flat_map(|it| &it.secrets);
        self.bytes += secrets().map(String::len).sum::<usize>();
        let counts = [
            self.of_clients.len() + secrets().count(),
            request.configured.as_ref().map_or(0, |it| it.secrets.len()),
            failovers.services.len(),
        ];
        if self.bytes > MAX_BYTES || counts.iter().any(|count| *count > MAX_TOKENS) {
            return Err(RpcFailure::new(
                Cause::Unavailable,
                format!(
                    "the agent has more than {MAX_TOKENS} tokens, or {MAX_BYTES} bytes of them"
                ),
            ));
        }

        // A visibility can only be extended, so it is built again if a token may have gone.
        if request.replaces_tokens || request.configured.is_some() || failovers != self.failovers {
            self.latest = None;
        }

        self.of_clients.extend(request.tokens.iter().flat_map(Tokens::read));
        if let Some(tokens) = &request.configured {
            let purposes = request.purposes.iter().map(|it| it.chars().take(MAX_PURPOSE).collect());
            let in_use =
                tokens.read().zip(purposes).map(|(token, purpose)| TokenInUse { token, purpose });
            self.configured = Arc::new(in_use.collect());
        }
        self.failovers = failovers;
        Ok(())
    }

    /// Notes that the agent executes a further query.
    pub fn add_query(&mut self, name: &str) {
        if let Some(latest) = &mut self.latest {
            latest.new_queries.push(name.to_owned());
        }
    }

    /// Notes that it has released a query.
    pub fn release_query(&mut self) {
        self.latest = None;
    }

    /// The last visibility, unless the agent has presented something new. The caller guarantees that nothing has changed
    /// in the catalog on which the visibility depends.
    pub fn unchanged_visibility(&self, sender: &Sender) -> Option<Arc<Visibility>> {
        let latest = self.latest.as_ref()?;
        let is_unchanged = latest.tokens == self.of_clients.len()
            && latest.new_queries.is_empty()
            && Arc::ptr_eq(&latest.peer, &sender.peer)
            && latest.name == sender.name;

        is_unchanged.then(|| Arc::clone(&latest.visibility))
    }

    /// Computes which rows of `view` the agent may receive. The caller guarantees that the previous result was still
    /// valid at the view `since`.
    pub fn visibility(
        &mut self,
        since: &View,
        view: &View,
        sender: &Sender,
        interests: &Interests,
    ) -> Arc<Visibility> {
        let baseline = Baseline {
            exposure: sender.exposure(view),
            own_node: if sender.is_checked(view) { sender.node(view) } else { None },
        };
        let is_current = |latest: &Latest| {
            latest.baseline == baseline && !latest.visibility.is_outdated(since, view)
        };
        let mut latest = match self.latest.take().filter(is_current) {
            Some(latest) => latest,
            None => self.rebuild(view, sender, baseline, interests),
        };

        // The agent may have connected again, and the baseline was just checked for the new connection.
        latest.peer = Arc::clone(&sender.peer);
        latest.name.clone_from(&sender.name);

        for token in &self.of_clients[latest.tokens..] {
            Arc::make_mut(&mut latest.visibility).add_token(view, token);
        }
        latest.tokens = self.of_clients.len();
        for name in latest.new_queries.drain(..) {
            Arc::make_mut(&mut latest.visibility).add_query(view, &name);
        }

        Arc::clone(&self.latest.insert(latest).visibility)
    }

    /// A new visibility, to which the tokens of clients and the queries have yet to be added.
    fn rebuild(
        &self,
        view: &View,
        sender: &Sender,
        baseline: Baseline,
        interests: &Interests,
    ) -> Latest {
        let mut visibility = Visibility::new(view, baseline.exposure, baseline.own_node.clone());
        if !sender.is_relayed {
            visibility.add_exclusions(view);
        }
        for configured in self.configured.iter() {
            visibility.add_token(view, &configured.token);
        }
        for (secret, service) in self.failovers.tokens.secrets.iter().zip(&self.failovers.services)
        {
            visibility.add_execution(view, secret, service);
        }

        Latest {
            baseline,
            peer: Arc::clone(&sender.peer),
            name: sender.name.clone(),
            tokens: 0,
            new_queries: interests.queries().map(str::to_owned).collect(),
            visibility: Arc::new(visibility),
        }
    }
}
