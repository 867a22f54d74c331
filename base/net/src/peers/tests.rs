//! Tests with real connections on loopback.

use super::*;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::timeout;

const ECHO: u8 = 1;
const WAIT: u8 = 2;
const COUNT: u8 = 3;

/// Returns requests unchanged, or waits for ever and counts the requests that do.
#[derive(Default)]
struct Handler {
    waiting: Arc<watch::Sender<usize>>,
}

struct Waits(Arc<watch::Sender<usize>>);

impl Drop for Waits {
    fn drop(&mut self) {
        self.0.send_modify(|waiting| *waiting -= 1);
    }
}

impl Answer for Handler {
    fn accepts_notices(&self, kind: u8) -> bool {
        kind == COUNT
    }

    fn answer(&self, _: Arc<Peer>, kind: u8, request: Bytes) -> BoxFuture<'static, Option<Bytes>> {
        let waiting = Arc::clone(&self.waiting);
        Box::pin(async move {
            match kind {
                ECHO => Some(request),
                COUNT => {
                    waiting.send_modify(|count| *count += 1);
                    Some(request)
                }
                WAIT => {
                    waiting.send_modify(|waiting| *waiting += 1);
                    let _waits = Waits(waiting);
                    std::future::pending().await
                }
                _ => None,
            }
        })
    }
}

fn secrets(key: &str) -> Secrets {
    Secrets::new([key.as_bytes().to_vec()])
}

fn start(address: SocketAddr, secrets: Secrets) -> (Server, watch::Receiver<usize>) {
    let handler = Handler::default();
    let waiting = handler.waiting.subscribe();
    (
        serve(
            crate::listen(address).unwrap(),
            secrets,
            crate::connections::Connections::new(0, 0),
            Arc::new(handler),
        )
        .unwrap(),
        waiting,
    )
}

fn at(address: impl ToString) -> Target {
    Target { address: address.to_string(), ..Target::default() }
}

fn any() -> SocketAddr {
    ([127, 0, 0, 1], 0).into()
}

async fn check(peers: &Peers, to: SocketAddr, request: Vec<u8>) {
    let request = Bytes::from(request);
    let response = peers.call(at(to), ECHO, request.clone()).await.unwrap();
    assert!(response == request, "a response of {} bytes", response.len());
}

async fn reaches(waiting: &mut watch::Receiver<usize>, expected: usize) {
    let reached = waiting.wait_for(|waiting| *waiting == expected);
    timeout(Duration::from_secs(10), reached).await.expect("in time").unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn many_requests_of_all_sizes_share_a_connection() {
    let (server, _) = start(any(), secrets("key"));
    let peers = Peers::new(secrets("key"));
    let mut calls = tokio::task::JoinSet::new();
    for number in 0..2000_usize {
        let peers = peers.clone();
        let to = server.address();
        let length = if number % 100 == 0 { number << 9 } else { number };
        calls.spawn(async move { check(&peers, to, vec![number as u8; length]).await });
    }
    calls.join_all().await;
    check(&peers, server.address(), vec![1; MAX_MESSAGE_BYTES]).await;
    let too_long = peers.call(at(server.address()), ECHO, vec![1; MAX_MESSAGE_BYTES + 1].into());
    assert_eq!(too_long.await.unwrap_err().kind(), ErrorKind::InvalidInput);
    let unknown = peers.call(at(server.address()), 99, Bytes::new());
    assert_eq!(unknown.await.unwrap_err().kind(), ErrorKind::Unsupported);
    server.shutdown().await;
}

#[tokio::test]
async fn a_dropped_call_ends_the_work_for_it() {
    let (server, mut waiting) = start(any(), Secrets::default());
    let peers = Peers::new(Secrets::default());
    let to = server.address().to_string();
    let mut calls: Vec<_> =
        (0..8).map(|_| tokio::spawn(peers.call(at(&to), WAIT, Bytes::new()))).collect();
    reaches(&mut waiting, 8).await;
    calls[0].abort();
    calls.pop().unwrap().abort();
    reaches(&mut waiting, 6).await;
    // At shutdown, the others get an error.
    server.shutdown().await;
    reaches(&mut waiting, 0).await;
    for call in calls.into_iter().skip(1) {
        assert_eq!(call.await.unwrap().unwrap_err().kind(), ErrorKind::ConnectionReset);
    }
}

#[tokio::test]
async fn a_connection_ends_when_its_key_is_removed_and_the_next_has_the_new_one() {
    let changing = |first: &str| {
        let (keys, now) = watch::channel(vec![first.as_bytes().to_vec()]);
        (keys, Secrets::changing(move || now.borrow().clone()))
    };
    let (accepted, of_server) = changing("old");
    let (used, of_client) = changing("old");
    let (server, mut waiting) = start(any(), of_server);
    let peers = Peers::new(of_client);
    let to = server.address().to_string();
    let call = tokio::spawn(peers.call(at(&to), WAIT, Bytes::new()));
    reaches(&mut waiting, 1).await;
    accepted.send_replace(vec![b"new".to_vec()]);
    reaches(&mut waiting, 0).await;
    assert!(call.await.unwrap().is_err());
    let rejected = peers.call(at(&to), ECHO, Bytes::new()).await.unwrap_err();
    assert_eq!(rejected.to_string(), "it has another gossip key (encrypt)");
    used.send_replace(vec![b"new".to_vec()]);
    check(&peers, server.address(), vec![1]).await;
}

#[tokio::test]
async fn a_restarted_server_is_reached_at_once() {
    let (server, _) = start(any(), Secrets::default());
    let address = server.address();
    let peers = Peers::new(Secrets::default());
    check(&peers, address, vec![1, 2]).await;
    server.shutdown().await;
    let error = loop {
        match peers.call(at(address), ECHO, Bytes::new()).await.unwrap_err() {
            // The connection was still closing.
            error if error.kind() == ErrorKind::ConnectionReset => {}
            error => break error,
        }
    };
    assert_eq!(error.kind(), ErrorKind::NotConnected);
    let (server, _) = start(address, Secrets::default());
    check(&peers, address, vec![3, 4]).await;
    server.shutdown().await;
}

#[tokio::test]
async fn a_server_that_falls_silent_is_given_up() {
    let listener = TcpListener::bind(any()).await.unwrap();
    let peers = Peers::new(Secrets::default());
    let to = listener.local_addr().unwrap().to_string();
    let call = tokio::spawn(peers.call(at(&to), ECHO, Bytes::from_static(b"request")));
    let (mut stream, _) = listener.accept().await.unwrap();
    handshake::as_server(&mut stream, &Secrets::default()).await.unwrap();
    identity::as_server(&mut stream, &Identity::default(), |_| Ok(())).await.unwrap();
    stream.read_u8().await.unwrap();
    // Nothing else happens, so the clock jumps from timer to timer.
    tokio::time::pause();
    let began = tokio::time::Instant::now();
    let error = call.await.unwrap().unwrap_err();
    assert_eq!(
        (error.kind(), error.to_string()),
        (ErrorKind::TimedOut, "no sign of life".to_owned())
    );
    assert!(began.elapsed() < Duration::from_millis(2100), "{:?}", began.elapsed());
}

#[tokio::test]
async fn a_server_with_another_key_is_rejected_and_others_are_not() {
    let (server, _) = start(any(), secrets("key"));
    let to = server.address();
    for (secrets, expected) in [
        (secrets("other"), "it has another gossip key (encrypt)"),
        (Secrets::default(), "it requires a gossip key, and this server has none (encrypt)"),
    ] {
        let error = Peers::new(secrets).call(at(to), ECHO, Bytes::new()).await.unwrap_err();
        assert_eq!(
            (error.kind(), error.to_string()),
            (ErrorKind::NotConnected, expected.to_owned())
        );
    }
    check(&Peers::new(secrets("key")), to, vec![1]).await;
    server.shutdown().await;
}

/// Sends bytes that are no valid connection, and returns whether the server closes it.
async fn is_closed_after(to: SocketAddr, bytes: &[u8]) -> bool {
    let mut stream = TcpStream::connect(to).await.unwrap();
    // The server may close the connection before it has read everything.
    let _ = stream.write_all(bytes).await;
    let mut rest = Vec::new();
    match timeout(Duration::from_secs(10), stream.read_to_end(&mut rest)).await {
        Ok(Ok(_)) => true,
        Ok(Err(error)) => error.kind() == ErrorKind::ConnectionReset,
        Err(_) => false,
    }
}

#[tokio::test]
async fn invalid_and_silent_clients_do_not_disturb_servers() {
    let (server, _) = start(any(), Secrets::default());
    let of_server = || Identity { log: Some(1), ..Identity::default() };
    let to = server.address();
    let peers = Peers::new(Secrets::default().with_identity(of_server));
    check(&peers, to, vec![1]).await;
    let mut greeting = b"rutter\x01\x00".to_vec();
    greeting.resize(40, 7);
    let garbage = vec![0xff; 100_000];
    let invalid_frame = [&greeting[..], &[9; 18]].concat();
    let inputs = [
        b"GET / HTTP/1.1\r\nHost: a\r\n\r\n",
        &garbage[..],
        b"rut",
        &greeting[..20],
        &invalid_frame,
    ];
    let mut clients = tokio::task::JoinSet::new();
    for bytes in inputs.map(<[u8]>::to_vec) {
        clients
            .spawn(async move { assert!(is_closed_after(to, &bytes).await, "{:?}", &bytes[..3]) });
    }
    clients.join_all().await;
    let mut silent = Vec::new();
    for _ in 0..100 {
        silent.push(TcpStream::connect(to).await.unwrap());
    }
    check(&peers, to, vec![1; 100_000]).await;
    server.shutdown().await;
}

#[tokio::test]
async fn an_invalid_address_is_an_error() {
    for address in ["", "localhost:1", "127.0.0.1"] {
        let error =
            Peers::new(Secrets::default()).call(at(address), ECHO, Bytes::new()).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{address}");
    }
}

#[tokio::test]
async fn a_handshake_that_outlasts_its_first_request_serves_the_next() {
    let (server, _) = start(any(), secrets("key"));
    let slow = TcpListener::bind(any()).await.unwrap();
    let peers = Peers::new(secrets("key"));
    let to = slow.local_addr().unwrap();
    let error = peers.call(at(to), ECHO, Bytes::new()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::NotConnected);
    let (mut near, _) = slow.accept().await.unwrap();
    drop(slow);
    let mut far = TcpStream::connect(server.address()).await.unwrap();
    tokio::spawn(async move { tokio::io::copy_bidirectional(&mut near, &mut far).await });
    check(&peers, to, vec![1]).await;
    server.shutdown().await;
}

#[tokio::test]
async fn a_request_is_not_sent_to_another_cluster_at_the_address() {
    for secrets in [Secrets::default(), secrets("key")] {
        let identity = || Identity { cluster: Some(7), ..Identity::default() };
        let (server, _) = start(any(), secrets.clone().with_identity(identity));
        let peers = Peers::new(secrets);
        let to = |cluster| Target { cluster: Some(cluster), ..at(server.address()) };
        peers.call(to(7), ECHO, Bytes::new()).await.unwrap();
        let error = peers.call(to(8), ECHO, Bytes::new()).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::NotConnected, "{error}");
        server.shutdown().await;
    }
}

/// Accepts a client's connection and greets it as a server does.
async fn accept(listener: &TcpListener) -> TcpStream {
    let (mut stream, _) = listener.accept().await.unwrap();
    handshake::as_server(&mut stream, &Secrets::default()).await.unwrap();
    identity::as_server(&mut stream, &Identity::default(), |_| Ok(())).await.unwrap();
    stream
}

/// Makes a patient request to a server that reads all and sends one sign of life, and after a second possibly an urgent
/// one. Returns after how long the server is given up, and how many bytes it has read.
async fn rest(has_urgent: bool) -> (Duration, usize) {
    let listener = TcpListener::bind(any()).await.unwrap();
    let peers = Peers::new(Secrets::default());
    let to = at(listener.local_addr().unwrap());
    let call = tokio::spawn(peers.call_patiently(to.clone(), WAIT, Bytes::new()));
    let mut stream = accept(&listener).await;
    // The request and the first ping. The response to a further request shows that the client has read the pong.
    stream.read_exact(&mut [0; 36]).await.unwrap();
    let echo = tokio::spawn(peers.call(to.clone(), ECHO, Bytes::new()));
    let mut request = [0; 18];
    while request[0] != 1 {
        stream.read_exact(&mut request).await.unwrap();
    }
    stream.write_all(&request).await.unwrap();
    echo.await.unwrap().unwrap();
    tokio::time::pause();
    let began = tokio::time::Instant::now();
    if has_urgent {
        tokio::time::sleep(Duration::from_secs(1)).await;
        tokio::spawn(peers.call(to, ECHO, Bytes::new()));
    }
    assert_eq!(call.await.unwrap().unwrap_err().kind(), ErrorKind::TimedOut);
    (began.elapsed(), stream.read_to_end(&mut Vec::new()).await.unwrap())
}

#[tokio::test]
async fn a_connection_with_only_patient_requests_rests_and_then_gives_up_a_silent_server() {
    let (time, bytes) = rest(false).await;
    assert!((REST..REST + Duration::from_millis(1600)).contains(&time), "{time:?}");
    assert!(bytes <= 4 * 18, "only the pings after the rest: {bytes}");
}

#[tokio::test]
async fn an_agent_sends_nothing_more_to_a_server_that_it_has_left() {
    let listener = TcpListener::bind(any()).await.unwrap();
    let peers = Peers::new(Secrets::default());
    let to = at(listener.local_addr().unwrap());
    let echo = tokio::spawn(peers.call(to, ECHO, Bytes::new()));
    let mut stream = accept(&listener).await;
    let mut frames = [0; 36];
    stream.read_exact(&mut frames).await.unwrap();
    let request = frames.chunks(18).find(|frame| frame[0] == 1).unwrap();
    stream.write_all(request).await.unwrap();
    echo.await.unwrap().unwrap();
    tokio::time::pause();
    let bytes = stream.read_to_end(&mut Vec::new()).await.unwrap();
    assert!(bytes <= 18, "at most a ping from before the response: {bytes}");
}

#[tokio::test]
async fn an_urgent_request_ends_the_rest() {
    let (time, _) = rest(true).await;
    assert!(time < Duration::from_millis(3100), "{time:?}");
}

#[tokio::test]
async fn every_notice_reaches_its_handler() {
    let (server, mut count) = start(any(), Secrets::default());
    let peers = Peers::new(Secrets::default());
    check(&peers, server.address(), vec![1]).await;

    for _ in 0..500 {
        peers.notify(&at(server.address()), COUNT, Bytes::new());
    }
    reaches(&mut count, 500).await;
    server.shutdown().await;
}

#[tokio::test]
async fn requests_that_time_out_do_not_keep_a_silent_connection_open() {
    let listener = TcpListener::bind(any()).await.unwrap();
    let of_server = || Identity { log: Some(1), ..Identity::default() };
    let peers = Peers::new(Secrets::default().with_identity(of_server));
    let to = at(listener.local_addr().unwrap());
    let call = tokio::spawn(peers.call_patiently(to.clone(), WAIT, Bytes::new()));
    let mut stream = accept(&listener).await;
    stream.read_u8().await.unwrap();

    tokio::time::pause();
    let step = Duration::from_millis(100);
    for _ in 0..12 {
        let _ = timeout(step, peers.call(to.clone(), ECHO, Bytes::new())).await;
        tokio::time::sleep(step).await;
    }
    assert!(call.is_finished());
}

#[tokio::test]
async fn a_connection_that_ends_without_a_byte_is_not_taken_for_plain_text() {
    let listener = TcpListener::bind(any()).await.unwrap();
    drop(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
    let (stream, _) = listener.accept().await.unwrap();

    let accepted = Secrets::default().tls.accept_node(stream).await;
    assert!(matches!(accepted, Err(crate::tls::Refusal::Io(_))));
}

/// The greeting of release 0.1, without a key.
fn outdated_greeting() -> Vec<u8> {
    [b"rutter\x03\0".as_slice(), &[0; 32]].concat()
}

#[tokio::test]
async fn an_outdated_client_is_told_to_upgrade() {
    let (server, _) = start(any(), Secrets::default());
    let mut stream = TcpStream::connect(server.address()).await.unwrap();
    stream.write_all(&outdated_greeting()).await.unwrap();
    stream.read_exact(&mut outdated_greeting()).await.unwrap();

    let stated =
        identity::as_client(&mut stream, &Identity::default(), "", &Target::default()).await;

    assert!(stated.unwrap_err().to_string().ends_with("upgrade it to 0.3 first"));
}

#[tokio::test]
async fn an_outdated_server_gets_no_request() {
    let listener = TcpListener::bind(any()).await.unwrap();
    let peers = Peers::new(Secrets::default());
    let call = peers.call(at(listener.local_addr().unwrap()), ECHO, Bytes::new());
    let greeting = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.write_all(&outdated_greeting()).await.unwrap();
        stream
    };

    let (called, _stream) = tokio::join!(call, greeting);

    let error = called.unwrap_err();
    assert_eq!(Obstacle::of(&error), Obstacle::Rejected);
    assert!(error.to_string().ends_with("upgrade it to 0.3 first"), "{error}");
}
