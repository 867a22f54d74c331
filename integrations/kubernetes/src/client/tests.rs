//! Pauses and credentials, with a server that gives the same response to every request with the token `t`.

use super::*;
use serde_json::{Value, json};
use std::path::Path;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::time::Instant;

/// Starts a server that responds with this status and headers, or with 401 to a request without the token. Returns its URL.
async fn serve(head: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());

    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut has_token = false;
            let mut lines = BufReader::new(&mut stream).lines();
            while let Some(line) = lines.next_line().await.unwrap().filter(|line| !line.is_empty())
            {
                has_token |= line.eq_ignore_ascii_case("authorization: Bearer t");
            }

            let head = if has_token { head } else { "401 Unauthorized" };
            let response =
                format!("HTTP/1.1 {head}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });

    url
}

fn kubeconfig(directory: &Path, server: &str, user: &Value) -> Connection {
    let file = json!({
        "current-context": "c",
        "clusters": [{ "name": "c", "cluster": { "server": server } }],
        "contexts": [{ "name": "c", "context": { "cluster": "c", "user": "u" } }],
        "users": [{ "name": "u", "user": user }],
    });

    let path = directory.join("kubeconfig");
    std::fs::write(&path, file.to_string()).unwrap();
    Connection::Kubeconfig { path: Some(path), context: None }
}

fn user_with_plugin(script: &str) -> Value {
    json!({ "exec": { "command": "sh", "args": ["-c", script] } })
}

/// A connection with a plug-in that counts its runs in the file `runs`. The server responds with this status and headers.
async fn connection(directory: &Path, head: &'static str, expires: &str) -> Connection {
    let output = json!({ "status": { "token": "t", "expirationTimestamp": expires } });
    let script = format!("echo >> {:?}; echo '{output}'", directory.join("runs"));

    kubeconfig(directory, &serve(head).await, &user_with_plugin(&script))
}

/// Checks that a user's token reaches the server, or else that the error has this cause.
async fn check_user(user: Value, cause: Option<&str>) {
    let directory = tempfile::tempdir().unwrap();
    let connection = kubeconfig(directory.path(), &serve("403 Forbidden").await, &user);

    match (connection.identify().await, cause) {
        (SystemIdentity::Anonymous, None) => {}
        (SystemIdentity::Unreachable(why), Some(cause)) => assert!(why.contains(cause), "{why}"),
        (SystemIdentity::Unreachable(why), None) => panic!("{user}: {why}"),
        _ => panic!("{user} is accepted"),
    }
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

#[tokio::test]
#[ignore = "full tier: the client of Kubernetes"]
async fn during_a_long_pause_a_call_fails_at_once_with_the_remaining_time() {
    let directory = tempfile::tempdir().unwrap();
    let head = "429 Too Many Requests\r\nRetry-After: 200";
    let connection = connection(directory.path(), head, "2999-01-01T00:00:00Z").await;
    connection.identify().await;

    let services = Api::<Service>::namespaced(connection.client().await.unwrap(), "default");
    let failure = within(IDENTITY_LIMIT, services.list(&ListParams::default())).await.unwrap_err();

    assert!(failure.has_status(StatusCode::TOO_MANY_REQUESTS), "{failure}");
    assert!(failure.text.contains("asked for a back-off"), "{failure}");
    assert!((100..=200).contains(&failure.retry_after.as_secs()), "{failure:?}");
}

#[tokio::test]
#[ignore = "full tier: the client of Kubernetes"]
async fn a_plug_in_that_prints_no_credential_fails_with_the_cause() {
    for status in [json!({}), json!({ "token": "" }), json!({ "clientCertificateData": "c" })] {
        let script = format!("echo '{}'", json!({ "status": status }));

        check_user(user_with_plugin(&script), Some("neither a token nor a certificate")).await;
    }
}

#[tokio::test]
#[ignore = "full tier: the client of Kubernetes"]
async fn the_command_of_an_auth_provider_works_or_fails_with_the_cause() {
    for (program, arguments, key, cause) in [
        ("echo", "t", "", None),
        ("echo", r#"{"access_token":"t"}"#, "", None),
        ("printf", r#"%s {"a":{"b":"t\n"}}"#, "{.a.b}", None),
        ("echo", "{}", "", Some("no token at /access_token")),
        ("echo", "", "", Some("it is empty")),
        ("seq", "2", "", Some("not one line")),
        ("false", "", "", Some("the command of the auth-provider: exit status: 1")),
    ] {
        let config = json!({ "cmd-path": program, "cmd-args": arguments, "token-key": key });

        check_user(json!({ "auth-provider": { "name": "gcp", "config": config } }), cause).await;
    }
}

#[tokio::test]
#[ignore = "full tier: the client of Kubernetes"]
async fn a_token_is_still_sent_over_plain_http_but_is_noticed() {
    check_user(json!({ "token": "t" }), None).await;

    for (server, user, is_exposed) in [
        ("http://127.0.0.1:1", json!({ "token": "t" }), true),
        ("http://127.0.0.1:1", json!({ "username": "u", "password": "p" }), true),
        ("http://127.0.0.1:1", json!({}), false),
        ("https://127.0.0.1:1", json!({ "token": "t" }), false),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let config = kubeconfig(directory.path(), server, &user).config().unwrap();

        assert_eq!(cluster::exposes_credentials(&config), is_exposed, "{server} {user}");
    }
}
