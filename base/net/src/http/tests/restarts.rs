//! The end of a server before a restart, and the queue that the next server finds.

use super::*;

const KEEP_ALIVE: &str = "PUT /x HTTP/1.1\r\nHost: h\r\nContent-Length: 2\r\n\r\nhi";

#[tokio::test]
async fn a_kept_connection_is_told_to_close_and_an_idle_one_is_closed() {
    let running = start(Limits::default(), 100);
    let mut idle = connect(&running).await;
    let mut busy = connect(&running).await;

    let ((), answer) = tokio::join!(running.server.end_keep_alive(), send(&mut busy, KEEP_ALIVE));

    assert!(answer.contains("Connection: close\r\n") && answer.ends_with("hi"), "{answer}");
    assert_eq!(send(&mut idle, "").await, "");
}

#[tokio::test]
async fn a_ready_response_also_ends_keep_alive() {
    let running = start(Limits::default(), 100);
    running.server.end_keep_alive().await;

    let answer = send(&mut connect(&running).await, "GET /ready HTTP/1.1\r\nHost: h\r\n\r\n").await;

    assert!(answer.contains("Connection: close\r\n") && answer.ends_with("ready"), "{answer}");
}

#[tokio::test]
async fn a_running_request_is_answered_while_the_server_drains() {
    for version in [Version::Http1, Version::Http2] {
        let running = version.start(Limits::default(), 100);
        let mut stream = connect(&running).await;
        let head = put("12").replace("/x", "/slow");
        stream.write_all(head.trim_end_matches('2').as_bytes()).await.unwrap();
        running.began.notified().await;

        running.server.end_keep_alive().await;
        let finishing = async move { send(&mut stream, "2").await };
        let ((), answer) = tokio::join!(running.server.drain(), finishing);

        assert!(answer.starts_with("HTTP/1.1 200 OK") && answer.ends_with("12"), "{answer}");
    }
}

#[tokio::test]
async fn a_backlog_above_the_limit_of_connections_is_served_in_turn() {
    let backlog_time = Duration::from_secs(60);
    let running = start(Limits { connections_per_client: 1, backlog_time, ..Limits::default() }, 9);
    let mut queued = Vec::new();
    for _ in 0..3 {
        queued.push(connect(&running).await);
    }

    for mut stream in queued {
        let answer = send(&mut stream, &put("hi")).await;
        assert!(answer.starts_with("HTTP/1.1 200 OK"), "{answer}");
    }
}
