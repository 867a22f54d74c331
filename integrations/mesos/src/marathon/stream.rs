//! Receives Marathon's stream of events, and opens it again whenever it ends.
//!
//! A leader that is frozen keeps its connections open, so silence alone looks like a quiet cluster. After a short silence
//! the server is therefore pinged. If it does not respond, the stream is kept, because it may only be a pause of the garbage
//! collector, and all servers are asked for a new stream meanwhile.

use super::api::Servers;
use super::sse::{Event, Parser};
use futures_util::future::select_ok;
use http::header::{ACCEPT, HeaderValue};
use net::client::{Limits, Request, Response};
use rutter_core::Finding;
use sources::upstream::{Backoff, Upstream, UpstreamError};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::mpsc::Sender;
use tokio::time::{sleep, timeout};
use tracing::debug;
use url::Url;

/// A stream that is silent for so long counts as broken. Marathon sends a heartbeat every 10 seconds.
const SILENCE_LIMIT: Duration = Duration::from_secs(30);

/// After so much silence, the server is pinged.
const PING_INTERVAL: Duration = Duration::from_secs(3);

/// How long a server may take to respond to a ping or to open a stream, before the others are asked.
const PATIENCE: Duration = Duration::from_secs(3);

/// Each false alarm doubles the time for a ping, up to this limit, so that a slow server is not reported again and again.
const MAX_PATIENCE: Duration = Duration::from_secs(12);

/// The pause between two rounds of the search for a new leader.
const SEARCH_PAUSE: Duration = Duration::from_secs(1);

/// Without `plan-format=light`, Marathon up to 1.6 puts all app definitions twice into each deployment event.
pub const PATH: &str = "/v2/events?plan-format=light";

/// What happens on the stream.
#[derive(Debug)]
pub enum StreamUpdate {
    /// It is open: from now on, changes are reported.
    Opened,
    /// Marathon has reported a change.
    Event(Event),
    /// It is still open, but its server does not respond.
    Stalled(Finding),
    /// That server responds again, and no event was lost.
    Resumed,
    /// It is open, after a server did not respond. Requests that are under way may be waiting for that server.
    FailedOver,
    /// It ended, or cannot be opened. It will be tried again.
    Closed(Finding),
}

/// Where and how the stream is requested.
#[derive(Clone)]
pub struct Subscription {
    pub servers: Servers,
    pub path: String,
    pub limits: Limits,
}

/// An open stream.
pub struct EventStream {
    subscription: Subscription,
    response: Response,
    parser: Parser,
    queued: VecDeque<StreamUpdate>,
    has_received: bool,
    is_stalled: bool,
    patience: Duration,
}

/// Follows the stream until the receiver of `updates` is dropped.
pub async fn follow(servers: &Servers, updates: Sender<StreamUpdate>) {
    let limits = Limits { silence: SILENCE_LIMIT, total: None, ..Limits::default() };
    let subscription = Subscription { servers: servers.clone(), path: PATH.to_owned(), limits };
    let mut backoff = Backoff::default();

    while !updates.is_closed() {
        match subscription.open().await {
            Ok(mut stream) => {
                stream.forward(&updates).await;
                // A server that accepts the request and then sends nothing must not be retried quickly.
                if stream.has_received {
                    backoff.reset();
                }
            }
            Err(error) => drop(updates.send(closed(error.to_string())).await),
        }

        sleep(backoff.next_wait()).await;
    }
}

fn closed(why: String) -> StreamUpdate {
    StreamUpdate::Closed(Finding::failure("events cannot be received", why))
}

impl Subscription {
    /// Opens the stream. Its first update says so.
    pub async fn open(&self) -> Result<EventStream, UpstreamError> {
        let upstream = self.servers.upstream();
        let elsewhere = async {
            sleep(PATIENCE).await;
            self.search().await
        };

        tokio::select! {
            opened = open(&upstream, &self.path, self.limits) => Ok(self.stream(opened?, StreamUpdate::Opened)),
            stream = elsewhere => Ok(stream),
        }
    }

    /// Asks all servers at once for the stream, until one of them opens it.
    async fn search(&self) -> EventStream {
        loop {
            let urls = self.servers.urls();
            let attempts: Vec<_> =
                (0..urls.len()).map(|first| Box::pin(self.open_from(&urls, first))).collect();

            if !attempts.is_empty()
                && let Ok(Ok((response, _))) = timeout(PATIENCE, select_ok(attempts)).await
            {
                debug!(url = %response.url, "the event stream has failed over");
                if let Some(server) = self.server_of(&response) {
                    self.servers.prefer(&server);
                }
                return self.stream(response, StreamUpdate::FailedOver);
            }
            sleep(SEARCH_PAUSE).await;
        }
    }

    /// Tries the server at this position first. The others stay known, so that a redirect to them keeps the credentials.
    async fn open_from(&self, urls: &[Url], first: usize) -> Result<Response, UpstreamError> {
        let mut urls = urls.to_vec();
        urls.rotate_left(first);

        open(&self.servers.upstream().with_servers(&urls), &self.path, self.limits).await
    }

    /// The configured server that has sent a response.
    fn server_of(&self, response: &Response) -> Option<Url> {
        let origin = response.url.expose().origin();
        self.servers.urls().into_iter().find(|url| url.origin() == origin)
    }

    /// Returns when a ping stays unanswered. Any response will do, and a server that has ended also closes the stream.
    async fn until_frozen(&self, server: Option<Url>, patience: Duration) {
        // A standby forwards the ping to a leader that is not configured.
        let all = self.servers.upstream();
        let upstream = server.map(|server| all.with_servers(&[server])).unwrap_or(all);
        let limits = Limits { connect: patience * 2, silence: patience * 2, total: None };

        loop {
            sleep(PING_INTERVAL).await;
            let ping = upstream.send("/ping", |url| Request { limits, ..Request::get(url) });
            if timeout(patience, ping).await.is_err() {
                return;
            }
        }
    }

    fn stream(&self, response: Response, first: StreamUpdate) -> EventStream {
        EventStream {
            subscription: self.clone(),
            response,
            parser: Parser::default(),
            queued: [first].into(),
            has_received: false,
            is_stalled: false,
            patience: PATIENCE,
        }
    }
}

impl EventStream {
    /// Waits for the next update. [`StreamUpdate::Closed`] is the last one.
    pub async fn next(&mut self) -> StreamUpdate {
        loop {
            if let Some(update) = self.queued.pop_front() {
                return update;
            }

            let server = self.subscription.server_of(&self.response);
            tokio::select! {
                biased;
                chunk = self.response.body.next() => match chunk {
                    Ok(Some(chunk)) => self.receive(&chunk),
                    Ok(None) => return closed(format!("{}: the stream has ended", self.response.url)),
                    Err(error) => return closed(error.to_string()),
                },
                () = self.subscription.until_frozen(server, self.patience), if !self.is_stalled => {
                    self.is_stalled = true;
                    let detail = format!("{}: the server sends nothing and does not respond to /ping", self.response.url);
                    return StreamUpdate::Stalled(Finding::failure("leader does not respond", detail));
                }
                stream = self.subscription.search(), if self.is_stalled => *self = stream,
            }
        }
    }

    fn receive(&mut self, chunk: &[u8]) {
        self.has_received = true;
        if self.is_stalled {
            self.is_stalled = false;
            self.patience = (self.patience * 2).min(MAX_PATIENCE);
            self.queued.push_back(StreamUpdate::Resumed);
        }

        // The events before an error in the same chunk are still valid.
        let parsed =
            self.parser.read(chunk, &mut |event| self.queued.push_back(StreamUpdate::Event(event)));
        if let Err(error) = parsed {
            self.queued.push_back(closed(format!("{}: {error}", self.response.url)));
        }
    }

    /// Passes on updates until the stream ends or their receiver is dropped.
    async fn forward(&mut self, updates: &Sender<StreamUpdate>) {
        loop {
            let update = self.next().await;
            let is_last = matches!(update, StreamUpdate::Closed(_));
            if updates.send(update).await.is_err() || is_last {
                return;
            }
        }
    }
}

/// Opens the stream at the leader.
///
/// Since Marathon 1.7, the other servers redirect to the leader. Older servers proxy the stream, and their buffer
/// delays events. A leader whose URL is not configured gets no credentials.
async fn open(upstream: &Upstream, path: &str, limits: Limits) -> Result<Response, UpstreamError> {
    let request = |url| {
        let mut request = Request { limits, ..Request::get(url) };
        request.headers.insert(ACCEPT, HeaderValue::from_static("text/event-stream"));
        request
    };
    let response = match upstream.send(path, request).await {
        Err(UpstreamError::Client(error)) => match error.elsewhere() {
            Some(leader) => {
                return upstream.without_login(leader.clone()).send_to(request(leader)).await;
            }
            None => return Err(error.into()),
        },
        response => response?,
    };

    // Only a proxied response has this header. If the leader is not known, delayed events are better than none.
    if !response.headers.contains_key("x-marathon-via") {
        return Ok(response);
    }
    let leader = response.headers.get("x-marathon-leader").and_then(|leader| leader.to_str().ok());
    let Some(leader) = leader.and_then(|leader| Url::parse(leader).ok()) else {
        return Ok(response);
    };
    match upstream.only(leader).await {
        Some(leader) => leader.send(path, request).await,
        None => Ok(response),
    }
}
