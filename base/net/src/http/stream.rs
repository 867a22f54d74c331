//! What the HTTP engine reads and writes: a socket, with TLS if its port has that.

use super::request_line;
use super::socket::Socket;
use crate::tls::{HANDSHAKE, HANDSHAKE_LIMIT, HTTP_2, Refusal, Tls};
use bytes::{Buf, Bytes};
use std::io::{IoSlice, Result};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::server::TlsStream;

/// The beginning of the engine's response to a URL that is too long, which has no body. No service uses this
/// status.
const ENGINES_414: &[u8] = b"HTTP/1.1 414 ";

/// The response that is sent instead. The limit is the engine's.
const URL_TOO_LONG: &[u8] = b"HTTP/1.1 414 URI Too Long\r\nContent-Type: text/plain; charset=utf-8\r\n\
    Content-Length: 48\r\nConnection: close\r\n\r\nthe URL is longer than the limit of 65534 bytes\n";

/// The responses to the wrong protocol. The first line of the first is Go's.
const NEEDS_TLS: &[u8] =
    b"HTTP/1.0 400 Bad Request\r\nContent-Length: 76\r\n\r\nClient sent an HTTP request to an HTTPS server.\n\
    Use https:// for this port.\n";
const HAS_NO_TLS: &[u8] =
    b"HTTP/1.0 400 Bad Request\r\n\r\nThis port has no TLS. Use http://, or ports.https.\n";

/// A connection.
pub(super) struct Stream {
    layer: Layer,
    /// Bytes that are returned before those from the socket.
    before: Bytes,
}

enum Layer {
    Plain(Socket),
    Tls(Box<TlsStream<Socket>>),
}

/// Calls a method of the socket, or of TLS on it.
macro_rules! layer {
    ($stream:expr, $method:ident($($argument:expr),*)) => {
        match &mut $stream.layer {
            Layer::Plain(socket) => Pin::new(socket).$method($($argument),*),
            Layer::Tls(tls) => Pin::new(&mut **tls).$method($($argument),*),
        }
    };
}

impl Stream {
    /// Begins a connection whose first byte has arrived.
    pub async fn begin(
        socket: Socket,
        first: u8,
        tls: &Tls,
    ) -> std::result::Result<Stream, Refusal> {
        let is_handshake = first == HANDSHAKE;
        let accepts = tls.accepts();
        let layer = match is_handshake {
            false if accepts.plain => Layer::Plain(socket),
            true if accepts.tls => {
                let accepted = tokio::time::timeout(HANDSHAKE_LIMIT, tls.accept(socket)).await;
                Layer::Tls(Box::new(accepted.map_err(std::io::Error::from)??))
            }
            true => {
                socket.send_last(HAS_NO_TLS).await;
                return Err(Refusal::NoTlsHere);
            }
            false => {
                socket.send_last(NEEDS_TLS).await;
                return Err(Refusal::Plain);
            }
        };
        Ok(Stream { layer, before: Bytes::new() })
    }

    /// Whether the handshake has selected HTTP/2.
    pub fn is_multiplexed(&self) -> bool {
        matches!(&self.layer, Layer::Tls(tls) if tls.get_ref().1.alpn_protocol() == Some(HTTP_2))
    }

    /// Whether the next bytes are known to belong to a head of HTTP/1.1. A body may look like one, and must not change.
    fn reads_head(&self) -> bool {
        match &self.layer {
            Layer::Plain(socket) => !socket.has_body(),
            Layer::Tls(tls) => !self.is_multiplexed() && !tls.get_ref().0.has_body(),
        }
    }

    /// The same connection, which returns these bytes first, then those that no engine has read yet.
    pub fn after(self, mut before: Vec<u8>) -> Stream {
        before.extend_from_slice(&self.before);
        Stream { before: before.into(), ..self }
    }

    /// Waits until there is something to read; returns false at the end of the stream.
    pub async fn wait_readable(&mut self) -> Result<bool> {
        match &mut self.layer {
            _ if self.before.has_remaining() => Ok(true),
            Layer::Plain(socket) => Ok(socket.peek().await?.is_some()),
            Layer::Tls(tls) => Ok(!tls.fill_buf().await?.is_empty()),
        }
    }

    /// Sends the reason for rejecting a URL instead of the engine's response, which has `length` bytes. The
    /// connection ends with it, and it is so small that the socket accepts it at once.
    fn poll_send_414(&mut self, context: &mut Context<'_>, length: usize) -> Poll<Result<usize>> {
        ready!(layer!(self, poll_write(context, URL_TOO_LONG)))?;
        Poll::Ready(Ok(length))
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        if self.before.has_remaining() {
            let length = self.before.len().min(buffer.remaining());
            buffer.put_slice(&self.before.split_to(length));
            return Poll::Ready(Ok(()));
        }

        let start = buffer.filled().len();
        ready!(layer!(self, poll_read(context, buffer)))?;

        if self.reads_head()
            && let Some(escaped) = request_line::escaped(&buffer.filled()[start..])
        {
            buffer.set_filled(start);
            self.before = escaped.into();
            return self.poll_read(context, buffer);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<Result<usize>> {
        if bytes.starts_with(ENGINES_414) {
            return self.poll_send_414(context, bytes.len());
        }
        layer!(self, poll_write(context, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<Result<usize>> {
        if parts.first().is_some_and(|part| part.starts_with(ENGINES_414)) {
            let length = parts.iter().map(|part| part.len()).sum();
            return self.poll_send_414(context, length);
        }
        layer!(self, poll_write_vectored(context, parts))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        layer!(self, poll_flush(context))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        layer!(self, poll_shutdown(context))
    }
}
