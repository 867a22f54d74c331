//! The messages between servers, as bytes.
//!
//! ```text
//! request:   version 1, kind 1, cluster 16, receiver 8, body
//! response:  version 1, kind 1, body
//! ```
//!
//! Integers are big-endian, as in `codec`. The cluster and the receiver's ID are checked, because an
//! address may belong to another server than the sender believes. A newer version is an error; the
//! sender then tries again later, until the receiver has been upgraded.

use std::io;

use bytes::Bytes;
use openraft::AsyncRuntime;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};

use crate::codec::{
    Input, decode_membership, decode_payload, encode_membership, encode_payload, invalid,
    put_count, put_position, put_u64,
};
use crate::options::MAX_ENTRY_BYTES;
use crate::types::{Entry, LogId, SnapshotMeta, StoredMembership, Types, Vote, log_id, term_of};

/// The version of the messages.
const VERSION: u8 = 1;

/// The most bytes of a message: the largest entry after a full slice of smaller ones, and room for
/// the positions. A transport may reject larger frames.
pub const MAX_MESSAGE_BYTES: usize = MAX_ENTRY_BYTES + (2 << 20);

/// The bytes of a snapshot in one message.
pub(crate) const SNAPSHOT_CHUNK_BYTES: usize = 1 << 20;

const APPEND: u8 = 1;
const VOTE: u8 = 2;
const PRE_VOTE: u8 = 3;
const SNAPSHOT: u8 = 4;
const TRANSFER: u8 = 5;
const REFUSED: u8 = 6;
const REMOVED: u8 = 7;

/// For whom a request is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Receiver {
    pub cluster: u128,
    pub node: u64,
}

/// A request to another server.
#[derive(Debug, Clone)]
pub(crate) enum Request<Rt: AsyncRuntime> {
    Append(AppendEntriesRequest<Types<Rt>>),
    Vote(Ballot),
    PreVote(Ballot),
    Snapshot(SnapshotChunk),
    Transfer(TransferLeaderRequest<Types<Rt>>),
}

/// A candidate's request for a vote.
#[derive(Debug, Clone)]
pub(crate) struct Ballot {
    pub vote: Vote,
    pub last_log_id: Option<LogId>,
    /// Whether the leader has asked the candidate to take over, so that its lease does not count.
    pub is_transfer: bool,
}

impl<Rt: AsyncRuntime> From<VoteRequest<Types<Rt>>> for Ballot {
    fn from(request: VoteRequest<Types<Rt>>) -> Ballot {
        let VoteRequest { vote, last_log_id, leadership_transfer_from } = request;
        Ballot { vote, last_log_id, is_transfer: leadership_transfer_from.is_some() }
    }
}

impl Ballot {
    /// The request for the engine of a server whose own vote is `held`.
    ///
    /// openraft wants to know which leader has handed over, and the message has only a flag. But a successor campaigns
    /// in the very next term, and each term has only one leader.
    pub(crate) fn into_request<Rt: AsyncRuntime>(self, held: Vote) -> VoteRequest<Types<Rt>> {
        let mut request = VoteRequest::new(self.vote, self.last_log_id);

        let is_next_term = held.leader_id.term + 1 == self.vote.leader_id.term;
        if self.is_transfer && held.committed && is_next_term {
            request.leadership_transfer_from = Some(held);
        }

        request
    }
}

/// What a follower has done with entries. It leaves out the positions that the leader knows from its request.
#[derive(Debug, Clone)]
pub(crate) enum Appended {
    Success,
    /// Only the entries up to this position were stored.
    PartialSuccess(Option<LogId>),
    /// The follower lacks the entry before those of the request.
    Conflict,
    HigherVote(Vote),
}

/// Where the entries of a request belong in the log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Extent {
    previous: Option<LogId>,
    last: Option<LogId>,
}

impl Extent {
    pub(crate) fn of<Rt: AsyncRuntime>(request: &AppendEntriesRequest<Types<Rt>>) -> Extent {
        let previous = request.prev_log_id;
        Extent { previous, last: request.entries.last().map(|entry| entry.log_id).or(previous) }
    }
}

impl Appended {
    /// The follower's response to a request of this extent.
    pub(crate) fn new<Rt: AsyncRuntime>(result: AppendResult<Types<Rt>>, sent: Extent) -> Appended {
        match result {
            Ok(stored) if stored == sent.last => Appended::Success,
            Ok(stored) => Appended::PartialSuccess(stored),
            // Released versions reject a longer message. Without the hint, the leader bisects.
            Err(AppendError::Conflict { log_id: _, hint: _ }) => Appended::Conflict,
            Err(AppendError::HigherVote(vote)) => Appended::HigherVote(vote),
        }
    }

    /// The result for the leader's engine. It is an error if the response cannot belong to the request.
    pub(crate) fn into_result<Rt: AsyncRuntime>(
        self,
        sent: Extent,
    ) -> io::Result<AppendResult<Types<Rt>>> {
        Ok(match self {
            Appended::Success => Ok(sent.last),
            Appended::PartialSuccess(stored) => Ok(stored),
            Appended::Conflict => {
                let log_id =
                    sent.previous.ok_or_else(|| invalid("a conflict before the first entry"))?;
                Err(AppendError::Conflict { log_id, hint: None })
            }
            Appended::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

/// A part of a snapshot's file.
#[derive(Debug, Clone)]
pub(crate) struct SnapshotChunk {
    /// The vote of the leader that sends it.
    pub vote: Vote,
    pub meta: SnapshotMeta,
    pub offset: u64,
    pub bytes: Bytes,
    pub is_last: bool,
}

/// The response to a [`Request`] of the same kind.
#[derive(Debug, Clone)]
pub(crate) enum Response<Rt: AsyncRuntime> {
    Append(Appended),
    Vote(VoteResponse<Types<Rt>>),
    /// The receiver's vote, once it has installed the last chunk; `None` for other chunks.
    Snapshot(Option<Vote>),
    Transfer(TransferLeaderResponse<Types<Rt>>),
    /// The request was not handled.
    Refused(String),
    /// The sender of a vote was removed from the cluster, according to the leader.
    Removed,
}

fn put_vote(out: &mut Vec<u8>, vote: &Vote) {
    put_u64(out, vote.leader_id.term);
    put_u64(out, vote.leader_id.voted_for);
    out.push(u8::from(vote.committed));
}

fn vote(input: &mut Input<'_>) -> io::Result<Vote> {
    let term = input.u64()?;
    let node = input.u64()?;
    let is_committed = input.u8()? == 1;
    Ok(if is_committed { Vote::new_committed(term, node) } else { Vote::new(term, node) })
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_count(out, bytes.len());
    out.extend_from_slice(bytes);
}

/// A byte string, which shares the memory of the message.
fn bytes(input: &mut Input<'_>, message: &Bytes) -> io::Result<Bytes> {
    let length = input.u32()? as usize;
    Ok(message.slice_ref(input.take(length)?))
}

fn put_entry(out: &mut Vec<u8>, entry: &Entry) {
    put_u64(out, term_of(&entry.log_id));
    put_u64(out, entry.log_id.index);
    let (kind, bytes) = encode_payload(&entry.payload);
    out.push(kind);
    put_bytes(out, &bytes);
}

fn entry(input: &mut Input<'_>, message: &Bytes) -> io::Result<Entry> {
    let log_id = log_id(input.u64()?, input.u64()?);
    let kind = input.u8()?;
    Ok(Entry { log_id, payload: decode_payload(kind, bytes(input, message)?)? })
}

fn begin(input: &mut Input<'_>) -> io::Result<u8> {
    let version = input.u8()?;
    if version != VERSION {
        return Err(invalid(format!(
            "a message of version {version}, and this program reads {VERSION}"
        )));
    }
    input.u8()
}

fn end(input: &Input<'_>) -> io::Result<()> {
    if input.0.is_empty() { Ok(()) } else { Err(invalid("a message that is longer than it says")) }
}

impl<Rt: AsyncRuntime> Request<Rt> {
    pub(crate) fn encode(&self, to: Receiver) -> Bytes {
        let kind = match self {
            Request::Append(_) => APPEND,
            Request::Vote(_) => VOTE,
            Request::PreVote(_) => PRE_VOTE,
            Request::Snapshot(_) => SNAPSHOT,
            Request::Transfer(_) => TRANSFER,
        };
        let mut out = vec![VERSION, kind];
        out.extend_from_slice(&to.cluster.to_be_bytes());
        put_u64(&mut out, to.node);
        match self {
            Request::Append(append) => {
                put_vote(&mut out, &append.vote);
                put_position(&mut out, append.prev_log_id.as_ref());
                put_position(&mut out, append.leader_commit.as_ref());
                put_count(&mut out, append.entries.len());
                append.entries.iter().for_each(|entry| put_entry(&mut out, entry));
            }
            Request::Vote(request) | Request::PreVote(request) => {
                put_vote(&mut out, &request.vote);
                put_position(&mut out, request.last_log_id.as_ref());
                out.push(u8::from(request.is_transfer));
            }
            Request::Snapshot(chunk) => {
                put_vote(&mut out, &chunk.vote);
                put_position(&mut out, chunk.meta.last_log_id.as_ref());
                let members = &chunk.meta.last_membership;
                put_position(&mut out, members.log_id().as_ref());
                put_bytes(&mut out, &encode_membership(members.membership()));
                put_u64(&mut out, chunk.offset);
                out.push(u8::from(chunk.is_last));
                put_bytes(&mut out, &chunk.bytes);
            }
            Request::Transfer(transfer) => {
                put_vote(&mut out, transfer.from_leader());
                put_u64(&mut out, *transfer.to_node_id());
                put_position(&mut out, transfer.last_log_id());
            }
        }
        out.into()
    }

    pub(crate) fn decode(message: &Bytes) -> io::Result<(Receiver, Self)> {
        let mut input = Input(message);
        let kind = begin(&mut input)?;
        let cluster = input.take(16)?.try_into().expect("sixteen bytes were taken");
        let to = Receiver { cluster: u128::from_be_bytes(cluster), node: input.u64()? };
        let request = match kind {
            APPEND => {
                let vote = vote(&mut input)?;
                let prev_log_id = input.position()?;
                let leader_commit = input.position()?;
                let count = input.u32()?;
                let entries = (0..count).map(|_| entry(&mut input, message));
                let entries = entries.collect::<io::Result<_>>()?;
                Request::Append(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit })
            }
            VOTE | PRE_VOTE => {
                let vote = vote(&mut input)?;
                let last_log_id = input.position()?;
                let request = Ballot { vote, last_log_id, is_transfer: input.u8()? == 1 };
                if kind == VOTE { Request::Vote(request) } else { Request::PreVote(request) }
            }
            SNAPSHOT => {
                let vote = vote(&mut input)?;
                let last_log_id = input.position()?;
                let members_at = input.position()?;
                let members = decode_membership(&mut Input(&bytes(&mut input, message)?))?;
                let last_membership = StoredMembership::new(members_at, members);
                let meta = SnapshotMeta { last_log_id, last_membership };
                let offset = input.u64()?;
                let is_last = input.u8()? == 1;
                let bytes = bytes(&mut input, message)?;
                Request::Snapshot(SnapshotChunk { vote, meta, offset, bytes, is_last })
            }
            TRANSFER => {
                let from = vote(&mut input)?;
                let to = input.u64()?;
                Request::Transfer(TransferLeaderRequest::new(from, to, input.position()?))
            }
            other => return Err(invalid(format!("a request of unknown kind {other}"))),
        };
        end(&input)?;
        Ok((to, request))
    }
}

impl<Rt: AsyncRuntime> Response<Rt> {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = vec![VERSION];
        match self {
            Response::Append(response) => {
                out.push(APPEND);
                match response {
                    Appended::Success => out.push(0),
                    Appended::PartialSuccess(upto) => {
                        out.push(1);
                        put_position(&mut out, upto.as_ref());
                    }
                    Appended::Conflict => out.push(2),
                    Appended::HigherVote(vote) => {
                        out.push(3);
                        put_vote(&mut out, vote);
                    }
                }
            }
            Response::Vote(response) => {
                out.push(VOTE);
                put_vote(&mut out, &response.vote);
                out.push(u8::from(response.vote_granted));
                put_position(&mut out, response.last_log_id.as_ref());
            }
            Response::Snapshot(vote) => {
                out.extend([SNAPSHOT, u8::from(vote.is_some())]);
                vote.iter().for_each(|vote| put_vote(&mut out, vote));
            }
            Response::Transfer(response) => {
                out.push(TRANSFER);
                match response {
                    Ok(()) => out.push(0),
                    Err(TransferLeaderError::VoteChanged { expected, actual }) => {
                        out.push(1);
                        [expected, actual].into_iter().for_each(|vote| put_vote(&mut out, vote));
                    }
                    Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
                        out.push(2);
                        put_position(&mut out, expected.as_ref());
                        put_position(&mut out, actual.as_ref());
                    }
                }
            }
            Response::Refused(reason) => {
                out.push(REFUSED);
                put_bytes(&mut out, reason.as_bytes());
            }
            Response::Removed => out.push(REMOVED),
        }
        out.into()
    }

    pub(crate) fn decode(message: &Bytes) -> io::Result<Self> {
        let mut input = Input(message);
        let kind = begin(&mut input)?;
        let response = match kind {
            APPEND => Response::Append(match input.u8()? {
                0 => Appended::Success,
                1 => Appended::PartialSuccess(input.position()?),
                2 => Appended::Conflict,
                3 => Appended::HigherVote(vote(&mut input)?),
                other => return Err(invalid(format!("an unknown response {other} to entries"))),
            }),
            VOTE => {
                let vote = vote(&mut input)?;
                let is_granted = input.u8()? == 1;
                Response::Vote(VoteResponse::new(vote, input.position()?, is_granted))
            }
            SNAPSHOT if input.u8()? == 0 => Response::Snapshot(None),
            SNAPSHOT => Response::Snapshot(Some(vote(&mut input)?)),
            TRANSFER => Response::Transfer(match input.u8()? {
                0 => Ok(()),
                1 => {
                    let expected = vote(&mut input)?;
                    let actual = vote(&mut input)?;
                    Err(TransferLeaderError::VoteChanged { expected, actual })
                }
                _ => {
                    let expected = input.position()?;
                    let actual = input.position()?;
                    Err(TransferLeaderError::LogNotFlushed { expected, actual })
                }
            }),
            REFUSED => {
                let reason = bytes(&mut input, message)?;
                Response::Refused(String::from_utf8_lossy(&reason).into_owned())
            }
            REMOVED => Response::Removed,
            other => return Err(invalid(format!("a response of unknown kind {other}"))),
        };
        end(&input)?;
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use openraft::{BasicNode, TokioRuntime};

    use super::*;
    use crate::types::{Membership, Payload, Proposal};

    const TO: Receiver = Receiver { cluster: 0xabc, node: 7 };

    fn requests() -> Vec<Request<TokioRuntime>> {
        let vote = Vote::new_committed(3, 9);
        let command = Proposal { bytes: Bytes::from_static(b"set x"), ticket: None };
        let nodes = BTreeMap::from([(7, BasicNode::new("10.0.0.7:8300"))]);
        let members = Membership::new(vec![BTreeSet::from([7])], nodes).unwrap();
        let payloads =
            [Payload::Blank, Payload::Normal(command), Payload::Membership(members.clone())];
        let entries = (5..).zip(payloads);
        let entries = entries.map(|(index, payload)| Entry { log_id: log_id(3, index), payload });
        let ballot =
            Ballot { vote: Vote::new(4, 7), last_log_id: Some(log_id(3, 7)), is_transfer: true };
        let last_membership = StoredMembership::new(Some(log_id(1, 1)), members);
        vec![
            Request::Append(AppendEntriesRequest {
                vote,
                prev_log_id: Some(log_id(2, 4)),
                entries: entries.collect(),
                leader_commit: None,
            }),
            Request::Vote(ballot.clone()),
            Request::PreVote(ballot),
            Request::Snapshot(SnapshotChunk {
                vote,
                meta: SnapshotMeta { last_log_id: Some(log_id(2, 4)), last_membership },
                offset: 1 << 40,
                bytes: Bytes::from_static(b"part"),
                is_last: true,
            }),
            Request::Transfer(TransferLeaderRequest::new(vote, 7, None)),
        ]
    }

    fn responses() -> Vec<Response<TokioRuntime>> {
        let vote = Vote::new(4, 7);
        let at = Some(log_id(3, 7));
        let changed = TransferLeaderError::VoteChanged { expected: vote, actual: vote };
        let behind = TransferLeaderError::LogNotFlushed { expected: at, actual: None };
        vec![
            Response::Append(Appended::Success),
            Response::Append(Appended::PartialSuccess(at)),
            Response::Append(Appended::Conflict),
            Response::Append(Appended::HigherVote(vote)),
            Response::Vote(VoteResponse::new(vote, at, true)),
            Response::Snapshot(None),
            Response::Snapshot(Some(vote)),
            Response::Transfer(Ok(())),
            Response::Transfer(Err(changed)),
            Response::Transfer(Err(behind)),
            Response::Refused("not for this server".into()),
            Response::Removed,
        ]
    }

    #[test]
    fn messages_are_decoded_as_they_were_encoded() {
        for request in requests() {
            let (to, back) = Request::<TokioRuntime>::decode(&request.encode(TO)).unwrap();
            assert_eq!((to, format!("{back:?}")), (TO, format!("{request:?}")));
        }
        for response in responses() {
            let back = Response::<TokioRuntime>::decode(&response.encode()).unwrap();
            assert_eq!(format!("{back:?}"), format!("{response:?}"));
        }
    }

    #[test]
    fn a_transfer_overrides_only_the_lease_of_the_previous_term() {
        for (held, is_transfer, overrides) in [
            (Vote::new_committed(3, 9), true, true),
            (Vote::new_committed(3, 9), false, false),
            (Vote::new_committed(2, 9), true, false),
            (Vote::new_committed(4, 9), true, false),
            (Vote::new(3, 9), true, false),
        ] {
            let ballot = Ballot { vote: Vote::new(4, 7), last_log_id: None, is_transfer };
            let request = ballot.into_request::<TokioRuntime>(held);
            assert_eq!(request.leadership_transfer_from, overrides.then_some(held), "{held}");
        }
    }

    #[test]
    fn shorter_longer_and_newer_messages_are_errors() {
        let requests = requests().into_iter().map(|request| request.encode(TO));
        let refused = |message: &Bytes| Request::<TokioRuntime>::decode(message).is_err();
        for good in requests {
            assert!((0..good.len()).all(|length| refused(&good.slice(..length))));
            assert!(refused(&[&good[..], b"x"].concat().into()));
            assert!(refused(&[&[VERSION + 1], &good[1..]].concat().into()));
        }
    }
}
