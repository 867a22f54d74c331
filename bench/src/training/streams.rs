//! The training load for streams: as many of one service as a process may have files, up to 100,000, and some changes.

use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpSocket;
use tokio::sync::Semaphore;

use crate::http::Connection;
use crate::process::Server;
use crate::watchers;

const MOST: usize = 100_000;
const ROUNDS: u16 = 5;

/// Connections that are opened at the same time.
const OPENING: usize = 64;

/// Opens the streams, then changes the service repeatedly.
pub fn train() -> Result<()> {
    let limits = std::fs::read_to_string("/proc/self/limits")?;
    let files = limits.lines().find_map(|line| {
        line.strip_prefix("Max open files")?.split_whitespace().next()?.parse().ok()
    });
    // The server keeps a part of its files for DNS, checks and other servers.
    let count = files.map_or(MOST, |files: usize| MOST.min(files * 3 / 4));

    let server = Server::rutter()?;
    let mut connection = Connection::open(server.http_port)?;
    let mut change = |port: u16| {
        let body = format!(
            r#"{{"Node":"n","Address":"10.0.0.1","Service":{{"Service":"web","Port":{port}}}}}"#
        );
        connection.put("/v1/catalog/register", body.as_bytes())
    };
    change(1)?;

    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let (arrivals, arrived) = channel();
    let opening = Arc::new(Semaphore::new(OPENING));
    for client in 0..count {
        let port = server.http_port;
        let arrivals = arrivals.clone();
        let opening = Arc::clone(&opening);
        runtime.spawn(
            async move { _ = arrivals.send(follow(port, client, &opening, &arrivals).await) },
        );
    }

    let all = || {
        (0..count)
            .try_for_each(|_| arrived.recv_timeout(Duration::from_secs(60)).context("no event")?)
    };
    all()?;

    for round in 0..ROUNDS {
        std::thread::sleep(Duration::from_secs(1));
        change(round + 2)?;
        all()?;
    }
    Ok(())
}

/// Reports each event. An event is small enough to arrive in one packet.
async fn follow(
    port: u16,
    client: usize,
    opening: &Semaphore,
    arrivals: &Sender<Result<()>>,
) -> Result<()> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(watchers::source(client))?;
    let mut turn = Some(opening.acquire().await?);
    let mut stream = socket.connect(([127, 0, 0, 1], port).into()).await?;
    stream.write_all(b"GET /v1/rutter/stream/service/web HTTP/1.1\r\nHost: bench\r\n\r\n").await?;
    loop {
        stream.readable().await?;
        let mut packet = [0; 4096];
        let length = match stream.try_read(&mut packet) {
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => continue,
            read => read?,
        };
        ensure!(length > 0, "the stream of client {client} has ended");
        if packet[..length].windows(6).any(|part| part == b"data: ") {
            turn.take();
            arrivals.send(Ok(())).ok().context("the benchmark has ended")?;
        }
    }
}
