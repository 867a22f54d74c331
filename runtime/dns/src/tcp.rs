//! TCP, also with TLS (RFC 7858): answers pipelined queries in order, and closes idle and slow connections.

use crate::answer::Channel;
use crate::metrics::{Count, Tally};
use crate::slow::{Client, Slow};
use net::connections::Connections;
use net::tls::{Connection, HANDSHAKE_LIMIT, Tls};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, BufWriter};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// The longest accepted query, as for UDP.
const MAX_QUESTION: usize = 4096;

/// Before a restart, how long a new connection may take to send its first query. The next process waits meanwhile.
const FIRST_QUERY_TIME: Duration = Duration::from_millis(500);

/// Accepts and serves TCP connections.
pub(crate) struct Acceptor {
    pub slow: Arc<Slow>,
    pub connections: Connections,
    pub idle: Duration,
    /// Counts responses from the table, and all other events.
    pub tally: Arc<Tally>,
    /// Counts responses by the slow path.
    pub slow_tally: Arc<Tally>,
    pub stop: watch::Receiver<bool>,
    /// Becomes true before a restart.
    pub draining: watch::Receiver<bool>,
}

impl Acceptor {
    /// Accepts connections until it is stopped.
    pub async fn run(self: Arc<Self>, listener: TcpListener, tls: Option<Tls>) {
        let mut stop = self.stop.clone();
        loop {
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                _ = stop.wait_for(|stop| *stop) => return,
                () = self.draining_for(Duration::ZERO) => return,
            };
            match accepted {
                Ok((stream, client)) => self.admit(stream, client, tls.clone()),
                Err(error) => {
                    // Most likely the process has no free file descriptors; closing connections will free some.
                    tracing::warn!(%error, "dns connection cannot be accepted");
                    crate::findings::socket_failed(&error);
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
    }

    fn admit(self: &Arc<Self>, stream: TcpStream, client: SocketAddr, tls: Option<Tls>) {
        let Ok(permit) = self.connections.acquire(client.ip()) else {
            self.tally.count(Count::ConnectionsRefused);
            return;
        };
        let acceptor = Arc::clone(self);
        let opened = self.tally.open();
        let mut stop = self.stop.clone();
        tokio::spawn(async move {
            tokio::select! {
                ended = acceptor.begin(stream, client, tls) => {
                    if ended.is_err() {
                        acceptor.tally.count(Count::ConnectionsDropped);
                    }
                }
                _ = stop.wait_for(|stop| *stop) => {}
            }
            drop((permit, opened));
        });
    }

    /// Makes the handshake, if the port has TLS.
    async fn begin(
        &self,
        stream: TcpStream,
        client: SocketAddr,
        tls: Option<Tls>,
    ) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let Some(tls) = tls else {
            return self.serve_connection(Box::new(stream), client.ip()).await;
        };
        match tokio::time::timeout(HANDSHAKE_LIMIT, Box::pin(tls.accept(stream))).await? {
            Ok(stream) => self.serve_connection(Box::new(stream), client.ip()).await,
            Err(refusal) => {
                tls.refuse(client, &refusal);
                Err(io::Error::other(refusal))
            }
        }
    }

    /// Answers a connection's queries until the client closes it.
    async fn serve_connection(&self, stream: Connection, client: IpAddr) -> io::Result<()> {
        let (reader, writer) = tokio::io::split(stream);
        let mut reader = BufReader::with_capacity(2048, reader);
        let mut writer = BufWriter::with_capacity(4096, writer);
        let mut packet = Vec::new();
        let mut patience = FIRST_QUERY_TIME;

        loop {
            // Responses to pipelined queries are sent together. But a response must not wait until the next
            // query is complete.
            if !holds_message(reader.buffer()) {
                self.in_time(writer.flush()).await?;
            }

            let next_query = async {
                // A connection ends only between two queries, after which clients reconnect (RFC 7766 §6.2.4).
                tokio::select! {
                    biased;
                    filled = reader.fill_buf() => match filled {
                        Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => return Err(error),
                        _ => {}
                    },
                    () = self.draining_for(patience) => return Ok(false),
                }
                receive(&mut reader, &mut packet).await
            };
            if !self.in_time(next_query).await? {
                return Ok(());
            }
            patience = Duration::ZERO;

            let (answered, tally) = match self.slow.try_answer(Channel::Tcp, &packet, client) {
                Ok(answered) => (answered, &self.tally),
                Err(reason) => {
                    self.tally.detoured(reason);
                    self.in_time(writer.flush()).await?;

                    let client = Client { ip: client, permit: None };
                    (self.slow.answer(Channel::Tcp, &packet, client).await, &self.slow_tally)
                }
            };
            let Some((reply, answer)) = answered else {
                self.tally.count(Count::Ignored);
                continue;
            };
            tally.answered(&reply);
            let length = u16::try_from(answer.len()).map_err(io::Error::other)?;
            self.in_time(async {
                writer.write_all(&length.to_be_bytes()).await?;
                writer.write_all(&answer).await
            })
            .await?;
        }
    }

    /// Waits until the server drains, and then for `delay`.
    async fn draining_for(&self, delay: Duration) {
        // An error means that the server is gone.
        let _ = self.draining.clone().wait_for(|is_draining| *is_draining).await;

        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
    }

    async fn in_time<T>(&self, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        match tokio::time::timeout(self.idle, work).await {
            Ok(done) => done,
            Err(_) => Err(io::ErrorKind::TimedOut.into()),
        }
    }
}

/// Whether the buffer has a complete message.
fn holds_message(buffer: &[u8]) -> bool {
    buffer
        .split_first_chunk::<2>()
        .is_some_and(|(length, message)| message.len() >= usize::from(u16::from_be_bytes(*length)))
}

/// Reads one message; returns false at the end of the stream.
async fn receive(
    reader: &mut (impl AsyncReadExt + Unpin),
    packet: &mut Vec<u8>,
) -> io::Result<bool> {
    let mut length = [0; 2];
    match reader.read_exact(&mut length).await {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(false),
        done => done?,
    };
    let length = usize::from(u16::from_be_bytes(length));
    if length > MAX_QUESTION {
        return Err(io::ErrorKind::InvalidData.into());
    }
    packet.resize(length, 0);
    reader.read_exact(packet).await?;
    Ok(true)
}
