//! Serves one stream. It runs only while its client reads, and holds nothing but references to shared resources.

mod waiting;
mod watching;

use crate::catalogs::{Caller, Lack};
use crate::grpc::Message;
use crate::hub::{Client, ClientState, Hub};
use crate::messages::{DiscoveryRequest, Node};
use crate::resources::{Kind, Resource};
use crate::session::{Request, Response, Slot};
use crate::target::{MAX_NAME, MAX_NAMES};
use crate::topics::Topic;
use crate::version::Version;
use algorithms::sync::lock;
use catalog::Token;
use model::{Index, Text};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep};
use tonic::{Code, Status, Streaming};
use tracing::{debug, warn};
use waiting::{Lacks, TIMEOUT, Waiting};
use watching::Watching;

/// The most characters that are kept of a client's id, its zone, and its reason for a rejection.
const MAX_TEXT: usize = 256;

/// How often a stream checks for changes that raise no event: its token expires, the default token is replaced, or a
/// datacenter leaves.
const PERIOD: Duration = Duration::from_secs(20);

/// Replaces `PERIOD` while a prepared query has failed over, because its result depends on which datacenters respond.
const FAILOVER_PERIOD: Duration = Duration::from_secs(2);

/// The server's side of one client's stream of requests and responses.
pub struct Stream {
    hub: Arc<Hub>,
    client: Arc<Client>,
    requests: Streaming<Box<DiscoveryRequest>>,
    /// Whether the first request has arrived.
    has_begun: bool,
    /// The watches on the catalogs. Setting this to `None` renews them, and has all resources looked up again.
    watching: Option<Watching>,
    /// The deadline for the first request, and after that the next periodic look-up.
    timer: Pin<Box<Sleep>>,
    waiting: Option<Box<Waiting>>,
    /// Whether a resource is due that the stream may encode only when it has the turn.
    needs_turn: bool,
    /// The version that the client got from earlier streams. It is sent nothing older, unless a leader confirms that
    /// this node's catalog is current.
    floor: Version,
    /// The version of the next response.
    version: Version,
    /// Only the first rejection and the first denial are logged.
    has_rejected: bool,
    was_denied: bool,
}

impl Stream {
    /// Registers a new stream with the hub. `token` is the ACL token from the request's headers.
    pub fn begin(
        hub: &Arc<Hub>,
        address: SocketAddr,
        token: Option<String>,
        requests: Streaming<Box<DiscoveryRequest>>,
    ) -> Result<Box<Stream>, Status> {
        Ok(Box::new(Stream {
            hub: Arc::clone(hub),
            client: hub.add(address, token.as_deref().map(Token::new))?,
            requests,
            has_begun: false,
            watching: None,
            timer: Box::pin(sleep(TIMEOUT)),
            waiting: None,
            needs_turn: false,
            floor: Version::default(),
            version: Version::default(),
            has_rejected: false,
            was_denied: false,
        }))
    }

    /// Waits for the next response. `Err` carries the status that ends the stream, which may be OK.
    pub async fn next(&mut self) -> Result<Message, Status> {
        loop {
            if self.has_begun
                && let Some(outgoing) =
                    self.advance_in_turn().await.map_err(|it| self.refused(it))?
            {
                self.hub.responses.inc();
                return Ok(outgoing);
            }

            tokio::select! {
                biased;
                request = self.requests.message() => match request {
                    Ok(Some(request)) => self.handle_request(&request).map_err(|it| self.refused(it))?,
                    // The client has closed its side. A stream can only be ended through its error, even with the status OK.
                    Ok(None) => return Err(Status::ok("")),
                    // tonic reports an oversized request as `OutOfRange`, but gRPC's own libraries use
                    // `ResourceExhausted`.
                    Err(status) if status.code() == Code::OutOfRange => {
                        return Err(self.refused(Status::resource_exhausted(status.message())));
                    }
                    Err(status) => return Err(status),
                },
                () = watching::changed(self.watching.as_ref()) => {
                    let session = &mut lock(&self.client.state).session;
                    if let Some(watching) = &self.watching { watching.mark(session); }
                }
                () = self.client.wake.notified() => self.watching = None,
                current = waiting::fetched(self.waiting.as_deref_mut()) => {
                    // The leader has no newer state, so the client's is from before a restore, or from another cluster.
                    for datacenter in current {
                        debug!(
                            client = %self.client.address,
                            ?datacenter,
                            "xds client's version is ignored, because the catalog is current"
                        );
                        self.floor.set(datacenter.as_ref(), Index(0));
                    }
                }
                () = &mut self.timer => {
                    if !self.has_begun {
                        return Err(Status::deadline_exceeded("the client has sent no request"));
                    }
                    self.timer.as_mut().reset(Instant::now() + PERIOD);
                    self.watching = None;
                }
            }
        }
    }

    /// Records that we end the stream, because the client goes on calling the endpoints that it has.
    fn refused(&self, status: Status) -> Status {
        self.hub.on_refusal(&self.client, &status);
        status
    }

    /// Applies a request, which can both answer the last response and change the subscribed names.
    fn handle_request(&mut self, request: &DiscoveryRequest) -> Result<(), Status> {
        let state = &mut *lock(&self.client.state);
        if !self.has_begun {
            self.has_begun = true;
            if let Some(node) = &request.node {
                introduce(state, node);
            }
            debug!(
                client = %self.client.address,
                id = state.id.as_str(),
                zone = state.caller.zone.as_str(),
                has_token = state.caller.token.is_some(),
                "xds stream begins"
            );
        }

        let names = &request.resource_names;
        if names.len() > MAX_NAMES || names.iter().any(|it| it.len() > MAX_NAME) {
            return Err(Status::resource_exhausted(format!(
                "a request may have {MAX_NAMES} names of {MAX_NAME} bytes"
            )));
        }

        // Other types can be ignored, because none of our resources refers to them.
        let Some(kind) = Kind::ALL.into_iter().find(|it| it.type_url() == request.type_url) else {
            debug!(
                client = %self.client.address,
                type_url = shortened(&request.type_url).as_str(),
                "xds request for an unsupported type is ignored"
            );
            return Ok(());
        };
        if !state.session.has_requested(kind) {
            self.floor.raise_to(&request.version_info);
        }

        let error = request.error_detail.as_ref().map(|it| shortened(&it.message));
        if state.session.answer(kind, &request.response_nonce, error.as_ref()) {
            debug!(
                client = %self.client.address,
                ?kind,
                error = error.as_deref(),
                "xds client answers a response"
            );
            match error {
                None => self.hub.refusals.on_acknowledgement(&self.client, state, kind),
                Some(error) => {
                    self.hub.rejections.inc();
                    if !self.has_rejected {
                        self.has_rejected = true;
                        warn!(
                            client = %self.client.address,
                            id = state.id.as_str(),
                            ?kind,
                            error = error.as_str(),
                            "xds client has rejected a response"
                        );
                    }
                }
            }
        }

        let has_version = !request.version_info.is_empty();
        let request =
            Request { kind, names: names.iter().map(String::as_str).collect(), has_version };
        if state.session.subscribe(request, |name| self.hub.topics.get(name)) {
            debug!(client = %self.client.address, ?kind, names = names.len(), "xds client subscribes");
            self.hub.count_names(state)?;
        }
        Ok(())
    }

    /// Like [`Stream::advance`], but waits for the stream's turn if a large resource needs that.
    async fn advance_in_turn(&mut self) -> Result<Option<Message>, Status> {
        self.needs_turn = false;
        let outgoing = self.advance()?;
        if outgoing.is_some() || !self.needs_turn {
            return Ok(outgoing);
        }

        // Boxed, because few streams ever wait here, and all of them would carry the room for it.
        let turn = Box::pin(self.hub.topics.lane.turn()).await;
        lock(&self.client.state).caller.turn = Some(turn);
        let outgoing = self.advance();
        lock(&self.client.state).caller.turn = None;

        outgoing
    }

    /// The next response, if one is due. Begins to fetch what is lacking.
    fn advance(&mut self) -> Result<Option<Message>, Status> {
        let client = Arc::clone(&self.client);
        let state = &mut *lock(&client.state);

        loop {
            // Subscribing comes before reading, so that no change is missed.
            if state.session.take_new_sources() || self.watching.is_none() {
                self.subscribe(state);
            } else if self.waiting.is_none() && !state.session.is_any_due() {
                // This is the usual case after a response and after its acknowledgement.
                return Ok(None);
            }

            let mut lacks = Lacks::default();
            if let Some(response) = self.respond(state, &mut lacks) {
                // The next call comes at once, and finds what else is lacking.
                return Ok(Some(self.outgoing(response, state)));
            }

            // A resource may have kept its bytes, and depend on other keys now.
            if state.session.take_new_sources() {
                self.watching = None;
                continue;
            }

            let problem = lacks.first().map(|lack| shortened(lack.text()));
            if problem != state.problem {
                match problem.as_deref() {
                    Some(cause) => debug!(client = %client.address, cause, "xds stream waits"),
                    None => debug!(client = %client.address, "xds stream no longer waits"),
                }
            }
            state.problem = problem;

            waiting::wait_for(&mut self.waiting, lacks, &self.hub)?;
            return Ok(None);
        }
    }

    /// Watches the keys on which the resources depend now. Changes may have been missed, so all resources become due.
    fn subscribe(&mut self, state: &mut ClientState) {
        self.watching = Some(Watching::new(&self.hub.topics.catalogs, state));
        state.session.mark_all();

        if state.session.resources().any(|it| it.origin.fails_over) {
            self.timer.as_mut().reset(Instant::now() + FAILOVER_PERIOD);
        }
    }

    /// The first response that is due. Adds to `lacks` what keeps resources from being sent.
    fn respond(&mut self, state: &mut ClientState, lacks: &mut Lacks) -> Option<Response> {
        let ClientState { caller, session, .. } = state;
        let index = match self.own_index(caller) {
            Ok(index) => index,
            Err(lack) => {
                lacks.add_fatal(lack);
                return None;
            }
        };

        // After the first response, a missing listener or cluster that may be omitted does not end the stream. The
        // stream may carry other targets, and the client would not treat its end as an error anyway.
        let has_responded = session.has_responded();
        Kind::ALL.into_iter().find_map(|kind| {
            session.respond(kind, index, |slot| {
                let is_harmless = has_responded && kind.is_whole() && slot.may_be_omitted();
                match self.resource(kind, slot, caller) {
                    Ok(resource) => return Some(resource),
                    Err(Lack::Turn) => self.needs_turn = true,
                    Err(lack) if is_harmless => lacks.add(lack),
                    Err(lack) => lacks.add_fatal(lack),
                }
                None
            })
        })
    }

    /// The index of the local catalog, if the client may be served from it.
    fn own_index(&self, caller: &Caller) -> Result<Index, Lack> {
        let seen = self.hub.topics.catalogs.view_for(None, caller)?;
        if seen.view.index() < self.floor.of(None) {
            return Err(Lack::Behind(seen.reader, None));
        }
        Ok(seen.view.index())
    }

    /// The current resource for a slot, unless it is from another datacenter and older than what the client has.
    fn resource(
        &mut self,
        kind: Kind,
        slot: &Slot<Arc<Topic>>,
        caller: &Caller,
    ) -> Result<Arc<Resource>, Lack> {
        let topics = &self.hub.topics;
        let resource = topics.resource(kind, &slot.topic, caller)?;

        if let Some((datacenter, made_at)) = &resource.origin.remote {
            // The resource has not changed since it was made, so the catalog's present index counts for the floor.
            let reader = topics.catalogs.reader(Some(datacenter))?;
            let floor = self.floor.of(Some(datacenter));
            if reader.view().index() < floor {
                return Err(Lack::Behind(reader, Some(datacenter.clone())));
            }
            self.version.raise(Some(datacenter), floor.max(*made_at));
        }

        // The client may have got its endpoints from that datacenter before it connected, and then they are better than none.
        if !resource.origin.has_endpoints && slot.may_be_held && slot.sent.is_none() {
            let has_used = |name: &&Text| self.floor.of(Some(name)) > Index(0);
            if let Some(name) = resource.origin.unread.iter().find(has_used) {
                return Err(Lack::Other(format!("there is no path to the datacenter {name}")));
            }
        }

        if resource.origin.is_denied && !self.was_denied {
            self.was_denied = true;
            self.hub.on_denial(self.client.address, &slot.name);
        }
        Ok(resource)
    }

    fn outgoing(&mut self, response: Response, state: &ClientState) -> Message {
        // Read last, so that no resource is from a newer view than its version says.
        self.version.set(None, self.hub.topics.catalogs.own().view().index());

        let version = self.version.to_string();
        let resources = response.resources.len();
        debug!(id = state.id.as_str(), kind = ?response.kind, version, resources, "xds response sent");
        Message::of(response, version)
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.hub.remove(&self.client);
    }
}

/// Records what a client says about itself. Its metadata may have a token, so it is never kept or logged.
fn introduce(state: &mut ClientState, node: &Node) {
    state.id = shortened(&node.id);
    state.caller.zone = node.locality.as_ref().map(|it| shortened(&it.zone)).unwrap_or_default();
    state.caller.is_java = node.user_agent_name == "gRPC Java";

    let given = node.metadata.as_ref().and_then(|it| it.fields.get("token")?.string_value.as_ref());
    if let (None, Some(secret)) = (&state.caller.token, given) {
        state.caller.token = Some(secret.trim()).filter(|it| !it.is_empty()).map(Token::new);
    }
}

fn shortened(text: &str) -> Text {
    String::from_iter(text.chars().take(MAX_TEXT)).into()
}
