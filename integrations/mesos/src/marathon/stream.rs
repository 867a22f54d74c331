//! The stream of events: opened again whenever it ends.

use super::sse::{Event, Parser};
use http::header::{ACCEPT, HeaderValue};
use net::client::{Limits, Request, Response};
use rutter_core::Diagnostic;
use sources::upstream::{Backoff, Upstream, UpstreamError};
use std::time::Duration;
use tokio::sync::mpsc::Sender;
use url::Url;

/// Marathon sends a heartbeat every 10 seconds.
const SILENCE: Duration = Duration::from_secs(30);

/// Up to 1.6, each event of a deployment otherwise has the definitions of all apps twice.
const PATH: &str = "/v2/events?plan-format=light";

/// What happens on the stream.
#[derive(Debug)]
pub enum News {
    /// It is open: from now on, changes are reported.
    Opened,
    /// An event.
    Event(Event),
    /// It ended, or cannot be opened. It will be tried again.
    Closed(Diagnostic),
}

/// Follows the stream until nobody receives the news any more.
pub async fn follow(upstream: Upstream, news: Sender<News>) {
    let mut backoff = Backoff::default();
    loop {
        let limits = Limits { silence: SILENCE, total: None, ..Limits::default() };
        let why = match open(&upstream, PATH, limits).await {
            Ok(response) => receive(response, &news, &mut backoff).await,
            Err(error) => Diagnostic::from(error).detail,
        };
        let complaint = Diagnostic { cause: "events cannot be received", detail: why };
        if news.send(News::Closed(complaint)).await.is_err() {
            return;
        }
        tokio::time::sleep(backoff.next_wait()).await;
    }
}

/// Opens the stream at the leader.
///
/// Since 1.7, the other servers redirect to it. Before, they forward the stream and delay events in a buffer. A leader
/// that is not configured gets no credentials.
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

/// Passes on events until the stream ends, and returns why it did.
async fn receive(mut response: Response, news: &Sender<News>, backoff: &mut Backoff) -> String {
    let mut parser = Parser::default();
    if news.send(News::Opened).await.is_err() {
        return String::new();
    }
    loop {
        let part = match response.body.next().await {
            Ok(Some(part)) => part,
            Ok(None) => return format!("{}: the stream has ended", response.url),
            Err(error) => return error.to_string(),
        };
        // A server that accepts the request and sends nothing is no reason to return soon.
        backoff.reset();
        let mut events = Vec::new();
        let read = parser.read(&part, &mut |event| events.push(event));
        for event in events {
            if news.send(News::Event(event)).await.is_err() {
                return String::new();
            }
        }
        if let Err(error) = read {
            return format!("{}: {error}", response.url);
        }
    }
}
