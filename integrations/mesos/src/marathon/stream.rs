//! Receives Marathon's stream of events, and opens it again whenever it ends.

use super::sse::{Event, Parser};
use http::header::{ACCEPT, HeaderValue};
use net::client::{Limits, Request, Response};
use rutter_core::Finding;
use sources::upstream::{Backoff, Upstream, UpstreamError};
use std::time::Duration;
use tokio::sync::mpsc::Sender;
use url::Url;

/// A stream that is silent for so long counts as broken. Marathon sends a heartbeat every 10 seconds.
const SILENCE_LIMIT: Duration = Duration::from_secs(30);

/// Without `plan-format=light`, Marathon up to 1.6 puts all app definitions twice into each deployment event.
const PATH: &str = "/v2/events?plan-format=light";

/// What happens on the stream.
#[derive(Debug)]
pub enum StreamUpdate {
    /// It is open: from now on, changes are reported.
    Opened,
    /// Marathon has reported a change.
    Event(Event),
    /// It ended, or cannot be opened. It will be tried again.
    Closed(Finding),
}

/// Follows the stream until the receiver of `updates` is dropped.
pub async fn follow(upstream: Upstream, updates: Sender<StreamUpdate>) {
    let mut backoff = Backoff::default();
    loop {
        let limits = Limits { silence: SILENCE_LIMIT, total: None, ..Limits::default() };
        let why = match open(&upstream, PATH, limits).await {
            Ok(response) => receive(response, &updates, &mut backoff).await,
            Err(error) => Finding::from(error).detail,
        };

        let diagnostic = Finding::failure("events cannot be received", why);
        if updates.send(StreamUpdate::Closed(diagnostic)).await.is_err() {
            return;
        }
        tokio::time::sleep(backoff.next_wait()).await;
    }
}

/// Opens the stream at the leader.
///
/// Since Marathon 1.7, the other servers redirect to the leader. Older servers proxy the stream, and their buffer
/// delays events. A leader whose URL is not configured gets no credentials.
pub async fn open(
    upstream: &Upstream,
    path: &str,
    limits: Limits,
) -> Result<Response, UpstreamError> {
    let request = |url| Request { limits, ..request(url) };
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

fn request(url: Url) -> Request {
    let mut request = Request::get(url);
    request.headers.insert(ACCEPT, HeaderValue::from_static("text/event-stream"));
    request
}

/// Passes on events until the stream ends, and returns the reason, which is empty if the receiver was dropped.
async fn receive(
    mut response: Response,
    updates: &Sender<StreamUpdate>,
    backoff: &mut Backoff,
) -> String {
    let mut parser = Parser::default();
    if updates.send(StreamUpdate::Opened).await.is_err() {
        return String::new();
    }

    loop {
        let chunk = match response.body.next().await {
            Ok(Some(chunk)) => chunk,
            Ok(None) => return format!("{}: the stream has ended", response.url),
            Err(error) => return error.to_string(),
        };
        // Reset only now: a server that accepts the request and then sends nothing must not be retried quickly.
        backoff.reset();

        // The events before an error in the same chunk are still valid.
        let mut events = Vec::new();
        let parsed = parser.read(&chunk, &mut |event| events.push(event));
        for event in events {
            if updates.send(StreamUpdate::Event(event)).await.is_err() {
                return String::new();
            }
        }
        if let Err(error) = parsed {
            return format!("{}: {error}", response.url);
        }
    }
}
