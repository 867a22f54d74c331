//! Reads the catalogs for a client, and says what is lacking if that is not possible yet.
//!
//! A view is an immutable snapshot of a catalog. A token and the rows are always read from the same view, because a
//! client agent holds only the rows that the tokens in that view may read.

use crate::topics::Turn;
use catalog::{Authorizer, Interest, NotCached, Token, View};
use model::Text;
use rutter_core::{CatalogReader, ContainerRequest, Datacenters, LeaderContact, Reader};
use rutter_http::access::{AccessSettings, DownPolicy};
use std::net::IpAddr;
use std::sync::Arc;

/// The catalogs of all datacenters.
pub struct Catalogs {
    pub datacenters: Datacenters,
    pub access: AccessSettings,
}

/// The properties of a client that decide which resources it gets.
#[derive(Debug)]
pub struct Caller {
    /// `None` if the client has sent no token. The agent's default token then applies.
    pub token: Option<Token>,
    /// Its availability zone, or empty if it states none.
    pub zone: Text,
    /// The client's address, which decides which private DNS zones it sees.
    pub address: IpAddr,
    /// Whether the client is gRPC for Java, which needs a special listener while a service has no instances.
    pub is_java: bool,
    /// Set while its stream has the turn to encode large resources.
    pub turn: Option<Turn>,
}

/// The newest view of a catalog, as a caller sees it.
pub struct CallerView {
    pub reader: Arc<dyn CatalogReader>,
    pub view: Arc<View>,
    pub token: Token,
    pub permissions: Authorizer,
}

/// Why a resource cannot be built yet. Nothing is sent meanwhile, because an empty or outdated resource would replace
/// the client's working copy.
pub enum Lack {
    /// This node has not joined the cluster yet.
    Catalog(Arc<dyn CatalogReader>),
    /// This agent does not hold these rows yet.
    Rows(Arc<dyn CatalogReader>, Interest),
    /// The token may be newer than the view.
    Token(Arc<dyn CatalogReader>),
    /// The client has seen a newer state of this datacenter's catalog than this node. `None` is the local datacenter.
    Behind(Arc<dyn CatalogReader>, Option<Text>),
    /// The table of DNS does not have the rows of this name yet.
    Unencoded(dns::ZoneName),
    /// The resource is large, and another stream is encoding a large one.
    Turn,
    /// Nothing can be done but wait.
    Other(String),
}

impl Lack {
    /// The cause, for the client and for operators.
    pub fn text(&self) -> &str {
        match self {
            Lack::Catalog(_) | Lack::Rows(..) | Lack::Unencoded(_) => {
                "this agent does not have the instances, and no server has sent them in time"
            }
            Lack::Token(_) => "this agent does not know the token, and no leader responds",
            Lack::Behind(..) => {
                "the client has newer endpoints than this node, which has no leader"
            }
            Lack::Turn => "this agent is encoding other resources",
            Lack::Other(text) => text,
        }
    }
}

impl CallerView {
    /// What is lacking if the view does not hold some rows.
    pub fn lack(&self, NotCached(rows): NotCached) -> Lack {
        Lack::Rows(Arc::clone(&self.reader), rows)
    }
}

impl Catalogs {
    pub fn own(&self) -> &Arc<dyn CatalogReader> {
        &self.datacenters.here().reader
    }

    /// The catalog of the named datacenter, or of the local datacenter for `None`.
    pub fn reader(&self, datacenter: Option<&str>) -> Result<Arc<dyn CatalogReader>, Lack> {
        let Some(name) = datacenter else { return Ok(Arc::clone(self.own())) };

        match self.datacenters.remote(name) {
            Some(datacenter) => Ok(Arc::clone(&datacenter.access.reader)),
            None => Err(Lack::Other(format!("there is no path to the datacenter {name}"))),
        }
    }

    /// The caller's token, or the agent's current default token if the caller has sent none.
    pub fn token(&self, caller: &Caller) -> Token {
        let tokens = &self.access.tokens;

        match &caller.token {
            Some(token) if tokens.is_of_containers(token) => {
                tokens.behind_containers(token, ContainerRequest::Other, &self.own().view())
            }
            Some(token) => token.clone(),
            None => tokens.of_reader(Reader::ApiClient),
        }
    }

    /// Reads the catalog of the named datacenter, or of the local datacenter for `None`.
    pub fn view_for(&self, datacenter: Option<&str>, caller: &Caller) -> Result<CallerView, Lack> {
        let reader = self.reader(datacenter)?;
        let is_complete = reader.is_complete();
        let view = reader.view();
        if !is_complete || view.index().0 == 0 {
            return Err(Lack::Catalog(reader));
        }

        let token = match view.acl_settings() {
            None => Token::default(),
            Some(_) => self.presented_token(&*reader, &view, caller)?,
        };
        let permissions = view.authorizer(&token);
        if permissions.is_unknown() {
            return Err(Lack::Token(reader));
        }

        Ok(CallerView { reader, view, token, permissions })
    }

    /// The caller's token, with the `down_policy` applied if no leader has confirmed it for too long.
    fn presented_token(
        &self,
        reader: &dyn CatalogReader,
        view: &View,
        caller: &Caller,
    ) -> Result<Token, Lack> {
        let mut token = self.token(caller);
        // The token's expiry is checked against this time.
        token.present_at(reader.now());
        reader.present(&token);

        let is_down = || {
            let LeaderContact { has_leader, age } = reader.contact();
            !has_leader && age > self.access.token_ttl
        };
        match self.access.down_policy {
            DownPolicy::Deny if is_down() => {
                return Err(Lack::Other("no leader confirms the token".to_owned()));
            }
            // A filtered view lacks the rows that the agent's tokens may not read, so it cannot show everything.
            DownPolicy::Allow if is_down() && !view.is_filtered() => token.leave_unchecked(),
            _ => {}
        }
        Ok(token)
    }
}
