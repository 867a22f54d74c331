//! Sends a single request over a new connection.

use super::normalized::Normalized;
use super::request::Request;
use crate::probe::dial;
use crate::probe::tls::{self, Alpn};
use bytes::Bytes;
use http::header::{CONNECTION, HOST, HeaderValue};
use http::{Uri, Version, response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper::ext::ReasonPhrase;
use hyper_util::rt::{TokioExecutor, TokioIo};
use model::CheckDefinition;
use net::client::connection::{Task, cause, handshake};
use net::tls::Duplex;
use std::io;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use url::Position;

/// A response. The connection is closed when this is dropped.
pub struct Response {
    /// Status and headers.
    pub head: response::Parts,
    /// The body, which is not read yet.
    pub body: Incoming,
    _connection: Task,
}

impl Response {
    /// The status code with the server's reason phrase.
    pub fn status_line(&self) -> String {
        let code = self.head.status.as_u16();
        let given = self.head.extensions.get::<ReasonPhrase>();
        let reason = match given {
            Some(given) => String::from_utf8_lossy(given.as_bytes()).into_owned(),
            None => self.head.status.canonical_reason().unwrap_or_default().to_owned(),
        };
        format!("{code} {reason}").trim_end().to_owned()
    }
}

/// Sends a request and returns the response without its body.
pub async fn send(
    definition: &CheckDefinition,
    request: &Request,
    limits: &crate::probe::Limits,
    deadline: Instant,
) -> Result<Response, String> {
    let host = request.url.host_str().unwrap_or_default();
    let port = request.url.port_or_known_default().unwrap_or_default();
    let stream =
        dial::tcp_within(limits.allowed_networks.as_deref(), &format!("{host}:{port}"), deadline)
            .await?;
    if request.url.scheme() != "https" {
        return over_http1(stream, request).await;
    }
    let name = host.trim_start_matches('[').trim_end_matches(']');
    let stream = tls::open(definition, stream, name, Alpn::Http).await?;
    if stream.get_ref().1.alpn_protocol() == Some(b"h2") {
        return over_http2(stream, request).await;
    }
    over_http1(stream, request).await
}

async fn over_http1(stream: impl Duplex + 'static, request: &Request) -> Result<Response, String> {
    let opened = handshake(Normalized::new(stream), true);
    let (mut sender, connection) = opened.await.map_err(|error| explain(&error))?;
    let mut message = message(request, &request.url[Position::BeforePath..Position::AfterQuery])?;
    let host = match &request.host {
        Some(host) => host.clone(),
        None => HeaderValue::from_str(&request.url[Position::BeforeHost..Position::AfterPort])
            .map_err(|_| "http: invalid Host header".to_owned())?,
    };
    message.headers_mut().insert(HOST, host);
    let (head, body) =
        sender.send_request(message).await.map_err(|error| explain(&error))?.into_parts();
    Ok(Response { head, body, _connection: connection })
}

async fn over_http2(stream: impl Duplex + 'static, request: &Request) -> Result<Response, String> {
    let opened = http2::handshake(TokioExecutor::new(), TokioIo::new(stream));
    let (mut sender, connection) = opened.await.map_err(|error| explain(&error))?;
    let connection = AbortOnDropHandle::new(tokio::spawn(connection));
    let authority = match &request.host {
        Some(host) => String::from_utf8_lossy(host.as_bytes()).into_owned(),
        None => request.url[Position::BeforeHost..Position::AfterPort].to_owned(),
    };
    let path = &request.url[Position::BeforePath..Position::AfterQuery];
    let mut message = message(request, &format!("https://{authority}{path}"))?;
    *message.version_mut() = Version::HTTP_2;
    message.headers_mut().remove(CONNECTION);
    let (head, body) =
        sender.send_request(message).await.map_err(|error| explain(&error))?.into_parts();
    Ok(Response { head, body, _connection: connection })
}

fn message(request: &Request, target: &str) -> Result<http::Request<Full<Bytes>>, String> {
    let uri: Uri = target.parse().map_err(|error| format!("invalid request target: {error}"))?;
    let mut message = http::Request::new(Full::new(request.body.clone()));
    *message.method_mut() = request.method.clone();
    *message.uri_mut() = uri;
    *message.headers_mut() = request.headers.clone();
    Ok(message)
}

/// The error text of Go's client for a connection that failed before the response.
fn explain(error: &hyper::Error) -> String {
    if error.is_incomplete_message() {
        return "EOF".to_owned();
    }
    let broken = |io: &io::Error| format!("net/http: HTTP/1.x transport connection broken: {io}");
    cause(error, |io| (io.kind() == io::ErrorKind::InvalidData).then(|| broken(io)))
}
