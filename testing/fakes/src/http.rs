//! The HTTP server of all fakes. It sends bodies in chunks of random length, and injects faults.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll};

use anyhow::{Context as _, Result};
use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::body::{Body, Frame, Incoming};
use hyper::header::{AUTHORIZATION, HeaderMap};
use hyper::service::service_fn;
use hyper::{Method, Response};
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};

use crate::faults::{Fault, Faults};
use crate::stream::{Subscription, send_all, send_stream};

/// The largest request that is read: far above an app's definition.
const REQUEST_LIMIT: usize = 4 << 20;

/// The runtime of all fakes in this process. Its workers start the programs of tasks, because a program is killed when
/// the thread that started it ends, and the workers live as long as the process.
pub(crate) fn runtime() -> &'static Runtime {
    static RUNTIME: OnceLock<Runtime> = OnceLock::new();
    RUNTIME.get_or_init(|| {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        builder.worker_threads(2).thread_name("fakes").enable_all();
        builder.build().expect("two threads can be started")
    })
}

/// A request with its whole body.
#[derive(Debug)]
pub struct Request {
    /// The address of the client, which identifies its connection.
    pub peer: SocketAddr,
    /// The method.
    pub method: Method,
    /// The path, decoded.
    pub path: String,
    /// The parameters in their order, decoded.
    pub query: Vec<(String, String)>,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
}

impl Request {
    /// A header's value, if it is text.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).and_then(|value| value.to_str().ok())
    }

    /// All values of a parameter.
    pub fn all<'r>(&'r self, name: &'r str) -> impl Iterator<Item = &'r str> {
        self.query.iter().filter(move |(n, _)| n == name).map(|(_, value)| value.as_str())
    }
}

/// What a response contains.
#[derive(Debug)]
pub enum Content {
    /// A body that ends.
    Whole(Bytes),
    /// A stream of events.
    Stream(Subscription),
}

/// A response.
#[derive(Debug)]
pub struct Reply {
    /// The status.
    pub status: u16,
    /// The headers.
    pub headers: Vec<(&'static str, String)>,
    /// The body.
    pub content: Content,
}

impl Reply {
    /// A body with its type.
    pub fn of(status: u16, kind: &str, body: impl Into<Bytes>) -> Reply {
        let headers = vec![("content-type", kind.to_owned())];
        Reply { status, headers, content: Content::Whole(body.into()) }
    }

    /// JSON.
    pub fn json(status: u16, value: &Value) -> Reply {
        Reply::of(status, "application/json", value.to_string())
    }

    /// An error in Marathon's format.
    pub fn message(status: u16, message: &str) -> Reply {
        Reply::json(status, &json!({ "message": message }))
    }

    /// Adds a header.
    pub fn header(mut self, name: &'static str, value: impl Into<String>) -> Reply {
        self.headers.push((name, value.into()));
        self
    }
}

/// Responds to a request. It must not block.
pub type Handler = dyn Fn(&Request) -> Reply + Send + Sync;

/// Returns a future that must complete before a request is handled.
pub type Delay = dyn Fn(&Request) -> Pin<Box<dyn Future<Output = ()> + Send>> + Send + Sync;

/// What a server shares with its connections.
struct Shared {
    handler: Box<Handler>,
    delay: OnceLock<Box<Delay>>,
    faults: Faults,
    seed: u64,
    authorization: Mutex<Option<String>>,
    requests: Mutex<BTreeMap<String, usize>>,
}

/// A server. Its port and connections are closed when it is dropped.
pub struct Server {
    /// Where it listens.
    pub addr: SocketAddr,
    shared: Arc<Shared>,
    accepting: AbortHandle,
}

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Server").field("addr", &self.addr).finish_non_exhaustive()
    }
}

impl Server {
    /// Listens on this address; port 0 takes a free one. The seed decides where bodies are cut.
    pub fn start(addr: SocketAddr, seed: u64, handler: Box<Handler>) -> Result<Server> {
        let listener = std::net::TcpListener::bind(addr).with_context(|| format!("bind {addr}"))?;
        listener.set_nonblocking(true)?;
        let addr = listener.local_addr()?;
        let shared = Arc::new(Shared {
            handler,
            delay: OnceLock::new(),
            faults: Faults::default(),
            seed,
            authorization: Mutex::default(),
            requests: Mutex::default(),
        });
        let _guard = runtime().enter();
        let listener = TcpListener::from_std(listener)?;
        let accepting = runtime().spawn(accept(listener, shared.clone())).abort_handle();
        Ok(Server { addr, shared, accepting })
    }

    /// Makes requests wait, as blocking queries do. Only the first call has an effect.
    pub fn delay(&self, delay: Box<Delay>) {
        let _set_before = self.shared.delay.set(delay);
    }

    /// Injects a fault into the responses of all paths with this prefix.
    pub fn fault(&self, path: &str, fault: Fault) {
        self.shared.faults.set(path, fault);
    }

    /// Removes all faults.
    pub fn heal(&self) {
        self.shared.faults.heal();
    }

    /// Rejects requests without this `Authorization` with status 401.
    pub fn require(&self, authorization: &str) {
        let mut required = self.shared.authorization.lock().expect("no holder panics");
        *required = Some(authorization.to_owned());
    }

    /// The number of requests for exactly this path.
    pub fn requests(&self, path: &str) -> usize {
        let requests = self.shared.requests.lock().expect("no holder panics");
        requests.get(path).copied().unwrap_or(0)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

/// Accepts connections and owns them, so that they end with it.
async fn accept(listener: TcpListener, shared: Arc<Shared>) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            taken = listener.accept() => {
                if let Ok((stream, peer)) = taken {
                    connections.spawn(serve(stream, peer, shared.clone()));
                }
            }
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn serve(stream: TcpStream, peer: SocketAddr, shared: Arc<Shared>) {
    // Otherwise the kernel would join the chunks.
    let _ = stream.set_nodelay(true);
    let service = service_fn(move |request| {
        let shared = shared.clone();
        async move { respond(request, peer, &shared).await }
    });
    // An error means that the client disconnected, or that a fault was injected.
    let _ = hyper::server::conn::http1::Builder::new()
        .serve_connection(TokioIo::new(stream), service)
        .await;
}

async fn respond(
    request: hyper::Request<Incoming>,
    peer: SocketAddr,
    shared: &Arc<Shared>,
) -> Result<Response<Chunks>, Infallible> {
    let path = request.uri().path().to_owned();
    *shared.requests.lock().expect("no holder panics").entry(path.clone()).or_default() += 1;
    let reply = match shared.faults.of(&path) {
        Some(Fault::Status(status)) => Reply::message(status, "an injected fault"),
        _ if !shared.admits(&request) => Reply::message(401, "Invalid username or password.")
            .header("www-authenticate", "Basic realm=\"Mesosphere\""),
        _ => match read(request, peer).await {
            Ok(request) => {
                if let Some(delay) = shared.delay.get() {
                    delay(&request).await;
                }
                (shared.handler)(&request)
            }
            Err(error) => Reply::message(400, &format!("{error:#}")),
        },
    };
    Ok(shared.response(reply, path))
}

async fn read(request: hyper::Request<Incoming>, peer: SocketAddr) -> Result<Request> {
    let (head, body) = request.into_parts();
    let body = Limited::new(body, REQUEST_LIMIT).collect().await;
    let body = body.map_err(|error| anyhow::anyhow!("{error}"))?.to_bytes();
    let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let pairs = head.uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
    let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let query = pairs.map(|(name, value)| (decoded(name), decoded(&value.replace('+', " "))));
    let path = decoded(head.uri.path());
    Ok(Request {
        peer,
        method: head.method,
        path,
        query: query.collect(),
        headers: head.headers,
        body,
    })
}

impl Shared {
    fn admits(&self, request: &hyper::Request<Incoming>) -> bool {
        let required = self.authorization.lock().expect("no holder panics");
        let given = request.headers().get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        required.is_none() || given == required.as_deref()
    }

    /// The fault of a body is chosen after its content, so that it applies to all changes that were made after it.
    fn response(self: &Arc<Self>, reply: Reply, path: String) -> Response<Chunks> {
        let shared = Arc::clone(self);
        let fault = move || shared.faults.of(&path);
        let mut response = Response::builder().status(reply.status);
        for (name, value) in &reply.headers {
            response = response.header(*name, value);
        }
        // One chunk at a time, so that a client that does not read blocks its sender.
        let (sender, chunks) = mpsc::channel(1);
        match reply.content {
            Content::Whole(body) => drop(tokio::spawn(send_all(body, fault, self.seed, sender))),
            Content::Stream(events) => drop(tokio::spawn(send_stream(events, self.seed, sender))),
        }
        response.body(Chunks(chunks)).expect("the fakes' headers are valid")
    }
}

/// Ends the connection before the body is complete.
#[derive(Debug)]
pub(crate) struct Broken;

impl std::fmt::Display for Broken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the connection is cut by an injected fault")
    }
}

impl std::error::Error for Broken {}

/// A body that is sent chunk by chunk, as the channel delivers them.
pub(crate) struct Chunks(mpsc::Receiver<Result<Bytes, Broken>>);

impl Body for Chunks {
    type Data = Bytes;
    type Error = Broken;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Broken>>> {
        self.0.poll_recv(context).map(|chunk| chunk.map(|chunk| chunk.map(Frame::data)))
    }
}
