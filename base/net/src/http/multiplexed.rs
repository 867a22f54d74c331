//! Serves a connection that has negotiated HTTP/2, as Go's clients do over TLS.
//!
//! A client with hundreds of blocking queries then needs only a few connections. Each request runs in a task of its own,
//! and the service sees it in the same form as one of HTTP/1.1.

pub(super) mod block;
mod exchange;
mod head;
pub(super) mod incoming;
pub(super) mod unread;

use super::retirement::LAST_REQUEST_TIME;
use super::seat::Seat;
use super::stream::Stream;
use super::{Limit, Service, Shared, head_size};
use bytes::Bytes;
use exchange::{Exchange, Outcome};
use h2::server::SendResponse;
use h2::{Reason, RecvStream};
use head::HeadError;
use incoming::Incoming;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::debug;

/// The most streams of a connection, as in Go's server. A client that needs more opens another connection.
pub(super) const MAX_STREAMS: u32 = 250;

/// The most streams that a client may reset before they were handled, or make the server reset. Then it is disconnected.
const MAX_RESETS: usize = 2 * MAX_STREAMS as usize;

/// The most bytes of request bodies that a connection has sent and that were not read yet. A stream may have half of them.
const WINDOW: u32 = 512 << 10;

/// The most bytes of a response that wait for the socket.
const SEND_BUFFER: usize = 64 << 10;

/// Each request counts as having at least this many bytes of headers, which also limits the number of tasks.
const SMALLEST_HEAD: usize = 2 << 10;

type Engine = h2::server::Connection<Incoming, Bytes>;

/// The requests of one connection.
pub(super) struct Multiplexed {
    shared: Arc<Shared>,
    service: Arc<dyn Service>,
    peer: SocketAddr,
    seat: Arc<Seat>,
    /// The bytes of headers that further requests may have. Compression lets a client repeat a large header for free.
    head_space: Arc<Semaphore>,
    exchanges: JoinSet<Outcome>,
}

impl Multiplexed {
    pub fn new(
        shared: &Arc<Shared>,
        service: Arc<dyn Service>,
        peer: SocketAddr,
        seat: Arc<Seat>,
    ) -> Multiplexed {
        // The task of a stream that was reset lives a moment longer than the stream, so there is space for twice as many.
        let head_space = shared.limits.head + 2 * MAX_STREAMS as usize * SMALLEST_HEAD;

        Multiplexed {
            shared: Arc::clone(shared),
            service,
            peer,
            seat,
            head_space: Arc::new(Semaphore::new(head_space)),
            exchanges: JoinSet::new(),
        }
    }

    /// Serves the connection until it ends. Requests that are not answered by then are dropped.
    pub async fn serve(mut self, stream: Stream) {
        let shared = Arc::clone(&self.shared);
        let header_limit = block::engine_limit(shared.limits.head);
        let handshake = h2::server::Builder::new()
            .max_concurrent_streams(MAX_STREAMS)
            .max_pending_accept_reset_streams(MAX_RESETS)
            .max_local_error_reset_streams(Some(MAX_RESETS))
            .max_header_list_size(u32::try_from(header_limit).unwrap_or(u32::MAX))
            .initial_connection_window_size(WINDOW)
            .initial_window_size(WINDOW / 2)
            .max_send_buffer_size(SEND_BUFFER)
            .handshake(Incoming::new(stream, shared.limits.head));
        let handshake = async { handshake.await.map_err(std::io::Error::other) };
        let Some(mut engine) = shared.wait_for_request(handshake).await else { return };

        tokio::select! {
            ended = self.accept_all(&mut engine) => {
                if let Err(error) = ended {
                    debug!(peer = %self.peer, %error, "connection ended early");
                }
            }
            () = shared.grace_period_over() => {}
        }
    }

    async fn accept_all(&mut self, engine: &mut Engine) -> Result<(), h2::Error> {
        let shared = Arc::clone(&self.shared);
        let mut is_ending = false;
        let mut is_used = false;
        let mut time_is_up = std::pin::pin!(shared.retirement.time_is_up());

        loop {
            tokio::select! {
                accepted = engine.accept() => {
                    let Some((request, respond)) = accepted.transpose()? else { return Ok(()) };
                    self.begin(request, respond);
                    is_used = true;
                }
                Some(outcome) = self.exchanges.join_next() => {
                    if matches!(outcome, Ok(Outcome::NoSeat)) {
                        engine.graceful_shutdown();
                    }
                }
                // Clients take it for an error if a new connection ends before its first request.
                () = shared.retirement.draining.cancelled(), if is_used && !is_ending => {
                    is_ending = true;
                    engine.graceful_shutdown();
                }
                // A client that does not read its idle connections never confirms the GOAWAY.
                () = sleep(LAST_REQUEST_TIME), if is_ending && self.exchanges.is_empty() => break,
                () = &mut time_is_up, if !is_ending => {
                    is_ending = true;
                    engine.graceful_shutdown();
                }
                () = sleep(shared.limits.header_timeout), if self.exchanges.is_empty() => break,
            }
        }

        // The client learns which of its requests were not handled, and may repeat those.
        shared.traffic.refuse(Limit::HeadTime);
        engine.abrupt_shutdown(Reason::NO_ERROR);
        let closed = poll_fn(|context| engine.poll_closed(context));
        timeout(shared.limits.write_timeout, closed).await.unwrap_or(Ok(()))
    }

    fn begin(&mut self, request: http::Request<RecvStream>, mut respond: SendResponse<Bytes>) {
        let (mut head, body) = request.into_parts();
        let refusal = head::restore(&mut head, self.shared.limits.head).err();
        if refusal == Some(HeadError::TooLarge) {
            self.shared.traffic.refuse(Limit::Head);
        }

        // A refused head is dropped at once.
        let kept = if refusal.is_some() { 0 } else { head_size(&head) };
        let size = u32::try_from(kept.max(SMALLEST_HEAD)).unwrap_or(u32::MAX);
        let Ok(space) = Arc::clone(&self.head_space).try_acquire_many_owned(size) else {
            self.shared.traffic.refuse(Limit::Head);
            respond.send_reset(Reason::REFUSED_STREAM);
            return;
        };

        let exchange = Exchange::begin(self, head, body, respond, refusal);
        self.exchanges.spawn(exchange.finish(space));
    }
}
