//! `GET /v1/rutter/stream/PATH`: the response to `GET /v1/PATH` and each later one, as server-sent events.
//!
//! Each event is a whole response, and its id is that response's index. So a client resumes at any node by sending the
//! id, and needs no event that it has missed. Source: WHATWG, "HTML", section "Server-sent events". Decision 0032.

use api::{StreamEnd, StreamStatus};
use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderName, HeaderValue, StatusCode};
use model::Index;
use net::http::{ChunkSource, NextChunk};
use rutter_core::{BoxFuture, LeaderContact};
use rutter_http::answer::{Answer, Content, Encoding, Stream};
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use rutter_http::read::{Body, Read, ReadOutput, Watcher};
use rutter_http::routes::{Handler, PathMatch};
use rutter_http::target::{Query, decode};
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

const PREFIX: &str = "/v1/rutter/stream/";

/// The endpoints that can be followed, by the beginning of their patterns.
const FOLLOWED: [&str; 9] = [
    "/v1/catalog/",
    "/v1/config/",
    "/v1/connect/intentions",
    "/v1/coordinate/",
    "/v1/health/",
    "/v1/internal/ui/",
    "/v1/kv/",
    "/v1/session/",
    "/v1/rutter/why/",
];

/// After this time without an event a comment is sent, because proxies close connections that are silent for 30 or 60 s.
const HEARTBEAT: Duration = Duration::from_secs(15);

/// The longest `interval`.
const MAX_INTERVAL: Duration = Duration::from_secs(600);

/// Smaller responses are copied into their event. Larger ones are shared by all clients.
const MAX_COPIED: usize = 8 << 10;

/// Begins the stream. Until its first event, errors are ordinary responses.
pub async fn stream(mut call: Call) -> Result<Answer, Problem> {
    let seen = seen(&call)?;
    let interval = interval(&call.query)?;
    let read = redirect(&mut call)?;
    let end = begin(&mut call).await;
    let (follower, found) = Watcher::start(Box::new(call), read, seen).await?;
    // An index that this catalog has not reached is from another one.
    let is_known = (found.index..=follower.reader().view().index()).contains(&seen) && seen.0 > 0;
    let first = Step::First((!is_known).then_some(found));
    let last = if is_known { seen } else { Index(0) };
    let events = Events {
        follower,
        step: first,
        last,
        interval,
        earliest: Instant::now(),
        had_leader: true,
        end,
    };
    Ok(answer("text/event-stream", events))
}

/// Prepares a connection for a response without an end. The result ends with the client or the server.
pub async fn begin(call: &mut Call) -> BoxFuture<'static, ()> {
    // The connection frees its buffers only for a request that has not been answered yet.
    call.request.waits();
    tokio::task::yield_now().await;
    call.request.ended(call.draining.clone())
}

/// Such a response.
pub fn answer(kind: &'static str, source: impl ChunkSource + 'static) -> Answer {
    Answer::new(StatusCode::OK, Content::Stream(Stream::new(source)))
        .with(CONTENT_TYPE, HeaderValue::from_static(kind))
        .with(CACHE_CONTROL, HeaderValue::from_static("no-store"))
        // Otherwise nginx holds events back until its buffer is full.
        .with(HeaderName::from_static("x-accel-buffering"), HeaderValue::from_static("no"))
}

/// The index that the client has. A browser that reconnects repeats its URL, so the header counts first.
fn seen(call: &Call) -> Result<Index, Problem> {
    let header = call.request.head.headers.get("last-event-id");
    let header = header.map(|id| id.to_str().unwrap_or("?")).filter(|id| !id.is_empty());
    let index = header.or(call.query.given("index")).map_or(Ok(0), str::parse);
    index.map(Index).map_err(|_| Problem::bad("Invalid index: it must be the id of an event"))
}

fn interval(query: &Query) -> Result<Duration, Problem> {
    let nanos = query.given("interval").map_or(Ok(0), gocompat::duration::parse).ok();
    let interval = nanos.and_then(|nanos| u64::try_from(nanos).ok()).map(Duration::from_nanos);
    let text = "Invalid interval: it must be a duration such as 1s, and at most 10m";
    interval.filter(|it| *it <= MAX_INTERVAL).ok_or_else(|| Problem::bad(text))
}

/// Makes the call one of the endpoint that it follows, and returns that endpoint's read.
fn redirect(call: &mut Call) -> Result<&'static Read, Problem> {
    let uri = &call.request.head.uri;
    let given = uri.path().strip_prefix(PREFIX).unwrap_or_default();
    let path = format!("/v1/{}{given}", if given.starts_with("service/") { "health/" } else { "" });
    let mut query = uri.query().unwrap_or_default().to_owned();
    if path.starts_with("/v1/kv/") && path.ends_with('/') && !call.query.has("keys") {
        query.push_str("&recurse");
    }
    let unknown = || {
        let text = "this cannot be followed; append service/NAME, kv/KEY, kv/PREFIX/, or the path of a read of \
                    catalog, health, session or config to";
        Problem::Absent(format!("{text} {PREFIX}"))
    };
    let PathMatch::Endpoint(endpoint, rest) = call.dialect().routes().find(&path) else {
        return Err(unknown());
    };
    let is_followed = FOLLOWED.iter().any(|prefix| endpoint.pattern.starts_with(prefix));
    let mut reads = endpoint.handlers.iter().filter_map(|(_, handler)| match handler {
        Handler::Read(read) if is_followed => Some(read),
        _ => None,
    });
    let read = reads.next().ok_or_else(unknown)?;
    if call.context.settings.blocks(&decode(&path, false).unwrap_or_default()) {
        return Err(Problem::Blocked);
    }
    if call.query.has("raw") || call.query.given("at").is_some() {
        return Err(Problem::bad("Events are JSON of the present state; remove ?raw and ?at"));
    }
    (endpoint.guard)(&call.query, &call.request.head.headers)?;
    let malformed = || Problem::bad("malformed URL");
    call.rest = decode(rest, false).ok_or_else(malformed)?;
    call.query = Query::parse(&query).ok_or_else(malformed)?;
    call.request.head.uri = format!("{path}?{query}").parse().map_err(|_| malformed())?;
    call.hints.lists |= call.query.has("recurse");
    call.endpoint = endpoint;
    call.class = endpoint.class;
    Ok(read)
}

struct Events {
    follower: Watcher,
    step: Step,
    /// The id of the last event.
    last: Index,
    /// The shortest time between two events, and when the next may be sent.
    interval: Duration,
    earliest: Instant,
    had_leader: bool,
    /// Ends with the client or the server.
    end: BoxFuture<'static, ()>,
}

/// What is sent next.
enum Step {
    /// The present result, unless the client has it.
    First(Option<ReadOutput>),
    /// The next result, or a heartbeat.
    Wait,
    /// The data of a large event.
    Data(Bytes),
    /// The rest of the data of a long list.
    Chunks(Box<dyn ChunkSource>),
    /// The empty line that ends a large event.
    EndOfEvent,
    Nothing,
}

impl Events {
    async fn chunk(&mut self) -> Option<Bytes> {
        Some(match std::mem::replace(&mut self.step, Step::Wait) {
            Step::First(found) => {
                let status = format!("retry: 1000\n\n{}", self.status());
                let event = found.map(|found| self.event(found)).unwrap_or_default();
                [status.as_bytes(), &event].concat().into()
            }
            Step::Wait => self.wait().await?,
            Step::Data(data) => {
                self.step = Step::EndOfEvent;
                data
            }
            Step::Chunks(list) => match list.next().await {
                Some((chunk, rest)) => {
                    self.step = Step::Chunks(rest);
                    chunk
                }
                None => Bytes::from_static(b"\n\n"),
            },
            Step::EndOfEvent => Bytes::from_static(b"\n\n"),
            Step::Nothing => return None,
        })
    }

    async fn wait(&mut self) -> Option<Bytes> {
        let follower = &mut self.follower;
        let earliest = self.earliest;
        let next = async {
            let now = Instant::now();
            if now < earliest {
                Box::pin(sleep_until(earliest.min(now + HEARTBEAT))).await;
            }
            if Instant::now() < earliest { Ok(None) } else { follower.next(HEARTBEAT).await }
        };
        let found = tokio::select! {
            biased;
            () = &mut self.end => return None,
            found = next => found,
        };
        Some(match found {
            Ok(Some(found)) if self.had_leader => self.event(found),
            Ok(Some(found)) => [self.status().as_bytes(), &self.event(found)].concat().into(),
            Ok(None) => format!("{}:\n\n", self.status()).into(),
            Err(problem) => {
                self.step = Step::Nothing;
                let Answer { status, content, .. } = self.follower.failed(&problem);
                let text = if let Content::Text(text) = content { text } else { Bytes::new() };
                let error = String::from_utf8_lossy(&text).into_owned();
                let data = json!(StreamEnd { status: status.as_u16(), error });
                format!("event: end\ndata: {data}\n\n").into()
            }
        })
    }

    /// An event with the age of the data while there is no leader, and once more when there is one again.
    fn status(&mut self) -> String {
        let LeaderContact { has_leader, age } = self.follower.reader().contact();
        if std::mem::replace(&mut self.had_leader, has_leader) && has_leader {
            return String::new();
        }
        let data = json!(StreamStatus { known_leader: has_leader, age_seconds: age.as_secs() });
        format!("event: status\ndata: {data}\n\n")
    }

    /// The event of a result, or its beginning. Compact JSON has no line breaks, so its data is one line.
    fn event(&mut self, found: ReadOutput) -> Bytes {
        self.last = self.last.max(found.index);
        self.earliest = Instant::now() + self.interval;
        let head = format!("id: {}\ndata: ", self.last);
        let whole = |data: &[u8]| Bytes::from([head.as_bytes(), data, b"\n\n"].concat());
        self.step = match found.body {
            Body::Json(data) if data.len() <= MAX_COPIED => return whole(&data),
            Body::Absent | Body::Raw(_) => return whole(b"null"),
            Body::NothingBelow => return whole(b"[]"),
            Body::Json(data) => Step::Data(data),
            Body::Long(list) => {
                Step::Chunks(Box::new(list.send(Encoding { pretty: false, gzip: false })))
            }
        };
        head.into()
    }
}

impl ChunkSource for Events {
    fn next(mut self: Box<Self>) -> NextChunk {
        Box::pin(async move { Some((self.chunk().await?, self as Box<dyn ChunkSource>)) })
    }

    fn waits(&self) -> bool {
        !matches!(self.step, Step::Data(_) | Step::Chunks(_))
    }
}
