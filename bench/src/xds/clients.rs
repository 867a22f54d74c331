//! The clients of one server of xDS. They run in a process of their own, because one process may not have enough files
//! for the clients of several servers.
//!
//! That process is this program again, with the argument [`FLAG`]. It prints a line when all clients have their first
//! resources, and another line whenever all have received one more response.

use std::io::{BufRead, BufReader, Lines};
use std::process::{ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::{Buf, BytesMut};
use prost::Message;
use testkit::process::Process;
use testkit::wait::poll;
use tokio::net::TcpStream;

/// The argument before the server's port.
pub const FLAG: &str = "--xds-clients";

/// The number of clients, each with a connection and a stream.
pub const STREAMS: u64 = 10_000;

/// How many clients may wait for their first resources at the same time.
const STARTING: u64 = 200;

/// How long the clients wait for a response. This includes the set-up and the turns of the other servers.
const LIMIT: Duration = Duration::from_secs(120);

const KINDS: [&str; 3] =
    ["listener.v3.Listener", "cluster.v3.Cluster", "endpoint.v3.ClusterLoadAssignment"];

/// The fields of a response that a request returns, with the names that it wants. Both have these numbers.
#[derive(Message)]
struct Exchanged {
    #[prost(string, tag = "1")]
    version: String,
    #[prost(string, repeated, tag = "3")]
    names: Vec<String>,
    #[prost(string, tag = "4")]
    type_url: String,
    #[prost(string, tag = "5")]
    nonce: String,
}

/// The process of the clients. It is killed when this is dropped.
pub struct Clients {
    _process: Process,
    progress: Lines<BufReader<ChildStdout>>,
}

impl Clients {
    /// Starts the clients, and waits until all have their resources.
    pub fn start(port: u16) -> Result<Clients> {
        let mut command = Command::new(std::env::current_exe()?);
        let mut process =
            Process::spawn(command.arg(FLAG).arg(port.to_string()).stdout(Stdio::piped()))?;
        let output = process.take_stdout()?;

        let mut clients = Clients { _process: process, progress: BufReader::new(output).lines() };
        clients.wait_for_all()?;
        Ok(clients)
    }

    /// Waits until each client has received one more response.
    pub fn wait_for_all(&mut self) -> Result<()> {
        self.progress.next().context("the clients have ended")??;
        Ok(())
    }
}

/// Runs the clients in this process, until no further response arrives.
pub fn run(port: u16) -> Result<()> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let received = Arc::new(AtomicU64::new(0));
    let wait_for = |count: u64| {
        poll("the responses", LIMIT, Duration::from_millis(1), || {
            Ok(received.load(Relaxed) >= count)
        })
        .with_context(|| format!("{received:?} of {count} responses have arrived"))
    };

    let kinds = KINDS.len() as u64;
    for number in 0..STREAMS {
        runtime.spawn(follow(port, Arc::clone(&received)));
        wait_for(number.saturating_sub(STARTING) * kinds)?;
    }

    let mut expected = STREAMS * kinds;
    loop {
        wait_for(expected)?;
        println!("{expected}");
        expected += STREAMS;
    }
}

/// Requests all three kinds, and acknowledges and counts each response.
async fn follow(port: u16, received: Arc<AtomicU64>) -> Result<()> {
    let socket = TcpStream::connect(("127.0.0.1", port)).await?;
    socket.set_nodelay(true)?;
    let (client, connection) = h2::client::handshake(socket).await?;

    let path = "envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources";
    let request = ::http::Request::post(format!("http://127.0.0.1/{path}"))
        .header("content-type", "application/grpc")
        .body(())?;

    let stream = async {
        let (response, mut requests) = client.ready().await?.send_request(request, false)?;
        let mut send = |request: Exchanged| {
            let bytes = Exchanged { names: vec!["web".to_owned()], ..request }.encode_to_vec();
            requests.send_data(
                [&[0][..], &(bytes.len() as u32).to_be_bytes(), &bytes].concat().into(),
                false,
            )
        };
        KINDS.iter().try_for_each(|kind| {
            send(Exchanged {
                type_url: format!("type.googleapis.com/envoy.config.{kind}"),
                ..Exchanged::default()
            })
        })?;

        let mut body = response.await?.into_body();
        let mut unread = BytesMut::new();
        while let Some(part) = body.data().await.transpose()? {
            body.flow_control().release_capacity(part.len())?;
            unread.extend_from_slice(&part);

            while let Some(message) = take_message(&mut unread) {
                send(Exchanged::decode(message)?)?;
                received.fetch_add(1, Relaxed);
            }
        }
        anyhow::Ok(())
    };

    tokio::try_join!(stream, async { Ok(connection.await?) }).map(drop)
}

/// Removes the first message of gRPC from the received bytes, if it is complete.
fn take_message(unread: &mut BytesMut) -> Option<BytesMut> {
    // A message begins with one byte of flags and four bytes for its length.
    const PREFIX: usize = 5;

    let length = unread.get(1..PREFIX)?.get_u32() as usize;
    if unread.len() < PREFIX + length {
        return None;
    }

    unread.advance(PREFIX);
    Some(unread.split_to(length))
}
