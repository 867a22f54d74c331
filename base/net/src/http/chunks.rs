//! Response bodies: complete ones, and those that are made in chunks while the client reads.
//!
//! A chunk is made once there is space for it (see `response_budget`) and the client has read most of the
//! previous ones. So a response of any length needs memory for two or three chunks, and the data that it is
//! made from is held no longer than [`Limits::answer_time`].

use super::response_budget::{Reservation, ResponseBudget};
use super::{Limit, Limits, Traffic};
use bytes::Bytes;
use hyper::body::{Body as Frames, Frame, SizeHint};
use std::io::{Error, ErrorKind, Result};
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The approximate size of a chunk in bytes; its last row may exceed it.
pub const CHUNK: usize = 256 << 10;

/// Makes the chunks of a body one by one; dropped if the client disconnects.
pub trait ChunkSource: Send {
    /// Makes the next chunk, and returns it with the source of the remaining ones.
    fn next(self: Box<Self>) -> NextChunk;

    /// Whether the rest cannot be made. The connection is then closed, so that the client sees an incomplete response.
    fn has_failed(&self) -> bool {
        false
    }

    /// Whether the next chunk may take any time. No space is reserved for such a chunk, because thousands of clients
    /// may wait for one. So it must be small, or the same bytes for all of them.
    fn waits(&self) -> bool {
        false
    }
}

/// The future of the next chunk; `None` at the end.
pub type NextChunk = Pin<Box<dyn Future<Output = Option<(Bytes, Box<dyn ChunkSource>)>> + Send>>;

/// The body of a response.
pub struct Body(State);

enum State {
    Whole(Bytes),
    /// Not started, and not counted against the limits yet.
    Ready(Box<dyn ChunkSource>),
    Counted(CountedChunk),
    Ended,
}

type CountedChunk = Pin<Box<dyn Future<Output = Result<Option<(Bytes, Transfer)>>> + Send>>;

impl Body {
    /// A complete body.
    pub fn whole(bytes: impl Into<Bytes>) -> Body {
        Body(State::Whole(bytes.into()))
    }

    /// A body that is made in chunks while it is sent.
    pub fn chunks(source: impl ChunkSource + 'static) -> Body {
        Body(State::Ready(Box::new(source)))
    }

    /// The bytes of a complete body; `None` if it is made in chunks.
    pub fn as_whole(&self) -> Option<&Bytes> {
        match &self.0 {
            State::Whole(bytes) => Some(bytes),
            State::Ready(_) | State::Counted(_) | State::Ended => None,
        }
    }

    /// The bytes of a complete body.
    pub(super) fn into_whole(self) -> std::result::Result<Bytes, Body> {
        match self.0 {
            State::Whole(bytes) => Ok(bytes),
            State::Ended => Ok(Bytes::new()),
            _ => Err(self),
        }
    }

    /// The length in bytes; `None` if it is made in chunks.
    pub(super) fn length(&self) -> Option<usize> {
        match &self.0 {
            State::Whole(bytes) => Some(bytes.len()),
            State::Ended => Some(0),
            State::Ready(_) | State::Counted(_) => None,
        }
    }

    /// The same body, with its chunks counted against the limits.
    pub(super) fn counted(self, limits: SendLimits) -> Body {
        match self.0 {
            State::Ready(source) => {
                let transfer =
                    Transfer { source, limits, sent: 0, took: Duration::ZERO, since: None };
                Body(State::Counted(Box::pin(transfer.next())))
            }
            other => Body(other),
        }
    }
}

impl Frames for Body {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>>>> {
        match &mut self.0 {
            State::Counted(making) => {
                let made = ready!(making.as_mut().poll(context));
                self.0 = State::Ended;
                Poll::Ready(match made {
                    Ok(None) => None,
                    Err(error) => Some(Err(error)),
                    Ok(Some((bytes, rest))) => {
                        self.0 = State::Counted(Box::pin(rest.next()));
                        Some(Ok(Frame::data(bytes)))
                    }
                })
            }
            State::Whole(bytes) => {
                let bytes = std::mem::take(bytes);
                self.0 = State::Ended;
                Poll::Ready((!bytes.is_empty()).then(|| Ok(Frame::data(bytes))))
            }
            State::Ready(_) => unreachable!("a response is counted before it is sent"),
            State::Ended => Poll::Ready(None),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.length() == Some(0)
    }

    fn size_hint(&self) -> SizeHint {
        self.length().map_or_else(SizeHint::default, |length| SizeHint::with_exact(length as u64))
    }
}

/// The limits for sending chunks to a client.
#[derive(Clone)]
pub(super) struct SendLimits {
    pub client: IpAddr,
    pub answers: Arc<ResponseBudget>,
    pub traffic: Traffic,
    pub grace: Duration,
    pub rate: usize,
    pub longest: Duration,
}

impl SendLimits {
    pub fn new(
        client: IpAddr,
        answers: &Arc<ResponseBudget>,
        traffic: &Traffic,
        to: &Limits,
    ) -> SendLimits {
        SendLimits {
            client,
            answers: Arc::clone(answers),
            traffic: traffic.clone(),
            grace: to.write_timeout,
            rate: to.write_rate.max(1),
            longest: to.answer_time,
        }
    }

    /// The time for a client to read `sent` bytes.
    fn time_limit(&self, sent: u64) -> Duration {
        let earned = Duration::from_millis(sent.saturating_mul(1000) / self.rate as u64);
        self.longest.min(self.grace + earned)
    }

    /// Waits for space for a chunk.
    async fn reserve(&self) -> Result<Reservation> {
        // By then, a client that does not read at all has been disconnected.
        let room = timeout(2 * self.grace, self.answers.reserve(self.client, CHUNK)).await;
        room.map_err(|_| self.disconnect(Limit::Answers, "too many responses are being sent"))
    }

    fn disconnect(&self, limit: Limit, reason: &str) -> Error {
        self.traffic.refuse(limit);
        Error::new(ErrorKind::TimedOut, reason)
    }
}

/// A client that reads a body in chunks.
struct Transfer {
    source: Box<dyn ChunkSource>,
    limits: SendLimits,
    sent: u64,
    /// The time that the client took to read, without the time for making the chunks.
    took: Duration,
    since: Option<Instant>,
}

impl Transfer {
    async fn next(mut self) -> Result<Option<(Bytes, Transfer)>> {
        let limits = &self.limits;
        self.took += self.since.map_or(Duration::ZERO, |since| since.elapsed());
        if self.took > limits.time_limit(self.sent) {
            return Err(
                limits.disconnect(Limit::WriteTime, "the client reads the response too slowly")
            );
        }
        let room = match self.source.waits() {
            true => None,
            // Boxed, so that clients that wait need no memory for it.
            false => Some(Box::pin(limits.reserve()).await?),
        };
        let Some((bytes, source)) = self.source.next().await else { return Ok(None) };
        if source.has_failed() {
            return Err(Error::other("the rest of the response cannot be made"));
        }
        let bytes = match room {
            Some(room) => room.fill(bytes),
            None => bytes,
        };
        self.sent += bytes.len() as u64;
        self.since = Some(Instant::now());
        Ok(Some((bytes, Transfer { source, ..self })))
    }
}
