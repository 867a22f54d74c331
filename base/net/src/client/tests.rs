//! Tests against servers on loopback that send prepared bytes.

use super::*;
use flate2::Compression;
use flate2::write::GzEncoder;
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::io::Write;
use std::path::{Path, PathBuf};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;

/// A server that sends the same bytes on each connection; then it closes it, or keeps it open.
struct Server {
    url: Url,
    requests: mpsc::UnboundedReceiver<String>,
}

#[derive(Clone, Copy, PartialEq)]
enum Then {
    Close,
    Wait,
}

async fn server(response: impl Into<Vec<u8>>, then: Then) -> Server {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let (sender, requests) = mpsc::unbounded_channel();
    let response = response.into();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            serve(stream, &response, then, &sender).await;
        }
    });
    Server { url: Url::parse(&url).unwrap(), requests }
}

async fn serve(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    response: &[u8],
    then: Then,
    requests: &mpsc::UnboundedSender<String>,
) {
    let mut request = Vec::new();
    while !request.ends_with(b"\r\n\r\n") && stream.read_buf(&mut request).await.unwrap_or(0) > 0 {}
    let _ = requests.send(String::from_utf8(request).unwrap());
    let _ = stream.write_all(response).await;
    if then == Then::Wait {
        // Until the client closes the connection.
        let _ = stream.read(&mut [0]).await;
    }
    let _ = stream.shutdown().await;
}

fn client(servers: &[&Server]) -> Client {
    let urls: Vec<Url> = servers.iter().map(|server| server.url.clone()).collect();
    Client::new(&urls, Trust::Anybody)
}

fn zipped(text: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(text).unwrap();
    encoder.finish().unwrap()
}

async fn read(response: impl Into<Vec<u8>>, then: Then, limits: Limits) -> Result<String, String> {
    let server = server(response, then).await;
    let request = Request { limits, ..Request::get(server.url.clone()) };
    let read = async {
        let mut response = client(&[&server]).send(request).await?;
        response.body.read(64 << 10).await
    };
    match read.await {
        Ok(bytes) => Ok(String::from_utf8(bytes).unwrap()),
        Err(error) => Err(error.to_string().replace(server.url.as_str(), "URL")),
    }
}

#[tokio::test]
async fn a_body_is_read_to_its_end_or_its_limit() {
    let answer = |headers: &str, body: &[u8]| {
        [format!("HTTP/1.1 200 OK\r\n{headers}\r\n").as_bytes(), body].concat()
    };
    let limits = Limits::default();
    let text = "all the data".repeat(1000);
    let packed = zipped(text.as_bytes());
    let gzip = "Content-Encoding: gzip\r\n";
    let bomb = zipped(&vec![0; 1 << 20]);
    for (response, expected) in [
        (answer("Content-Length: 2\r\n", b"ok"), Ok("ok")),
        (answer("", b"ok"), Ok("ok")),
        (answer("Transfer-Encoding: chunked\r\n", b"1\r\no\r\n1\r\nk\r\n0\r\n\r\n"), Ok("ok")),
        (answer(gzip, &packed), Ok(text.as_str())),
        (answer("Content-Encoding: gzip\r\nContent-Length: 0\r\n", b""), Ok("")),
        (
            answer("Content-Length: 3\r\n", b"ok"),
            Err("URL: the connection ended before the response was complete"),
        ),
        (
            answer("Transfer-Encoding: chunked\r\n", b"5\r\nok"),
            Err("URL: the connection ended before the response was complete"),
        ),
        (
            answer(gzip, &packed[..packed.len() / 2]),
            Err("URL: the response cannot be decompressed"),
        ),
        (answer(gzip, b"plain"), Err("URL: the response cannot be decompressed")),
        (answer(gzip, &bomb), Err("URL: the response is larger than 65536 bytes")),
        (answer("", &vec![b'x'; 70_000]), Err("URL: the response is larger than 65536 bytes")),
        (answer("Content-Encoding: br\r\n", b"x"), Err("URL: the response has the unknown")),
        (Vec::new(), Err("URL: the connection ended before the response was complete")),
        (b"SSH-2.0-x\r\n".to_vec(), Err("URL: invalid HTTP version parsed")),
    ] {
        let shown = String::from_utf8_lossy(&response[..response.len().min(90)]).into_owned();
        match (read(response, Then::Close, limits).await, expected) {
            (Ok(read), Ok(expected)) => assert_eq!(read, expected, "{shown}"),
            (Err(why), Err(expected)) => assert!(why.starts_with(expected), "{shown}: {why}"),
            (read, _) => panic!("{shown}: {read:?}"),
        }
    }
}

#[tokio::test]
async fn silence_and_endless_bodies_have_a_time_limit() {
    let short = Duration::from_millis(50);
    let silent = Limits { silence: short, ..Limits::default() };
    let total = Limits { total: Some(short), ..Limits::default() };
    let begun = "HTTP/1.1 200 OK\r\n\r\nbegun";
    for (response, limits, expected) in [
        ("", silent, "URL: the server sent nothing for 50ms"),
        (begun, silent, "URL: the server sent nothing for 50ms"),
        ("", total, "URL: the response is not complete after 50ms"),
        (begun, total, "URL: the response is not complete after 50ms"),
    ] {
        assert_eq!(read(response, Then::Wait, limits).await, Err(expected.to_owned()));
    }
}

#[tokio::test]
async fn an_unreachable_server_is_reported_with_its_url() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    drop(listener);
    let url = Url::parse(&format!("http://{address}/v2/apps")).unwrap();
    let error = Client::new(&[], Trust::Anybody).send(Request::get(url)).await.err().unwrap();
    assert_eq!(
        error.to_string(),
        format!("http://{address}/v2/apps: dial tcp {address}: connect: connection refused")
    );
}

#[tokio::test]
async fn credentials_are_sent_to_configured_servers_only() {
    let mut leader = server("HTTP/1.1 200 OK\r\n\r\nleader", Then::Close).await;
    let to = |url: &Url| format!("HTTP/1.1 302 Found\r\nLocation: {url}v2/events?a=b\r\n\r\n");
    let standby = server(to(&leader.url), Then::Close).await;
    let mut request = Request::get(standby.url.clone());
    request.headers.insert(http::header::AUTHORIZATION, HeaderValue::from_static("secret"));

    let mut response = client(&[&standby, &leader]).send(request.clone()).await.unwrap();
    assert_eq!(response.body.read(100).await.unwrap(), b"leader");
    assert_eq!(response.url.expose().path(), "/v2/events");
    let seen = leader.requests.recv().await.unwrap();
    assert!(seen.starts_with("GET /v2/events?a=b HTTP/1.1\r\n"), "{seen}");
    assert!(seen.contains("authorization: secret\r\n"), "{seen}");
    assert!(seen.contains(&format!("host: {}\r\n", leader.url.authority())), "{seen}");

    let refused = client(&[&standby]).send(request).await.err().unwrap();
    assert!(matches!(refused, ClientError::Elsewhere { .. }), "{refused}");
    assert!(leader.requests.try_recv().is_err(), "the other server received a request");
}

#[tokio::test]
async fn a_circle_of_redirects_ends() {
    let circle = server("HTTP/1.1 307 Moved\r\nLocation: /\r\n\r\n", Then::Close).await;
    let error = client(&[&circle]).send(Request::get(circle.url.clone())).await.err().unwrap();
    assert!(error.to_string().ends_with("stopped after 5 redirects"), "{error}");
}

fn file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../testing/fixtures/tls").join(name)
}

#[tokio::test]
async fn a_certificate_is_verified_unless_configured_otherwise() {
    let config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth();
    let chain = CertificateDer::pem_file_iter(file("server.pem")).unwrap();
    let chain = chain.collect::<Result<_, _>>().unwrap();
    let key = PrivateKeyDer::from_pem_file(file("server_key.pem")).unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(config.with_single_cert(chain, key).unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://localhost:{}/", listener.local_addr().unwrap().port());
    tokio::spawn(async move {
        let (requests, _kept) = mpsc::unbounded_channel();
        while let Ok((stream, _)) = listener.accept().await {
            let Ok(stream) = acceptor.accept(stream).await else { continue };
            serve(stream, b"HTTP/1.1 200 OK\r\n\r\n", Then::Close, &requests).await;
        }
    });
    let get = async |trust| {
        let sent = Client::new(&[], trust).send(Request::get(Url::parse(&url).unwrap())).await;
        sent.map(|response| response.status.as_u16()).map_err(|error| error.to_string())
    };
    let authority = tls::authorities(&file("authority.pem")).unwrap();
    assert_eq!(get(Trust::Authorities(authority)).await, Ok(200));
    assert_eq!(get(Trust::Anybody).await, Ok(200));
    let refused = get(Trust::Authorities(rustls::RootCertStore::empty())).await.unwrap_err();
    assert!(refused.contains("certificate signed by unknown authority"), "{refused}");
    let missing = tls::authorities(&file("server_key.pem")).unwrap_err().to_string();
    assert!(missing.ends_with("it has no certificate in PEM"), "{missing}");
}

#[tokio::test]
async fn a_tunnel_is_requested_with_the_password_and_a_refusal_has_its_status() {
    for (status, expected) in [
        ("200 Connection established", None),
        ("403 Forbidden", Some("it responds with 403 Forbidden")),
    ] {
        let mut server = server(format!("HTTP/1.1 {status}\r\n\r\n"), Then::Wait).await;
        let proxy = Proxy::parse(&format!("ops:word@{}", server.url.authority())).unwrap();
        let url = Url::parse("https://a.example/secret").unwrap();

        let opened = proxy.open(&url, Instant::now() + Duration::from_secs(20)).await;

        assert_eq!(opened.as_ref().err().and_then(|why| why.rsplit(": ").next()), expected);
        assert_eq!(
            server.requests.recv().await.unwrap(),
            "CONNECT a.example:443 HTTP/1.1\r\nHost: a.example:443\r\n\
             Proxy-Authorization: Basic b3BzOndvcmQ=\r\n\r\n"
        );
    }
}
