//! Serves one stream. It runs only while its client reads, and holds nothing but references to shared resources.

use crate::hub::{Client, ClientState, Hub};
use crate::lock;
use crate::messages::{DiscoveryRequest, Node};
use crate::resources::Kind;
use crate::session::Response;
use crate::topics::{Lack, Topic};
use catalog::{Token, Watch};
use futures_util::future::{OptionFuture, select_all};
use model::Text;
use rutter_core::{BoxFuture, Consistency, Reader, Subscription};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep};
use tonic::{Code, Status, Streaming};
use tracing::warn;

/// The most names of one kind in a request, and the most bytes of each.
const MAX_NAMES: usize = 20_000;
const MAX_NAME: usize = 1024;

/// The most characters that are kept of a client's id, its zone, and its reason for a rejection.
const MAX_TEXT: usize = 256;

/// How long a stream waits for its first request, and for rows that the agent lacks. gRPC gives a resource up after 15 s.
const PATIENCE: Duration = Duration::from_secs(8);

/// The time between two attempts to get what is lacking.
const RETRY: Duration = Duration::from_millis(200);

/// How often a stream looks at what has no event: the end of its token, another default token, a datacenter that has left.
const PERIOD: Duration = Duration::from_secs(20);

/// A stream.
pub struct Stream {
    hub: Arc<Hub>,
    client: Arc<Client>,
    requests: Streaming<Box<DiscoveryRequest>>,
    has_begun: bool,
    /// One for each catalog that it reads; `None` after its names have changed.
    subscriptions: Option<Vec<Subscription>>,
    timer: Pin<Box<Sleep>>,
    waiting: Option<Box<Waiting>>,
    /// Only its first rejection is logged.
    has_rejected: bool,
}

/// The wait for what the agent lacks.
struct Waiting {
    since: Instant,
    /// Ends with the catalog whose leader has confirmed that it has all tokens.
    fetch: Option<BoxFuture<'static, Option<Arc<dyn Reader>>>>,
    confirmed: Option<Arc<dyn Reader>>,
}

impl Stream {
    /// `token` is the secret in the headers.
    pub fn begin(
        hub: &Arc<Hub>,
        address: SocketAddr,
        token: Option<String>,
        requests: Streaming<Box<DiscoveryRequest>>,
    ) -> Result<Box<Stream>, Status> {
        let client = hub.add(address)?;
        lock(&client.state).caller.token = token.as_deref().map(Token::new);
        let (hub, timer) = (Arc::clone(hub), Box::pin(sleep(PATIENCE)));
        Ok(Box::new(Stream {
            hub,
            client,
            requests,
            has_begun: false,
            subscriptions: None,
            timer,
            waiting: None,
            has_rejected: false,
        }))
    }

    /// The next response. The error ends the stream, also if it is no failure.
    pub async fn next(&mut self) -> Result<Response, Status> {
        loop {
            if self.has_begun
                && let Some(response) = self.look()?
            {
                self.hub.responses.inc();
                return Ok(response);
            }
            let fetch = self.waiting.as_mut().and_then(|it| it.fetch.as_mut());
            tokio::select! {
                biased;
                request = self.requests.message() => self.take(&*request.map_err(too_large)?.ok_or_else(|| Status::ok(""))?)?,
                () = changed(self.subscriptions.as_deref().unwrap_or_default()) => {}
                () = self.client.wake.notified() => {}
                Some(confirmed) = OptionFuture::from(fetch) => {
                    self.waiting.iter_mut().for_each(|it| (it.fetch, it.confirmed) = (None, confirmed.clone()));
                    self.subscriptions = None;
                }
                () = &mut self.timer => {
                    if !self.has_begun {
                        return Err(Status::deadline_exceeded("the client has sent no request"));
                    }
                    self.timer.as_mut().reset(Instant::now() + PERIOD);
                    self.subscriptions = None;
                }
            }
        }
    }

    fn take(&mut self, request: &DiscoveryRequest) -> Result<(), Status> {
        let state = &mut *lock(&self.client.state);
        if !std::mem::replace(&mut self.has_begun, true) {
            request.node.iter().for_each(|node| introduce(state, node));
        }
        let names = &request.resource_names;
        if names.len() > MAX_NAMES || names.iter().any(|it| it.len() > MAX_NAME) {
            return Err(Status::resource_exhausted(format!(
                "a request may have {MAX_NAMES} names of {MAX_NAME} bytes"
            )));
        }
        // Nothing that is sent refers to another type.
        let Some(kind) = Kind::ALL.into_iter().find(|it| it.type_url() == request.type_url) else {
            return Ok(());
        };
        let error = request.error_detail.as_ref().map(|it| shortened(&it.message));
        if state.session.answer(kind, &request.response_nonce, error.as_ref())
            && let Some(error) = error
        {
            self.hub.rejections.inc();
            if !std::mem::replace(&mut self.has_rejected, true) {
                warn!(client = %self.client.address, id = state.id.as_str(), ?kind, error = error.as_str(), "xds client has rejected a response");
            }
        }
        if state.session.want(kind, names.iter().map(String::as_str).collect(), |name| {
            self.hub.topics.get(name)
        }) {
            self.subscriptions = None;
            self.hub.count_names(state)?;
        }
        Ok(())
    }

    /// The next response, if one is due. Begins to fetch what is lacking.
    fn look(&mut self) -> Result<Option<Response>, Status> {
        let (topics, client) = (&self.hub.topics, Arc::clone(&self.client));
        let state = &mut *lock(&client.state);
        if self.subscriptions.is_none() {
            self.subscriptions = Some(self.subscribe(state));
        }
        let (ClientState { caller, session, .. }, mut lacks) = (state, Vec::new());
        let own = topics.reader(None).and_then(|reader| topics.view(&reader, caller));
        let response = own.map_err(|lack| lacks.push(lack)).ok().and_then(|(view, _)| {
            Kind::ALL.into_iter().find_map(|kind| {
                let current = |topic: &Arc<Topic>| {
                    topics.resource(kind, topic, caller).map_err(|lack| lacks.push(lack)).ok()
                };
                session.respond(kind, view.index(), current)
            })
        });
        // The next look comes at once after a response.
        if response.is_none() {
            self.wait_for(lacks)?;
        }
        Ok(response)
    }

    fn subscribe(&self, state: &ClientState) -> Vec<Subscription> {
        // The second key is touched when the leader enables or disables ACLs.
        let rights =
            || vec![self.hub.topics.token(&state.caller).watch(), Token::default().watch()];
        let mut by_datacenter: BTreeMap<Option<&str>, Vec<Watch>> = [(None, rights())].into();
        for (kind, slot) in Kind::ALL
            .into_iter()
            .flat_map(|kind| state.session.slots(kind).iter().map(move |it| (kind, it)))
        {
            if let Some(watch) = slot.topic.watch(kind) {
                by_datacenter
                    .entry(slot.topic.target.datacenter.as_deref())
                    .or_insert_with(rights)
                    .push(watch);
            }
        }
        let subscribe = |(datacenter, mut watches): (Option<&str>, Vec<Watch>)| {
            watches.sort();
            watches.dedup();
            Some(self.hub.topics.reader(datacenter).ok()?.subscribe(&watches))
        };
        by_datacenter.into_iter().filter_map(subscribe).collect()
    }

    fn wait_for(&mut self, lacks: Vec<Lack>) -> Result<(), Status> {
        let Some(first) = lacks.first() else {
            self.waiting = None;
            return Ok(());
        };
        let waiting = self.waiting.get_or_insert_with(|| {
            self.timer.as_mut().reset(Instant::now() + PATIENCE);
            Box::new(Waiting { since: Instant::now(), fetch: None, confirmed: None })
        });
        let is_confirmed =
            |reader| waiting.confirmed.as_ref().is_some_and(|it| Arc::ptr_eq(it, reader));
        if lacks.iter().any(|lack| matches!(lack, Lack::Token(reader) if is_confirmed(reader))) {
            return Err(Status::unauthenticated("the token does not exist or has expired"));
        }
        if waiting.since.elapsed() >= PATIENCE {
            return Err(Status::unavailable(match first {
                Lack::Rows(..) | Lack::Catalog(_) => {
                    "this agent does not have the instances, and no server has sent them in time"
                }
                Lack::Token(_) => "this agent does not know the token, and no leader responds",
                Lack::Other(text) => text,
            }));
        }
        waiting.fetch.get_or_insert_with(|| Box::pin(fetch(lacks)));
        Ok(())
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.hub.remove(&self.client);
    }
}

/// Gets all at once, so that a datacenter that does not respond delays no other.
async fn fetch(lacks: Vec<Lack>) -> Option<Arc<dyn Reader>> {
    let one = async |lack| {
        let fetched = match lack {
            Lack::Token(reader) => {
                reader.current(Consistency::Default).await.ok().map(|_| Some(reader))
            }
            Lack::Catalog(reader) => reader
                .current(Consistency::Default)
                .await
                .ok()
                .filter(|_| reader.is_complete())
                .map(|_| None),
            Lack::Rows(reader, rows) => reader.hold(rows, PATIENCE).await.ok().map(|_| None),
            Lack::Other(_) => None,
        };
        if fetched.is_none() {
            sleep(RETRY).await;
        }
        fetched.flatten()
    };
    futures_util::future::join_all(lacks.into_iter().map(one)).await.into_iter().flatten().next()
}

async fn changed(subscriptions: &[Subscription]) {
    match subscriptions {
        [] => std::future::pending().await,
        [only] => only.changed().await,
        all => drop(select_all(all.iter().map(|it| Box::pin(it.changed()))).await),
    }
}

/// Takes what a client says of itself. Its metadata may have a token, so it is never kept or logged.
fn introduce(state: &mut ClientState, node: &Node) {
    state.id = shortened(&node.id);
    state.caller.zone = node.locality.as_ref().map(|it| shortened(&it.zone)).unwrap_or_default();
    let given = node.metadata.as_ref().and_then(|it| it.fields.get("token")?.string_value.as_ref());
    if let (None, Some(secret)) = (&state.caller.token, given) {
        state.caller.token = Some(secret.trim()).filter(|it| !it.is_empty()).map(Token::new);
    }
}

fn shortened(text: &str) -> Text {
    String::from_iter(text.chars().take(MAX_TEXT)).into()
}

/// tonic has another code for a request that is too large than gRPC's own libraries.
fn too_large(status: Status) -> Status {
    if status.code() == Code::OutOfRange {
        Status::resource_exhausted(status.message())
    } else {
        status
    }
}
