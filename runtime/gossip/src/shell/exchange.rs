//! Exchanges the full state over TCP, as initiator and as acceptor.

use super::Shell;
use super::calls::CallError;
use super::counters::Counters;
use crate::introduction::{Expected, Mismatch};
use crate::node::JoinError;
use crate::notice::NoticeKind;
use crate::protocol::{
    Answer, Draft, Merge, Offer, Rejection, accepted_state, is_rejection, rejection,
};
use crate::seal::Ring;
use crate::stream::{Allowance, ReadError, STATE_MAX, Side, read, write};
use crate::wire::envelope::{RequestHead, decode_probe, encode_datagrams};
use crate::wire::{Identity, KeyRequest, Malformed, UserRequest};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::yield_now;
use tokio::time::timeout;

/// How long a node that uses the name of a newcomer may take to respond.
const HOLDER_TIME: Duration = Duration::from_secs(1);

/// How long a closed node waits before it rejects another one. It may be starting, and open in a moment.
const OPENING_TIME: Duration = Duration::from_secs(2);

/// How many exchanges other nodes can begin at the same time. Further ones wait.
const ACCEPTED_MAX: usize = 32;

/// How many of those can have a large state, and how many of those that this node begins. Further ones wait, or get an
/// excerpt.
pub(super) const LARGE_MAX: usize = 4;

/// How much of its state a node sends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Extent {
    Full,
    /// An excerpt, if the datacenter is large.
    Short,
}

/// Why one attempt at an exchange has failed.
enum AttemptError {
    /// One node cannot read the other, for this reason.
    KeysDiffer(String),
    Other(JoinError),
}

impl From<JoinError> for AttemptError {
    fn from(error: JoinError) -> AttemptError {
        AttemptError::Other(error)
    }
}

impl From<AttemptError> for JoinError {
    fn from(error: AttemptError) -> JoinError {
        match error {
            AttemptError::KeysDiffer(reason) => JoinError::Refused(format!(
                "the gossip keys (-encrypt) of both nodes differ: {reason}"
            )),
            AttemptError::Other(error) => error,
        }
    }
}

impl Shell {
    /// Exchanges the state in the background.
    pub(super) fn begin_exchange(self: &Arc<Self>, with: SocketAddr, expected: Expected) {
        if self.is_open() {
            let node = Arc::clone(self);
            self.runtime.spawn(async move {
                match node.exchange(with, &expected, Extent::Full).await {
                    Ok(()) | Err(JoinError::Itself) => {}
                    Err(JoinError::Refused(reason)) => {
                        node.rejections.rejected_by(with, &reason);
                    }
                    Err(JoinError::OtherCluster(_, reason) | JoinError::OtherNode(reason)) => {
                        node.rejections.mismatched(with, &expected, &reason);
                    }
                    // It is a failed member, or will soon be one.
                    Err(JoinError::Io(error)) => {
                        tracing::debug!(address = %with, %error, "cannot exchange the state");
                    }
                }
            });
        }
    }

    pub(super) async fn exchange(
        self: &Arc<Self>,
        with: SocketAddr,
        expected: &Expected,
        extent: Extent,
    ) -> Result<(), JoinError> {
        let allowance = Allowance::new(&self.large_initiated);
        let attempts = async {
            let mut result = self.initiate(with, expected, extent, &allowance).await;

            // One of both may have missed a change of the keys.
            let keys_differ = matches!(result, Err(AttemptError::KeysDiffer(_)));
            if keys_differ && self.compare_keys(with, expected).await {
                result = self.initiate(with, expected, extent, &allowance).await;
            }
            result.map_err(JoinError::from)
        };
        let result = allowance.limit(attempts).await;
        let result = result.unwrap_or_else(|| Err(io::Error::from(io::ErrorKind::TimedOut).into()));
        Counters::add(match result {
            Ok(()) | Err(JoinError::Itself) => &self.counters.exchanges,
            Err(_) => &self.counters.failed_exchanges,
        });
        result
    }

    async fn initiate(
        self: &Arc<Self>,
        with: SocketAddr,
        expected: &Expected,
        extent: Extent,
        allowance: &Allowance<'_>,
    ) -> Result<(), AttemptError> {
        let ring = self.keys.ring();
        let state = async {
            if extent == Extent::Full && self.lock().is_large() {
                allowance.enlarge().await;
            }
            let draft = self.with(|protocol, now| match extent {
                Extent::Full => protocol.begin_state(now),
                Extent::Short => protocol.begin_join(now, with),
            });
            self.complete(draft).await
        };
        let response = self.call_within(allowance, with, expected, &ring, state).await;
        let (head, response) = response.map_err(|error| match error {
            CallError::Read(ReadError::Io(error)) => self.of_connection(with, error).into(),
            CallError::Read(ReadError::Unreadable(reason)) => {
                AttemptError::KeysDiffer(reason.to_string())
            }
            CallError::Read(error) => {
                JoinError::Refused(format!("invalid response: {error}")).into()
            }
            CallError::Mismatch(Mismatch::Cluster(id), reason) => {
                JoinError::OtherCluster(id, reason).into()
            }
            CallError::Mismatch(Mismatch::Datacenter, reason) if expected.is_given() => {
                JoinError::Refused(reason).into()
            }
            CallError::Mismatch(_, reason) => JoinError::OtherNode(reason).into(),
        })?;
        if let Some(address) = head.and_then(|head| head.holder) {
            // If a node with this ID lives there, both learn of each other from the introductions.
            self.begin_probe(Identity { id: self.options.id, generation: 0, address }, Vec::new());
        }
        self.learn_response(&response).await.map_err(|rejection| match rejection {
            Rejection::Malformed => JoinError::Refused("invalid response".to_owned()).into(),
            Rejection::Refused(reason) if reason.is_empty() => {
                AttemptError::KeysDiffer("the other lacks this node's primary key".to_owned())
            }
            Rejection::Refused(reason) => JoinError::Refused(reason).into(),
            Rejection::Itself => JoinError::Itself.into(),
        })
    }

    /// A fault of TLS does not pass by itself. With TLS 1.3, a rejected certificate shows only at the first read.
    fn of_connection(&self, with: SocketAddr, error: io::Error) -> JoinError {
        match error.downcast::<net::tls::Refusal>().unwrap_or_else(Into::into) {
            net::tls::Refusal::Io(error) => JoinError::Io(error),
            refusal => {
                self.tls.note_failure(with, &refusal);
                JoinError::Refused(refusal.to_string())
            }
        }
    }

    async fn learn_response(self: &Arc<Self>, response: &[u8]) -> Result<(), Rejection> {
        let offer = self.check(accepted_state(response)?).await?;
        self.admit_version_of_callee(&offer).map_err(|it| Rejection::Refused(it.to_string()))?;

        let mut merge = self.with(|protocol, now| protocol.admit_callee(now, &offer))?;
        self.merge(&mut merge).await;
        Ok(())
    }

    /// Checks a state. This and the next two let the thread respond to probes between their steps.
    async fn check<'a>(&self, state: &'a [u8]) -> Result<Offer<'a>, Malformed> {
        let mut offer = Offer::new(state, self.lock().identity())?;
        while !offer.check_step()? {
            yield_now().await;
        }
        Ok(offer)
    }

    async fn merge(self: &Arc<Self>, merge: &mut Merge<'_>) {
        while !self.with(|protocol, now| protocol.merge_step(now, merge)) {
            yield_now().await;
        }
    }

    async fn complete(&self, mut draft: Draft) -> Vec<u8> {
        while !self.lock().write_step(&mut draft) {
            yield_now().await;
        }
        draft.into_bytes()
    }

    async fn accepted(self: &Arc<Self>, stream: TcpStream, from: SocketAddr) {
        let allowance = Allowance::new(&self.large_accepted);
        match allowance.limit(self.respond(stream, from, &allowance)).await {
            Some(Ok(())) => Counters::add(&self.counters.exchanges),
            Some(Err(ReadError::Unreadable(reason))) => self.unreadable(from, reason),
            Some(Err(error)) => {
                Counters::add(&self.counters.failed_exchanges);
                tracing::debug!(%from, %error, "cannot exchange the state");
            }
            None => Counters::add(&self.counters.failed_exchanges),
        }
    }

    /// Counts a message to a node that is not open, and logs it at most once a minute.
    fn closed(&self, from: SocketAddr) {
        Counters::add(&self.counters.dropped_closed);
        let reason = "joining needs `rutter operator allow-join`";
        self.rejections.refusals.add(from, reason, std::time::Instant::now());
        if self.counters.may_log(self.started.elapsed()) {
            tracing::warn!(%from, "another node tries to join; allow it with `rutter operator allow-join`");
        }
    }

    async fn respond(
        self: &Arc<Self>,
        stream: TcpStream,
        from: SocketAddr,
        allowance: &Allowance<'_>,
    ) -> Result<(), ReadError> {
        let (mut stream, challenge, refusal) = self.accept(stream, from).await?;
        let stream = &mut stream;
        let state = read(stream, &self.keys.ring(), &challenge, Side::Initiator, allowance).await;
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
            Ok(message) => {
                let response;
                (response, ring) = self.answer_message(message, from, allowance).await?;
                response
            }
            // It cannot read this either, but from that it knows which key is missing.
            Err(ReadError::Unreadable(_)) => rejection(""),
            Err(_) => return state.map(drop),
        };
        write(stream, &ring, &challenge, Side::Acceptor, allowance, &response).await?;
        stream.shutdown().await?;
        // With unread bytes, the system would discard the response.
        let _closed = tokio::io::copy(&mut stream.take(STATE_MAX), &mut tokio::io::sink()).await;
        state.map(drop)
    }

    /// The response to any message, and the keys for it.
    async fn answer_message(
        self: &Arc<Self>,
        message: &[u8],
        from: SocketAddr,
        allowance: &Allowance<'_>,
    ) -> io::Result<(Vec<u8>, Arc<Ring>)> {
        let (head, request) = RequestHead::split(message).map_err(io::Error::other)?;
        let (mut own, refusal) = self.greet(&head, from);
        let caller = &head.caller;
        if let Some(reason) = refusal {
            return Ok((own.wrap(&rejection(&reason)), self.keys.ring()));
        }
        let (response, ring) = self.answer_request(request, allowance).await?;
        if !is_rejection(&response) {
            self.notices.end(&caller.name, caller.address);
            return Ok((own.wrap(&response), ring));
        }

        let holder = self.lock().living(caller.id).filter(|run| run.address != caller.address);
        own.holder = holder.map(|run| run.address);
        if holder.is_some() || caller.id == own.callee.id {
            self.notice(NoticeKind::DuplicateId, caller, holder);
        }

        Ok((own.wrap(&response), ring))
    }

    async fn answer_request(
        self: &Arc<Self>,
        request: &[u8],
        allowance: &Allowance<'_>,
    ) -> io::Result<(Vec<u8>, Arc<Ring>)> {
        let response = match decode_probe(request) {
            Some(_) if self.encounters.stays_apart() => encode_datagrams(&[]),
            Some(probe) => self.with(|protocol, now| protocol.answer_probe(now, probe)),
            None if KeyRequest::is_one(request) => return self.answer_keys(request).await,
            None if UserRequest::is_one(request) => {
                // The request may change the keys.
                let ring = self.keys.ring();
                return Ok((self.answer_user(request).await?, ring));
            }
            None => self.answer(request, allowance).await?,
        };
        Ok((response, self.keys.ring()))
    }

    async fn answer(
        self: &Arc<Self>,
        state: &[u8],
        allowance: &Allowance<'_>,
    ) -> io::Result<Vec<u8>> {
        let offer = self.check(state).await.map_err(io::Error::other)?;
        if let Err(outdated) = self.admit_version(&offer) {
            return Ok(rejection(&outdated.to_string()));
        }

        let admit =
            |is_final| self.with(|protocol, now| protocol.admit_caller(now, &offer, is_final));
        let mut admitted = admit(false);
        if let Err(Answer::Unless { holder }) = admitted {
            // The call itself notices another node at the address. Silence proves nothing.
            let probed = timeout(HOLDER_TIME, self.probe(holder, &[])).await;
            if let Ok(Err(CallError::Read(ReadError::Io(error)))) = probed
                && error.kind() == io::ErrorKind::ConnectionRefused
            {
                self.with(|protocol, now| protocol.has_ended(now, holder));
            }
            admitted = admit(true);
        }
        let mut merge = match admitted {
            Ok(merge) => merge,
            Err(Answer::Return(response)) => return Ok(response),
            Err(Answer::Unless { .. }) => return Err(io::Error::other("undecided")),
        };
        self.merge(&mut merge).await;
        let draft =
            self.with(|protocol, _| protocol.begin_answer(&merge, || allowance.try_enlarge()));
        Ok(self.complete(draft).await)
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
