//! Communication with other servers.
//!
//! openraft requests a client per server from [`Peers`] and sends it votes, entries and snapshots.
//! They become requests and responses of bytes (`wire`), which a [`Transport`] carries. The time for
//! a response depends on the size of the request: openraft itself would give entries only the
//! interval of heartbeats, in which a large one may never be sent and synced.

use std::fmt;
use std::future::Future;
use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, Either, select};
use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{AsyncRuntime, BasicNode, Instant, OptionalSend};

use crate::codec::invalid;
use crate::data_directory::IdentityFile;
use crate::engine::Host;
use crate::handle::Server;
use crate::log::LogStore;
use crate::options::Timing;
use crate::planted::{self, Bug};
use crate::shared::EngineState;
use crate::snapshot::Snapshots;
use crate::types::{LogId, Snapshot, Types, Vote};
use crate::wire::{Extent, Receiver, Request, Response, SNAPSHOT_CHUNK_BYTES, SnapshotChunk};

/// The time for the response to a small request. It grows for a server that needs more.
const ANSWER_WAIT: Duration = Duration::from_millis(500);
const MAX_ANSWER_WAIT: Duration = Duration::from_secs(2);

/// The time for a response that needs syncs, and for which a retry would begin from the start: a vote, or the
/// installation of a snapshot. A retry of entries only waits for the sync that is already in progress.
const SYNCED_ANSWER_WAIT: Duration = Duration::from_secs(10);

/// The slowest transfer that is waited for.
const SLOWEST_BYTES_PER_MS: usize = 1 << 10;

/// Carries messages to other servers.
///
/// It may lose, repeat and reorder them. A message has at most
/// [`MAX_MESSAGE_BYTES`](crate::MAX_MESSAGE_BYTES).
pub trait Transport: fmt::Debug + Send + Sync {
    /// Delivers a request to [`Engine::answer`](crate::Engine::answer) of a server, and
    /// returns its response. The caller limits the time by dropping the future.
    fn call(&self, to: Server, request: Bytes) -> BoxFuture<'static, io::Result<Bytes>>;

    /// Delivers a short request whose response nobody needs. The server may drop its future after the first poll.
    fn notify(&self, to: Server, request: Bytes);
}

/// Creates clients for the other servers.
pub(crate) struct Peers<H: Host> {
    pub transport: Option<Arc<dyn Transport>>,
    pub shared: Arc<EngineState>,
    pub snapshots: Arc<Snapshots>,
    pub identity: Arc<IdentityFile>,
    pub timing: Timing,
    pub log: LogStore<H>,
}

/// A client for one server.
pub(crate) struct Peer<H: Host> {
    server: Server,
    /// The time for its response to a small request.
    wait: Duration,
    transport: Option<Arc<dyn Transport>>,
    shared: Arc<EngineState>,
    snapshots: Arc<Snapshots>,
    identity: Arc<IdentityFile>,
    timing: Timing,
    log: LogStore<H>,
}

type Config<H> = Types<<H as Host>::Runtime>;
type Rpc<H> = RPCError<Config<H>>;

/// The longest time for sending so many bytes.
fn transfer_time(bytes: usize) -> Duration {
    Duration::from_millis((bytes / SLOWEST_BYTES_PER_MS) as u64)
}

impl<H: Host> Peer<H> {
    fn receiver(&self) -> Receiver {
        Receiver { cluster: self.identity.get().cluster, node: self.server.id }
    }

    async fn append(
        &mut self,
        request: AppendEntriesRequest<Config<H>>,
    ) -> Result<AppendResult<Config<H>>, Rpc<H>> {
        // Its heartbeats would keep a leader in office that can commit nothing. Without them, the others elect a new one.
        if self.log.is_hung() {
            return Err(Unreachable::new(&io::Error::other("the leader's own disk hangs")).into());
        }

        let extent = Extent::of(&request);

        match self.call(Request::Append(request)).await? {
            Response::Append(response) => {
                response.into_result(extent).map_err(|error| NetworkError::new(&error).into())
            }
            other => Err(unexpected(&other).into()),
        }
    }

    fn notify(&self, request: &Request<H::Runtime>) {
        if let Some(transport) = &self.transport {
            transport.notify(self.server.clone(), request.encode(self.receiver()));
        }
    }

    async fn call(&mut self, request: Request<H::Runtime>) -> Result<Response<H::Runtime>, Rpc<H>> {
        let request = request.encode(self.receiver());
        let limit = self.wait + transfer_time(request.len());
        let sent = <H::Runtime as AsyncRuntime>::Instant::now();
        let response = self.call_within(request, limit).await;
        let needed = (sent.elapsed() * 2).clamp(ANSWER_WAIT, MAX_ANSWER_WAIT);
        self.wait = needed.max(self.timing.shortest_election);
        response
    }

    async fn call_within(
        &self,
        request: Bytes,
        limit: Duration,
    ) -> Result<Response<H::Runtime>, Rpc<H>> {
        let Some(transport) = &self.transport else {
            let problem = format!("no transport to {}", self.server.address);
            let problem = io::Error::new(io::ErrorKind::NotConnected, problem);
            return Err(Unreachable::new(&problem).into());
        };
        let response = H::Runtime::timeout(limit, transport.call(self.server.clone(), request));
        let response = match response.await {
            Ok(Ok(response)) => Response::decode(&response),
            Ok(Err(error)) => return Err(Unreachable::new(&error).into()),
            Err(_) => Err(io::ErrorKind::TimedOut.into()),
        };
        match response {
            Ok(Response::Refused(reason)) => {
                self.shared.refused(&self.server, &reason);
                Err(Unreachable::new(&io::Error::other(reason)).into())
            }
            Ok(Response::Removed) => {
                self.shared.set_removed(true);
                Err(Unreachable::new(&io::Error::other("this server was removed")).into())
            }
            Ok(response) => Ok(response),
            Err(error) => Err(NetworkError::new(&error).into()),
        }
    }

    /// Sends the file of a snapshot in chunks. Returns the receiver's vote once it is installed.
    ///
    /// The last chunk is always empty, so that the long wait for the installation begins only when the receiver has just
    /// responded. Otherwise a small snapshot that is lost in a partition would hold up the replication after its end.
    async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: Snapshot,
    ) -> Result<Vote, StreamingError<Config<H>>> {
        let unreadable = |error: io::Error| StreamingError::Unreachable(Unreachable::new(&error));
        let meta = snapshot.meta;
        let snapshots = self.snapshots.clone();
        let of = meta.clone();
        let mut file = H::offload(move || snapshots.open(&of)).await.map_err(unreadable)?;
        let mut offset = 0;
        loop {
            let (read, chunk) = H::offload(move || {
                let mut chunk = Vec::with_capacity(SNAPSHOT_CHUNK_BYTES);
                let read = file.by_ref().take(SNAPSHOT_CHUNK_BYTES as u64).read_to_end(&mut chunk);
                (read.map(|_| file), Bytes::from(chunk))
            })
            .await;
            file = read.map_err(unreadable)?;
            let length = chunk.len();
            let is_last = if planted::is(Bug::LongWaitForLostSnapshot) {
                length < SNAPSHOT_CHUNK_BYTES
            } else {
                length == 0
            };
            let chunk = SnapshotChunk { vote, meta: meta.clone(), offset, bytes: chunk, is_last };
            let request = Request::<H::Runtime>::Snapshot(chunk).encode(self.receiver());
            // After the last chunk, the receiver installs the whole snapshot. If the response is lost,
            // it is sent again.
            let limit = if is_last {
                SYNCED_ANSWER_WAIT + transfer_time(request.len() + offset as usize)
            } else {
                self.wait.max(MAX_ANSWER_WAIT) + transfer_time(request.len())
            };
            match self.call_within(request, limit).await {
                Ok(Response::Snapshot(Some(vote))) => return Ok(vote),
                Ok(Response::Snapshot(None)) if !is_last => offset += length as u64,
                Ok(other) => return Err(StreamingError::Network(unexpected(&other))),
                Err(RPCError::Unreachable(error)) => {
                    return Err(StreamingError::Unreachable(error));
                }
                Err(error) => return Err(StreamingError::Network(NetworkError::new(&error))),
            }
        }
    }
}

/// The requests of one of openraft's streams to a follower, which are sent one after the other.
struct Appends<'p, H: Host, S> {
    peer: &'p mut Peer<H>,
    requests: S,
    /// The last entry that the follower has received and acknowledged in this stream.
    acknowledged: Option<LogId>,
    /// Whether a request has failed, or was accepted only in part. Later requests would leave a gap.
    is_broken: bool,
}

impl<H: Host, S: Stream<Item = AppendEntriesRequest<Config<H>>> + Unpin> Appends<'_, H, S> {
    /// Sends requests until one has a response. Returns `None` at the end of the stream.
    async fn next_response(&mut self) -> Option<Result<AppendResult<Config<H>>, Rpc<H>>> {
        if self.is_broken {
            return None;
        }

        let mut request = self.requests.next().await?;
        while self.only_commits(&request) {
            // The response would repeat the last one. If the notice is lost, the next heartbeat carries the index.
            self.peer.notify(&Request::Append(request));
            request = self.requests.next().await?;
        }

        let last_entry = request.entries.last().map(|entry| entry.log_id);
        let end = last_entry.or(request.prev_log_id);
        let response = self.peer.append(request).await;

        self.is_broken = !matches!(&response, Ok(Ok(stored)) if *stored == end);
        self.acknowledged = last_entry;
        Some(response)
    }

    /// Whether the commit index is all that is new in a request. That is never so for a heartbeat or the confirmation
    /// of a read, each of which is the first request of its stream.
    fn only_commits(&self, request: &AppendEntriesRequest<Config<H>>) -> bool {
        request.entries.is_empty()
            && self.acknowledged.is_some()
            && request.prev_log_id == self.acknowledged
    }
}

/// An error for a response to another kind of request.
fn unexpected<Rt: AsyncRuntime>(response: &Response<Rt>) -> NetworkError<Types<Rt>> {
    NetworkError::new(&invalid(format!("an unexpected response: {response:?}")))
}

impl<H: Host> RaftNetworkFactory<Config<H>> for Peers<H> {
    type Network = Peer<H>;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Peer<H> {
        Peer {
            server: Server { id: target, address: node.addr.clone() },
            wait: self.timing.shortest_election.max(ANSWER_WAIT),
            timing: self.timing,
            transport: self.transport.clone(),
            shared: self.shared.clone(),
            snapshots: self.snapshots.clone(),
            identity: self.identity.clone(),
            log: self.log.clone(),
        }
    }
}

impl<H: Host> RaftNetworkV2<Config<H>> for Peer<H> {
    type SnapshotData = ();

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Config<H>>,
        _option: RPCOption,
    ) -> Result<AppendResult<Config<H>>, Rpc<H>> {
        self.append(request).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Config<H>>, Rpc<H>>>, Rpc<H>>>
    where
        S: Stream<Item = AppendEntriesRequest<Config<H>>> + OptionalSend + Unpin + 'static,
    {
        let appends = Appends { peer: self, requests, acknowledged: None, is_broken: false };
        let responses = stream::unfold(appends, |mut appends| async move {
            let response = appends.next_response().await?;
            Some((response, appends))
        });

        Box::pin(std::future::ready(Ok(responses.boxed())))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Config<H>>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Config<H>>, Rpc<H>> {
        let request = Request::<H::Runtime>::Vote(request.into()).encode(self.receiver());

        match self.call_within(request, SYNCED_ANSWER_WAIT).await? {
            Response::Vote(response) => Ok(response),
            other => Err(unexpected(&other).into()),
        }
    }

    /// Implemented explicitly, because the default grants the vote.
    async fn pre_vote(
        &mut self,
        request: VoteRequest<Config<H>>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Config<H>>, Rpc<H>> {
        // openraft's election timer runs while a vote is synced. On slow disks, each election would therefore be
        // overtaken by the next. No election begins without this round, which openraft retries.
        if self.log.awaits_election(&self.timing) {
            let reason = io::Error::other("the last election may still be waiting for slow disks");
            return Err(Unreachable::new(&reason).into());
        }

        match self.call(Request::PreVote(request.into())).await? {
            Response::Vote(response) => Ok(response),
            other => Err(unexpected(&other).into()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Config<H>>, StreamingError<Config<H>>> {
        let sent = std::pin::pin!(self.send_snapshot(vote, snapshot));
        match select(std::pin::pin!(cancel), sent).await {
            Either::Left((closed, _)) => Err(closed.into()),
            Either::Right((sent, _)) => sent.map(SnapshotResponse::new),
        }
    }

    /// Implemented explicitly, because the default does nothing.
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Config<H>>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<Config<H>>, Rpc<H>> {
        match self.call(Request::Transfer(request)).await? {
            Response::Transfer(response) => Ok(response),
            other => Err(unexpected(&other).into()),
        }
    }
}
