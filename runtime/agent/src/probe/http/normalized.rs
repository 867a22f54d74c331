//! Wraps a connection so that a strict HTTP parser receives canonical response heads, whatever the
//! server sends.

use super::head::HeadReader;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Buffer size for reading the head.
const PART: usize = 4096;

/// A connection for a single request and its response.
pub struct Normalized<S> {
    stream: S,
    /// `None` once the head is complete.
    head: Option<HeadReader>,
    /// The canonical head, and the part of the body that was read with the original one.
    ready: Vec<u8>,
    given: usize,
    request: Request,
}

/// Whether the request was sent. A server may respond earlier, but the HTTP parser would reject a
/// response before its request.
enum Request {
    Awaited(Option<Waker>),
    Sent,
}

impl<S> Normalized<S> {
    /// Wraps a new connection.
    pub fn new(stream: S) -> Normalized<S> {
        let head = Some(HeadReader::default());
        Normalized { stream, head, ready: Vec::new(), given: 0, request: Request::Awaited(None) }
    }

    fn sent(&mut self) {
        if let Request::Awaited(Some(reader)) = std::mem::replace(&mut self.request, Request::Sent)
        {
            reader.wake();
        }
    }
}

impl<S: AsyncRead + Unpin> Normalized<S> {
    /// Reads until the head is complete or the connection is closed.
    fn poll_head(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let Some(head) = &mut self.head {
            let mut part = [0; PART];
            let mut part = ReadBuf::new(&mut part);
            ready!(Pin::new(&mut self.stream).poll_read(context, &mut part))?;
            if part.filled().is_empty() {
                // If the connection was closed before the first byte, the HTTP parser reports that.
                let is_cut = !head.is_empty();
                self.head = None;
                return Poll::Ready(match is_cut {
                    true => Err(io::Error::new(io::ErrorKind::InvalidData, "unexpected EOF")),
                    false => Ok(()),
                });
            }
            let parsed = head.feed(part.filled());
            let parsed = parsed.map_err(|why| io::Error::new(io::ErrorKind::InvalidData, why))?;
            if let Some((found, rest)) = parsed {
                self.ready = found.canonical();
                self.ready.extend_from_slice(rest);
                self.head = None;
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Normalized<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Request::Awaited(reader) = &mut self.request {
            *reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        ready!(self.poll_head(context))?;
        let left = &self.ready[self.given..];
        if left.is_empty() {
            return Pin::new(&mut self.stream).poll_read(context, buffer);
        }
        let length = left.len().min(buffer.remaining());
        buffer.put_slice(&left[..length]);
        self.given += length;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Normalized<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write(context, bytes))?;
        self.sent();
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
