//! Sends the query of a watch with its token.
//!
//! The HTTP API answers a list that a token may not read with an empty one, which a handler would take for an outage. So
//! such a read is denied here, as that of a sink is. Decision 0092.

use catalog::acl::machines::how_to_grant;
use catalog::{Interest, Token};
use client::Response;
use client::watch::Watcher;
use config::watches::Watch;
use model::NodeName;
use net::http::Local;
use rutter_core::{AgentTokens, Datacenters, Reader};

/// What the queries of watches need of this agent.
#[derive(Clone)]
pub struct Agent {
    /// Its HTTP API.
    pub api: Local,
    /// The catalogs, for the permissions of tokens.
    pub datacenters: Datacenters,
    /// Its tokens.
    pub tokens: AgentTokens,
    /// Its name.
    pub node: NodeName,
}

/// Why a query has no result.
pub(super) enum QueryError {
    /// The token may not read what is watched. The text names the permission, and how to get it.
    Denied(String),
    /// The watch has got another token while the query waited.
    TokensChanged,
    /// The request has failed with this error.
    Failed(String),
}

impl QueryError {
    pub fn failed(error: impl ToString) -> QueryError {
        QueryError::Failed(error.to_string())
    }
}

/// The token that a watch names; the anonymous one if it names none.
pub(super) fn own_token(watch: &Watch) -> Token {
    let secret = watch.token.as_ref().and_then(|header| header.to_str().ok());

    Token::new(secret.unwrap_or_default())
}

impl Agent {
    /// Waits for the response to the next query of a watch.
    pub(super) async fn query(
        &self,
        watch: &Watch,
        follower: &Watcher,
    ) -> Result<Response, QueryError> {
        let token = self.token_of(watch);
        self.check_permission(watch, &token)?;

        let response = tokio::select! {
            response = self.send(watch, follower, &token) => response?,
            () = self.replacement_of(watch, &token) => return Err(QueryError::TokensChanged),
        };

        // The permission may have ended while the query waited, and a starting agent learns the ACLs only meanwhile.
        self.check_permission(watch, &token)?;
        Ok(response)
    }

    fn token_of(&self, watch: &Watch) -> Token {
        let tokens = self.tokens.choose(Reader::Watch, &own_token(watch));

        match watch.reads {
            Some(Interest::Key(_) | Interest::Kv(_)) | None => tokens.widest().clone(),
            Some(_) => tokens.registry,
        }
    }

    /// Completes when the watch has another token than this one.
    async fn replacement_of(&self, watch: &Watch, token: &Token) {
        loop {
            let changed = self.tokens.changed();
            if self.token_of(watch) != *token {
                return;
            }
            changed.await;
        }
    }

    /// Fails if the rules hide every row that the watch could get.
    fn check_permission(&self, watch: &Watch, token: &Token) -> Result<(), QueryError> {
        let remote = watch.datacenter.as_deref().and_then(|name| self.datacenters.remote(name));
        let access = remote.as_ref().map_or(self.datacenters.here(), |remote| &remote.access);
        let view = access.reader.view();
        let permissions = view.authorizer(token);

        // The query itself fetches the token's rules, and is refused if the token does not exist.
        if view.index().0 == 0 || permissions.is_unknown() {
            return Ok(());
        }
        let Some(missing) = watch.reads.as_ref().and_then(|rows| permissions.lacks_for(rows))
        else {
            return Ok(());
        };

        let advice = if self.tokens.reads_with_grants(Reader::Watch, &own_token(watch)) {
            how_to_grant(self.node.as_str(), &missing)
        } else {
            "give the watch a `token` with that permission, and run `rutter reload`".to_owned()
        };
        let right = missing.right();
        let name = &missing.name;
        Err(QueryError::Denied(format!("its token lacks {right} on {name:?}; {advice}")))
    }

    async fn send(
        &self,
        watch: &Watch,
        follower: &Watcher,
        token: &Token,
    ) -> Result<Response, QueryError> {
        let target = format!("{}{}", watch.plan.path, follower.query().text());
        let mut request = http::Request::get(target);
        if !token.is_anonymous() {
            request = request.header("x-consul-token", token.secret().0.as_str());
        }

        let request = request.body(()).map_err(QueryError::failed)?;
        let sent = self.api.send(request).await;
        let (head, body) = sent.map_err(QueryError::failed)?.into_parts();

        Ok(Response { status: head.status, headers: head.headers, body })
    }
}
