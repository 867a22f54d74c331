//! One request over a new connection, and the steps that the clients of commands and of checks share with it.

use super::{Body, Client, ClientError, Proxy, Request, Response};
use crate::dial;
use crate::tls::{self, Connection, Duplex};
use http::header::{CONNECTION, HOST, HeaderValue, PROXY_AUTHORIZATION, USER_AGENT};
use http_body_util::Full;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use std::error::Error;
use std::io;
use std::sync::Arc;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;
use url::{Host, Position, Url};

/// Sends a request and returns the response without its body, whatever its status.
pub async fn exchange(
    client: &Client,
    request: &Request,
    deadline: Option<Instant>,
) -> Result<Response, ClientError> {
    let Request { url, limits, .. } = request;
    let failed = |why: String| ClientError::failed(url, why);
    let now = Instant::now();
    let connected_by = (now + limits.connect).min(deadline.unwrap_or(now + limits.connect));
    let stream = match timeout_at(connected_by, connect(client, url.expose(), connected_by)).await {
        Ok(connected) => connected.map_err(failed)?,
        Err(_) => return Err(failed(format!("no connection within {:?}", limits.connect))),
    };

    // With HTTPS the stream is a tunnel, and the server at its end must not get the proxy's password.
    let forwarder = if url.expose().scheme() == "http" { client.proxy.as_ref() } else { None };
    send(stream, forwarder, request, deadline).await
}

/// The same over a connection that is open already.
pub async fn exchange_over(
    stream: Connection,
    request: &Request,
    deadline: Option<Instant>,
) -> Result<Response, ClientError> {
    send(stream, None, request, deadline).await
}

/// Sends a request to its server, or to a proxy that forwards it.
async fn send(
    stream: Connection,
    forwarder: Option<&Proxy>,
    request: &Request,
    deadline: Option<Instant>,
) -> Result<Response, ClientError> {
    let Request { method, url, headers, body, limits } = request;
    let failed = |why: String| ClientError::failed(url, why);
    let opened = handshake(stream, false).await;
    let (mut sender, connection) = opened.map_err(|error| failed(explain(&error)))?;

    let start = if forwarder.is_some() { Position::BeforeScheme } else { Position::BeforePath };
    let target = &url.expose()[start..Position::AfterQuery];
    let message = http::Request::builder().method(method).uri(target);
    let mut message =
        message.body(Full::new(body.clone())).map_err(|error| failed(error.to_string()))?;
    *message.headers_mut() = headers.clone();
    let host = HeaderValue::from_str(&url.expose()[Position::BeforeHost..Position::AfterPort]);
    message.headers_mut().insert(HOST, host.map_err(|error| failed(error.to_string()))?);
    let agent = HeaderValue::from_static(concat!("rutter/", env!("CARGO_PKG_VERSION")));
    message.headers_mut().insert(USER_AGENT, agent);
    message.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    if let Some(authorization) = forwarder.and_then(|proxy| proxy.authorization.clone()) {
        message.headers_mut().insert(PROXY_AUTHORIZATION, authorization);
    }

    let body = Body::new(url, *limits, deadline, connection);
    let response = timeout(body.time_left(), sender.send_request(message)).await;
    let response = response.map_err(|_| body.too_late())?;
    let (head, frames) = response.map_err(|error| failed(explain(&error)))?.into_parts();
    let body = body.with(frames, &head.headers)?;
    Ok(Response { url: url.clone(), status: head.status, headers: head.headers, body })
}

/// The host of a URL, without the brackets of an IPv6 address.
pub(super) fn host_of(url: &Url) -> Option<String> {
    match url.host()? {
        Host::Ipv6(address) => Some(address.to_string()),
        host => Some(host.to_string()),
    }
}

/// Opens the TCP connection for a request to a URL.
pub(super) async fn open(
    proxy: Option<&Proxy>,
    url: &Url,
    deadline: Instant,
) -> Result<tokio::net::TcpStream, String> {
    if let Some(proxy) = proxy {
        return proxy.open(url, deadline).await;
    }

    let host = host_of(url).ok_or("the URL has no host")?;
    let port = url.port_or_known_default().unwrap_or_default();
    open_tcp(&host, port, Some(deadline)).await.map_err(|error| error.to_string())
}

async fn connect(client: &Client, url: &Url, deadline: Instant) -> Result<Connection, String> {
    let stream = open(client.proxy.as_ref(), url, deadline).await?;

    match url.scheme() {
        "http" => Ok(Box::new(stream)),
        "https" => {
            let stream =
                tls::open(Arc::clone(&client.tls), stream, &host_of(url).unwrap_or_default()).await;
            Ok(Box::new(stream.map_err(|error| error.to_string())?))
        }
        scheme => Err(format!("the scheme {scheme} is not supported")),
    }
}

/// The cause of a failed exchange, without hyper's words about it.
pub fn explain(error: &hyper::Error) -> String {
    let ended = "the connection ended before the response was complete";
    if error.is_incomplete_message() {
        return ended.to_owned();
    }
    cause(error, |io| (io.kind() == io::ErrorKind::UnexpectedEof).then(|| ended.to_owned()))
}

/// The innermost cause of an error as Go words it, unless `special` has a text for it.
pub fn cause(error: &hyper::Error, special: impl Fn(&io::Error) -> Option<String>) -> String {
    let mut cause: &dyn Error = error;
    while let Some(next) = cause.source() {
        if let Some(io) = next.downcast_ref::<io::Error>() {
            return special(io).unwrap_or_else(|| dial::call_text("read", io));
        }
        cause = next;
    }
    cause.to_string()
}

/// Connects to the first address of a host that accepts.
pub async fn open_tcp(
    host: &str,
    port: u16,
    deadline: Option<Instant>,
) -> Result<tokio::net::TcpStream, dial::DialError> {
    let addresses = dial::lookup("tcp", host, port).await?;
    let stream = dial::first_of(&addresses, deadline).await?;
    // A request is a single write, so Nagle's algorithm would only delay it.
    let _ = stream.set_nodelay(true);
    Ok(stream)
}

/// Runs a connection until it is dropped.
pub type Task = AbortOnDropHandle<hyper::Result<()>>;

/// Begins HTTP/1, with the names of headers as Go writes them or in lower case.
pub async fn handshake(
    stream: impl Duplex + 'static,
    as_go: bool,
) -> hyper::Result<(http1::SendRequest<Full<bytes::Bytes>>, Task)> {
    let opened = http1::Builder::new().title_case_headers(as_go).handshake(TokioIo::new(stream));
    opened.await.map(|(sender, it)| (sender, AbortOnDropHandle::new(tokio::spawn(it))))
}
