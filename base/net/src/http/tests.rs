//! Tests a running server over loopback.
//!
//! A test that takes a [`Version`] runs for HTTP/1.1 and HTTP/2. The others are about what only HTTP/1.1 has, such as
//! pipelining, or have a counterpart in `multiplexed`.

mod bridge;
mod multiplexed;
mod restarts;
mod targets;

use super::rejection::{TOO_MANY, TOO_MANY_OF_CLIENT};
use super::*;
use bytes::Bytes;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Notify;

macro_rules! for_both_versions {
    ($($test:ident)*) => {
        mod http_1 {
            $(#[tokio::test] async fn $test() { super::$test(super::Version::Http1).await })*
        }
        mod http_2 {
            $(#[tokio::test] async fn $test() { super::$test(super::Version::Http2).await })*
        }
    };
}

for_both_versions! {
    a_body_is_read_up_to_its_limit
    a_body_announced_too_large_is_not_read
    a_client_can_finish_writing_a_refused_request
    waiting_requests_leave_connections_for_other_requests
    a_body_that_takes_too_long_is_rejected
    a_body_that_arrives_steadily_has_more_time
    the_total_size_of_unanswered_bodies_is_limited
    a_body_of_8_kib_is_always_accepted
    unfinished_large_bodies_do_not_block_small_ones
    a_body_that_many_clients_receive_counts_once
    a_client_that_does_not_read_is_disconnected_and_its_space_released
    chunks_are_made_only_as_fast_as_the_client_reads
    a_client_that_reads_chunks_for_too_long_is_disconnected
    a_waiting_request_is_not_polled_while_nothing_happens
    a_head_has_a_limit
    a_ready_response_is_within_the_limits
    a_request_is_dropped_when_its_client_disconnects
    a_waiting_request_is_dropped_when_its_client_disconnects
    a_body_is_invited_only_if_the_service_reads_it
}

#[derive(Clone, Copy)]
enum Version {
    Http1,
    Http2,
}

impl Version {
    /// Starts a server to which [`connect`] speaks this version.
    fn start(self, limits: Limits, keep: usize) -> Running {
        match self {
            Version::Http1 => start(limits, keep),
            Version::Http2 => start_with(limits, keep, Some(multiplexed::tls())),
        }
    }
}

/// A service that echoes bodies, except on these paths:
///
/// | path | response |
/// |---|---|
/// | `/wait` | blocks until shutdown; notifies `began` |
/// | `/hold` | the same, after it has read the body |
/// | `/slow` | echoes; notifies `began` before it reads the body |
/// | `/large`, `/shared` | a large body; on `/shared` always the same one |
/// | `/ready`, `/ready/large` | a small or a large ready response |
/// | `/pieces` | a large body in chunks |
/// | `/target…` | the target, as the service sees it |
/// | `/news` | waits until `changed` is notified, and counts in `polls` how often it is polled |
struct Echo {
    ending: CancellationToken,
    changed: Arc<Notify>,
    keep: usize,
    blocked: Arc<AtomicUsize>,
    began: Arc<Notify>,
    polls: Arc<AtomicUsize>,
    large: Bytes,
    tls: Option<crate::tls::Tls>,
}

/// More than a gigabyte in total.
const MANY_CHUNKS: usize = 5000;

/// More than the sockets' buffers hold.
const LARGE: usize = 32 << 20;

struct Blocked(Arc<AtomicUsize>);

impl Drop for Blocked {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Service for Echo {
    fn tls(&self) -> Option<&crate::tls::Tls> {
        self.tls.as_ref()
    }

    fn ready_response(&self, head: &http::request::Parts, _: SocketAddr) -> Option<Response> {
        match head.uri.path() {
            "/ready" => Some(text(200, "ready".into())),
            "/ready/large" => Some(text(200, self.large.clone())),
            _ => None,
        }
    }

    fn call(&self, mut request: Request) -> ResponseFuture {
        let ending = self.ending.clone();
        let keep = self.keep;
        let blocked = Arc::clone(&self.blocked);
        let began = Arc::clone(&self.began);
        let changed = Arc::clone(&self.changed);
        let large = self.large.clone();
        let polls = Arc::clone(&self.polls);
        Box::pin(async move {
            if request.head.uri.path() == "/news" {
                blocked.fetch_add(1, Ordering::SeqCst);
                let _guard = Blocked(blocked);
                if request.head.uri.query() == Some("now") {
                    return text_with_uri(&request.head.uri);
                }
                request.waits();
                began.notify_one();
                let looked = poll_fn(|_| {
                    polls.fetch_add(1, Ordering::SeqCst);
                    Poll::<()>::Pending
                });
                tokio::select! {
                    () = looked => {}
                    () = changed.notified() => {}
                    () = ending.cancelled() => {}
                }
                return text_with_uri(&request.head.uri);
            }
            if request.head.uri.path() == "/wait" {
                blocked.fetch_add(1, Ordering::SeqCst);
                let _guard = Blocked(blocked);
                began.notify_one();
                ending.cancelled().await;
                return text(500, "ended".into());
            }
            if request.head.uri.path().starts_with("/target") {
                return text_with_uri(&request.head.uri);
            }
            if request.head.uri.path() == "/large" {
                return text(200, vec![b'x'; LARGE].into());
            }
            if request.head.uri.path() == "/pieces" {
                let left = std::iter::repeat_n(large.slice(..CHUNK), MANY_CHUNKS).collect();
                return Response::new(Body::chunks(Chunks { left, made: polls }));
            }
            if request.head.uri.path() == "/shared" {
                return text(200, large);
            }
            if request.head.uri.path() == "/slow" {
                began.notify_one();
            }
            let read = request.body(keep).await;
            if request.head.uri.path() == "/hold" && read.is_ok() {
                began.notify_one();
                ending.cancelled().await;
            }
            match read {
                Ok(body) => {
                    assert!(body.is_empty() || body.is_unique(), "it keeps another's buffer");
                    text(200, body)
                }
                Err(error) => text(413, error.to_string().into()),
            }
        })
    }
}

/// A text with the URL, in chunks if the query string has `pieces`.
fn text_with_uri(uri: &http::Uri) -> Response {
    let body = format!("news of {uri}");
    match uri.query().is_some_and(|query| query.contains("pieces")) {
        false => text(200, body.into()),
        true => {
            let words = body.split_inclusive(' ').map(|word| word.to_owned().into());
            Response::new(Body::chunks(Chunks { left: words.collect(), made: Arc::default() }))
        }
    }
}

/// Chunks that are ready, with a counter of those that were taken.
struct Chunks {
    left: VecDeque<Bytes>,
    made: Arc<AtomicUsize>,
}

impl ChunkSource for Chunks {
    fn next(mut self: Box<Self>) -> NextChunk {
        Box::pin(async move {
            let chunk = self.left.pop_front()?;
            self.made.fetch_add(1, Ordering::SeqCst);
            Some((chunk, self as Box<dyn ChunkSource>))
        })
    }
}

fn text(status: u16, body: Bytes) -> Response {
    let mut response = Response::new(Body::whole(body));
    *response.status_mut() = StatusCode::from_u16(status).unwrap();
    response
}

struct Running {
    version: Version,
    server: Server,
    traffic: Traffic,
    blocked: Arc<AtomicUsize>,
    began: Arc<Notify>,
    changed: Arc<Notify>,
    polls: Arc<AtomicUsize>,
}

fn start(limits: Limits, keep: usize) -> Running {
    start_with(limits, keep, None)
}

fn start_with(limits: Limits, keep: usize, tls: Option<crate::tls::Tls>) -> Running {
    let listener = crate::listen(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
    let blocked = Arc::default();
    let began = Arc::default();
    let changed = Arc::<Notify>::default();
    let ending = CancellationToken::new();
    let polls = Arc::default();
    let version = if tls.is_some() { Version::Http2 } else { Version::Http1 };
    let echo = Echo {
        ending: ending.clone(),
        changed: Arc::clone(&changed),
        keep,
        blocked: Arc::clone(&blocked),
        began: Arc::clone(&began),
        polls: Arc::clone(&polls),
        large: vec![b'x'; LARGE].into(),
        tls,
    };
    let traffic = Traffic::default();
    let server = serve(vec![(listener, Arc::new(echo))], limits, traffic.clone(), ending).unwrap();
    Running { version, server, traffic, blocked, began, changed, polls }
}

async fn connect(running: &Running) -> TcpStream {
    match running.version {
        Version::Http1 => connect_socket(running).await,
        Version::Http2 => bridge::connect(running).await,
    }
}

async fn connect_socket(running: &Running) -> TcpStream {
    let socket = TcpStream::connect(running.server.addresses()[0]).await.unwrap();
    socket.set_nodelay(true).unwrap();
    socket
}

async fn send(stream: &mut TcpStream, request: &str) -> String {
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = Vec::new();
    let reading = stream.read_to_end(&mut answer);
    tokio::time::timeout(Duration::from_secs(30), reading).await.expect("an answer").unwrap();
    String::from_utf8(answer).unwrap()
}

fn put(body: &str) -> String {
    let length = body.len();
    format!(
        "PUT /x HTTP/1.1\r\nHost: h\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}"
    )
}

async fn a_body_is_read_up_to_its_limit(version: Version) {
    let running = version.start(Limits::default(), 4);
    let answer = send(&mut connect(&running).await, &put("1234")).await;
    assert!(answer.starts_with("HTTP/1.1 200 OK") && answer.ends_with("\r\n\r\n1234"), "{answer}");
    let answer = send(&mut connect(&running).await, &put("12345")).await;
    assert!(answer.ends_with("request body of 5 bytes is too large"), "{answer}");
}

async fn a_body_announced_too_large_is_not_read(version: Version) {
    let running = version.start(Limits { body: 10, ..Limits::default() }, 100);
    let request = "PUT /x HTTP/1.1\r\nHost: h\r\nConnection: close\r\nContent-Length: 99\r\n\r\n";
    let answer = send(&mut connect(&running).await, request).await;
    assert!(answer.ends_with("request body of 99 bytes is too large"), "{answer}");
    assert_eq!(running.traffic.refused(Limit::Body), 1);
}

#[tokio::test]
async fn quotes_are_accepted_in_a_query_and_stay_in_a_body() {
    let running = start(Limits::default(), 100);
    let line = "GET /news?pieces&a=\"<b>\" HTTP/1.0\r\n\r\n";

    running.changed.notify_one();
    let answer = send(&mut connect(&running).await, line).await;
    assert!(answer.ends_with("news of /news?pieces&a=%22%3Cb%3E%22"), "{answer}");

    // The body arrives in a read of its own.
    let running = start(Limits::default(), 100);
    let mut client = connect(&running).await;
    let request = put(line).replace("/x", "/slow");
    client.write_all(request.strip_suffix(line).unwrap().as_bytes()).await.unwrap();
    running.began.notified().await;
    assert!(send(&mut client, line).await.ends_with(line));
}

async fn a_body_is_invited_only_if_the_service_reads_it(version: Version) {
    let running = version.start(Limits { body: 10, ..Limits::default() }, 100);
    let head = "PUT /x HTTP/1.1\r\nConnection: close\r\nExpect: 100-Continue\r\nContent-Length:";

    let mut client = connect(&running).await;
    client.write_all(format!("{head} 4\r\n\r\n").as_bytes()).await.unwrap();
    let mut interim = [0; 25];
    client.read_exact(&mut interim).await.unwrap();
    assert_eq!(&interim, b"HTTP/1.1 100 Continue\r\n\r\n");
    assert!(send(&mut client, "1234").await.ends_with("\r\n\r\n1234"));

    let answer = send(&mut connect(&running).await, &format!("{head} 99\r\n\r\n")).await;
    assert!(answer.starts_with("HTTP/1.1 413"), "{answer}");
}

/// Go's client reports a failed write instead of the response.
async fn a_client_can_finish_writing_a_refused_request(version: Version) {
    let running = version.start(Limits { body: 10, ..Limits::default() }, 100);
    // More than the client can send unless the server reads it.
    let size = match version {
        Version::Http1 => LARGE,
        Version::Http2 => 2 << 20,
    };

    let answer = send(&mut connect(&running).await, &put(&"x".repeat(size))).await;
    assert!(answer.ends_with("bytes is too large"), "{answer}");

    let long_head = format!("GET / HTTP/1.1\r\nX-Large: {}\r\n\r\n", "x".repeat(size));
    let answer = send(&mut connect(&running).await, &long_head).await;
    assert!(answer.starts_with("HTTP/1.1 431"), "{answer}");
}

async fn waiting_requests_leave_connections_for_other_requests(version: Version) {
    let running = version.start(Limits { connections_per_client: 2, ..Limits::default() }, 100);
    let watch = "GET /news HTTP/1.1\r\nHost: h\r\n\r\n";
    let mut waiting = Vec::new();
    for _ in 0..2 {
        let mut client = connect(&running).await;
        client.write_all(watch.as_bytes()).await.unwrap();
        running.began.notified().await;
        waiting.push(client);
    }

    let refused = send(&mut connect(&running).await, watch).await;
    assert!(
        refused.starts_with("HTTP/1.1 429") && refused.ends_with(TOO_MANY_OF_CLIENT),
        "{refused}"
    );

    let answer = send(&mut connect(&running).await, &put("heartbeat")).await;
    assert!(answer.ends_with("heartbeat"), "{answer}");
}

async fn a_body_that_takes_too_long_is_rejected(version: Version) {
    let limits = Limits { body_timeout: Duration::from_millis(50), ..Limits::default() };
    let running = version.start(limits, 100);
    let request = "PUT /x HTTP/1.1\r\nHost: h\r\nConnection: close\r\nContent-Length: 9\r\n\r\n1";
    let answer = send(&mut connect(&running).await, request).await;
    assert!(answer.ends_with("request body did not come in time"), "{answer}");
    assert_eq!(running.traffic.refused(Limit::BodyTime), 1);
}

async fn a_body_that_arrives_steadily_has_more_time(version: Version) {
    let grace = Duration::from_secs(60);
    // The rate allows a second for each of the eight bytes, or almost no time.
    let slow = "request body did not come in time";
    for (body_rate, rest, end) in [(1, "9", "123456789"), (1 << 20, "", slow)] {
        let limits = Limits { body_timeout: grace, body_rate, ..Limits::default() };
        let running = version.start(limits, 100);
        let mut client = connect(&running).await;
        let begun = put("123456789").replace("/x", "/slow");
        client.write_all(begun.strip_suffix('9').unwrap().as_bytes()).await.unwrap();
        running.began.notified().await;
        tokio::time::pause();
        tokio::time::advance(grace + Duration::from_secs(4)).await;
        tokio::time::resume();
        let answer = send(&mut client, rest).await;
        assert!(answer.ends_with(end), "{answer}");
    }
}

const BUSY: &str = "too many request bodies at once, try again later";

async fn the_total_size_of_unanswered_bodies_is_limited(version: Version) {
    let body = "x".repeat(16 << 10);
    let running =
        version.start(Limits { bodies: 40 << 10, body: 20 << 10, ..Limits::default() }, 1 << 20);
    let mut first = connect(&running).await;
    first.write_all(put(&body).replace("/x", "/hold").as_bytes()).await.unwrap();
    running.began.notified().await;
    let answer = send(&mut connect(&running).await, &put(&body)).await;
    assert!(answer.ends_with(BUSY), "what is held counts: {answer}");
    assert_eq!(running.traffic.refused(Limit::Bodies), 1);
    drop(first);
    let given_back =
        async { while send(&mut connect(&running).await, &put(&body)).await.ends_with(BUSY) {} };
    tokio::time::timeout(Duration::from_secs(5), given_back).await.expect("it is given back");
}

/// Heartbeats of checks are so small.
async fn a_body_of_8_kib_is_always_accepted(version: Version) {
    let body_timeout = Duration::from_secs(600);
    let limits = Limits { bodies: 40 << 10, body: 20 << 10, body_timeout, ..Limits::default() };
    let running = version.start(limits, 1 << 20);
    let begun = put(&"x".repeat(10 << 10)).replace("/x", "/slow");
    // These requests stay unanswered, because their last byte is missing.
    let mut others = Vec::new();
    while running.traffic.refused(Limit::Bodies) == 0 {
        let mut other = connect(&running).await;
        other.write_all(&begun.as_bytes()[..begun.len() - 1]).await.unwrap();
        running.began.notified().await;
        let rejected =
            tokio::time::timeout(Duration::from_millis(50), other.read(&mut [0; 12])).await;
        assert!(rejected.is_err() || running.traffic.refused(Limit::Bodies) > 0);
        others.push(other);
    }
    for (size, taken) in [(100, true), (8 << 10, true), ((8 << 10) + 1, false)] {
        let answer = send(&mut connect(&running).await, &put(&"y".repeat(size))).await;
        assert_eq!(answer.starts_with("HTTP/1.1 200"), taken, "{size}");
    }
}

async fn unfinished_large_bodies_do_not_block_small_ones(version: Version) {
    let limits = Limits { bodies: 8 << 20, body: 4 << 20, ..Limits::default() };
    let running = version.start(limits, 4 << 20);
    let most = "x".repeat(3 << 20);
    let mut unfinished = Vec::new();
    for _ in 0..4 {
        let mut client = connect(&running).await;
        let head =
            "PUT /x HTTP/1.1\r\nHost: h\r\nConnection: close\r\nContent-Length: 4000000\r\n\r\n";
        client.write_all(head.as_bytes()).await.unwrap();
        // The server may reject the request before all is sent.
        let _ = client.write_all(most.as_bytes()).await;
        let mut sign = [0; 12];
        let _ = tokio::time::timeout(Duration::from_millis(200), client.read(&mut sign)).await;
        unfinished.push(client);
    }
    let refused = || running.traffic.refused(Limit::Bodies);
    let three = async {
        while refused() < 3 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), three).await.expect("refusals");
    let answer = send(&mut connect(&running).await, &put("1234")).await;
    assert!(answer.ends_with("1234"), "{answer}");
    assert_eq!(refused(), 3, "the pool of large bodies holds one of these");
}

/// Reads only the status of a response.
async fn read_status(running: &Running, path: &str) -> (TcpStream, String) {
    let mut client = connect(running).await;
    let request = format!("GET {path} HTTP/1.1\r\nHost: h\r\n\r\n");
    client.write_all(request.as_bytes()).await.unwrap();
    let mut status = [0; 12];
    client.read_exact(&mut status).await.unwrap();
    (client, String::from_utf8(status.to_vec()).unwrap())
}

async fn status_of_large(running: &Running) -> String {
    read_status(running, "/large").await.1
}

async fn a_body_that_many_clients_receive_counts_once(version: Version) {
    let running = version.start(Limits { answers: LARGE, ..Limits::default() }, 100);
    let mut idle = Vec::new();
    for _ in 0..10 {
        let (client, status) = read_status(&running, "/shared").await;
        assert_eq!(status, "HTTP/1.1 200");
        idle.push(client);
    }
    assert_eq!(status_of_large(&running).await, "HTTP/1.1 503", "another body counts beside it");
}

async fn a_client_that_does_not_read_is_disconnected_and_its_space_released(version: Version) {
    let write_timeout = Duration::from_secs(2);
    let limits = Limits { write_timeout, write_rate: LARGE, answers: LARGE, ..Limits::default() };
    let running = version.start(limits, 100);
    let mut idle = connect(&running).await;
    idle.write_all(b"GET /large HTTP/1.1\r\nHost: h\r\n\r\n").await.unwrap();
    let mut status = [0; 12];
    idle.read_exact(&mut status).await.unwrap();
    assert_eq!(status_of_large(&running).await, "HTTP/1.1 503");
    assert_eq!(running.traffic.refused(Limit::Answers), 1);
    let given_up = async {
        while running.traffic.refused(Limit::WriteTime) == 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        while status_of_large(&running).await != "HTTP/1.1 200" {}
    };
    tokio::time::timeout(Duration::from_secs(30), given_up).await.expect("its share is given back");
}

/// Reads a number of chunks.
async fn take(client: &mut TcpStream, chunks: usize) -> std::io::Result<()> {
    let mut room = vec![0; CHUNK];
    for _ in 0..chunks {
        client.read_exact(&mut room).await?;
    }
    Ok(())
}

async fn chunks_are_made_only_as_fast_as_the_client_reads(version: Version) {
    let write_timeout = Duration::from_secs(3);
    let running =
        version.start(Limits { write_timeout, answers: 2 * CHUNK, ..Limits::default() }, 100);
    let made = || running.polls.load(Ordering::SeqCst);
    let (mut client, status) = read_status(&running, "/pieces").await;
    assert_eq!(status, "HTTP/1.1 200");
    // Otherwise the kernel enlarges it for a fast reader, on some machines to 32 MB.
    socket2::SockRef::from(&client).set_recv_buffer_size(1 << 20).unwrap();
    take(&mut client, 50).await.unwrap();
    // The client stops reading and is disconnected. The sockets' buffers hold a few megabytes.
    let given_up = async {
        while running.traffic.refused(Limit::WriteTime) == 0 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), given_up).await.expect("an end");
    assert!((50..150).contains(&made()), "{}", made());
    assert!(take(&mut client, MANY_CHUNKS).await.is_err(), "it is broken off and does not end");
}

async fn a_client_that_reads_chunks_for_too_long_is_disconnected(version: Version) {
    let limits = Limits { answer_time: Duration::from_secs(2), ..Limits::default() };
    let running = version.start(limits, 100);
    let (mut client, _) = read_status(&running, "/pieces").await;
    while running.traffic.refused(Limit::WriteTime) == 0 {
        let is_broken_off = take(&mut client, 1).await.is_err();
        assert!(!is_broken_off || running.traffic.refused(Limit::WriteTime) > 0);
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert!(take(&mut client, MANY_CHUNKS).await.is_err());
}

#[tokio::test]
async fn a_header_that_takes_too_long_closes_the_connection() {
    let limits = Limits { header_timeout: Duration::from_secs(1), ..Limits::default() };
    let running = start(limits, 100);
    assert_eq!(send(&mut connect(&running).await, "GET / HT").await, "");
    assert_eq!(running.traffic.refused(Limit::HeadTime), 1);
    assert_eq!(running.traffic.engines(), 1);
    assert_eq!(send(&mut connect(&running).await, "").await, "", "nor one that is silent");
    assert_eq!(running.traffic.refused(Limit::HeadTime), 2);
    let mut ended = connect(&running).await;
    ended.shutdown().await.unwrap();
    assert_eq!(send(&mut ended, "").await, "", "nor one that ends at once");
    assert_eq!(running.traffic.engines(), 1, "a connection without a request has no engine");
}

async fn a_waiting_request_is_not_polled_while_nothing_happens(version: Version) {
    let running = version.start(Limits::default(), 100);
    let mut client = connect(&running).await;
    client.write_all(b"GET /news HTTP/1.1\r\nConnection: close\r\n\r\n").await.unwrap();
    running.began.notified().await;
    tokio::time::pause();
    tokio::time::sleep(Duration::from_secs(3600)).await;
    tokio::time::resume();
    let polls = running.polls.load(Ordering::SeqCst);
    assert!((1..10).contains(&polls), "{polls}");
    running.changed.notify_one();
    assert!(send(&mut client, "").await.ends_with("news of /news"));
}

async fn a_ready_response_is_within_the_limits(version: Version) {
    let running = version.start(Limits { head: 1000, answers: LARGE, ..Limits::default() }, 10);
    let head = "GET /ready HTTP/1.1\r\nHost: h\r\nConnection: close\r\n";
    for (rest, expected) in [
        ("\r\n".to_owned(), "ready"),
        ("Content-Length: 4\r\n\r\nbody".to_owned(), "body"),
        (format!("X-Long: {}\r\n\r\n", "x".repeat(1200)), "Too Large"),
    ] {
        let answer = send(&mut connect(&running).await, &format!("{head}{rest}")).await;
        assert!(answer.ends_with(expected), "{answer}");
    }

    let mut idle = connect(&running).await;
    idle.write_all(b"GET /ready/large HTTP/1.1\r\nHost: h\r\n\r\n").await.unwrap();
    idle.read_exact(&mut [0; 12]).await.unwrap();
    assert_eq!(status_of_large(&running).await, "HTTP/1.1 503");
}

async fn a_head_has_a_limit(version: Version) {
    let running = version.start(Limits { head: 1000, ..Limits::default() }, 10);
    for (size, status) in [(800, "200"), (1_200, "431"), (6_000, "431")] {
        let mut stream = connect(&running).await;
        let long = "x".repeat(size);
        let request =
            format!("GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\nX-Long: {long}\r\n\r\n");
        let answer = send(&mut stream, &request).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{size}: {answer}");
    }
    assert_eq!(running.traffic.refused(Limit::Head), 2);
}

#[tokio::test]
async fn a_url_that_is_too_long_is_rejected_with_its_limit() {
    let running = start(Limits::default(), 10);
    for (size, status, text) in
        [(65_534, "200", ""), (65_535, "414", "the URL is longer than the limit of 65534 bytes\n")]
    {
        let url = format!("/{}", "a".repeat(size - 1));
        let request = format!("GET {url} HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n");
        let answer = send(&mut connect(&running).await, &request).await;
        let (head, body) = answer.split_once("\r\n\r\n").expect("a head");
        assert!(head.starts_with(&format!("HTTP/1.1 {status} ")), "{size}: {head}");
        assert!(body.contains(text), "{size}: {body:.100}");
        let length = format!("Content-Length: {}", body.len());
        assert!(head.contains(&length), "{head}");
    }
}

#[tokio::test]
async fn connections_above_the_limit_get_a_status_and_retry_after() {
    let of_client = Limits { connections_per_client: 1, ..Limits::default() };
    let of_all = Limits { connections: 1, ..Limits::default() };
    for (limits, status, text, limit) in [
        (of_client, "429 Too Many Requests", TOO_MANY_OF_CLIENT, Limit::ConnectionsOfClient),
        (of_all, "503 Service Unavailable", TOO_MANY, Limit::Connections),
    ] {
        let running = start(limits, 100);
        let mut first = connect(&running).await;
        first.write_all(b"GET /wait HTTP/1.1\r\nHost: h\r\n\r\n").await.unwrap();
        running.began.notified().await;
        let answer = send(&mut connect(&running).await, &put("")).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}\r\n")), "{answer}");
        assert!(answer.contains("\r\nRetry-After: 1\r\n") && answer.ends_with(text), "{answer}");
        assert_eq!(running.traffic.refused(limit), 1);
    }
}

#[tokio::test]
async fn the_number_of_rejections_with_a_response_is_limited() {
    let running = start(Limits { connections: 0, refusing: 1, ..Limits::default() }, 100);
    let mut rejected = connect(&running).await;
    let mut status = [0; 12];
    rejected.read_exact(&mut status).await.unwrap();
    assert_eq!(&status, b"HTTP/1.1 503");
    // The server still reads from the first client, so that it can read its response to the end.
    let mut next = connect(&running).await;
    let mut received = Vec::new();
    let reading = next.read_to_end(&mut received);
    let closed = tokio::time::timeout(Duration::from_secs(5), reading).await.expect("an end");
    assert!(received.is_empty() && closed.is_ok_and(|read| read == 0), "{received:?}");
    drop(rejected);
    let again = async {
        let mut next = connect(&running).await;
        while next.read(&mut [0; 12]).await.unwrap_or_default() == 0 {
            next = connect(&running).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(5), again).await.expect("its turn is given back");
}

async fn a_request_is_dropped_when_its_client_disconnects(version: Version) {
    let running = version.start(Limits::default(), 100);
    let mut client = connect(&running).await;
    client.write_all(b"GET /wait HTTP/1.1\r\nHost: h\r\n\r\n").await.unwrap();
    running.began.notified().await;
    assert_eq!(running.blocked.load(Ordering::SeqCst), 1);
    drop(client);
    let gone = async {
        while running.blocked.load(Ordering::SeqCst) > 0 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(5), gone).await.expect("the request is dropped");
}

#[tokio::test]
async fn a_disconnect_is_detected_behind_pipelined_requests() {
    let running = start(Limits::default(), 100);
    let mut client = connect(&running).await;
    let two = "GET /wait HTTP/1.1\r\nHost: h\r\n\r\n".repeat(2);
    client.write_all(two.as_bytes()).await.unwrap();
    running.began.notified().await;
    drop(client);
    let gone = async {
        while running.blocked.load(Ordering::SeqCst) > 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(5), gone).await.expect("the request is dropped");
}

/// Waits until this many requests are blocked.
async fn blocked(running: &Running, count: usize) {
    let blocked = async {
        while running.blocked.load(Ordering::SeqCst) != count {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(5), blocked).await.expect("as many as that");
}

#[tokio::test]
async fn a_waiting_request_gets_a_response_in_its_own_format() {
    let running = start(Limits::default(), 100);
    for (request, status, end) in [
        (
            "GET /news?a=b HTTP/1.1\r\nConnection: close\r\n\r\n",
            "HTTP/1.1 200",
            "news of /news?a=b",
        ),
        ("GET /news HTTP/1.0\r\nUser-Agent: old\r\n\r\n", "HTTP/1.0 200", "news of /news"),
        ("HEAD /news HTTP/1.1\r\nConnection: close\r\n\r\n", "HTTP/1.1 200", "\r\n\r\n"),
    ] {
        let mut client = connect(&running).await;
        let sending = send(&mut client, request);
        let notifying = async {
            blocked(&running, 1).await;
            running.changed.notify_one();
        };
        let (answer, ()) = tokio::join!(sending, notifying);
        assert!(answer.starts_with(status) && answer.ends_with(end), "{request}: {answer}");
        blocked(&running, 0).await;
    }
}

/// The responses to these bytes. Notifies `changed` whenever a request waits for it.
async fn conversation(requests: &str) -> Vec<String> {
    let running = start(Limits::default(), 100);
    let mut client = connect(&running).await;
    let notifying = async {
        loop {
            running.began.notified().await;
            running.changed.notify_one();
        }
    };
    let received = tokio::select! {
        received = send(&mut client, requests) => received,
        () = notifying => unreachable!("it never ends"),
    };
    received.lines().filter(|line| !line.starts_with("Date: ")).map(str::to_owned).collect()
}

#[tokio::test]
async fn a_request_that_waited_gets_the_same_response_as_one_that_did_not() {
    let last = "GET /x HTTP/1.1\r\nConnection: close\r\n\r\n";
    for requests in [
        "GET /news?now HTTP/1.1\r\nConnection: close\r\n\r\n".to_owned(),
        "GET /news?now HTTP/1.1\r\nConnection: x, Close\r\n\r\n".to_owned(),
        "HEAD /news?now HTTP/1.1\r\nConnection: close\r\n\r\n".to_owned(),
        "GET /news?now HTTP/1.0\r\n\r\n".to_owned(),
        format!("GET /news?now HTTP/1.0\r\nConnection: keep-alive\r\n\r\n{last}"),
        format!("GET /news?now HTTP/1.1\r\nConnection: keep-alive\r\n\r\n{last}"),
        format!("GET /news?now HTTP/1.1\r\n\r\nHEAD /news?now HTTP/1.1\r\n\r\n{last}"),
        "GET /news?now&pieces HTTP/1.1\r\nConnection: close\r\n\r\n".to_owned(),
        "HEAD /news?now&pieces HTTP/1.1\r\nConnection: close\r\n\r\n".to_owned(),
        "GET /news?now&pieces HTTP/1.0\r\n\r\n".to_owned(),
        "GET /news?now&pieces HTTP/1.0\r\nConnection: keep-alive\r\n\r\n".to_owned(),
        format!("GET /news?now&pieces HTTP/1.1\r\n\r\n{last}"),
    ] {
        let at_once = conversation(&requests).await;
        let late = conversation(&requests.replace("?now", "?for")).await;
        let late: Vec<String> = late.iter().map(|line| line.replace("?for", "?now")).collect();
        assert_eq!(late, at_once, "{requests}");
        assert!(late.iter().any(|line| line.ends_with("200 OK")), "{late:?}");
    }
}

#[tokio::test]
async fn requests_behind_a_waiting_one_are_answered_after_it() {
    let running = start(Limits::default(), 100);
    let mut client = connect(&running).await;
    let waiting = "GET /news HTTP/1.1\r\n\r\n";
    let early = put("1234").replace("Connection: close\r\n", "");
    client.write_all(format!("{waiting}{early}{waiting}").as_bytes()).await.unwrap();
    let notifying = async {
        for _ in 0..2 {
            running.began.notified().await;
            running.changed.notify_one();
        }
    };
    let late = put("5678");
    let (answers, ()) = tokio::join!(send(&mut client, &late), notifying);
    let bodies: Vec<&str> = answers
        .split("\r\n\r\n")
        .skip(1)
        .map(|part| part.split("HTTP/1.1").next().unwrap_or_default())
        .collect();
    assert_eq!(bodies, ["news of /news", "1234", "news of /news", "5678"], "{answers}");
}

/// The engines of the first two requests read a part of the following ones, each from a different offset.
#[tokio::test]
async fn many_requests_behind_two_waiting_ones_are_all_answered() {
    const MANY: usize = 600;
    let running = start(Limits::default(), 100);
    let mut client = connect(&running).await;
    let first = format!("GET /news HTTP/1.1\r\nX: {}\r\n\r\n", "x".repeat(9000));
    let second = "GET /news?2 HTTP/1.1\r\n\r\n";
    let many = put("1234").replace("Connection: close\r\n", "").repeat(MANY);
    client.write_all(format!("{first}{second}{many}{}", put("5678")).as_bytes()).await.unwrap();
    let notifying = async {
        for _ in 0..2 {
            running.began.notified().await;
            running.changed.notify_one();
        }
    };
    let reading = async {
        let mut answers = String::new();
        client.read_to_string(&mut answers).await.map(|_| answers)
    };
    let (answers, ()) = tokio::join!(reading, notifying);
    assert_eq!(answers.unwrap().matches("HTTP/1.1 200").count(), MANY + 3);
}

async fn a_waiting_request_is_dropped_when_its_client_disconnects(version: Version) {
    let running = version.start(Limits::default(), 100);
    let mut client = connect(&running).await;
    client.write_all(b"GET /news HTTP/1.1\r\n\r\n").await.unwrap();
    blocked(&running, 1).await;
    drop(client);
    blocked(&running, 0).await;
}

#[tokio::test]
async fn shutdown_answers_waiting_requests_without_delay() {
    let shutdown_grace = Duration::from_secs(60);
    let running = start(Limits { shutdown_grace, ..Limits::default() }, 100);
    let mut client = connect(&running).await;
    let mut idle = connect(&running).await;
    client.write_all(b"GET /wait HTTP/1.1\r\nHost: h\r\n\r\n").await.unwrap();
    running.began.notified().await;
    let mut parked = connect(&running).await;
    parked.write_all(b"GET /news HTTP/1.1\r\n\r\n").await.unwrap();
    blocked(&running, 2).await;
    // If anything waited for the grace period, the paused clock would jump to its end.
    tokio::time::pause();
    let began = tokio::time::Instant::now();
    running.server.shutdown().await;
    assert!(began.elapsed() < shutdown_grace, "{:?}", began.elapsed());
    tokio::time::resume();
    let mut answer = String::new();
    client.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 500") && answer.ends_with("ended"), "{answer}");
    answer.clear();
    parked.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 200") && answer.ends_with("news of /news"), "{answer}");
    assert_eq!(idle.read(&mut [0]).await.unwrap(), 0);
    assert!(TcpStream::connect(running.server.addresses()[0]).await.is_err());
}
