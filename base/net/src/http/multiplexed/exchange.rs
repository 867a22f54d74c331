//! One request of HTTP/2 and its response.

use super::Multiplexed;
use super::head::HeadError;
use super::unread::{self, Unread};
use crate::connections::ConnectionLimit;
use crate::http::body::{BodySpace, Source};
use crate::http::presence::Presence;
use crate::http::seat::WaitFlag;
use crate::http::writer::has_length;
use crate::http::{Body, Limit, Request, Response, ResponseFuture, Shared, counted_from};
use bytes::Bytes;
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};
use http::{HeaderName, HeaderValue, Method, StatusCode, header, request, response};
use http_body_util::BodyExt;
use std::future::poll_fn;
use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Smaller responses do not count against the limit of all responses. A connection can have hundreds that are not sent
/// yet, so this is less than with HTTP/1.1.
const SMALLEST_COUNTED: usize = 1 << 10;

/// The headers of HTTP/1.1 that HTTP/2 forbids (RFC 9113, section 8.2.2).
const OF_CONNECTIONS: [HeaderName; 4] = [
    header::CONNECTION,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
    HeaderName::from_static("keep-alive"),
];

/// How an exchange has ended.
pub(super) enum Outcome {
    /// It was answered or reset.
    Ended,
    /// The request wanted to wait, but its client has too many connections that do.
    NoSeat,
}

/// The stream or its connection has ended, or the server has given it up.
struct Abandoned;

impl From<h2::Error> for Abandoned {
    fn from(_: h2::Error) -> Abandoned {
        Abandoned
    }
}

pub(super) struct Exchange {
    shared: Arc<Shared>,
    client: IpAddr,
    is_head: bool,
    answer: ResponseFuture,
    unread: Unread,
    respond: SendResponse<Bytes>,
    wait_flag: WaitFlag,
    /// Tells work that outlives this exchange that nobody waits for it any more.
    presence: DropGuard,
}

/// What has ended the wait for a response.
enum Event {
    Answered(Response),
    NoSeat(ConnectionLimit),
    Reset,
}

impl Exchange {
    /// Hands a request to the service, unless there is a refusal of its head.
    pub fn begin(
        connection: &Multiplexed,
        head: request::Parts,
        body: RecvStream,
        respond: SendResponse<Bytes>,
        refusal: Option<HeadError>,
    ) -> Exchange {
        let client = connection.peer.ip();
        let is_head = head.method == Method::HEAD;
        let wait_flag = WaitFlag::at(&connection.seat);
        let ended = CancellationToken::new();
        let ready = match refusal {
            Some(refusal) => Some(refusal.response()),
            None if body.is_end_stream() => {
                connection.service.ready_response(&head, connection.peer)
            }
            None => None,
        };

        let (body, unread) = unread::lend(body, &head.headers);
        let request = Request {
            head,
            peer: connection.peer,
            forwarded_for: None,
            given: None,
            body: Some(Source::Stream(Box::new(body))),
            space: BodySpace::empty(&connection.shared.bodies, client),
            wait_flag: wait_flag.clone(),
            presence: Presence::Stream(ended.clone()),
            received_at: std::time::Instant::now(),
        };

        let answer: ResponseFuture = match ready {
            Some(response) => Box::pin(std::future::ready(response)),
            None => connection.service.call(request),
        };

        Exchange {
            shared: Arc::clone(&connection.shared),
            client,
            is_head,
            answer,
            unread,
            respond,
            wait_flag,
            presence: ended.drop_guard(),
        }
    }

    /// Waits for the response and sends it. The space of the request's head is released afterwards.
    pub async fn finish(mut self, _head_space: OwnedSemaphorePermit) -> Outcome {
        let (response, outcome) = match poll_fn(|context| self.poll_event(context)).await {
            Event::Answered(response) => (response, Outcome::Ended),
            Event::NoSeat(limit) => (self.shared.refuse_to_wait(limit), Outcome::NoSeat),
            Event::Reset => return Outcome::Ended,
        };

        // Boxed, so that a request needs no memory for this while it waits.
        Box::pin(self.send(response)).await;
        outcome
    }

    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Event> {
        if self.respond.poll_reset(context).is_ready() {
            return Poll::Ready(Event::Reset);
        }

        let answered = self.answer.as_mut().poll(context);
        if answered.is_pending() && self.unread.poll_invitation(context).is_ready() {
            invite_body(&mut self.respond);
        }

        match self.wait_flag.refusal() {
            Some(limit) => Poll::Ready(Event::NoSeat(limit)),
            None => answered.map(Event::Answered),
        }
    }

    async fn send(self, response: Response) {
        let Exchange {
            shared,
            client,
            is_head,
            answer,
            mut unread,
            mut respond,
            presence: _presence,
            ..
        } = self;
        // Frees the data that the response was made from, because the client may read slowly.
        drop(answer);

        let (mut head, body) =
            counted_from(SMALLEST_COUNTED, response, client, &shared).into_parts();
        complete(&mut head, body.length());
        let is_empty = is_head || !has_length(head.status) || body.length() == Some(0);

        // curl 7.88 gives up its body only after an error. After a success, it would wait for the invitation for ever.
        if head.status.is_success() && unread.take_invitation() {
            invite_body(&mut respond);
        }
        shared.ending.run_until_cancelled(unread.discard_before_response()).await;

        let sent = respond.send_response(http::Response::from_parts(head, ()), is_empty);
        let Ok(stream) = sent else { return };

        let mut sender = Sender { stream, shared: &shared };
        if !is_empty && sender.send_body(body).await.is_err() {
            // The client must not take a part of the body for all of it.
            return sender.stream.send_reset(Reason::INTERNAL_ERROR);
        }

        shared.ending.run_until_cancelled(unread.linger()).await;
    }
}

/// Sends a body as fast as the client's window allows.
struct Sender<'a> {
    stream: SendStream<Bytes>,
    shared: &'a Shared,
}

impl Sender<'_> {
    async fn send_body(&mut self, body: Body) -> Result<(), Abandoned> {
        let mut chunks = match body.into_whole() {
            Ok(whole) => return self.send_bytes(whole, true).await,
            Err(chunks) => chunks,
        };

        loop {
            let frame = tokio::select! {
                frame = chunks.frame() => frame,
                _ = poll_fn(|context| self.stream.poll_reset(context)) => return Err(Abandoned),
            };
            let Some(frame) = frame else { return Ok(self.stream.send_data(Bytes::new(), true)?) };

            if let Ok(chunk) = frame.map_err(|_| Abandoned)?.into_data() {
                self.send_bytes(chunk, false).await?;
            }
        }
    }

    /// The engine would accept all bytes at once, and keep them for as long as the client opens no window. So it gets only
    /// what it can send, and the client has the same time for the rest as with HTTP/1.1.
    async fn send_bytes(&mut self, mut bytes: Bytes, is_last: bool) -> Result<(), Abandoned> {
        let limits = &self.shared.limits;
        let mut deadline = Instant::now() + limits.write_timeout;

        while !bytes.is_empty() {
            self.stream.reserve_capacity(bytes.len());
            while self.stream.capacity() == 0 {
                let opened = poll_fn(|context| self.stream.poll_capacity(context));
                let Ok(opened) = timeout_at(deadline, opened).await else {
                    self.shared.traffic.refuse(Limit::WriteTime);
                    return Err(Abandoned);
                };
                opened.ok_or(Abandoned)??;
            }

            let part = bytes.split_to(self.stream.capacity().min(bytes.len()));
            let earned = part.len() as f64 / limits.write_rate.max(1) as f64;
            deadline += Duration::from_secs_f64(earned);
            self.stream.send_data(part, is_last && bytes.is_empty())?;
        }
        Ok(())
    }
}

/// Sends `100 Continue`.
fn invite_body(respond: &mut SendResponse<Bytes>) {
    let mut interim = http::Response::new(());
    *interim.status_mut() = StatusCode::CONTINUE;

    let _a_reset_is_noticed_later = respond.send_informational(interim);
}

/// Adds the headers that the engine of HTTP/1.1 would add, and removes those that only it can have.
fn complete(head: &mut response::Parts, length: Option<usize>) {
    for name in OF_CONNECTIONS {
        head.headers.remove(name);
    }

    if let Some(length) = length
        && has_length(head.status)
    {
        head.headers.entry(header::CONTENT_LENGTH).or_insert(length.into());
    }
    if let Ok(now) = HeaderValue::try_from(httpdate::fmt_http_date(SystemTime::now())) {
        head.headers.entry(header::DATE).or_insert(now);
    }
}
