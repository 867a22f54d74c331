//! A request on its way to its handler.

use crate::admission::Class;
use crate::cache::ResponseCache;
use crate::containers::Containers;
use crate::context::Context;
use crate::dialect::{Dialect, Hints};
use crate::problem::{Problem, Stop};
use crate::read::ReadOutput;
use crate::router::Mounted;
use crate::routes::Endpoint;
use crate::scheduler::yield_permit;
use crate::scheduler::{OnOverload, RequestInfo, Scheduler, Work};
use crate::target::Query;
use algorithms::sync::lock;
use bytes::Bytes;
use catalog::{Authorizer, Command, Outcome, Reply, Token, View};
use gocompat::filter::Filter;
use gocompat::filter::Supervisor;
use gocompat::json::Json;
use http::HeaderValue;
use jiff::Timestamp;
use model::{Author, Owner, Text};
use rutter_core::{CatalogAccess, Credential, Proposal};
use std::any::Any;
use std::ops::Deref;
use std::sync::{Arc, Mutex, OnceLock};
use tokio_util::sync::CancellationToken;

/// What all requests of the server share.
pub struct HttpState {
    /// The process that the server runs in.
    pub context: Context,
    /// The dialects of all ports.
    pub dialects: Vec<Mounted>,
    /// Schedules expensive work.
    pub scheduler: Scheduler,
    /// The start time of the server.
    pub since: Timestamp,
    /// The cache of rendered responses and rows.
    pub cache: ResponseCache,
    /// What the APIs keep between requests, by its type.
    pub(crate) states: Mutex<http::Extensions>,
    /// What the quotas of tokens use.
    pub quotas: crate::access::quotas::Quotas,
    /// Cancelled at shutdown, so that waiting requests end.
    pub ending: CancellationToken,
    /// Cancelled at shutdown, and already before a restart, while running requests may still finish.
    pub draining: CancellationToken,
}

impl HttpState {
    /// Waits until blocking queries must stop waiting.
    ///
    /// At shutdown they fail, as in Consul. Before a restart they respond as if their time were over, because clients
    /// such as Consul's give up a lock at the first error.
    pub async fn end_of_waiting(&self) -> Result<(), rutter_core::ReadError> {
        self.draining.cancelled().await;

        if self.ending.is_cancelled() { Err(rutter_core::ReadError::Stopped) } else { Ok(()) }
    }

    /// The server's one value of this type, which `new` makes at its first use.
    pub fn state<T: Send + Sync + 'static>(&self, new: impl FnOnce() -> T) -> Arc<T> {
        let mut states = lock(&self.states);
        Arc::clone(states.get_or_insert_with(|| Arc::new(new())))
    }
}

/// A request whose endpoint is known.
pub struct Call {
    /// What it shares with other requests.
    pub shared: Arc<HttpState>,
    /// The headers, the client's address and the unread body.
    pub request: net::http::Request,
    /// The index of its dialect.
    pub dialect: usize,
    /// The endpoint.
    pub endpoint: Endpoint,
    /// The datacenter that the request is for, if it is another one.
    pub remote: Option<Arc<rutter_core::RemoteDatacenter>>,
    /// Whether that is no longer the one in `?dc`.
    pub is_moved: bool,
    /// The priority class.
    pub class: Class,
    /// The query string.
    pub query: Query,
    /// How it is scheduled and its response encoded.
    pub hints: Hints,
    /// The compiled filter expression. The cell is empty until a read has compiled it, and contains `None` if
    /// the request has no filter.
    pub filter: OnceLock<Option<Filter>>,
    /// The rest of the path after the route's prefix, decoded. Empty for exact routes.
    pub rest: Vec<u8>,
    /// The token from the request.
    pub token: Token,
    /// The same for its error and its audit line; `None` without ACLs.
    pub caller: Option<Arc<crate::access::Caller>>,
    /// Whether an endpoint that finds its own token has done so.
    pub is_identified: bool,
    /// The request id, as the value of its header.
    pub id: HeaderValue,
    /// The machine's containers, if the request has arrived on their port.
    pub containers: Option<Arc<dyn Containers>>,
}

impl Deref for Call {
    type Target = HttpState;

    fn deref(&self) -> &HttpState {
        &self.shared
    }
}

impl Call {
    /// The rest of the path after the route's prefix, as text.
    pub fn name(&self) -> String {
        String::from_utf8_lossy(&self.rest).into_owned()
    }

    /// The same if it must not be empty. Otherwise the request is rejected with `Missing WHAT`.
    pub fn required_name(&self, what: &str) -> Result<String, Problem> {
        let name = self.name();
        if name.is_empty() { Err(Problem::Bad(format!("Missing {what}"))) } else { Ok(name) }
    }

    /// What the scheduler needs to know about the request.
    pub fn request_info(&self) -> RequestInfo<'_> {
        let Call { request, class, endpoint, .. } = self;
        let client = request.peer.ip();
        let path = request.head.uri.path();
        RequestInfo { client, class: *class, endpoint: endpoint.identity(), path }
    }

    /// The request's dialect.
    pub fn dialect(&self) -> &dyn Dialect {
        &*self.dialects[self.dialect].dialect
    }

    /// The same as its own type, for handlers of a dialect that has settings.
    ///
    /// # Panics
    /// If the request belongs to another dialect. Handlers are only called by their own.
    pub fn dialect_as<D: Dialect>(&self) -> &D {
        let dialect: &dyn Any = self.dialect();
        dialect.downcast_ref().expect("a handler is in the table of its own dialect")
    }

    /// Access to the datacenter that the request is for.
    pub fn here(&self) -> &CatalogAccess {
        self.remote.as_ref().map_or(self.context.datacenters.here(), |remote| &remote.access)
    }

    /// Explains the names in DNS of that datacenter.
    pub fn names(&self) -> Option<Arc<dyn rutter_core::Names>> {
        let names = self.context.names.as_ref()?;
        self.remote
            .as_ref()
            .map_or(Some(Arc::clone(names)), |remote| names.of_datacenter(&remote.name))
    }

    /// The members and the servers of that datacenter.
    pub fn membership(&self) -> Option<&Arc<dyn rutter_core::Membership>> {
        self.remote.as_ref().map(|remote| &remote.membership).or(self.context.membership.as_ref())
    }

    /// The token's permissions in the current view of that datacenter.
    pub fn authorizer(&self) -> Authorizer {
        self.here().reader.view().authorizer(&self.token)
    }

    /// Rejects the request unless the token may read this agent.
    pub fn must_read_agent(&self) -> Result<(), Problem> {
        let node = self.context.identity.node_name.as_str();
        Problem::unless(self.authorizer().agent_read(node), "agent:read", node)
    }

    /// Rejects the request unless the token may read all nodes and services, for a response that is not filtered.
    pub fn must_read_registry(&self) -> Result<(), Problem> {
        use catalog::acl::{Access, Resource};
        let permissions = self.authorizer();
        Problem::unless(
            permissions.allows_all(Resource::Service, "", Access::Read),
            "service:read",
            "",
        )?;
        Problem::unless(permissions.allows_all(Resource::Node, "", Access::Read), "node:read", "")
    }

    /// The permissions with which a client agent sends the request's work to a server.
    pub fn credential(&self) -> Credential {
        Credential::of(&self.token)
    }

    /// The token that is kept with a registration at this agent; `None` without ACLs.
    pub fn token_to_keep(&self) -> Option<model::acl::Secret> {
        if self.caller.is_some() && self.token.is_stored() {
            Some(self.token.secret().clone())
        } else {
            None
        }
    }

    /// The author that the log stores with the request's writes.
    pub fn author(&self) -> Author {
        let accessor = self.caller.as_ref().and_then(|caller| caller.accessor());
        Author {
            actor: accessor.map_or(Text::new("anonymous"), |id| {
                Text::new(&*id.hyphenated().encode_lower(&mut [0; 36]))
            }),
            origin: self.dialect().origin(),
            remote: Text::from(
                self.request.forwarded_for.as_deref().unwrap_or(&self.request.peer).to_string(),
            ),
            request: Text::new(self.id.to_str().unwrap_or_default()),
        }
    }

    /// Evaluates a function that examines much of a view, with a permit, and obtains the rows that it lacks. While it
    /// waits for the permit, `find_made` may find the result of another request.
    pub async fn search(
        &self,
        view: Arc<View>,
        find_made: impl Fn() -> Option<ReadOutput>,
        function: impl Fn(&View) -> Result<ReadOutput, Stop>,
    ) -> Result<ReadOutput, Problem> {
        let work = Work { is_search: true, ..Work::of(self.request_info()) };
        let find_made = &find_made;
        let function = &function;
        let attempt = |view: Arc<View>| async move {
            let make = |_| function(&view);
            Stop::if_cached(
                self.scheduler.evaluate(work, OnOverload::Reject, find_made, make).await,
            )
        };
        let limit = self.context.settings.hold_limit;
        rutter_core::evaluate_async(&*self.here().reader, view, limit, 0, attempt).await?
    }

    /// The whole body, up to the server's limit.
    pub async fn body(&mut self) -> Result<Bytes, Problem> {
        Ok(self.request.body(usize::MAX).await?)
    }

    /// The body as JSON.
    pub async fn json(&mut self) -> Result<Json, Problem> {
        let body = self.body().await?;
        gocompat::json::parse(&body).map_err(|error| Problem::Decode(error.to_string()))
    }

    /// Writes to a catalog. Returns whether all conditions held. `prefix` is the beginning of the message if
    /// the catalog rejects the write.
    pub async fn write(
        &self,
        access: &CatalogAccess,
        authorizer: &Authorizer,
        commands: Vec<Command>,
        prefix: &'static str,
    ) -> Result<bool, Problem> {
        conditions_held(self.propose(access, authorizer, commands).await?, prefix)
    }

    /// Writes to a catalog if the token may send the commands, and returns the outcome.
    pub async fn propose(
        &self,
        access: &CatalogAccess,
        authorizer: &Authorizer,
        commands: Vec<Command>,
    ) -> Result<Outcome, Problem> {
        self.propose_as(self.dialect().owner(), access, authorizer, commands).await
    }

    /// The same with this owner for the rows.
    pub async fn propose_as(
        &self,
        owner: Owner,
        access: &CatalogAccess,
        authorizer: &Authorizer,
        commands: Vec<Command>,
    ) -> Result<Outcome, Problem> {
        let is_of_keys = |it: &Command| {
            matches!(it, Command::KvPut(_) | Command::KvDelete(..) | Command::KvDeleteTree(_))
        };
        if authorizer.is_enforced()
            && access.reader.view().is_filtered()
            && !commands.iter().all(is_of_keys)
        {
            // The rows that are replaced may be missing here, so the server decides.
            return Box::pin(self.send(owner, access, authorizer, commands)).await;
        }
        if authorizer.is_enforced()
            && access.reader.view().permit_all(authorizer, &commands).is_err()
        {
            Box::pin(self.evaluate(access.reader.view(), |view| {
                Ok(view.permit_all(authorizer, &commands)?)
            }))
            .await?;
        }
        self.send(owner, access, authorizer, commands).await
    }

    /// Writes a change of ACLs that its endpoint has authorized: a login, a logout and a bootstrap need no right.
    pub async fn change_acl(
        &self,
        access: &CatalogAccess,
        authorizer: &Authorizer,
        change: catalog::acl::Change,
    ) -> Result<bool, Problem> {
        let commands = vec![Command::Acl(Box::new(change))];
        conditions_held(self.send(self.dialect().owner(), access, authorizer, commands).await?, "")
    }

    async fn send(
        &self,
        owner: Owner,
        access: &CatalogAccess,
        authorizer: &Authorizer,
        commands: Vec<Command>,
    ) -> Result<Outcome, Problem> {
        let _reserved = match authorizer.quotas().count() {
            0 => None,
            // Boxed, so that the futures of other writes stay small.
            _ => Some(Box::pin(self.reserve(access, authorizer, &commands)).await?),
        };
        let proposal = Proposal {
            author: self.author(),
            credential: self.credential(),
            owner,
            claim: catalog::Claim::Explicit,
            tenant: authorizer.tenant(),
            request: None,
            fence: None,
            commands,
        };
        Ok(access.writer.propose(proposal).await?.outcome)
    }
}

fn conditions_held(outcome: Outcome, prefix: &'static str) -> Result<bool, Problem> {
    match outcome {
        Outcome::Done(replies) => Ok(!replies.contains(&Reply::ConditionFailed)),
        Outcome::Refused(refusal) => Err(Problem::Refused { prefix, refusal: Box::new(refusal) }),
    }
}

impl Supervisor for Call {
    /// Searches stop at shutdown and when the client disconnects. Also yields the permit to waiting requests.
    fn goes_on(&self) -> bool {
        yield_permit();
        !self.ending.is_cancelled() && !self.request.has_gone()
    }
}
