//! Timeouts of the client. Tokio's paused clock advances by itself, so the tests do not wait.

use super::*;
use std::net::TcpListener;
use tokio::time::Instant;

fn client(address: &str) -> Client {
    let transport = Transport::parse(address, false).expect("an address");
    let tls = Tls::default();
    let token = None;
    let auth = None;
    Client::new(Settings { transport, token, auth, namespace: None, partition: None, tls })
        .expect("no files are read")
}

#[tokio::test(start_paused = true)]
async fn a_request_without_a_response_times_out() {
    // The kernel accepts connections, but nothing reads from them.
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = silent.local_addr().expect("an address").to_string();
    let seconds = Duration::from_secs;
    for (query, limit) in [
        (Query::new(), seconds(60)),
        (Query::new().with_timeout(seconds(3)), seconds(3)),
        (Query::new().blocking("index", 1, seconds(160)), seconds(200)),
    ] {
        let began = Instant::now();
        let error = client(&address).get("/v1/kv/a", &query).await.expect_err("nobody answers");
        let url = format!("http://{address}/v1/kv/a{}", query.text());
        let expected = format!("Get \"{url}\": net/http: timeout awaiting response headers");
        assert_eq!(error.to_string(), expected);
        assert!(error.is_transient());
        assert_eq!(began.elapsed().as_secs(), limit.as_secs());
    }
}
