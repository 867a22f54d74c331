//! A port for long streams of HTTP/2, such as those of gRPC, which hyper serves.
//!
//! A client that is gone is found by pings, and a connection without streams is closed.

use crate::connections::{ConnectionLimit, Connections, Permit};
use crate::tls::{Connection, HANDSHAKE, HANDSHAKE_LIMIT, HTTP_2, Refusal, Tls};
use hyper::body::Body;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::future::ready;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, warn};

pub use hyper::body::{Frame, Incoming};

/// The most streams of a connection.
const MAX_STREAMS: u32 = 128;

/// The most bytes of a request's headers, and of the bodies that a connection has sent and that were not read yet.
const MAX_HEADERS: u32 = 16 << 10;
const WINDOW: u32 = 256 << 10;

/// After this silence a client gets a ping, and then has as long to answer it.
const PING_PERIOD: Duration = Duration::from_secs(30);

/// How long a connection may have no stream.
const IDLE_LIMIT: Duration = Duration::from_secs(30);

/// The time to wait after an error of `accept`, and between two warnings about refused connections.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);
const WARNING_PERIOD: Duration = Duration::from_secs(60);

/// Responds to requests.
pub trait Service: Send + Sync + 'static {
    /// The body of its responses. It is dropped if the client ends the stream.
    type Body: Body<Data: Send, Error = Infallible> + Send + 'static;

    /// Begins the response.
    fn call(
        self: &Arc<Self>,
        request: http::Request<Incoming>,
        client: SocketAddr,
    ) -> http::Response<Self::Body>;

    /// Whether a client may connect now. If not, its connection is closed, so that it tries the next address of its list.
    fn admits(&self, client: IpAddr) -> bool;

    /// Each change of it closes all connections.
    fn dismissals(&self) -> watch::Receiver<()>;
}

/// Limits the connections.
#[derive(Clone)]
pub struct Limits {
    /// Those of each client. They must not count for its limit at other ports, which is much lower.
    pub own: Connections,
    /// Those of all ports, for the total.
    pub shared: Connections,
}

impl Limits {
    fn acquire(&self, client: SocketAddr) -> Result<[Permit; 2], ConnectionLimit> {
        Ok([
            self.own.acquire(client.ip())?,
            self.shared.acquire_for_total().ok_or(ConnectionLimit::All)?,
        ])
    }
}

/// Serves a listener until the future is dropped, which also ends its connections.
pub async fn serve<S: Service>(listener: TcpListener, tls: Tls, limits: Limits, service: Arc<S>) {
    let mut tasks = JoinSet::new();
    let mut warned = None::<Instant>;
    let mut dismissals = service.dismissals();

    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            Some(_) = tasks.join_next() => continue,
            Ok(()) = dismissals.changed() => {
                tasks.abort_all();
                continue;
            }
        };
        let Ok((stream, client)) =
            accepted.inspect_err(|error| debug!(%error, "connection not accepted"))
        else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };

        let client = crate::client(client);
        if !service.admits(client.ip()) {
            continue;
        }
        let permit = limits.acquire(client);
        if let Err(limit) = &permit {
            limits.shared.record_refusal(*limit);
        }

        match permit {
            Ok(permit) => drop(tasks.spawn(connection(
                stream,
                permit,
                client,
                tls.clone(),
                Arc::clone(&service),
            ))),
            Err(_) if warned.is_some_and(|at| at.elapsed() < WARNING_PERIOD) => {}
            Err(limit) => {
                warned = Some(Instant::now());
                warn!(%client, ?limit, "too many connections for HTTP/2");
            }
        }
    }
}

async fn begin(stream: TcpStream, tls: &Tls) -> Result<Connection, Refusal> {
    // Small messages must not wait for the acknowledgement of the previous one.
    stream.set_nodelay(true)?;
    let mut first = [0];
    if stream.peek(&mut first).await? == 0 {
        return Err(std::io::Error::from(std::io::ErrorKind::UnexpectedEof).into());
    }
    match first == [HANDSHAKE] {
        true => Ok(Box::new(tls.accept_for(HTTP_2, stream).await?)),
        false if tls.accepts_plain() => Ok(Box::new(stream)),
        false => Err(Refusal::Plain),
    }
}

async fn connection<S: Service>(
    stream: TcpStream,
    _permits: [Permit; 2],
    client: SocketAddr,
    tls: Tls,
    service: Arc<S>,
) {
    // Boxed, because a handshake needs much more memory than a connection.
    let stream = match Box::pin(timeout(HANDSHAKE_LIMIT, begin(stream, &tls))).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(refusal)) => return tls.refuse(client, &refusal),
        Err(_) => return,
    };

    let (executor, mut started) = mpsc::unbounded_channel();
    let mut engine = Box::pin(
        http2::Builder::new(Executor(executor))
            .timer(TokioTimer::new())
            .keep_alive_interval(PING_PERIOD)
            .keep_alive_timeout(PING_PERIOD)
            .max_concurrent_streams(MAX_STREAMS)
            .max_header_list_size(MAX_HEADERS)
            .initial_connection_window_size(WINDOW)
            .initial_stream_window_size(WINDOW / 4)
            .serve_connection(
                TokioIo::new(stream),
                service_fn(|request| ready(Ok::<_, Infallible>(service.call(request, client)))),
            ),
    );

    let mut streams = JoinSet::new();
    loop {
        tokio::select! {
            _ended = &mut engine => return,
            Some(stream) = started.recv() => drop(streams.spawn(stream)),
            Some(_) = streams.join_next() => {}
            () = sleep(IDLE_LIMIT), if streams.is_empty() => return,
        }
    }
}

type Stream = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Hands each new stream to its connection, which must know when it has none. [`MAX_STREAMS`] bounds the queue.
#[derive(Clone)]
struct Executor(mpsc::UnboundedSender<Stream>);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Executor {
    fn execute(&self, stream: F) {
        let _dropped_with_its_connection = self.0.send(Box::pin(stream));
    }
}
