//! Exchanges the full state over TCP, as initiator and as acceptor.

use super::Shell;
use super::counters::Counters;
use crate::node::JoinError;
use crate::protocol::{Answer, Protocol, Rejection, rejection};
use crate::stream::{ReadError, STATE_MAX, Side, read, write};
use crate::wire::{KeyRequest, UserRequest};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// The limit for a whole exchange (Consul's `TCPTimeout`).
const EXCHANGE_TIME: Duration = Duration::from_secs(10);

/// How long a node that uses the name of a newcomer may take to accept a connection.
const HOLDER_TIME: Duration = Duration::from_secs(1);

/// How long a closed node waits before it rejects another one. It may be starting, and open in a moment.
const OPENING_TIME: Duration = Duration::from_secs(2);

/// How many exchanges other nodes can begin at the same time. Further ones wait.
const ACCEPTED_MAX: usize = 32;

/// The beginning of the error if one node cannot read the other.
const KEYS_DIFFER: &str = "the gossip keys (-encrypt) of both nodes differ";

impl Shell {
    /// Exchanges the state in the background.
    pub(super) fn begin_exchange(self: &Arc<Self>, with: SocketAddr) {
        if self.is_open() {
            let node = Arc::clone(self);
            self.runtime.spawn(async move {
                match node.exchange(with).await {
                    Ok(()) | Err(JoinError::Itself) => {}
                    Err(JoinError::Refused(reason)) => {
                        node.rejections.rejected_by(with, &reason);
                    }
                    // It is a failed member, or will soon be one.
                    Err(JoinError::Io(error)) => {
                        tracing::debug!(address = %with, %error, "cannot exchange the state");
                    }
                }
            });
        }
    }

    pub(super) async fn exchange(self: &Arc<Self>, with: SocketAddr) -> Result<(), JoinError> {
        let attempts = async {
            match self.initiate(with).await {
                // One of both may have missed a change of the keys.
                Err(JoinError::Refused(why)) if why.starts_with(KEYS_DIFFER) => {
                    match self.compare_keys(with).await {
                        true => self.initiate(with).await,
                        false => Err(JoinError::Refused(why)),
                    }
                }
                result => result,
            }
        };
        let result = timeout(EXCHANGE_TIME, attempts).await;
        let result =
            result.unwrap_or_else(|_| Err(io::Error::from(io::ErrorKind::TimedOut).into()));
        Counters::add(match result {
            Ok(()) | Err(JoinError::Itself) => &self.counters.exchanges,
            Err(_) => &self.counters.failed_exchanges,
        });
        result
    }

    async fn initiate(self: &Arc<Self>, with: SocketAddr) -> Result<(), JoinError> {
        let (mut stream, challenge) = self.connect(with).await.map_err(of_connection)?;
        let state = self.with(Protocol::state);
        write(&mut stream, &self.keys.ring(), &challenge, Side::Initiator, &state).await?;
        let response = read(&mut stream, &self.keys.ring(), &challenge, Side::Acceptor).await;
        let response = response.map_err(|error| match error {
            ReadError::Io(error) => of_connection(error),
            ReadError::Unreadable(reason) => JoinError::Refused(format!("{KEYS_DIFFER}: {reason}")),
            error => JoinError::Refused(format!("invalid response: {error}")),
        })?;
        self.with(|protocol, now| protocol.answered(now, &response)).map_err(|rejection| {
            match rejection {
                Rejection::Malformed => JoinError::Refused("invalid response".to_owned()),
                Rejection::Refused(reason) if reason.is_empty() => JoinError::Refused(format!(
                    "{KEYS_DIFFER}: the other lacks this node's primary key"
                )),
                Rejection::Refused(reason) => JoinError::Refused(reason),
                Rejection::Itself => JoinError::Itself,
            }
        })
    }

    async fn accepted(self: &Arc<Self>, stream: TcpStream, from: SocketAddr) {
        let result = timeout(EXCHANGE_TIME, self.respond(stream, from)).await;
        match result {
            Ok(Ok(())) => Counters::add(&self.counters.exchanges),
            Ok(Err(ReadError::Unreadable(reason))) => self.unreadable(from, reason),
            Ok(Err(error)) => {
                Counters::add(&self.counters.failed_exchanges);
                tracing::debug!(%from, %error, "cannot exchange the state");
            }
            Err(_) => Counters::add(&self.counters.failed_exchanges),
        }
    }

    /// Counts a message to a node that is not open, and logs it at most once a minute.
    fn closed(&self, from: SocketAddr) {
        Counters::add(&self.counters.dropped_closed);
        if self.counters.may_log(self.started.elapsed()) {
            tracing::warn!(%from, "another node tries to join; allow it with `rutter operator allow-join`");
        }
    }

    async fn respond(
        self: &Arc<Self>,
        stream: TcpStream,
        from: SocketAddr,
    ) -> Result<(), ReadError> {
        let (mut stream, challenge, refusal) = self.accept(stream, from).await?;
        let stream = &mut stream;
        let state = read(stream, &self.keys.ring(), &challenge, Side::Initiator).await;
        // A result does not matter: it is checked below.
        let _ = timeout(OPENING_TIME, self.is_open.subscribe().wait_for(|is_open| *is_open)).await;
        let mut ring = self.keys.ring();
        let response = match &state {
            Ok(_) if let Some(refusal) = &refusal => {
                rejection(&format!("the node has verify_incoming, and refuses this one: {refusal}"))
            }
            Ok(_) if !self.is_open() => {
                self.closed(from);
                rejection("the node accepts others only after `rutter operator allow-join` on it")
            }
            Ok(request) if KeyRequest::is_one(request) => {
                let response;
                (response, ring) = self.answer_keys(request).await?;
                response
            }
            Ok(request) if UserRequest::is_one(request) => self.answer_user(request).await?,
            Ok(state) => self.answer(state).await?,
            // It cannot read this either, but from that it knows which key is missing.
            Err(ReadError::Unreadable(_)) => rejection(""),
            Err(_) => return state.map(drop),
        };
        write(stream, &ring, &challenge, Side::Acceptor, &response).await?;
        stream.shutdown().await?;
        // With unread bytes, the system would discard the response.
        let _closed = tokio::io::copy(&mut stream.take(STATE_MAX), &mut tokio::io::sink()).await;
        state.map(drop)
    }

    async fn answer(self: &Arc<Self>, state: &[u8]) -> io::Result<Vec<u8>> {
        let answer = |node: &Arc<Self>, is_final| {
            let answer = node.with(|protocol, now| protocol.answer(now, state, is_final));
            answer.map_err(io::Error::other)
        };
        match answer(self, false)? {
            Answer::Return(response) => Ok(response),
            Answer::Unless { holder } => {
                let connected = timeout(HOLDER_TIME, TcpStream::connect(holder.address)).await;
                // Only this proves that no process uses the address any more.
                let is_refused =
                    |error: &io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
                if connected.is_ok_and(|result| result.is_err_and(|error| is_refused(&error))) {
                    self.with(|protocol, now| protocol.has_ended(now, holder));
                }
                match answer(self, true)? {
                    Answer::Return(response) => Ok(response),
                    Answer::Unless { .. } => Err(io::Error::other("undecided")),
                }
            }
        }
    }
}

/// A fault of TLS does not pass by itself.
fn of_connection(error: io::Error) -> JoinError {
    match error.downcast::<net::tls::Refusal>().unwrap_or_else(Into::into) {
        net::tls::Refusal::Io(error) => JoinError::Io(error),
        refusal => JoinError::Refused(refusal.to_string()),
    }
}

/// Accepts exchanges of other nodes.
pub(super) async fn accept(node: &Arc<Shell>, listener: TcpListener) {
    let permits = Arc::new(Semaphore::new(ACCEPTED_MAX));
    loop {
        let permit = Arc::clone(&permits).acquire_owned().await.expect("it is never closed");
        match listener.accept().await {
            Ok((stream, from)) => {
                let node = Arc::clone(node);
                tokio::spawn(async move {
                    node.accepted(stream, from).await;
                    drop(permit);
                });
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept an exchange of gossip");
                tokio::time::sleep(super::ERROR_PAUSE).await;
            }
        }
    }
}
