//! Tests HTTP/2 over TLS, with the client of the same library.

use super::*;
use crate::http::multiplexed::MAX_STREAMS;
use crate::tls::{Certificates, Identity, Settings, Tls, Trust};
use h2::client::{ResponseFuture as Pending, SendRequest};
use http::Method;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

const CERTIFICATE: &str = include_str!("../../../../../testing/fixtures/tls/server.pem");
const KEY: &str = include_str!("../../../../../testing/fixtures/tls/server_key.pem");

/// The longest time for something that must happen.
const TIMEOUT: Duration = Duration::from_secs(20);

pub fn tls() -> Tls {
    let chain = Certificates { origin: "the fixture".to_owned(), pem: CERTIFICATE.to_owned() };
    let identity = Some(Identity { chain, key: KEY.to_owned() });
    let tls = Tls::default();
    tls.set(Settings { identity, ..Settings::default() }.prepare().unwrap());
    tls
}

fn start_secure(limits: Limits) -> Running {
    Version::Http2.start(limits, LARGE)
}

pub async fn handshake(running: &Running, offered: &[&str]) -> TlsStream<TcpStream> {
    let mut config = crate::tls::client(Trust::Anybody).with_no_client_auth();
    config.alpn_protocols = offered.iter().map(|name| name.as_bytes().to_vec()).collect();

    let connector = TlsConnector::from(Arc::new(config));
    connector.connect("localhost".try_into().unwrap(), connect_socket(running).await).await.unwrap()
}

struct Client(SendRequest<Bytes>);

impl Client {
    async fn connect(running: &Running) -> Client {
        let stream = handshake(running, &["h2", "http/1.1"]).await;
        // The window of the connection is so large that a stream that is not read holds up no other.
        let mut builder = h2::client::Builder::new();
        builder.initial_connection_window_size(1 << 30);
        let (sender, connection) = builder.handshake(stream).await.unwrap();
        tokio::spawn(connection);

        Client(sender)
    }

    async fn send(&self, request: http::Request<()>, body: Bytes) -> Pending {
        let mut sender = self.0.clone().ready().await.unwrap();
        let (response, mut stream) = sender.send_request(request, body.is_empty()).unwrap();
        if !body.is_empty() {
            stream.send_data(body, true).unwrap();
        }
        response
    }

    async fn get(&self, path: &str) -> Pending {
        self.send(request(Method::GET, path), Bytes::new()).await
    }

    async fn echo(&self, body: impl Into<Bytes>) -> http::Response<Vec<u8>> {
        read(self.send(request(Method::PUT, "/x"), body.into()).await).await.unwrap()
    }
}

fn request(method: Method, path: &str) -> http::Request<()> {
    http::Request::builder()
        .method(method)
        .uri(format!("https://localhost{path}"))
        .body(())
        .unwrap()
}

async fn read(pending: Pending) -> Result<http::Response<Vec<u8>>, h2::Error> {
    let (head, mut body) = pending.await?.into_parts();
    let mut all = Vec::new();
    while let Some(data) = body.data().await.transpose()? {
        body.flow_control().release_capacity(data.len())?;
        all.extend_from_slice(&data);
    }

    Ok(http::Response::from_parts(head, all))
}

async fn wait_until(what: &str, is_reached: impl Fn() -> bool) {
    let waiting = async {
        while !is_reached() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TIMEOUT, waiting).await.expect(what);
}

async fn wait_for_blocked(running: &Running, count: usize) {
    wait_until("the number of waiting requests", || {
        running.blocked.load(Ordering::SeqCst) == count
    })
    .await;
}

#[tokio::test]
async fn a_client_gets_http_2_only_if_it_offers_that() {
    let running = start_secure(Limits::default());

    for offered in [&[][..], &["http/1.1"], &["http/1.0"], &["something else"]] {
        let mut stream = handshake(&running, offered).await;
        stream.write_all(put("same").as_bytes()).await.unwrap();

        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 200") && answer.ends_with("same"), "{offered:?}");
    }

    assert_eq!(Client::connect(&running).await.echo("same").await.body(), b"same");
}

#[tokio::test]
async fn a_body_that_the_service_ignores_is_received_without_a_reset() {
    let running = start_secure(Limits::default());
    let mut sender = Client::connect(&running).await.0.ready().await.unwrap();
    let (response, mut body) = sender.send_request(request(Method::PUT, "/news"), false).unwrap();

    // The body is sent only after the service has answered.
    running.began.notified().await;
    running.changed.notify_one();
    wait_for_blocked(&running, 0).await;

    // A reset would arrive before the response to a later request on the same connection.
    Client(sender).echo("later").await;
    body.send_data("late".into(), true).expect("the stream is still open");

    assert_eq!(read(response).await.unwrap().body(), b"news of /news");
}

#[tokio::test]
async fn bodies_of_every_form_arrive_whole() {
    let running = start_secure(Limits::default());
    let client = Client::connect(&running).await;

    let large: Vec<u8> = (0..3_000_000_u32).map(|at| (at % 251) as u8).collect();
    let echoed = client.echo(large.clone()).await;
    assert_eq!(echoed.headers()[header::CONTENT_LENGTH], "3000000");
    assert!(*echoed.body() == large);

    let in_chunks = client.get("/news?pieces").await;
    running.began.notified().await;
    running.changed.notify_one();
    assert_eq!(read(in_chunks).await.unwrap().body(), b"news of /news?pieces");

    let head = client.send(request(Method::HEAD, "/news?now"), Bytes::new()).await;
    let head = read(head).await.unwrap();
    assert_eq!(head.headers()[header::CONTENT_LENGTH], "17");
    assert!(head.headers().contains_key(header::DATE));
    assert_eq!(head.body(), b"");
}

#[tokio::test]
async fn a_refused_body_is_answered_and_the_connection_stays_usable() {
    let running = start_secure(Limits { body: 10_000, ..Limits::default() });
    let client = Client::connect(&running).await;

    for _ in 0..5 {
        assert_eq!(client.echo(vec![b'x'; 2 << 20]).await.status(), 413);
    }
    assert_eq!(client.echo("small").await.body(), b"small");
}

#[tokio::test]
async fn one_connection_holds_many_waiting_requests_and_leaves_room_for_others() {
    let running = start_secure(Limits { connections_per_client: 1, ..Limits::default() });
    let watcher = Client::connect(&running).await;
    let mut waiting = Vec::new();
    for _ in 0..MAX_STREAMS {
        waiting.push(watcher.get("/news").await);
    }
    wait_for_blocked(&running, MAX_STREAMS as usize).await;

    let other = Client::connect(&running).await;
    assert_eq!(other.echo("heartbeat").await.body(), b"heartbeat");
    assert_eq!(read(other.get("/news").await).await.unwrap().status(), 429);

    running.changed.notify_waiters();
    for pending in waiting {
        assert_eq!(read(pending).await.unwrap().body(), b"news of /news");
    }
}

#[tokio::test]
async fn an_abandoned_request_is_dropped() {
    let running = start_secure(Limits::default());
    let client = Client::connect(&running).await;

    for _ in 0..5 {
        let mut waiting = Vec::new();
        for _ in 0..MAX_STREAMS {
            waiting.push(client.get("/news").await);
        }
        wait_for_blocked(&running, MAX_STREAMS as usize).await;

        drop(waiting);
        wait_for_blocked(&running, 0).await;
    }
    assert_eq!(client.echo("still open").await.body(), b"still open");
}

#[tokio::test]
async fn the_headers_of_all_streams_have_a_limit() {
    let running = start_secure(Limits::default());
    let client = Client::connect(&running).await;
    let mut large = request(Method::GET, "/wait");
    large.headers_mut().insert("x-large", "x".repeat(50_000).parse().unwrap());

    let mut waiting = Vec::new();
    for _ in 0..40 {
        waiting.push(client.send(large.clone(), Bytes::new()).await);
    }

    let refusal = read(waiting.pop().unwrap()).await.unwrap_err();
    assert_eq!(refusal.reason(), Some(h2::Reason::REFUSED_STREAM));
    wait_for_blocked(&running, 28).await;
}

#[tokio::test]
async fn a_response_that_is_not_read_is_given_up_and_delays_no_other() {
    let write_timeout = Duration::from_millis(100);
    let running = start_secure(Limits { write_timeout, write_rate: 1 << 30, ..Limits::default() });
    let client = Client::connect(&running).await;

    let unread = client.get("/large").await;
    assert_eq!(client.echo("other").await.body(), b"other");
    wait_until("the limit", || running.traffic.refused(Limit::WriteTime) == 1).await;

    assert!(read(unread).await.unwrap_err().is_reset());
}

#[tokio::test]
async fn a_connection_without_requests_is_closed() {
    let header_timeout = Duration::from_secs(600);
    let running = start_secure(Limits { header_timeout, ..Limits::default() });
    let client = Client::connect(&running).await;
    assert_eq!(client.echo("last").await.body(), b"last");

    tokio::time::pause();
    for _ in 0..10 {
        tokio::time::advance(header_timeout).await;
    }
    tokio::time::resume();

    wait_until("the end of the connection", || running.traffic.open() == 0).await;
}

#[tokio::test]
async fn waiting_requests_are_answered_at_shutdown() {
    let shutdown_grace = TIMEOUT;
    let running = start_secure(Limits { shutdown_grace, ..Limits::default() });
    let client = Client::connect(&running).await;
    let waiting = client.get("/wait").await;
    running.began.notified().await;

    let (_, answer) = tokio::join!(running.server.shutdown(), read(waiting));
    assert_eq!(answer.unwrap().body(), b"ended");
}

#[tokio::test]
async fn compression_stays_in_step_while_entries_are_evicted_and_heads_are_refused() {
    let running = start_secure(Limits { head: 2000, ..Limits::default() });
    let client = Client::connect(&running).await;

    for number in 0..200 {
        let size = if number % 100 == 50 { 300_000 } else { number % 9 * 300 };
        let mut request = request(Method::PUT, "/x");
        *request.uri_mut() = format!("https://host-{}/x", number % 7).parse().unwrap();
        request.headers_mut().insert("x-filler", "x".repeat(size).parse().unwrap());

        let response = read(client.send(request, "body".into()).await).await.unwrap();
        assert_eq!(response.status(), if size < 2000 { 200 } else { 431 }, "{number}");
    }
}

#[tokio::test]
async fn a_header_cannot_replace_the_target() {
    let running = start_secure(Limits::default());
    let mut request = request(Method::GET, "/x");
    request.headers_mut().insert("!path", "/target".parse().unwrap());

    let response = Client::connect(&running).await.send(request, Bytes::new()).await;
    assert_eq!(read(response).await.unwrap().status(), 400);
}
