//! Pauses and plug-ins, with a server that gives every request the same response.

use super::*;
use std::path::Path;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::time::Instant;

/// A connection with a plug-in that counts its runs in the file `runs`. The server responds with this status and headers.
async fn connection(directory: &Path, head: &'static str, expires: &str) -> Connection {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = format!("http://{}", listener.local_addr().unwrap());

    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut lines = BufReader::new(&mut stream).lines();
            while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}

            let response =
                format!("HTTP/1.1 {head}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });

    let output = serde_json::json!({ "status": { "token": "t", "expirationTimestamp": expires } });
    let script = format!("echo >> {:?}; echo '{output}'", directory.join("runs"));
    let file = serde_json::json!({
        "current-context": "c",
        "clusters": [{ "name": "c", "cluster": { "server": server } }],
        "contexts": [{ "name": "c", "context": { "cluster": "c", "user": "u" } }],
        "users": [{ "name": "u", "user": { "exec": { "command": "sh", "args": ["-c", script] } } }],
    });

    let path = directory.join("kubeconfig");
    std::fs::write(&path, file.to_string()).unwrap();
    Connection::Kubeconfig { path: Some(path), context: None }
}

#[tokio::test]
#[ignore = "full tier: the client of Kubernetes"]
async fn a_plug_in_runs_again_only_when_its_credential_has_expired_or_was_refused() {
    for (head, expires, expected_runs) in [
        ("403 Forbidden", "2999-01-01T00:00:00Z", 1),
        ("403 Forbidden", "2001-01-01T00:00:00Z", 2),
        ("401 Unauthorized", "2999-01-01T00:00:00Z", 2),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let connection = connection(directory.path(), head, expires).await;

        for _ in 0..2 {
            futures_util::future::join_all((0..5).map(|_| connection.identify())).await;

            tokio::time::pause();
            tokio::time::advance(Duration::from_secs(60)).await;
            tokio::time::resume();
        }

        let runs = std::fs::read(directory.path().join("runs")).unwrap().len();
        assert_eq!(runs, expected_runs, "{head}, {expires}");
    }
}

#[tokio::test]
#[ignore = "full tier: the client of Kubernetes"]
async fn a_pause_that_the_server_asks_for_holds_for_a_new_handle_too() {
    let directory = tempfile::tempdir().unwrap();
    let head = "429 Too Many Requests\r\nRetry-After: 2";
    let connection = connection(directory.path(), head, "2999-01-01T00:00:00Z").await;
    let began = Instant::now();

    connection.identify().await;
    connection.identify().await;

    assert!(began.elapsed() >= Duration::from_secs(2));
}
