//! An HTTP server with limits, which all HTTP APIs share. It speaks HTTP/1.1, and over TLS also HTTP/2.
//!
//! Everything that a client can occupy has a limit: connections, the time for a header, the rates of sending a
//! body and of reading a response, the size of a body, and the total size of bodies and responses. Most limits
//! exist per client address and in total. If a client disconnects before the response, the response's future is
//! dropped.

mod body;
mod chunks;
mod dispatcher;
mod listener;
mod local;
mod multiplexed;
mod pool;
mod presence;
mod rejection;
mod request_line;
mod response_budget;
mod retirement;
mod seat;
mod socket;
mod stream;
mod traffic;
mod writer;

pub use body::BodyError;
pub use chunks::{Body, CHUNK, ChunkSource, NextChunk};
pub use local::{Local, LocalBody};
#[doc(hidden)] // For the fuzzer.
pub use multiplexed::incoming::rewrite_frames;
pub use traffic::{Limit, Traffic};

use crate::connections::{ConnectionLimit, Connections, Permit, Pool};
use body::{BodyBudget, BodySpace, Source};
use bytes::Bytes;
use chunks::SendLimits;
use dispatcher::{Dispatcher, Parked};
use http::{HeaderName, HeaderValue, StatusCode, header};
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use listener::Listener;
use multiplexed::Multiplexed;
use presence::Presence;
use rejection::Rejections;
use response_budget::ResponseBudget;
use retirement::Retirement;
use seat::{Seat, WaitFlag};
use socket::Socket;
use std::future::poll_fn;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};
use stream::Stream;
use supervisor::Task;
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{debug, warn};

/// The limits of a server.
#[derive(Debug, Clone)]
pub struct Limits {
    /// The most connections from one client address; further ones get a 429 and are closed.
    ///
    /// Connections on which a request has waited are counted separately, against a second limit of the same size.
    pub connections_per_client: usize,
    /// If set, it takes the place of `connections_per_client` for the addresses of loopback.
    pub connections_of_loopback: Option<usize>,
    /// The most connections in total; further ones get a 503 and are closed.
    pub connections: usize,
    /// Counts the connections for the total limit, which several ports can share.
    pub pool: Pool,
    /// The most connections that are being rejected with a response; further ones are closed without one.
    pub refusing: usize,
    /// The most bytes of a request's head; a larger one gets a 431.
    pub head: usize,
    /// The time for a request's header to arrive, and for a connection to be idle.
    pub header_timeout: Duration,
    /// The time for a body to arrive, in addition to the time that `body_rate` allows for its bytes.
    pub body_timeout: Duration,
    /// The lowest rate at which a body may arrive, in bytes per second.
    pub body_rate: usize,
    /// The most bytes of one body.
    pub body: usize,
    /// The most bytes of all bodies above 8 KiB whose requests are not answered yet. Smaller ones are not
    /// counted: they need no more memory than a buffer of their connection, and heartbeats must always be
    /// accepted.
    pub bodies: usize,
    /// The time for a client to read a response, in addition to the time that `write_rate` allows for its
    /// bytes.
    pub write_timeout: Duration,
    /// The lowest rate at which a client may read, in bytes per second, once the socket's buffer is full.
    pub write_rate: usize,
    /// The most bytes of all responses that are not sent yet; one client may have a quarter. Beyond it,
    /// requests get a 503. Responses below 16 KiB are not counted, and a single one may have any size. A body
    /// that several clients receive counts once. Responses that are made in chunks wait for space instead.
    pub answers: usize,
    /// The most time for a client to read a response that is made in chunks, because the data that the chunks
    /// are made from stays in memory meanwhile.
    pub answer_time: Duration,
    /// The time that running requests have to finish at shutdown.
    pub shutdown_grace: Duration,
    /// For this time after the start, connections above the limits wait instead of being rejected. The clients that have
    /// queued up during a restart all arrive at once.
    pub backlog_time: Duration,
}

/// The header with which a client asks whether it may keep its connection for good. If there is room for that, the
/// response has the header [`KEEP_ALIVE`].
pub const WANTS_TO_STAY: HeaderName = HeaderName::from_static("x-rutter-keep-alive");

/// The header that answers [`WANTS_TO_STAY`].
pub const KEEP_ALIVE: HeaderName = HeaderName::from_static("keep-alive");

/// The usual largest size of a log entry. A body may be a little larger, because its encoding is longer.
const MAX_ENTRY: usize = 4 << 20;

/// The smallest limit that a connection's buffer can have.
const SMALLEST_BUFFER: usize = 8 << 10;

/// The pause after a failed `accept`. Without it, the loop would spin while no file descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);

/// The shortest time between two warnings about a failed `accept`.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            connections_per_client: 200,
            connections_of_loopback: None,
            connections: 100_000,
            pool: Pool::default(),
            refusing: 128,
            head: 408 << 10,
            header_timeout: Duration::from_secs(120),
            body_timeout: Duration::from_secs(10),
            body_rate: 32 << 10,
            body: MAX_ENTRY + (MAX_ENTRY >> 2),
            bodies: 128 << 20,
            write_timeout: Duration::from_secs(30),
            write_rate: 32 << 10,
            answers: 256 << 20,
            answer_time: Duration::from_secs(3600),
            shutdown_grace: Duration::from_millis(150),
            backlog_time: Duration::ZERO,
        }
    }
}

/// A request whose body is not read yet.
pub struct Request {
    /// The method, target and headers.
    pub head: http::request::Parts,
    /// The client's address.
    pub peer: SocketAddr,
    /// If the peer is an agent that passes a request on: the address of its client.
    pub forwarded_for: Option<Box<SocketAddr>>,
    /// A body that is already in memory. It is used in place of `body`.
    given: Option<Box<Bytes>>,
    /// Where the body is read from; `None` for a request that this process sends to itself.
    body: Option<Source>,
    /// This request's share of [`Limits::bodies`].
    space: BodySpace,
    /// Tells the connection that this request waits, for example in a blocking query.
    wait_flag: WaitFlag,
    /// Tells whether the client is still connected.
    presence: Presence,
    received_at: Instant,
}

impl Request {
    /// Whether the client has disconnected, for work that is not cancelled by dropping the response's future.
    /// In the first second, a client that only closed its sending side is not treated as disconnected.
    pub fn has_gone(&self) -> bool {
        self.presence.has_gone(self.received_at)
    }

    /// Waits until the client disconnects or `ending` is cancelled, for a response that has begun and may have nothing
    /// to send for long.
    pub fn ended(&self, ending: CancellationToken) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let presence = self.presence.clone();
        Box::pin(async move {
            ending.run_until_cancelled(presence.gone()).await;
        })
    }

    /// Marks the request as waiting, so that its connection frees memory. Of the head, only the method and the
    /// target are kept. If the client has too many connections that wait, the server refuses the request.
    pub fn waits(&mut self) {
        self.wait_flag.declare();

        // Headers, extensions and the URI keep alive the buffer that the head was read into. So the first two are
        // dropped, and the URI is copied.
        self.head.headers = http::HeaderMap::new();
        self.head.extensions = http::Extensions::new();
        if let Ok(uri) = http::Uri::try_from(self.head.uri.to_string()) {
            self.head.uri = uri;
        }
    }
}

/// A response.
pub type Response = http::Response<Body>;

/// The future of a response.
pub type ResponseFuture = Pin<Box<dyn Future<Output = Response> + Send>>;

/// Handles requests.
pub trait Service: Send + Sync + 'static {
    /// Handles one request. The future is dropped if the client disconnects.
    fn call(&self, request: Request) -> ResponseFuture;

    /// The response to a request without a body, if the service has it ready. [`Service::call`] is then skipped, and with it
    /// everything that a request needs in order to wait or to read a body.
    fn ready_response(&self, _head: &http::request::Parts, _peer: SocketAddr) -> Option<Response> {
        None
    }

    /// The TLS settings of the service's port; `None` if the port only speaks plain text.
    fn tls(&self) -> Option<&crate::tls::Tls> {
        None
    }
}

/// A running server. Dropping it does not stop it.
pub struct Server {
    addresses: Vec<SocketAddr>,
    ending: CancellationToken,
    tasks: TaskTracker,
    grace: Duration,
    shared: Arc<Shared>,
}

/// The state that all listeners and connections of one server share.
struct Shared {
    limits: Limits,
    connections: Connections,
    traffic: Traffic,
    rejections: Rejections,
    /// Stands in for the TLS settings of a port that has none, to log the clients that try TLS there.
    plain: crate::tls::Tls,
    bodies: Arc<BodyBudget>,
    answers: Arc<ResponseBudget>,
    retirement: Retirement,
    ending: CancellationToken,
    tasks: TaskTracker,
}

/// Serves these listeners, each with its service, until `ending` is cancelled. Must be called within a tokio
/// runtime.
///
/// Services should watch the same token, so that waiting requests end with it.
pub fn serve(
    listeners: Vec<(impl Into<OwnedFd>, Arc<dyn Service>)>,
    limits: Limits,
    traffic: Traffic,
    ending: CancellationToken,
) -> std::io::Result<Server> {
    let listeners = listeners.into_iter().map(|(socket, service)| (socket.into(), service));
    serve_descriptors(listeners.collect(), limits, traffic, ending)
}

/// This function must not be generic. Otherwise each calling crate compiles its own copy of the connections' futures and of
/// hyper, at its own optimisation level, and cannot inline the methods of `Stream`, `Socket` and `Dispatcher` into them.
fn serve_descriptors(
    listeners: Vec<(OwnedFd, Arc<dyn Service>)>,
    limits: Limits,
    traffic: Traffic,
    ending: CancellationToken,
) -> std::io::Result<Server> {
    let tasks = TaskTracker::new();
    let grace = limits.shutdown_grace;
    let per_client = limits.connections_per_client;
    let connections = Connections::in_pool(per_client, limits.connections, &limits.pool)
        .with_loopback_limit(limits.connections_of_loopback.unwrap_or(per_client));

    let shared = Arc::new(Shared {
        connections,
        bodies: BodyBudget::new(&limits, traffic.clone()),
        traffic,
        rejections: Rejections::new(limits.refusing),
        plain: Default::default(),
        answers: ResponseBudget::new(limits.answers, limits.answers / 4),
        retirement: Retirement::new(&ending),
        limits,
        ending: ending.clone(),
        tasks: tasks.clone(),
    });

    let mut addresses = Vec::new();
    for (listener, service) in listeners {
        let (listener, address) = Listener::new(listener)?;
        addresses.extend(address);
        tasks.spawn(Task::fatal("http-listener").may_finish().supervise(accept(
            listener,
            service,
            Arc::clone(&shared),
        )));
    }

    Ok(Server { addresses, ending, tasks, grace, shared })
}

impl Server {
    /// The listeners' addresses, in their order.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// A client with which this process calls one of its own services, without a socket.
    pub fn local(&self, service: Arc<dyn Service>) -> Local {
        Local::new(service, Arc::clone(&self.shared))
    }

    /// The first step of a restart: makes clients give up their kept connections, within a second. The server still
    /// accepts connections, but closes each after one response.
    pub async fn end_keep_alive(&self) {
        self.shared.retirement.begin().await;
    }

    /// The second step of a restart: leaves new connections in the listeners' queues from this call on. The future waits
    /// until all accepted connections have ended, without a time limit.
    pub fn drain(&self) -> impl Future<Output = ()> + '_ {
        self.shared.retirement.draining.cancel();
        self.tasks.close();
        self.tasks.wait()
    }

    /// Stops the server: accepts no more connections, and drops running requests after `shutdown_grace`.
    pub fn shutdown(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async move {
            self.ending.cancel();
            self.tasks.close();
            // Connections end by themselves after the grace period, so this waits only a little longer.
            let _ = tokio::time::timeout(self.grace * 2, self.tasks.wait()).await;
        })
    }
}

/// Accepts connections until shutdown.
async fn accept(listener: Listener, service: Arc<dyn Service>, shared: Arc<Shared>) {
    let mut errors = AcceptErrors::default();
    let backlog_end = Instant::now() + shared.limits.backlog_time;

    loop {
        let accepted = tokio::select! {
            biased;
            () = shared.retirement.draining.cancelled() => return,
            accepted = listener.accept() => accepted,
        };

        match accepted {
            Ok((stream, peer)) => {
                admit(stream, crate::client(peer), &service, &shared, backlog_end).await;
            }
            // There is no free file descriptor, or the client disconnected already. The listener keeps running.
            Err(error) => {
                shared.traffic.refuse(Limit::Descriptors);
                shared.connections.record_refusal(ConnectionLimit::All);
                errors.warn(&error);
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Serves a connection or rejects it. This is decided before the next one is accepted, so that the limits also
/// bound the number of file descriptors.
async fn admit(
    stream: TcpStream,
    peer: SocketAddr,
    service: &Arc<dyn Service>,
    shared: &Arc<Shared>,
    backlog_end: Instant,
) {
    let mut acquired = shared.connections.acquire(peer.ip());
    while acquired.is_err() && Instant::now() < backlog_end {
        tokio::time::sleep(ACCEPT_PAUSE).await;
        acquired = shared.connections.acquire(peer.ip());
    }

    match acquired {
        Ok(permit) => {
            let service = Arc::clone(service);
            shared.tasks.spawn(connection(permit, stream, peer, service, Arc::clone(shared)));
        }
        Err(limit) => {
            shared.connections.record_refusal(limit);
            shared.traffic.refuse(limit.into());

            // On a port that only speaks TLS, the connection is closed without a response: the handshake would
            // cost too much under such a load.
            if service.tls().is_none_or(|tls| tls.accepts_plain())
                && let Some(responding) = shared.rejections.reject(stream, limit)
            {
                shared.tasks.spawn(responding);
            }
        }
    }
}

/// Serves one connection until it ends.
async fn connection(
    permit: Permit,
    stream: TcpStream,
    peer: SocketAddr,
    service: Arc<dyn Service>,
    shared: Arc<Shared>,
) {
    // Declared first, so that the permit is released after everything that uses the connection is dropped.
    let seat = Seat::new(permit);
    let _counted = shared.traffic.count_open();
    let _tracked = shared.retirement.track();

    // Small responses must not wait for the acknowledgement of the previous one.
    let _ = stream.set_nodelay(true);
    let (socket, watch) = Socket::new(stream, &shared.limits, shared.traffic.clone());

    // The first byte tells TLS from plain text.
    let Some(first) = shared.wait_for_request(socket.peek()).await.flatten() else { return };
    let tls = service.tls().unwrap_or(&shared.plain);
    // Boxed, because a handshake needs much more memory than an idle connection.
    let mut stream = match Box::pin(Stream::begin(socket, first, tls)).await {
        Ok(stream) => stream,
        Err(refusal) => return tls.refuse(peer, &refusal),
    };

    if stream.is_multiplexed() {
        let multiplexed = Multiplexed::new(&shared, service, peer, Arc::clone(&seat));
        return Box::pin(multiplexed.serve(stream)).await;
    }

    let mut is_readable = true;
    let dispatcher = Dispatcher::new(&shared, service, peer, watch, &seat);

    // Each round runs an HTTP engine until a request has to wait, and then answers that request without the
    // engine. The next engine starts only when the client sends more, so an idle connection needs no buffers.
    while is_readable {
        let Some((mut idle, parked)) = Box::pin(engine(stream, &dispatcher, &shared)).await else {
            break;
        };

        let stays_open = tokio::select! {
            biased;
            stays_open = dispatcher.respond(parked, &mut idle.stream) => stays_open,
            () = shared.grace_period_over() => false,
        };
        if !stays_open {
            break;
        }

        stream = idle.stream.after(idle.unread);
        is_readable = shared.wait_for_request(stream.wait_readable()).await.unwrap_or(false);
    }
}

/// A connection without an engine, and the bytes that the engine had read of the next requests.
struct Idle {
    stream: Stream,
    unread: Vec<u8>,
}

/// Why the HTTP engine is no longer polled.
enum EngineStop {
    ConnectionEnded(hyper::Result<()>),
    RequestWaits,
}

/// Runs the HTTP engine (hyper) until a request has to wait, and returns the connection and that request.
/// Returns `None` when the connection has ended.
async fn engine(
    stream: Stream,
    dispatcher: &Arc<Dispatcher>,
    shared: &Shared,
) -> Option<(Idle, Parked)> {
    #[cfg(test)]
    shared.traffic.start_engine();

    let service = service_fn(|request| dispatcher.dispatch(request));
    let mut serving = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(shared.limits.header_timeout)
        .title_case_headers(true)
        .half_close(true)
        .max_buf_size(shared.limits.head.max(SMALLEST_BUFFER))
        .serve_connection(TokioIo::new(stream), service);

    let served = poll_fn(|context| match Pin::new(&mut serving).poll(context) {
        Poll::Ready(ended) => Poll::Ready(EngineStop::ConnectionEnded(ended)),
        Poll::Pending if dispatcher.may_park() => Poll::Ready(EngineStop::RequestWaits),
        Poll::Pending => Poll::Pending,
    });
    let ended = tokio::select! {
        biased;
        served = served => match served {
            EngineStop::ConnectionEnded(ended) => ended,
            EngineStop::RequestWaits => {
                let parked = dispatcher.park()?;
                let parts = serving.into_parts();
                // Copied, because even an empty slice keeps the whole buffer alive.
                let unread = parts.read_buf.to_vec();
                return Some((Idle { stream: parts.io.into_inner(), unread }, parked));
            }
        },
        () = shared.retirement.time_is_up() => {
            Pin::new(&mut serving).graceful_shutdown();
            tokio::select! {
                ended = serving => ended,
                () = shared.grace_period_over() => Ok(()),
            }
        }
    };

    if let Err(error) = &ended {
        if error.is_timeout() {
            shared.traffic.refuse(Limit::HeadTime);
        }
        debug!(peer = %dispatcher.peer(), %error, "connection ended early");
    }

    match &ended {
        Ok(()) => dispatcher.linger_if_body_may_follow().await,
        // The engine has refused the head, of which the client may still be sending the rest.
        Err(error) if error.is_parse() => dispatcher.linger().await,
        // After any other error there is no response that the client could read.
        Err(_) => {}
    }
    None
}

impl Shared {
    /// Waits for the first byte of a request. Returns `None` after an error, at shutdown, or after
    /// `header_timeout`.
    ///
    /// Boxed, so that a connection needs no memory for this while its request waits.
    fn wait_for_request<T>(
        &self,
        byte: impl Future<Output = std::io::Result<T>>,
    ) -> Pin<Box<impl Future<Output = Option<T>>>> {
        Box::pin(async {
            tokio::select! {
                biased;
                byte = byte => byte.ok(),
                () = self.retirement.time_is_up() => None,
                () = tokio::time::sleep(self.limits.header_timeout) => {
                    self.traffic.refuse(Limit::HeadTime);
                    None
                }
            }
        })
    }

    /// The response to a request that may not wait, because a limit on waiting connections is reached.
    fn refuse_to_wait(&self, limit: ConnectionLimit) -> Response {
        self.traffic.refuse(limit.into());
        rejection::response(limit)
    }

    /// Waits until the grace period at shutdown is over.
    async fn grace_period_over(&self) {
        self.ending.cancelled().await;
        tokio::time::sleep(self.limits.shutdown_grace).await;
    }
}

/// The approximate size of a request's head as it was sent. It is checked separately, because the limit on the
/// connection's buffer only stops far larger heads.
fn head_size(head: &http::request::Parts) -> usize {
    let line = head.method.as_str().len() + head.uri.path().len() + " HTTP/1.1\r\n".len() + 1;
    let query = head.uri.query().map_or(0, |query| query.len() + 1);
    let header = |(name, value): (&HeaderName, &HeaderValue)| {
        name.as_str().len() + value.len() + ": \r\n".len()
    };
    line + query + head.headers.iter().map(header).sum::<usize>()
}

fn head_too_large() -> Response {
    let text = "431 Request Header Fields Too Large";
    let mut response = Response::new(Body::whole(text));
    *response.status_mut() = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
    let kind = HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    response
}

/// Smaller responses are not counted, because the connection's buffers have the same size.
const SMALLEST_COUNTED: usize = 16 << 10;

/// Counts the response's bytes against the limit, or replaces it with a 503.
fn counted(response: Response, client: IpAddr, shared: &Shared) -> Response {
    counted_from(SMALLEST_COUNTED, response, client, shared)
}

/// Like [`counted`], but only bodies of fewer than `smallest` bytes are exempt.
fn counted_from(smallest: usize, response: Response, client: IpAddr, shared: &Shared) -> Response {
    let (head, body) = response.into_parts();
    let body = match body.into_whole() {
        Ok(bytes) if bytes.len() < smallest => Body::whole(bytes),
        Ok(bytes) => match shared.answers.send(client, bytes) {
            Some(bytes) => Body::whole(bytes),
            None => {
                shared.traffic.refuse(Limit::Answers);
                return too_many_responses();
            }
        },
        Err(chunks) => {
            let limits = SendLimits::new(client, &shared.answers, &shared.traffic, &shared.limits);
            chunks.counted(limits)
        }
    };

    Response::from_parts(head, body)
}

fn too_many_responses() -> Response {
    let text = "too many responses are being sent, try again later";
    let mut response = Response::new(Body::whole(text));
    *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
    response
}

/// Logs repeated errors at most once per interval.
#[derive(Default)]
struct AcceptErrors {
    logged_at: Option<Instant>,
    suppressed: u64,
}

impl AcceptErrors {
    fn warn(&mut self, error: &std::io::Error) {
        if self.logged_at.is_some_and(|logged_at| logged_at.elapsed() < LOG_INTERVAL) {
            self.suppressed += 1;
            return;
        }

        warn!(%error, suppressed = self.suppressed, "connection not accepted");
        self.logged_at = Some(Instant::now());
        self.suppressed = 0;
    }
}

#[cfg(test)]
mod tests;
