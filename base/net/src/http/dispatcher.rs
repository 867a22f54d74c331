//! The current request of a connection, kept outside of the HTTP engine (hyper).
//!
//! The engine has two buffers of 8 KiB, which would stay in memory while a blocking query waits. So if a
//! request waits, or is not answered within a second, it is taken out of its engine, and the engine is dropped.
//! `writer` then writes the response, and a new engine handles the next request.

use super::body::{BodySpace, Source};
use super::presence::Presence;
use super::seat::{Seat, WaitFlag};
use super::socket::Watch;
use super::stream::Stream;
use super::writer::ResponseFormat;
use super::{KEEP_ALIVE, WANTS_TO_STAY, counted, head_size, head_too_large};
use super::{Limit, Request, Response, ResponseFuture, Service, Shared};
use algorithms::sync::lock;
use futures_util::future::Either;
use http::request::Parts;
use http::{HeaderValue, header};
use hyper::body::{Body, Incoming};
use std::future::{poll_fn, ready};
use std::io::Error;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};
use std::time::Instant;
use tracing::debug;

/// Handles the requests of one connection, one at a time.
pub(super) struct Dispatcher {
    shared: Arc<Shared>,
    service: Arc<dyn Service>,
    peer: SocketAddr,
    /// Observes the socket, for example to notice that the client has disconnected.
    watch: Watch,
    wait_flag: WaitFlag,
    /// Whether the connection leaves room for others, and each of its requests has had [`WANTS_TO_STAY`].
    may_stay: AtomicBool,
    current: Mutex<Current>,
}

/// The request that the service is working on.
#[derive(Default)]
struct Current {
    /// `None` between requests, and after the request was parked.
    answer: Option<ResponseFuture>,
    /// The format of the response; `None` if only the engine can write it.
    format: Option<ResponseFormat>,
}

/// A waiting request whose engine was dropped.
pub(super) struct Parked {
    answer: ResponseFuture,
    format: ResponseFormat,
}

impl Dispatcher {
    pub fn new(
        shared: &Arc<Shared>,
        service: Arc<dyn Service>,
        peer: SocketAddr,
        watch: Watch,
        seat: &Arc<Seat>,
    ) -> Arc<Dispatcher> {
        Arc::new(Dispatcher {
            shared: Arc::clone(shared),
            service,
            peer,
            watch,
            wait_flag: WaitFlag::at(seat),
            may_stay: AtomicBool::new(seat.leaves_room()),
            current: Mutex::default(),
        })
    }

    /// Handles a request for the engine. An error ends the connection.
    pub fn dispatch(
        &self,
        request: http::Request<Incoming>,
    ) -> impl Future<Output = Result<Response, Error>> {
        let (head, body) = request.into_parts();
        let has_body = !body.is_end_stream();
        // The engine may read the body before it first polls the future.
        self.watch.set_has_body(has_body);

        if head_size(&head) > self.shared.limits.head {
            self.shared.traffic.refuse(Limit::Head);
            return Either::Left(ready(Ok(head_too_large())));
        }

        // Other clients pay for this lookup only once for each connection.
        if self.may_stay.load(Ordering::Relaxed) && !head.headers.contains_key(WANTS_TO_STAY) {
            self.may_stay.store(false, Ordering::Relaxed);
        }

        if !has_body && let Some(response) = self.service.ready_response(&head, self.peer) {
            let mut response = counted(response, self.peer.ip(), &self.shared);
            self.add_connection_headers(&mut response);
            return Either::Left(ready(Ok(response)));
        }

        Either::Right(self.handle(head, body))
    }

    /// Passes a request to the service, and waits for its response.
    async fn handle(&self, head: Parts, body: Incoming) -> Result<Response, Error> {
        self.begin(head, body);

        let mut response = tokio::select! {
            biased;
            response = poll_fn(|context| self.poll(context)) => response,
            gone = self.gone() => return Err(gone),
        };

        self.add_connection_headers(&mut response);
        Ok(response)
    }

    fn add_connection_headers(&self, response: &mut Response) {
        if self.shared.retirement.has_begun() {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        } else {
            self.offer_to_stay(response);
        }
    }

    fn offer_to_stay(&self, response: &mut Response) {
        if !self.may_stay.load(Ordering::Relaxed) {
            return;
        }

        let idle_timeout = format!("timeout={}", self.shared.limits.header_timeout.as_secs());
        let value = HeaderValue::try_from(idle_timeout).expect("the text is ASCII");
        response.headers_mut().insert(KEEP_ALIVE, value);
    }

    /// Whether the current request waits and can be taken out of the engine.
    pub fn may_park(&self) -> bool {
        // If the previous response is not fully sent yet, this is called again afterwards.
        if self.watch.is_behind() || !self.wait_flag.take() {
            return false;
        }

        let current = self.lock();
        current.answer.is_some() && current.format.is_some()
    }

    /// Takes the current request out. Its engine must be dropped.
    pub fn park(&self) -> Option<Parked> {
        let mut current = self.lock();
        let answer = current.answer.take()?;
        let format = current.format.take()?;
        Some(Parked { answer, format })
    }

    /// Waits for the response and writes it. Returns whether the connection stays open.
    pub async fn respond(&self, parked: Parked, stream: &mut Stream) -> bool {
        let Parked { mut answer, format } = parked;
        let mut response = tokio::select! {
            biased;
            response = poll_fn(|context| self.poll_answer(&mut answer, context)) => response,
            _ = self.watch.gone() => return false,
        };

        // Frees the data that the response was made from, because the client may read slowly.
        drop(answer);
        self.offer_to_stay(&mut response);

        let is_shutting_down =
            self.shared.retirement.has_begun() || self.shared.ending.is_cancelled();
        let stays_open = Box::pin(format.write(stream, response, is_shutting_down)).await;
        stays_open.unwrap_or_else(|error| {
            debug!(peer = %self.peer, %error, "connection ended early");
            false
        })
    }

    /// Lets a client that is still sending read the last response. Closing a socket with unread data would reset
    /// the connection, and the response could be lost.
    pub async fn linger(&self) {
        self.shared.ending.run_until_cancelled(self.watch.linger()).await;
    }

    /// Lingers if the last request had a body, which the service need not have read.
    pub async fn linger_if_body_may_follow(&self) {
        if self.watch.has_body() {
            self.linger().await;
        }
    }

    /// The client's address.
    pub fn peer(&self) -> SocketAddr {
        self.peer
    }

    /// Makes a request the current one.
    fn begin(&self, head: Parts, body: Incoming) {
        let mut current = self.lock();

        // Only the engine can read a body, so a request with a body is never parked.
        current.format = if body.is_end_stream() { ResponseFormat::of(&head) } else { None };

        // The flag belongs to the connection, so the previous request may have left it set.
        self.wait_flag.take();

        let request = Request {
            head,
            peer: self.peer,
            forwarded_for: None,
            given: None,
            body: Some(Source::Connection(body)),
            space: BodySpace::empty(&self.shared.bodies, self.peer.ip()),
            wait_flag: self.wait_flag.clone(),
            presence: Presence::Connection(self.watch.clone()),
            received_at: Instant::now(),
        };
        current.answer = Some(self.service.call(request));
    }

    /// Polls the current request on behalf of the engine.
    fn poll(&self, context: &mut Context<'_>) -> Poll<Response> {
        let mut current = self.lock();
        // The request was taken out of the engine, so the engine gets no response.
        let Some(answer) = &mut current.answer else { return Poll::Pending };

        let polled = self.poll_answer(answer, context);
        if polled.is_ready() {
            current.answer = None;
        }
        polled
    }

    /// The service's response, or a refusal if the request may not wait for it.
    fn poll_answer(
        &self,
        answer: &mut ResponseFuture,
        context: &mut Context<'_>,
    ) -> Poll<Response> {
        let polled = answer.as_mut().poll(context);
        match self.wait_flag.refusal() {
            Some(limit) => Poll::Ready(self.shared.refuse_to_wait(limit)),
            None => polled.map(|response| counted(response, self.peer.ip(), &self.shared)),
        }
    }

    /// Waits until the client disconnects. Marks the request as waiting if it is not answered within a second.
    async fn gone(&self) -> Error {
        self.watch.delay().await;
        self.wait_flag.set();
        self.watch.gone().await
    }

    /// Locks the current request. Poisoning does not matter, because a panic in the service ends the connection.
    fn lock(&self) -> MutexGuard<'_, Current> {
        lock(&self.current)
    }
}
