//! Handles the requests of other servers.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver;
use tracing::info;

use crate::engine::{Host, Running};
use crate::snapshot::Snapshots;
use crate::types::{LogId, Snapshot, Vote};
use crate::wire::{Appended, Extent, Request, Response, SnapshotChunk};

/// Handles a request and returns the encoded response.
pub(crate) async fn answer<H: Host>(server: &Running<H>, request: &Bytes) -> Bytes {
    let response = match Request::decode(request) {
        Ok((to, _)) if to.node != server.node => Err("the request is for another server".into()),
        Ok((to, request)) => match server.admit_cluster(to.cluster).await {
            Ok(_until_handled) => handle(server, request).await,
            Err(refused) => Err(refused),
        },
        Err(error) => Err(error.to_string()),
    };
    response.unwrap_or_else(Response::Refused).encode()
}

async fn handle<H: Host>(
    server: &Running<H>,
    request: Request<H::Runtime>,
) -> Result<Response<H::Runtime>, String> {
    let raft = &server.raft;
    Ok(match request {
        Request::Append(request) => {
            on_leader_message(server, &request.vote, request.leader_commit);

            let extent = Extent::of(&request);
            let result = raft.append_entries(request).await.map_err(text)?;
            Response::Append(Appended::new(result, extent))
        }
        Request::Vote(request) | Request::PreVote(request) if is_removed(server, &request.vote) => {
            Response::Removed
        }
        Request::Vote(ballot) => {
            let request = ballot.into_request(own_vote(server));
            Response::Vote(raft.vote(request).await.map_err(text)?)
        }
        Request::PreVote(ballot) => {
            let request = ballot.into_request(own_vote(server));
            Response::Vote(raft.pre_vote(request).await.map_err(text)?)
        }
        Request::Transfer(request) => {
            Response::Transfer(raft.handle_transfer_leader(request).await.map_err(text)?)
        }
        Request::Snapshot(chunk) => {
            let vote = chunk.vote;
            let meta = chunk.meta.clone();
            if !receive::<H>(server.snapshots.clone(), chunk).await.map_err(text)? {
                return Ok(Response::Snapshot(None));
            }
            info!(index = meta.last_log_id.map(|id| id.index), "received a snapshot");
            let installed = raft.install_full_snapshot(vote, Snapshot { meta, snapshot: () }).await;
            Response::Snapshot(Some(installed.map_err(text)?.vote))
        }
    })
}

fn own_vote<H: Host>(server: &Running<H>) -> Vote {
    server.raft.server_metrics().borrow_watched().vote
}

/// Records the contact with the leader, unless a newer one is known.
fn on_leader_message<H: Host>(server: &Running<H>, leader: &Vote, commit: Option<LogId>) {
    if *leader >= own_vote(server) {
        server.contact.record();
        server.shared.set_removed(false);
        server.contact.committed(leader, commit);
    }
}

/// Whether this server is the leader and has removed the candidate, which may not know that: a removed
/// server does not receive the entry that removes it.
fn is_removed<H: Host>(server: &Running<H>, vote: &Vote) -> bool {
    let candidate = vote.leader_id.voted_for;
    server.leadership.borrow().is_leader && server.members().get_node(&candidate).is_none()
}

async fn receive<H: Host>(snapshots: Arc<Snapshots>, chunk: SnapshotChunk) -> io::Result<bool> {
    H::offload(move || snapshots.receive(&chunk)).await
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
