//! One request and its response over TCP, with the introductions that both ends check first.

use super::{Shell, connect};
use crate::introduction::{Expected, Introduction, Meeting, Mismatch};
use crate::notice::{Notice, NoticeKind};
use crate::protocol::Machine;
use crate::seal::Ring;
use crate::stream::{Allowance, ReadError, Side, read, write};
use crate::wire::Identity;
use crate::wire::envelope::{RequestHead, ResponseHead, encode_probe};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The time for a probe over TCP: four round trips of a second, with TLS.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a machine has to accept or refuse a connection. TCP repeats a lost SYN after a second.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1500);

/// The most connections to members that have stopped reporting. Further ones wait for up to [`PROBE_TIMEOUT`].
pub(super) const MAX_CONNECTING: usize = 256;

/// Why a request has no response.
#[derive(Debug, thiserror::Error)]
pub(super) enum CallError {
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The node at the address is not the expected one, and has not handled the request.
    #[error("{1}")]
    Mismatch(Mismatch, String),
}

impl From<io::Error> for CallError {
    fn from(error: io::Error) -> CallError {
        CallError::Read(error.into())
    }
}

/// A response, with its head unless the node has rejected this one unread.
pub(super) type Response = (Option<ResponseHead>, Vec<u8>);

impl Shell {
    /// What this node states about itself.
    pub(super) fn introduction(&self) -> Introduction {
        Introduction::of(&self.options, self.affiliation.borrow().clone())
    }

    /// Sends a short request.
    pub(super) async fn call(
        self: &Arc<Self>,
        to: SocketAddr,
        expected: &Expected,
        ring: &Ring,
        request: impl FnOnce() -> Vec<u8>,
    ) -> Result<Response, CallError> {
        let allowance = Allowance::new(&self.large_initiated);
        self.call_within(&allowance, to, expected, ring, async { request() }).await
    }

    /// Sends a request, which is made when the connection is established.
    pub(super) async fn call_within(
        self: &Arc<Self>,
        allowance: &Allowance<'_>,
        to: SocketAddr,
        expected: &Expected,
        ring: &Ring,
        request: impl Future<Output = Vec<u8>>,
    ) -> Result<Response, CallError> {
        self.admit_address(to).map_err(io::Error::other)?;
        let (mut stream, challenge) = connect(&self.options, to).await?;
        let sent = RequestHead { caller: self.introduction(), expected: expected.clone() };
        let request = sent.wrap(&request.await);
        write(&mut stream, ring, &challenge, Side::Initiator, allowance, &request).await?;
        drop(request);
        let mut response = read(&mut stream, ring, &challenge, Side::Acceptor, allowance).await?;
        let (head, rest) = ResponseHead::split(&response).map_err(io::Error::other)?;
        response.drain(..response.len() - rest.len());
        if let Some(head) = &head {
            self.note_own_id(&head.callee);
            let absent = expected.id().filter(|id| *id != head.callee.id);
            let ended =
                absent.and_then(|id| self.lock().living(id)).filter(|run| run.address == to);
            // Behind a translation of addresses, another node may respond although the member lives.
            if let Some(run) = ended
                && head.callee.address == to
            {
                self.with(|protocol, now| protocol.has_ended(now, run));
            }
            let meeting = self.meeting(&sent, head);
            meeting.check().map_err(|it| CallError::Mismatch(it, meeting.explain(it)))?;
        }
        Ok((head, response))
    }

    /// The head of the response to a caller at `from`, and why its request must not be handled.
    pub(super) fn greet(
        &self,
        request: &RequestHead,
        from: SocketAddr,
    ) -> (ResponseHead, Option<String>) {
        let caller = &request.caller;
        self.note_own_id(caller);
        let knows_caller = self.lock().knows(caller.id);
        let head = ResponseHead { callee: self.introduction(), knows_caller, holder: None };
        let meeting = self.meeting(request, &head);
        let refusal = meeting.check().map_err(|it| meeting.explain(it)).and_then(|()| {
            self.admit(&caller.name, caller.id)?;
            [caller, &head.callee].into_iter().try_for_each(|node| {
                check_reachable(node, from)
                    .inspect_err(|_| self.notice(NoticeKind::Loopback, node, None))
            })
        });
        if let Err(reason) = &refusal {
            self.rejections.mismatched(caller.address, &request.expected, reason);
        }
        (head, refusal.err())
    }

    /// Remembers a fault of a node, for the operator. `holder` is another member that has the node's ID.
    pub(super) fn notice(&self, kind: NoticeKind, node: &Introduction, holder: Option<Identity>) {
        self.notices.add(Notice { kind, node: node.name.clone(), address: node.address }, holder);
    }

    fn meeting<'m>(&self, request: &'m RequestHead, response: &'m ResponseHead) -> Meeting<'m> {
        let RequestHead { caller, expected } = request;
        let callee = &response.callee;
        let is_known = response.knows_caller;
        let is_wan = self.options.is_wan;
        Meeting { caller, callee, expected, is_known, is_wan }
    }

    /// Publishes the address of a server that has this node's ID.
    fn note_own_id(&self, other: &Introduction) {
        if other.id == self.options.id && other.address != self.options.advertise {
            self.duplicate.send_replace(other.affiliation.server_address.clone());
        }
    }

    pub(crate) async fn cluster_at(self: &Arc<Self>, address: SocketAddr) -> Option<u128> {
        let ring = self.keys.ring();
        let response = self.call(address, &Expected::Anyone, &ring, || encode_probe(&[])).await;
        response.ok()?.0?.callee.affiliation.cluster
    }

    /// Sends a probe over TCP in the background.
    pub(super) fn begin_probe(self: &Arc<Self>, member: Identity, datagram: Vec<u8>) {
        let node = Arc::clone(self);
        self.runtime.spawn(async move { node.complete_probe(member, &datagram).await });
    }

    async fn complete_probe(self: &Arc<Self>, member: Identity, datagram: &[u8]) {
        if let Ok(Ok((_, response))) = timeout(PROBE_TIMEOUT, self.probe(member, datagram)).await {
            self.with(|protocol, now| protocol.probe_answered(now, member, &response));
        }
    }

    /// Finds out in the background whether a member's machine runs, and if so, probes the member over TCP.
    pub(super) fn begin_connect(self: &Arc<Self>, member: Identity, datagram: Vec<u8>) {
        let node = Arc::clone(self);

        self.runtime.spawn(async move {
            let Ok(_permit) = timeout(PROBE_TIMEOUT, node.connecting.acquire()).await else {
                return;
            };

            let machine = match timeout(CONNECT_TIMEOUT, TcpStream::connect(member.address)).await {
                Ok(Ok(_)) => Machine::Accepts,
                Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => Machine::Refuses,
                Ok(Err(_)) | Err(_) => Machine::Silent,
            };
            tracing::debug!(address = %member.address, ?machine, "member neither reports nor responds over UDP");
            node.with(|protocol, now| protocol.connected(now, member, machine));

            if machine == Machine::Accepts {
                node.complete_probe(member, &datagram).await;
            }
        });
    }

    /// Sends a datagram over TCP. An empty one only finds out who has the address.
    pub(super) async fn probe(
        self: &Arc<Self>,
        member: Identity,
        datagram: &[u8],
    ) -> Result<Response, CallError> {
        let expected = Expected::Exactly(member.id);
        self.call(member.address, &expected, &self.keys.ring(), || encode_probe(datagram)).await
    }
}

/// Rejects a node that advertises a loopback address, if the other end of the connection is on another machine.
fn check_reachable(node: &Introduction, other_end: SocketAddr) -> Result<(), String> {
    let Introduction { name, address, .. } = node;
    if !address.ip().is_loopback() || net::host::is_own(other_end.ip()) {
        return Ok(());
    }
    Err(format!(
        "{name} advertises the loopback address {}, at which other machines cannot reach it; start it with -advertise \
         and an address of its machine",
        address.ip()
    ))
}
