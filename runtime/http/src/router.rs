//! Handles a request from its dialect and endpoint to the encoded response.
//!
//! A request is routed, admitted by the rate limits, authenticated, handled and encoded, in that order. As many steps as
//! possible run at once in `Router::call`; only a step that has to wait continues in a future. A read that was answered
//! before skips most of them (see `repeat`).
//!
//! A *dialect* is one of the HTTP APIs that a port can serve, such as Consul's or Cloud Map's.

mod record;
mod repeat;

use crate::access::Caller;
use crate::access::forward::ForAgents;
use crate::access::remembered::TokenSource;
use crate::admission::Class;
use crate::answer::{Answer, Encoding, accepts_gzip};
use crate::cache::ResponseCache;
use crate::call::{Call, HttpState};
use crate::containers::Containers;
use crate::context::Context;
use crate::dialect::{Dialect, Hints, Matched, Routing};
use crate::metrics::EndpointMetrics;
use crate::problem::Problem;
use crate::read::{self, AtOnce};
use crate::routes::{Endpoint, Handler, Verb};
use crate::scheduler::{self, OnOverload, RequestInfo, Scheduler, Work, can_finish_inline};
use algorithms::hash::mix;
use http::header::{HeaderName, HeaderValue};
use http::request::Parts;
use http::{HeaderMap, Method, StatusCode};
use jiff::Timestamp;
use net::http::{Request, Response, Service};
use net::tls::Tls;
use record::Record;
use rutter_core::BoxFuture;
use std::future::ready;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{Instrument, debug_span};
use uuid::Uuid;

/// A running HTTP server.
pub struct Server {
    server: net::http::Server,
    local: net::http::Local,
    draining: CancellationToken,
    forwarded: TaskTracker,
    rates: Arc<crate::rates::Rates>,
}

/// A port, and the dialects that are served there.
pub struct Listener {
    /// The listening socket.
    pub socket: OwnedFd,
    /// A request goes to the first dialect that claims it, or to the last one if none does.
    pub dialects: Vec<Arc<dyn Dialect>>,
    /// The port's TLS settings; `None` for plain text only.
    pub tls: Option<Tls>,
    /// The machine's containers, if the port is for them.
    pub containers: Option<Arc<dyn Containers>>,
}

impl Listener {
    /// A port without TLS for these dialects.
    pub fn new(socket: impl Into<OwnedFd>, dialects: Vec<Arc<dyn Dialect>>) -> Listener {
        Listener { socket: socket.into(), dialects, tls: None, containers: None }
    }

    /// Makes this the port for containers, which demands a token and translates the addresses of registrations.
    pub fn for_containers(self, containers: Arc<dyn Containers>) -> Listener {
        Listener { containers: Some(containers), ..self }
    }

    /// The same port with this TLS.
    pub fn secured(self, tls: Option<&Tls>) -> Listener {
        Listener { tls: tls.cloned(), ..self }
    }
}

/// Serves these listeners, and the dialect `local` to this process itself.
pub fn serve(
    listeners: Vec<Listener>,
    local: Arc<dyn Dialect>,
    context: Context,
) -> std::io::Result<Server> {
    let ending = CancellationToken::new();
    let limits = context.limits.clone();
    let traffic = context.metrics.traffic();

    // The dialects of all ports are kept in one list, in which each port has a range.
    let mut sockets = Vec::new();
    let mut mounted = Vec::new();
    for Listener { socket, dialects, tls, containers } in listeners {
        if dialects.is_empty() {
            let error = "a port for HTTP without a dialect";
            return Err(std::io::Error::new(ErrorKind::InvalidInput, error));
        }

        let first = mounted.len();
        mounted.extend(dialects.into_iter().map(Mounted::new));
        sockets.push((socket, first..mounted.len(), tls, containers));
    }

    let own = mounted.len();
    mounted.push(Mounted::new(local));

    let shared = Arc::new(HttpState {
        cache: ResponseCache::new(context.settings.cache_bytes, context.metrics.cache()),
        context,
        dialects: mounted,
        scheduler: Scheduler::default(),
        states: Default::default(),
        quotas: Default::default(),
        since: Timestamp::now(),
        ending: ending.clone(),
        draining: ending.child_token(),
    });

    let ids = Arc::new(RequestIds::new());
    let router_for = |port, dialects, tls, containers| -> Arc<dyn Service> {
        Arc::new(Router {
            shared: Arc::clone(&shared),
            ids: Arc::clone(&ids),
            port,
            dialects,
            tls,
            containers,
        })
    };
    let listeners =
        sockets.into_iter().enumerate().map(|(port, (socket, dialects, tls, containers))| {
            (socket, router_for(Some(port), dialects, tls, containers))
        });

    let server = net::http::serve(listeners.collect(), limits, traffic, ending)?;
    let local = server.local(router_for(None, own..own + 1, None, None));
    shared.dialects[own].dialect.start(&shared);

    Ok(Server {
        server,
        rates: Arc::clone(&shared.context.settings.rates),
        local,
        draining: shared.draining.clone(),
        forwarded: TaskTracker::new(),
    })
}

impl Server {
    /// The listeners' addresses, in their order.
    pub fn addresses(&self) -> &[SocketAddr] {
        self.server.addresses()
    }

    /// Consul's API for this process itself, which needs no port.
    pub fn local(&self) -> net::http::Local {
        self.local.clone()
    }

    /// Consul's API for the requests that client agents forward to this server.
    pub fn for_agents(&self) -> Arc<dyn rutter_core::ServerApi> {
        Arc::new(ForAgents {
            rates: Arc::clone(&self.rates),
            local: self.local(),
            ending: self.draining.clone(),
            running: self.forwarded.clone(),
        })
    }

    /// The first step of a restart: makes clients give up their kept connections, while all requests are still served.
    pub async fn end_keep_alive(&self) {
        self.server.end_keep_alive().await;
    }

    /// The second step of a restart: accepts no more connections, answers the blocking queries, and waits for all other
    /// requests without a time limit.
    pub async fn drain(&self) {
        // In this order, a client's next blocking query waits for the next process.
        let drained = self.server.drain();
        self.draining.cancel();

        self.forwarded.close();
        tokio::join!(drained, self.forwarded.wait());
    }

    /// Stops the server. Blocking queries get a 500, and running requests have a grace period.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        self.server.shutdown()
    }
}

/// A dialect on a port, with its metrics.
pub struct Mounted {
    /// The API that routes and answers the requests.
    pub dialect: Arc<dyn Dialect>,
    metrics: EndpointMetrics,
}

impl Mounted {
    fn new(dialect: Arc<dyn Dialect>) -> Mounted {
        Mounted { metrics: EndpointMetrics::of(dialect.routes()), dialect }
    }
}

/// Handles the requests of one port.
struct Router {
    shared: Arc<HttpState>,
    ids: Arc<RequestIds>,
    /// The position of the port among the listeners; `None` for the requests of this process and of client agents.
    port: Option<usize>,
    /// The port's dialects, as a range of `HttpState::dialects`.
    dialects: Range<usize>,
    tls: Option<Tls>,
    containers: Option<Arc<dyn Containers>>,
}

impl Service for Router {
    fn tls(&self) -> Option<&Tls> {
        self.tls.as_ref()
    }

    fn ready_response(&self, head: &Parts, peer: SocketAddr) -> Option<Response> {
        self.repeat(head, peer)
    }

    /// A request that can be answered from the current view is answered immediately, without a future for its
    /// handler.
    fn call(&self, request: Request) -> net::http::ResponseFuture {
        let dialect = self.dialect_of(&request);
        let mut exchange =
            Exchange::begin(&self.shared, dialect, &self.ids, &request.head, request.peer);
        let matched = match exchange.dialect().route(&self.shared.context, &request) {
            Routing::Endpoint(matched) => matched,
            Routing::Bare(answer) => return Box::pin(ready(exchange.respond_bare(answer))),
            Routing::Refused(answer) => return Box::pin(ready(exchange.respond_unrouted(answer))),
        };
        let route = RouteMatch::of(&matched);
        let handler = matched.handler;

        let settings = &self.shared.context.settings;
        let is_write = matches!(route.class, Class::Heartbeat | Class::Write);
        if is_write && !settings.may_write_for(&request) {
            let answer = exchange.dialect().refuse(&Problem::Restricted);
            return Box::pin(ready(exchange.respond_unrouted(answer)));
        }
        if let Err(problem) = settings.rates.admit(route.class, route.endpoint.pattern) {
            return exchange.refuse(route, problem);
        }

        let mut call = exchange.new_call(route, request, matched);
        call.containers.clone_from(&self.containers);
        call.find_datacenter();
        if let Err(problem) = call.admit_container().and_then(|()| call.check_forwarded()) {
            return exchange.refuse(route, problem);
        }

        let token_source = TokenSource::of(&call);
        let token_check = call.check_token();
        exchange.caller.clone_from(&call.caller);
        match token_check {
            Some(Ok(())) => exchange.hidden_notice = call.dialect().report_hidden(&call),
            Some(Err(problem)) => return exchange.refuse(route, problem),
            // The token cannot be checked without asking a server.
            None => return Box::pin(confirm_and_handle(exchange, route, handler, call)),
        }

        if call.is_for_server() {
            return Box::pin(forward(exchange, route, handler, call));
        }
        let Handler::Read(read) = handler else {
            return Box::pin(handle(exchange, route, handler, call));
        };

        match read::answer_at_once(call, &read) {
            AtOnce::Repeatable(answer, hit)
                if can_finish_inline(&answer, exchange.encoding(route)) =>
            {
                let response = exchange.finish_inline(route, answer);
                self.keep(route, hit, token_source, &response);
                Box::pin(ready(response))
            }
            AtOnce::Repeatable(answer, _) | AtOnce::Answered(answer) => {
                exchange.respond(route, answer)
            }
            AtOnce::MustWait(call) => Box::pin(handle(exchange, route, handler, call)),
        }
    }
}

impl Router {
    /// The index of the first dialect of this port that claims the request, or else of its last dialect.
    fn dialect_of(&self, request: &Request) -> usize {
        let last = self.dialects.end - 1;
        let mut others = self.dialects.start..last;
        others.find(|at| self.shared.dialects[*at].dialect.claims(request)).unwrap_or(last)
    }
}

/// The endpoint that a request matched, and how it is handled.
#[derive(Clone, Copy)]
pub(crate) struct RouteMatch {
    endpoint: Endpoint,
    verb: Verb,
    class: Class,
    hints: Hints,
}

impl RouteMatch {
    fn of(matched: &Matched) -> RouteMatch {
        let Matched { endpoint, verb, handler, hints, .. } = *matched;
        let class = match handler {
            // A query keeps the endpoint's class whichever HTTP method it uses.
            Handler::Query(_) => endpoint.class,
            _ => endpoint.class_of(verb),
        };
        RouteMatch { endpoint, verb, class, hints }
    }
}

/// What is known about a request and needed for its response. None of it refers to the buffer that the head
/// was read into, because it lives as long as the request waits.
struct Exchange {
    shared: Arc<HttpState>,
    /// The index of its dialect.
    dialect: usize,
    began: Instant,
    peer: SocketAddr,
    method: Method,
    path: String,
    id: HeaderValue,
    gzip: bool,
    caller: Option<Arc<Caller>>,
    /// A header that tells the client why the response may be incomplete.
    hidden_notice: Option<Box<(HeaderName, HeaderValue)>>,
}

impl Exchange {
    fn begin(
        shared: &Arc<HttpState>,
        dialect: usize,
        ids: &RequestIds,
        head: &Parts,
        peer: SocketAddr,
    ) -> Exchange {
        let headers = &head.headers;
        Exchange {
            shared: Arc::clone(shared),
            dialect,
            began: Instant::now(),
            peer,
            method: head.method.clone(),
            path: head.uri.path().to_owned(),
            id: ids.of(headers),
            gzip: accepts_gzip(headers),
            hidden_notice: None,
            caller: None,
        }
    }

    fn id(&self) -> &str {
        self.id.to_str().unwrap_or_default()
    }

    fn dialect(&self) -> &dyn Dialect {
        &*self.shared.dialects[self.dialect].dialect
    }

    /// Bundles the request with everything that its handler needs.
    fn new_call(&self, route: RouteMatch, request: Request, matched: Matched) -> Box<Call> {
        Box::new(Call {
            shared: Arc::clone(&self.shared),
            dialect: self.dialect,
            endpoint: route.endpoint,
            class: route.class,
            token: matched.token,
            caller: None,
            is_identified: false,
            remote: None,
            is_moved: false,
            request,
            query: matched.query,
            hints: matched.hints,
            filter: OnceLock::new(),
            rest: matched.rest,
            id: self.id.clone(),
            containers: None,
        })
    }

    fn record_of(&self, answer: &Answer) -> Record<'_> {
        Record {
            began: self.began,
            peer: self.peer,
            method: &self.method,
            path: &self.path,
            id: &self.id,
            accessor: self.caller.as_ref().and_then(|caller| caller.accessor()),
            status: answer.status,
        }
    }

    /// The response to a request that matched no endpoint or was rejected before its handler.
    fn respond_unrouted(&self, mut answer: Answer) -> Response {
        self.dialect().report_acls(&mut answer, &self.shared.context);
        let mut response = self.respond_bare(answer);
        self.add_configured_headers(&mut response);
        response
    }

    /// Like [`Exchange::respond_unrouted`], but without the configured headers and those about ACLs.
    fn respond_bare(&self, answer: Answer) -> Response {
        let context = &self.shared.context;
        let status = answer.status.as_u16();
        let could_wait = false;
        context.metrics.count_request("none", "other", status, self.began.elapsed(), could_wait);
        self.record_of(&answer).log();

        let encoding = Encoding { pretty: context.identity.dev_mode, gzip: self.gzip };
        answer.with(REQUEST_ID, self.id.clone()).finish(encoding, &self.shared.cache)
    }

    fn request_info(&self, route: RouteMatch) -> RequestInfo<'_> {
        let RouteMatch { endpoint, class, .. } = route;
        let client = self.peer.ip();
        RequestInfo { client, class, endpoint: endpoint.identity(), path: &self.path }
    }

    fn encoding(&self, route: RouteMatch) -> Encoding {
        let pretty = self.shared.context.identity.dev_mode || route.hints.pretty;
        Encoding { pretty, gzip: self.gzip && !route.hints.uncompressed }
    }

    /// The handler's response, or the dialect's response to its error.
    fn answer_or_error(&self, result: Result<Answer, Problem>) -> Answer {
        result.unwrap_or_else(|mut problem| {
            if let Some(caller) = &self.caller {
                problem = caller.explain(problem, &self.shared.context);
            }
            self.shared.context.metrics.count_rejection(&problem);
            self.dialect().refuse(&problem)
        })
    }

    /// Counts and logs a response, and adds the headers that all responses have.
    fn record(&self, route: RouteMatch, answer: Answer) -> Answer {
        self.record_of(&answer).publish(&self.shared, self.dialect, route);

        let mut answer = self.dialect().add_headers(answer, &self.id);
        if let Some((name, notice)) = self.hidden_notice.as_deref()
            && matches!(answer.status, StatusCode::OK | StatusCode::NOT_FOUND)
        {
            answer = answer.with(name.clone(), notice.clone());
        }
        if self.caller.is_some() {
            self.dialect().report_acls(&mut answer, &self.shared.context);
        }
        answer.with(REQUEST_ID, self.id.clone())
    }

    /// Responds with the dialect's error for a problem.
    fn refuse(self, route: RouteMatch, problem: Problem) -> net::http::ResponseFuture {
        let answer = self.answer_or_error(Err(problem));
        self.respond(route, answer)
    }

    /// The encoded response. If encoding needs a permit, the future waits for one.
    fn respond(self, route: RouteMatch, answer: Answer) -> net::http::ResponseFuture {
        if can_finish_inline(&answer, self.encoding(route)) {
            Box::pin(ready(self.finish_inline(route, answer)))
        } else {
            Box::pin(self.finish(route, answer))
        }
    }

    /// Encodes a response that needs no permit.
    fn finish_inline(&self, route: RouteMatch, answer: Answer) -> Response {
        let encoding = self.encoding(route);
        let mut response = self.record(route, answer).finish(encoding, &self.shared.cache);
        self.add_configured_headers(&mut response);
        response
    }

    /// Encodes the response, after waiting for a permit if that is expensive.
    async fn finish(self, route: RouteMatch, answer: Answer) -> Response {
        let encoding = self.encoding(route);
        let request_info = self.request_info(route);
        let on_overload = match request_info.class {
            // The write has already happened, so overload must not turn its response into an error.
            Class::Heartbeat | Class::Write => OnOverload::Proceed,
            Class::Read | Class::Bulk => OnOverload::Wait,
        };

        let permit = self
            .shared
            .scheduler
            .permit_to_finish(request_info, &answer, encoding, on_overload)
            .await;
        let (permit, answer) = match permit {
            Ok(permit) => (permit, answer),
            Err(problem) => (None, self.answer_or_error(Err(problem))),
        };

        let answer = self.record(route, answer);
        let mut response = scheduler::finish(permit.as_ref(), answer, encoding, &self.shared.cache);
        self.add_configured_headers(&mut response);
        response
    }

    /// Adds the headers from the agent's configuration, unless the response already has them.
    fn add_configured_headers(&self, response: &mut Response) {
        for (name, value) in &self.shared.context.settings.response_headers {
            response.headers_mut().entry(name).or_insert_with(|| value.clone());
        }
    }
}

pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static("x-rutter-request-id");

/// The headers in which a client or proxy may send a request id, in order of precedence.
static REQUEST_ID_HEADERS: [HeaderName; 2] = [REQUEST_ID, HeaderName::from_static("x-request-id")];

/// The longest request id that is accepted, because the log stores it with each write.
const MAX_REQUEST_ID: usize = 128;

/// Assigns ids to requests.
struct RequestIds {
    /// Random, per process.
    seed: (u64, u64),
    next: AtomicU64,
}

impl RequestIds {
    fn new() -> RequestIds {
        RequestIds { seed: Uuid::new_v4().as_u64_pair(), next: AtomicU64::new(0) }
    }

    /// The id that the client sent, if it is printable and short enough; otherwise a new one.
    fn of(&self, headers: &HeaderMap) -> HeaderValue {
        let fits = |id: &&HeaderValue| {
            (1..=MAX_REQUEST_ID).contains(&id.len())
                && id.as_bytes().iter().all(u8::is_ascii_graphic)
        };

        let sent = REQUEST_ID_HEADERS.iter().find_map(|name| headers.get(name).filter(fits));

        // Copied, because a clone would keep the connection's read buffer alive.
        let sent = sent.and_then(|id| HeaderValue::from_bytes(id.as_bytes()).ok());
        sent.unwrap_or_else(|| self.make())
    }

    /// A new unique id. It is derived from a counter, because reading random numbers from the kernel would
    /// take longer than the rest of a request.
    fn make(&self) -> HeaderValue {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let halves = [mix(number ^ self.seed.0), mix(number.wrapping_add(self.seed.1))];

        let mut text = [0; 32];
        hex::encode_to_slice(halves.map(u64::to_be_bytes).as_flattened(), &mut text)
            .expect("16 bytes have 32 digits");
        HeaderValue::from_bytes(&text).expect("digits are valid in a header")
    }
}

/// Asks a server about a token that this node cannot check by itself, and then handles the request.
async fn confirm_and_handle(
    mut exchange: Exchange,
    route: RouteMatch,
    handler: Handler,
    mut call: Box<Call>,
) -> Response {
    if let Err(problem) = call.confirm_token().await {
        let answer = exchange.answer_or_error(Err(problem));
        return exchange.finish(route, answer).await;
    }

    exchange.hidden_notice = call.dialect().report_hidden(&call);
    if call.is_for_server() {
        return forward(exchange, route, handler, call).await;
    }
    handle(exchange, route, handler, call).await
}

/// Forwards a request to this agent's server. If that yields neither a response nor an error, it is handled here.
async fn forward(
    exchange: Exchange,
    route: RouteMatch,
    handler: Handler,
    mut call: Box<Call>,
) -> Response {
    let Some(result) = call.forward(exchange.method == Method::GET).await.transpose() else {
        return handle(exchange, route, handler, call).await;
    };
    let answer = exchange.answer_or_error(result);
    exchange.finish(route, answer).await
}

/// Runs the endpoint's handler on this node, and encodes its response.
async fn handle(
    exchange: Exchange,
    route: RouteMatch,
    handler: Handler,
    call: Box<Call>,
) -> Response {
    let span = debug_span!("http.request", request = exchange.id());
    let handling = async {
        match handler {
            Handler::Read(read) => read::answer(call, &read).await,
            Handler::Wait(act) => exchange.answer_or_error(act(*call).await),
            Handler::Act(act) | Handler::Query(act) => match route.class {
                Class::Heartbeat | Class::Write => exchange.answer_or_error(act(*call).await),
                Class::Read | Class::Bulk => {
                    let request_info = exchange.request_info(route);
                    let is_search = call.hints.searches;
                    let work = Work { is_search, ..Work::of(request_info) };
                    exchange.answer_or_error(exchange.shared.scheduler.act(work, act(*call)).await)
                }
            },
        }
    };

    let answer = handling.instrument(span).await;
    exchange.finish(route, answer).await
}
