//! Finds the masters through ZooKeeper: a session that only reads, and a watch on the masters' directory.
//!
//! A session is never resumed: whatever changed in between is read again. Decision 0088 has the reasons for a client of
//! our own.

pub mod contenders;
pub mod protocol;

use super::members::HostPort;
use model::Text;
use model::acl::Secret;
use net::secret::UrlText;
use protocol::{Body, CHANGED, Operation, ProtocolError};
use rutter_core::Finding;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

/// The session timeout that is requested.
const SESSION: Duration = Duration::from_secs(10);
/// How long connecting to a server may take.
const CONNECT: Duration = Duration::from_secs(5);
/// The wait before the next server is tried.
const RETRY: Duration = Duration::from_secs(1);
/// How often a directory is looked for that does not exist yet.
const MISSING: Duration = Duration::from_secs(5);
/// The largest message; ZooKeeper's own limit is 1 MiB.
const MAX_MESSAGE: usize = 4 << 20;
/// The most masters.
const MAX_MASTERS: usize = 100;

/// The servers of ZooKeeper and the directory in which the masters are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Directory {
    servers: Vec<HostPort>,
    path: String,
    /// `user:password`.
    login: Option<Secret>,
}

/// What ZooKeeper says about the masters.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Found {
    /// The masters, the leading one first. They stay while ZooKeeper cannot be reached.
    pub masters: Vec<HostPort>,
    /// The host name of each master that has one.
    pub names: BTreeMap<HostPort, Text>,
    /// Why there is no newer list.
    pub failure: Option<Finding>,
}

/// Why a session ended.
#[derive(Debug, thiserror::Error)]
enum SessionError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Protocol(#[from] ProtocolError),
    #[error("no response in time")]
    Silent,
}

impl Directory {
    /// Parses `zk://user:password@host1:2181,host2:2181/path`; the error says what is wrong.
    pub(super) fn parse(text: &str) -> Result<Directory, String> {
        const PORT: u16 = 2181;
        let shown = UrlText(text);
        let wrong =
            || format!("{shown:?} is not written like \"zk://10.0.0.1:2181,10.0.0.2:2181/mesos\"");
        let (servers, path) =
            text.strip_prefix("zk://").and_then(|rest| rest.split_once('/')).ok_or_else(wrong)?;
        let (login, servers) = servers
            .rsplit_once('@')
            .map_or((None, servers), |(login, rest)| (Some(Secret(login.into())), rest));
        let server = |server: &str| {
            let (host, port) = match server.rsplit_once(':') {
                Some((host, port)) if !host.ends_with(':') => (host, port.parse().ok()?),
                _ => (server, PORT),
            };
            let host = host.trim_start_matches('[').trim_end_matches(']');
            (!host.is_empty()).then(|| HostPort { host: Text::new(host), port })
        };
        let servers: Option<Vec<HostPort>> = servers.split(',').map(server).collect();
        let path = path.trim_end_matches('/');
        if path.is_empty() {
            return Err(wrong());
        }
        Ok(Directory { servers: servers.ok_or_else(wrong)?, path: format!("/{path}"), login })
    }

    /// Follows the masters for ever.
    pub async fn follow(self, found: watch::Sender<Found>) {
        for server in self.servers.iter().cycle() {
            let Err(error) = self.session(server, &found).await;
            let detail = format!("{}:{}: {error}", server.host, server.port);
            fail(&found, "ZooKeeper cannot be read", detail);
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Follows the masters through one server until that fails.
    async fn session(
        &self,
        server: &HostPort,
        found: &watch::Sender<Found>,
    ) -> Result<Infallible, SessionError> {
        let mut session = Session::open(server).await?;
        if let Some(login) = &self.login {
            session.stream.write_all(&protocol::login(&login.0)).await?;
        }
        loop {
            let children = match session.read(Operation::Children, &self.path).await {
                Ok(children) => children,
                Err(SessionError::Protocol(ProtocolError::NoNode)) => {
                    let detail = format!("{} does not exist yet", self.path);
                    fail(found, "no master in ZooKeeper", detail);
                    session.changed_within(MISSING).await?;
                    continue;
                }
                Err(error) => return Err(error),
            };
            let children = Body(&children).names()?;
            let mut masters = Vec::new();
            let mut names = BTreeMap::new();
            for name in contenders::contenders(children).into_iter().take(MAX_MASTERS) {
                let path = format!("{}/{name}", self.path);
                match session.read(Operation::Data, &path).await {
                    Ok(data) => {
                        let data = Body(&data).buffer()?;
                        let master = contenders::master(&name, data);
                        names.extend(master.clone().zip(contenders::host_name(&name, data)));
                        masters.extend(master);
                    }
                    // It has just resigned; the watch reports that.
                    Err(SessionError::Protocol(ProtocolError::NoNode)) => {}
                    Err(error) => return Err(error),
                }
            }
            found.send_if_modified(|found| {
                let new = Found { masters, names, failure: None };
                let is_new = *found != new;
                *found = new;
                is_new
            });
            while !session.changed_within(SESSION).await? {}
        }
    }
}

/// Notes a failure. Of several servers that fail in turn, the first one stays, so that it is reported once.
fn fail(found: &watch::Sender<Found>, cause: &'static str, detail: String) {
    found.send_if_modified(|found| {
        let is_new = found.failure.as_ref().is_none_or(|failure| failure.cause != cause);
        if is_new {
            found.failure = Some(Finding::failure(cause, detail));
        }
        is_new
    });
}

/// An open session.
struct Session {
    stream: TcpStream,
    /// How long the server may be silent.
    timeout: Duration,
    last_packet_at: Instant,
    /// Whether a ping was sent since.
    is_pinged: bool,
    /// The number of the last request.
    number: i32,
    /// Whether the watched directory changed since it was last read.
    is_changed: bool,
    received: Vec<u8>,
}

impl Session {
    async fn open(server: &HostPort) -> Result<Session, SessionError> {
        let opening = async {
            let mut stream = TcpStream::connect((&*server.host, server.port)).await?;
            stream.write_all(&protocol::connect(SESSION)).await?;
            let mut session = Session {
                stream,
                timeout: SESSION,
                last_packet_at: Instant::now(),
                is_pinged: false,
                number: 0,
                is_changed: false,
                received: Vec::new(),
            };
            session.timeout = protocol::connected(&session.receive().await?)?;
            Ok(session)
        };
        timeout(CONNECT, opening).await.unwrap_or(Err(SessionError::Silent))
    }

    /// Reads a node; a directory is watched from then on.
    async fn read(&mut self, operation: Operation, path: &str) -> Result<Vec<u8>, SessionError> {
        let is_watched = operation == Operation::Children;
        if is_watched {
            self.is_changed = false;
        }
        self.number = self.number.wrapping_add(1).max(1);
        let request = protocol::request(self.number, operation, path, is_watched);
        self.stream.write_all(&request).await?;
        let deadline = Instant::now() + self.timeout;
        while let Some(message) = self.message(deadline).await? {
            let (number, result) = protocol::response(&message)?;
            if number == self.number {
                return Ok(result?.0.to_vec());
            }
        }
        Err(SessionError::Silent)
    }

    /// Waits until the watched directory changes; returns whether it did.
    async fn changed_within(&mut self, limit: Duration) -> Result<bool, SessionError> {
        let deadline = Instant::now() + limit;
        while !self.is_changed && self.message(deadline).await?.is_some() {}
        Ok(self.is_changed)
    }

    /// Returns the next message, or `None` at the deadline. Meanwhile the session is kept open.
    async fn message(&mut self, deadline: Instant) -> Result<Option<Vec<u8>>, SessionError> {
        loop {
            let timeout = if self.is_pinged { self.timeout * 2 / 3 } else { self.timeout / 3 };
            let until = self.last_packet_at + timeout;
            match timeout_at(deadline.min(until), self.receive()).await {
                Ok(message) => {
                    let message = message?;
                    self.is_changed |= protocol::response(&message)?.0 == CHANGED;
                    return Ok(Some(message));
                }
                Err(_) if Instant::now() >= deadline => return Ok(None),
                Err(_) if self.is_pinged => return Err(SessionError::Silent),
                Err(_) => {
                    self.stream.write_all(&protocol::ping()).await?;
                    self.is_pinged = true;
                }
            }
        }
    }

    /// Receives a message without its length. Cancel safe.
    async fn receive(&mut self) -> Result<Vec<u8>, SessionError> {
        loop {
            if let Some((length, _)) = self.received.split_first_chunk::<4>() {
                let length = usize::try_from(i32::from_be_bytes(*length)).unwrap_or(usize::MAX);
                if length > MAX_MESSAGE {
                    return Err(ProtocolError::Invalid.into());
                }
                if self.received.len() >= 4 + length {
                    self.last_packet_at = Instant::now();
                    self.is_pinged = false;
                    let message = self.received[4..4 + length].to_vec();
                    self.received.drain(..4 + length);
                    return Ok(message);
                }
            }
            if self.stream.read_buf(&mut self.received).await? == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
        }
    }
}

#[cfg(test)]
mod tests;
