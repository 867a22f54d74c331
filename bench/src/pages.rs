//! The CPU time that 1,000 open web pages cost a server with 5,000 services at 100 changes a second.
//!
//! The clients send the requests of the page: four of five show the list of services, the others one service. There is
//! no peer: the time of the same changes without pages is subtracted, and the limit is 5 % of a core.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::churn::Churn;
use crate::measure::{self, Spread};
use crate::process::Server;
use crate::{load, watchers};

const PAGES: usize = 1_000;
const SERVICES: u64 = 5_000;
const LIMIT: f64 = 0.05;
const ROUNDS: usize = 5;
const TURN: Duration = Duration::from_secs(8);
const BETWEEN_CHANGES: Duration = Duration::from_millis(10);

/// The time between the opening or closing of the pages and a measurement.
const SETTLE: Duration = Duration::from_secs(4);

/// A list that gets no line for this time is not live.
const LONGEST_SILENCE: Duration = Duration::from_secs(4);

/// The headers of Chromium's requests.
const HEADERS: &str = "Host: bench\r\nConnection: keep-alive\r\nPragma: no-cache\r\nCache-Control: no-cache\r\n\
    User-Agent: Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/156.0.0.0 Safari/537.36\r\n\
    Accept: */*\r\nSec-Fetch-Site: same-origin\r\nSec-Fetch-Mode: cors\r\nSec-Fetch-Dest: empty\r\n\
    Accept-Encoding: gzip, deflate, br, zstd\r\nAccept-Language: en-US,en;q=0.9\r\n";

fn service(number: u64) -> String {
    format!("service-{:04}", number % SERVICES)
}

fn registration(id: &str, number: u64) -> String {
    let node = number % 997;
    let service = service(number);
    format!(
        r#"{{"Node":"n{node}","Address":"10.0.{}.{}","Service":{{"ID":"{id}-{number}","Service":"{service}","Port":80}},
            "Check":{{"CheckID":"{id}-{number}","ServiceID":"{id}-{number}","Status":"passing"}}}}"#,
        node / 250,
        node % 250
    )
}

/// Measures the changes with and without pages in turns.
pub fn run() -> Result<()> {
    let server = Server::rutter()?;
    let port = server.http_port;
    load::fill(port, 3 * SERVICES, |number| registration("first", number))?;
    // The factor spreads the changes over all services.
    let mut churn = Churn::open(
        port,
        |number| registration("more", number * 13),
        |number| {
            format!(r#"{{"Node":"n{}","ServiceID":"more-{}"}}"#, number * 13 % 997, number * 13)
        },
    )?;
    let share = |churn: &mut Churn| -> Result<f64> {
        churn.keep_changing(BETWEEN_CHANGES, SETTLE)?;

        let before = measure::cpu_seconds(server.pid())?;
        churn.keep_changing(BETWEEN_CHANGES, TURN)?;
        Ok((measure::cpu_seconds(server.pid())? - before) / TURN.as_secs_f64())
    };
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let mut alone = Vec::new();
    let mut added = Vec::new();
    for _ in 0..ROUNDS {
        let without = share(&mut churn)?;
        let mut pages = JoinSet::new();
        let (loading, loaded) = mpsc::channel(1);
        for number in 0..PAGES {
            pages.spawn_on(page(port, number, loading.clone()), runtime.handle());
        }

        // A first view reads the whole history, which must not count as the cost of an open page.
        drop(loading);
        while !loaded.is_closed() {
            churn.keep_changing(BETWEEN_CHANGES, SETTLE)?;
        }

        added.push((share(&mut churn)? - without) * 100.0);
        alone.push(without * 100.0);
        if let Some(ended) = pages.try_join_next() {
            ended?.context("a page")?;
        }
    }
    let added = Spread::of(added);
    println!("  the changes alone: {} % of a core", Spread::of(alone).show(1));
    println!(
        "  {PAGES} pages add {} %, to the limit of 5 % × {:.2}",
        added.show(1),
        added.median / 100.0 / LIMIT
    );
    Ok(())
}

/// Sends the requests of one page, and drops `loading` when it has its first view.
async fn page(port: u16, number: usize, loading: mpsc::Sender<()>) -> Result<()> {
    tokio::time::sleep(Duration::from_millis(2 * number as u64)).await;
    let socket = TcpSocket::new_v4()?;
    socket.bind(watchers::source(number))?;
    let mut stream = socket.connect(([127, 0, 0, 1], port).into()).await?;
    if !number.is_multiple_of(5) {
        let index = get(&mut stream, "overview/services?stale").await?;
        send(&mut stream, &format!("overview/services?index={index}&follow")).await?;
        drop(loading);

        let mut lines = vec![0; 16 << 10];
        loop {
            let length = timeout(LONGEST_SILENCE, stream.read(&mut lines)).await??;
            ensure!(length > 0, "the list is no longer followed");
        }
    }
    let name = service(number as u64 * 7);
    let mut index = 0;
    let mut loading = Some(loading);
    loop {
        let waiting = format!("stale&index={index}&wait=15s");
        let changed =
            get(&mut stream, &format!("history?{waiting}&since={index}&service={name}&limit=30"))
                .await?;
        let since = if index > 0 { format!("&since={index}") } else { String::new() };
        if std::mem::replace(&mut index, changed) != changed {
            for route in ["why/", "instances"] {
                get(&mut stream, &format!("{route}?stale&service={name}")).await?;
            }
            get(&mut stream, &format!("trend?stale&service={name}{since}")).await?;
        }
        drop(loading.take());
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

async fn send(stream: &mut TcpStream, path: &str) -> Result<()> {
    Ok(stream
        .write_all(format!("GET /v1/rutter/{path} HTTP/1.1\r\n{HEADERS}\r\n").as_bytes())
        .await?)
}

/// Returns the index of the response.
async fn get(stream: &mut TcpStream, path: &str) -> Result<u64> {
    send(stream, path).await?;
    let answer = watchers::receive(stream).await?;
    ensure!(answer.status == 200, "{path}: status {}", answer.status);
    Ok(answer.index)
}
