//! Tests of probes against minimal servers.

use super::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::mpsc;

/// Sends this response on every connection and returns the requests in a channel.
async fn server(answer: String) -> (String, mpsc::UnboundedReceiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (sender, requests) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut received = vec![0; 4096];
            let length = stream.read(&mut received).await.unwrap_or(0);
            let _ = sender.send(String::from_utf8_lossy(&received[..length]).into_owned());
            let _ = stream.write_all(answer.as_bytes()).await;
        }
    });
    (address, requests)
}

fn answer(status: &str, headers: &str, body: &str) -> String {
    let length = body.len();
    format!(
        "HTTP/1.1 {status}\r\nContent-Length: {length}\r\n{headers}Connection: close\r\n\r\n{body}"
    )
}

async fn observe(definition: CheckDefinition) -> Observation {
    let probe = find(&definition).expect("there is a probe for it");
    let limits = Limits::of(&definition, 4096);
    (probe.run)(Arc::new(definition), limits).await
}

fn http(url: &str) -> CheckDefinition {
    CheckDefinition { http: url.into(), ..CheckDefinition::default() }
}

#[track_caller]
fn assert_observed(observation: &Observation, status: Status, output: &str) {
    assert_eq!(observation, &Observation { status, output: output.to_owned() });
}

#[tokio::test]
async fn the_status_code_determines_the_status() {
    for (code, status) in [
        ("200 OK", Status::Passing),
        ("204 No Content", Status::Passing),
        ("429 Too Many Requests", Status::Warning),
        ("404 Not Found", Status::Critical),
        ("503 Service Unavailable", Status::Critical),
    ] {
        let body = if code.starts_with("204") { "" } else { "hello\n" };
        let (address, _requests) = server(answer(code, "", body)).await;
        let url = format!("http://{address}/health");
        let output = format!("HTTP GET {url}: {code} Output: {body}");
        assert_observed(&observe(http(&url)).await, status, &output);
    }
}

#[tokio::test]
async fn the_request_is_as_defined() {
    let (address, mut requests) = server(answer("200 OK", "", "")).await;
    let url = format!("http://{address}/p?q=1");
    observe(http(&url)).await;
    let request = requests.recv().await.unwrap();
    assert!(request.starts_with("GET /p?q=1 HTTP/1.1\r\n"), "{request}");
    for header in [
        "User-Agent: Consul Health Check\r\n",
        "Accept: text/plain, text/*, */*\r\n",
        "Connection: close\r\n",
        &format!("Host: {address}\r\n"),
    ] {
        assert!(request.contains(header), "{header} in {request}");
    }
    let definition = CheckDefinition {
        method: "POST".into(),
        body: "b".into(),
        header: [
            ("Host".into(), vec!["other".into()]),
            ("X-A".into(), vec!["1".into(), "2".into()]),
            ("User-Agent".into(), vec!["mine".into()]),
        ]
        .into(),
        ..http(&url)
    };
    let observation = observe(definition).await;
    assert_eq!(observation.output, format!("HTTP POST http://{address}/p?***: 200 OK Output: "));
    let request = requests.recv().await.unwrap();
    assert!(
        request.starts_with("POST /p?q=1 HTTP/1.1\r\n") && request.ends_with("\r\n\r\nb"),
        "{request}"
    );
    for header in ["Host: other\r\n", "X-A: 1\r\n", "X-A: 2\r\n", "User-Agent: mine\r\n"] {
        assert_eq!(request.matches(header).count(), 1, "{header} in {request}");
    }
}

#[tokio::test]
async fn the_name_and_password_in_a_url_are_sent_without_escapes() {
    let (address, mut requests) = server(answer("200 OK", "", "")).await;
    for (in_url, encoded) in [
        ("joe:secret", "am9lOnNlY3JldA=="), // joe:secret
        ("joe:a%40b+c", "am9lOmFAYitj"),    // joe:a@b+c
        ("joe:a=b", "am9lOmE9Yg=="),        // joe:a=b
        (":token", "OnRva2Vu"),             // :token
    ] {
        observe(http(&format!("http://{in_url}@{address}/"))).await;
        let request = requests.recv().await.unwrap();
        assert!(request.contains(&format!("Authorization: Basic {encoded}\r\n")), "{request}");
    }
}

#[tokio::test]
async fn redirects_are_followed_unless_disabled() {
    let (target, _requests) = server(answer("200 OK", "", "there")).await;
    let location = format!("Location: http://{target}/\r\n");
    let (address, _more) = server(answer("302 Found", &location, "")).await;
    let url = format!("http://{address}/");
    let output = format!("HTTP GET {url}: 200 OK Output: there");
    assert_observed(&observe(http(&url)).await, Status::Passing, &output);
    let output = format!("HTTP GET {url}: 302 Found Output: ");
    let definition = CheckDefinition { disable_redirects: true, ..http(&url) };
    assert_observed(&observe(definition).await, Status::Critical, &output);
}

#[tokio::test]
async fn after_ten_requests_redirects_fail() {
    let (address, mut requests) = server(answer("302 Found", "Location: /again\r\n", "")).await;
    let observation = observe(http(&format!("http://{address}/"))).await;
    let output = "Get \"/again\": stopped after 10 redirects";
    assert_observed(&observation, Status::Critical, output);
    let mut count = 0;
    while requests.try_recv().is_ok() {
        count += 1;
    }
    assert_eq!(count, 10);
}

#[tokio::test]
async fn a_redirect_changes_a_post_to_a_get_or_repeats_it() {
    for (code, verb, body) in [("302 Found", "GET", ""), ("307 Temporary Redirect", "POST", "b")] {
        let (target, mut requests) = server(answer("200 OK", "", "there")).await;
        let port = target.rsplit_once(':').unwrap().1;
        let location = format!("Location: http://localhost:{port}/x\r\n");
        let (address, _more) = server(answer(code, &location, "")).await;
        let definition = CheckDefinition {
            method: "POST".into(),
            body: "b".into(),
            header: [
                ("Host".into(), vec!["named".into()]),
                ("Authorization".into(), vec!["secret".into()]),
                ("X-A".into(), vec!["1".into()]),
            ]
            .into(),
            ..http(&format!("http://{address}/"))
        };
        let observation = observe(definition).await;
        assert_eq!(observation.status, Status::Passing, "{observation:?}");
        let request = requests.recv().await.unwrap();
        let begins = format!("{verb} /x HTTP/1.1\r\n");
        assert!(
            request.starts_with(&begins) && request.ends_with(&format!("\r\n\r\n{body}")),
            "{request}"
        );
        assert!(request.contains(&format!("Host: localhost:{port}\r\n")), "{request}");
        assert!(request.contains("X-A: 1\r\n") && !request.contains("secret"), "{request}");
    }
}

#[tokio::test]
async fn the_output_contains_the_last_bytes_of_a_long_body() {
    let (address, _requests) = server(answer("200 Fine", "", "0123456789abcdef")).await;
    let definition = CheckDefinition { output_max_size: 6, ..http(&format!("http://{address}/")) };
    let output = format!("HTTP GET http://{address}/: 200 Fine Output: abcdef");
    assert_observed(&observe(definition).await, Status::Passing, &output);
}

#[tokio::test]
async fn heads_are_parsed_as_go_does() {
    let broken = "net/http: HTTP/1.x transport connection broken:";
    let passes = Ok("200 OK Output: hi");
    for (response, expected) in [
        ("HTTP/1.1 200 OK\r\nX A: one\r\n two\r\nX-B : y\r\nContent-Length: 2\r\n\r\nhi", passes),
        ("HTTP/1.0 200 OK\n\nhi", passes),
        ("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\n\r\nhi", passes),
        (
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\nodd trailer\r\n\r\n",
            passes,
        ),
        (
            "HTTP/1.1 200 OK\r\nno colon\r\n\r\n",
            Err("malformed MIME header: missing colon: \"no colon\""),
        ),
        ("HTTP/1.1 200 OK\r\nX: y\r\n", Err("unexpected EOF")),
    ] {
        let (address, _requests) = server(response.to_owned()).await;
        let url = format!("http://{address}/");
        let (status, output) = match expected {
            Ok(line) => (Status::Passing, format!("HTTP GET {url}: {line}")),
            Err(why) => (Status::Critical, format!("Get \"{url}\": {broken} {why}")),
        };
        assert_observed(&observe(http(&url)).await, status, &output);
    }
    let (address, _requests) = server(String::new()).await;
    let url = format!("http://{address}/");
    let output = format!("Get \"{url}\": EOF");
    assert_observed(&observe(http(&url)).await, Status::Critical, &output);
}

/// For example, a server that is a single line of shell may respond before it reads the request.
#[tokio::test]
async fn a_response_may_arrive_before_the_request() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let probing = tokio::spawn(observe(http(&url)));
    let (mut stream, _) = listener.accept().await.unwrap();
    stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi").await.unwrap();
    let output = format!("HTTP GET {url}: 200 OK Output: hi");
    assert_observed(&probing.await.unwrap(), Status::Passing, &output);
}

#[tokio::test]
async fn an_endless_body_is_read_to_a_limit() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let _ = stream.read(&mut [0; 4096]).await;
        let _ = stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await;
        while stream.write_all(&[b'x'; 65536]).await.is_ok() {}
    });
    // Without a limit, this test would not end.
    let timeout = model::Nanos::seconds(3600);
    let url = format!("http://{address}/");
    let definition = CheckDefinition { output_max_size: 10, timeout, ..http(&url) };
    let output = format!("HTTP GET {url}: 200 OK Output: xxxxxxxxxx");
    assert_observed(&observe(definition).await, Status::Passing, &output);
}

/// An address without a listener, reserved while the socket is open.
fn dead() -> (String, TcpSocket) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    (socket.local_addr().unwrap().to_string(), socket)
}

#[tokio::test]
async fn a_refused_connection_is_critical_with_gos_error_text() {
    let (address, _held) = dead();
    let refused = format!("dial tcp {address}: connect: connection refused");
    let output = format!("Get \"http://{address}/\": {refused}");
    let observation = observe(http(&format!("http://{address}/"))).await;
    assert_observed(&observation, Status::Critical, &output);
    let definition = CheckDefinition { tcp: address.as_str().into(), ..CheckDefinition::default() };
    assert_observed(&observe(definition).await, Status::Critical, &refused);
}

#[tokio::test]
async fn an_open_port_passes() {
    let (address, _requests) = server(String::new()).await;
    let definition = CheckDefinition { tcp: address.as_str().into(), ..CheckDefinition::default() };
    let output = format!("TCP connect {address}: Success");
    assert_observed(&observe(definition).await, Status::Passing, &output);
}

#[tokio::test]
async fn tls_certificates_are_verified_unless_disabled_and_the_server_name_is_sent() {
    let page = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\nok";
    let (port, mut names) = tls::tests::server(page).await;
    let unknown =
        "tls: failed to verify certificate: x509: certificate signed by unknown authority";
    let https = http(&format!("https://localhost:{port}/"));
    let tcp = CheckDefinition {
        tcp: format!("localhost:{port}").into(),
        tcp_use_tls: true,
        ..CheckDefinition::default()
    };
    let output = format!("Get \"https://localhost:{port}/\": {unknown}");
    assert_observed(&observe(https.clone()).await, Status::Critical, &output);
    assert_observed(&observe(tcp.clone()).await, Status::Critical, unknown);

    let blind =
        |given: &CheckDefinition| CheckDefinition { tls_skip_verify: true, ..given.clone() };
    let output = format!("HTTP GET https://localhost:{port}/: 200 OK Output: ok");
    assert_observed(&observe(blind(&https)).await, Status::Passing, &output);
    assert_eq!(names.recv().await.unwrap().as_deref(), Some("localhost"));
    let output = format!("TCP+TLS connect localhost:{port}: Success");
    assert_observed(&observe(blind(&tcp)).await, Status::Passing, &output);
    assert_eq!(names.recv().await.unwrap().as_deref(), Some("localhost"));

    for definition in [blind(&https), blind(&tcp)] {
        let named = CheckDefinition { tls_server_name: "inner.example".into(), ..definition };
        assert_eq!(observe(named).await.status, Status::Passing);
        assert_eq!(names.recv().await.unwrap().as_deref(), Some("inner.example"));
    }
}

#[tokio::test]
async fn http2_is_used_if_the_server_offers_it() {
    let port = tls::tests::http2_server().await;
    let url = format!("https://localhost:{port}/p?q=1");
    let named = [("Host".into(), vec!["named".into()])];
    for (header, host) in
        [([].into(), format!("localhost:{port}")), (named.into(), "named".to_owned())]
    {
        let definition = CheckDefinition { header, tls_skip_verify: true, ..http(&url) };
        let body = format!("GET https://{host}/p?q=1 Consul Health Check");
        let output = format!("HTTP GET https://localhost:{port}/p?***: 200 OK Output: {body}");
        assert_observed(&observe(definition).await, Status::Passing, &output);
    }
    let target = format!("localhost:{port}");
    let definition = CheckDefinition {
        h2ping: target.into(),
        h2ping_use_tls: true,
        tls_skip_verify: true,
        ..CheckDefinition::default()
    };
    assert_observed(&observe(definition).await, Status::Passing, "HTTP2 ping was successful");
}

#[tokio::test]
async fn any_udp_response_is_passing_a_timeout_or_a_refusal_is_not() {
    let socket = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap().to_string();
    let udp = |timeout| CheckDefinition {
        udp: address.as_str().into(),
        timeout: model::Nanos(timeout),
        ..CheckDefinition::default()
    };
    let failed = |observation: Observation, why: &str| {
        assert_eq!(observation.status, Status::Critical, "{}", observation.output);
        let output = &observation.output;
        let end = format!("->{address}: {why}");
        assert!(output.starts_with("read udp 127.0.0.1:") && output.ends_with(&end), "{output}");
    };
    for answer in [&b""[..], b"x", b"more than one byte"] {
        let probing = tokio::spawn(observe(udp(60_000_000_000)));
        let (length, asker) = socket.recv_from(&mut [0; 16]).await.unwrap();
        assert_eq!(length, 0, "the probe sends an empty datagram");
        socket.send_to(answer, asker).await.unwrap();
        let output = format!("UDP connect {address}: Success");
        assert_observed(&probing.await.unwrap(), Status::Passing, &output);
    }
    failed(observe(udp(50_000_000)).await, "i/o timeout");
    drop(socket);
    failed(observe(udp(60_000_000_000)).await, "read: connection refused");
}

#[tokio::test]
async fn a_server_that_does_not_respond_is_critical_after_the_timeout() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let timeout = Duration::from_secs(3600);
    let definition = CheckDefinition { timeout: model::Nanos::seconds(3600), ..http(&url) };
    let probing = tokio::spawn(observe(definition));
    let (mut stream, _) = listener.accept().await.unwrap();
    assert!(stream.read(&mut [0; 1024]).await.unwrap() > 0, "it sends a request");
    // From here on the probe only waits, so the paused clock advances to the timeout.
    tokio::time::pause();
    let began = tokio::time::Instant::now();
    let observation = probing.await.unwrap();
    let waited = began.elapsed();
    assert!(waited > timeout / 2 && waited <= timeout + Duration::from_secs(1), "{waited:?}");
    let output = format!(
        "Get \"{url}\": context deadline exceeded (Client.Timeout exceeded while awaiting headers)"
    );
    assert_observed(&observation, Status::Critical, &output);
}

#[tokio::test]
async fn an_incomplete_body_does_not_change_the_status() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let _serving = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let _ = stream.read(&mut [0; 1024]).await;
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nsome").await.unwrap();
        let _ = stream.read_to_end(&mut Vec::new()).await;
    });
    let timeout = model::Nanos(300_000_000);
    let observation = observe(CheckDefinition { timeout, ..http(&url) }).await;
    let output = format!("HTTP GET {url}: 200 OK Output: some");
    assert_observed(&observation, Status::Passing, &output);
}

#[tokio::test]
async fn invalid_definitions_are_critical() {
    let odd = [
        http("::bad"),
        http("nothing"),
        CheckDefinition { method: "A B".into(), ..http("http://127.0.0.1:1/") },
        CheckDefinition { tcp: "no-port".into(), ..CheckDefinition::default() },
        CheckDefinition { tcp: "127.0.0.1:70000".into(), ..CheckDefinition::default() },
        http("ftp://x/"),
        CheckDefinition {
            header: [("X-A".into(), vec!["a\nb".into()])].into(),
            ..http("http://127.0.0.1:1/")
        },
    ];
    let texts = [
        "parse \"::bad\": missing protocol scheme",
        "Get \"nothing\": unsupported protocol scheme \"\"",
        "net/http: invalid method \"A B\"",
        "dial tcp: address no-port: missing port in address",
        "dial tcp: lookup tcp/70000: unknown port",
        "Get \"ftp://x/\": unsupported protocol scheme \"ftp\"",
        "Get \"http://127.0.0.1:1/\": net/http: invalid header field value for \"X-A\"",
    ];
    for (definition, text) in odd.into_iter().zip(texts) {
        assert_observed(&observe(definition).await, Status::Critical, text);
    }
}

/// An HTTP/2 server that responds to calls of `grpc.health.v1` with this status.
async fn health_server(status: u8, trailer: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let Ok(mut connection) = h2::server::handshake(stream).await else { continue };
            while let Some(Ok((request, mut respond))) = connection.accept().await {
                assert_eq!(request.uri().path(), "/grpc.health.v1.Health/Check");
                let mut body = respond.send_response(::http::Response::new(()), false).unwrap();
                body.send_data(vec![0, 0, 0, 0, 2, 8, status].into(), false).unwrap();
                let trailers = [("grpc-status", trailer)].map(|(name, value)| {
                    (name.parse::<::http::HeaderName>().unwrap(), value.parse().unwrap())
                });
                body.send_trailers(trailers.into_iter().collect()).unwrap();
            }
        }
    });
    address
}

#[tokio::test]
async fn a_grpc_check_has_the_status_that_the_server_reports() {
    let grpc = |target: String| CheckDefinition { grpc: target.into(), ..Default::default() };
    let address = health_server(1, "0").await;
    let output = format!("gRPC check {address}/web: success");
    assert_observed(&observe(grpc(format!("{address}/web"))).await, Status::Passing, &output);
    let address = health_server(2, "0").await;
    let output = format!("gRPC {address} serving status: NOT_SERVING");
    assert_observed(&observe(grpc(address)).await, Status::Critical, &output);
    let address = health_server(1, "12").await;
    let output = "rpc error: code = Unimplemented desc = ";
    assert_observed(&observe(grpc(address)).await, Status::Critical, output);
    let (address, _held) = dead();
    let output = format!(
        "rpc error: code = Unavailable desc = connection error: desc = \"transport: Error while \
         dialing: dial tcp {address}: connect: connection refused\""
    );
    assert_observed(&observe(grpc(address)).await, Status::Critical, &output);
}

#[tokio::test]
async fn an_http2_ping_passes_if_the_server_responds() {
    let h2ping = |target: &str| CheckDefinition { h2ping: target.into(), ..Default::default() };
    let address = health_server(1, "0").await;
    assert_observed(&observe(h2ping(&address)).await, Status::Passing, "HTTP2 ping was successful");
    let (address, _held) = dead();
    let output =
        format!("Failed to dial to {address}: dial tcp {address}: connect: connection refused");
    assert_observed(&observe(h2ping(&address)).await, Status::Critical, &output);
    let (address, _requests) = server(answer("400 Bad Request", "", "")).await;
    let observation = observe(h2ping(&address)).await;
    assert_eq!(observation.status, Status::Critical);
    assert!(observation.output.starts_with("HTTP2 ping failed: "), "{observation:?}");
}

#[test]
fn unsupported_kinds_are_named() {
    let none = CheckDefinition::default();
    let rows = [
        (http("http://x/"), None),
        (CheckDefinition { tcp: "x:1".into(), ..none.clone() }, None),
        (none.clone(), None),
        (CheckDefinition { tcp: "x:1".into(), ..http("http://x/") }, None),
        (CheckDefinition { tls_server_name: "y".into(), ..http("https://x/") }, None),
        (CheckDefinition { tcp: "x:1".into(), tcp_use_tls: true, ..none.clone() }, None),
        (CheckDefinition { udp: "x:1".into(), ..none.clone() }, None),
        (CheckDefinition { grpc: "x:1".into(), ..none.clone() }, None),
        (CheckDefinition { h2ping: "x:1".into(), ..none.clone() }, None),
        (CheckDefinition { os_service: "x".into(), ..none.clone() }, Some("OSService")),
        (CheckDefinition { alias_service: "x".into(), ..none.clone() }, None),
        (CheckDefinition { script_args: vec!["x".into()], ..none.clone() }, None),
        (
            CheckDefinition {
                docker_container_id: "x".into(),
                script_args: vec!["x".into()],
                ..none
            },
            None,
        ),
    ];
    for (definition, expected) in rows {
        assert_eq!(unsupported(&definition), expected, "{definition:?}");
    }
}
