//! Writes: a proposal becomes an entry, which the leader appends, and is retried if its response was lost.
//!
//! Every entry has a request key. If the outcome of an attempt is unknown, the same entry is proposed
//! again with the same key, here or at another leader: the state machine applies it once and returns the
//! first outcome again (invariant 6). So an outcome is reported as unknown only if no leader responded in
//! time, or if so many writes followed that the first outcome was dropped.

pub(crate) mod waiting;

use crate::forward::leading::{Leading, priority};
use crate::forward::route::{Attempts, Leader, Route};
use crate::metrics::Metrics;
use crate::network::Kind;
use crate::protocol::leader::LeaderFailure;
use bytes::Bytes;
use catalog::{Entry, Outcome, Rejection, format};
use consensus::ProposeError;
use consensus::planted::{self, Bug};
use model::{Index, Origin, RequestKey, Timestamp};
use rutter_core::{BoxFuture, Committed, Proposal, WriteError};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;
use tracing::debug;
use uuid::Uuid;
use waiting::Waiting;

/// The writer of a server.
pub(crate) struct Writer {
    leading: Arc<Leading>,
    route: Arc<Route>,
    /// The writes that wait for another server.
    waiting: Waiting,
    /// Identifies this process in request keys, within which `sequence` numbers the writes.
    client: Uuid,
    sequence: AtomicU64,
    max_entry_bytes: usize,
    metrics: Metrics,
}

/// An entry that may have been proposed before.
struct Repeated {
    /// The encoded entry. If it was first appended here and stays here, it has no `first_tried`: all its
    /// attempts have the same time.
    bytes: Bytes,
    /// Whether another server may append it.
    may_forward: bool,
    /// Whether an attempt may have succeeded.
    is_uncertain: bool,
}

impl Writer {
    /// A writer with a new client id for its request keys.
    pub fn new(
        leading: Arc<Leading>,
        route: Arc<Route>,
        client: Uuid,
        max_entry_bytes: usize,
        metrics: Metrics,
    ) -> Writer {
        let waiting = Waiting::default();
        let sequence = AtomicU64::new(0);
        Writer { leading, route, waiting, client, sequence, max_entry_bytes, metrics }
    }

    /// Proposes an entry, and records the result in the metrics.
    async fn propose_counted(&self, entry: Entry) -> Result<Committed, WriteError> {
        let began = Instant::now();
        let request = entry.author.request.clone();
        let origin = entry.author.origin;

        let done = self.propose_entry(entry).await;
        match &done {
            Ok(committed) => {
                debug!(index = committed.index.0, %request, ?origin, "entry committed");
                self.metrics.commit.observe(began.elapsed().as_secs_f64());
            }
            Err(_) => {
                self.metrics.failed.inc();
            }
        }
        done
    }

    /// Appends an entry directly if this server leads. Otherwise, or if that attempt leaves the
    /// outcome open, continues with [`Writer::repeat`].
    async fn propose_entry(&self, mut entry: Entry) -> Result<Committed, WriteError> {
        // The leader's own writes, such as the expiry of a session, may rest on what only this
        // server knows. They are not forwarded, so that a new leader decides again.
        let may_forward = self.route.has_others() && entry.author.origin != Origin::Leader;
        let first_tried = self.first_tried(entry.time);

        if self.route.leader() != Leader::Here {
            entry.first_tried = Some(first_tried);
            let bytes = format::encode_entry(&entry);
            let priority = priority(&entry.commands);
            // Only the bytes count towards the limit of waiting writes, so only they are kept.
            drop(entry);

            let _space = self.waiting.admit(bytes.len(), priority)?;
            return self.repeat(Repeated { bytes, may_forward, is_uncertain: false }).await;
        }

        let (bytes, applied) = self.leading.append(entry).await;
        let is_uncertain = match applied {
            Ok(applied) => return self.committed(applied.index, &applied.response),
            Err(LeaderFailure::Log(ProposeError::Unknown)) => true,
            Err(LeaderFailure::Log(ProposeError::NoLeader)) if may_forward => false,
            Err(LeaderFailure::Log(error)) => return Err(write_error(error)),
            Err(LeaderFailure::Unreadable(problem)) => {
                return Err(WriteError::Unsupported(problem));
            }
        };

        let bytes = if may_forward { tried_since(&bytes, first_tried) } else { bytes };
        self.repeat(Repeated { bytes, may_forward, is_uncertain }).await
    }

    /// Executes the write of a client agent, whose `first_tried` must be set.
    /// `is_uncertain` says that an earlier attempt of the agent may have succeeded.
    pub async fn relay(&self, entry: Entry, is_uncertain: bool) -> Result<Committed, WriteError> {
        let bytes = format::encode_entry(&entry);
        let priority = priority(&entry.commands);
        drop(entry);

        let _space = self.waiting.admit(bytes.len(), priority)?;
        self.repeat(Repeated { bytes, may_forward: true, is_uncertain }).await
    }

    /// The earliest log time at which an entry with this timestamp can be applied, by any leader.
    ///
    /// Once the catalog has dropped outcomes that are newer than this time, it cannot tell whether
    /// it has applied the entry, and refuses it. A late time therefore avoids needless errors. It is
    /// capped because this server's clock may be fast, and must not move the log's time.
    fn first_tried(&self, time: Timestamp) -> Timestamp {
        // The catalog also refuses a time equal to that of a dropped outcome, so the cap is one millisecond later.
        time.min(Timestamp(self.newest_time().0.saturating_add(1)))
    }

    /// The newest time of the catalog that this server knows.
    fn newest_time(&self) -> Timestamp {
        self.leading.published.view.load().time().max(self.route.newest_time())
    }

    /// Proposes an entry until its outcome is known or the time is over.
    async fn repeat(&self, mut entry: Repeated) -> Result<Committed, WriteError> {
        let mut attempts = self.route.attempts();
        let mut may_restamp = entry.may_forward;

        loop {
            match self.attempt(&entry, &mut attempts).await {
                // The catalog refused the entry because `first_tried` is older than the outcomes that it remembers:
                // this server's view or clock is behind. No earlier attempt can have succeeded, so it is safe to try
                // once more with a newer time.
                Ok(Err(WriteError::Unknown(_))) if may_restamp && !entry.is_uncertain => {
                    may_restamp = false;
                    entry.bytes = tried_since(&entry.bytes, self.newest_time());
                }
                Ok(committed) => return committed,
                Err(LeaderFailure::Log(ProposeError::Unknown)) => entry.is_uncertain = true,
                Err(LeaderFailure::Log(ProposeError::NoLeader)) if entry.may_forward => {}
                // This error says nothing about the earlier attempt that may have succeeded, so keep trying until a
                // leader reports the outcome.
                Err(_) if entry.is_uncertain && entry.may_forward => {}
                Err(_) if entry.is_uncertain => break,
                Err(LeaderFailure::Log(error)) => return Err(write_error(error)),
                Err(LeaderFailure::Unreadable(problem)) => {
                    return Err(WriteError::Unsupported(problem));
                }
            }

            if !attempts.pause().await {
                break;
            }
        }

        // A planted bug is a deliberate fault that exists only in the simulation.
        if entry.is_uncertain && !planted::is(Bug::RefusedAlthoughUnknown) {
            Err(WriteError::Unknown("no leader confirmed it in time".to_owned()))
        } else {
            Err(WriteError::NoLeader)
        }
    }

    /// Proposes an entry once, at the present leader.
    ///
    /// The outer error means that the attempt has no outcome. The inner result is what the state
    /// machine made of the entry.
    async fn attempt(
        &self,
        entry: &Repeated,
        attempts: &mut Attempts<'_>,
    ) -> Result<Result<Committed, WriteError>, LeaderFailure> {
        let server = match self.route.leader() {
            Leader::Here => {
                let applied = self.leading.append_again(&entry.bytes).await?;
                return Ok(self.committed(applied.index, &applied.response));
            }
            Leader::There(server) if entry.may_forward => server,
            Leader::There(_) | Leader::Unknown => return Err(ProposeError::NoLeader.into()),
        };

        let bytes = entry.bytes.len();
        let limit = self.max_entry_bytes;
        if bytes > limit {
            return Err(ProposeError::TooLarge { bytes, limit }.into());
        }

        self.metrics.forwarded.inc();
        let call = self.route.call(server, Kind::Write, &entry.bytes);
        let done = match attempts.run(call).await {
            Some(Ok(done)) => done,
            // That server stops, and another one will lead.
            Some(Err(LeaderFailure::Log(ProposeError::Stopped))) => {
                return Err(ProposeError::NoLeader.into());
            }
            Some(Err(error)) => return Err(error),
            None => return Err(ProposeError::Unknown.into()),
        };

        // Wait until the entry is applied here too, so that the client can read its own write.
        let committed = committed(done.index, &done.rest);
        if committed.is_ok()
            && let Err(error) = self.route.log.applied(done.index).await
        {
            debug!(index = done.index, %error, "entry committed, but not applied here yet");
        }

        // The leader reports a position in the log, which differs from the index after a restore.
        Ok(committed.map(|done| Committed { index: self.index_at(done.index.0), ..done }))
    }

    /// The result of the entry at this position of the log.
    fn committed(&self, position: u64, outcome: &[u8]) -> Result<Committed, WriteError> {
        committed(self.index_at(position).0, outcome)
    }

    fn index_at(&self, position: u64) -> Index {
        self.leading.published.view.load().index_at(position)
    }

    fn next_request_key(&self) -> RequestKey {
        let sequence = self.sequence.fetch_add(1, Ordering::Relaxed);
        RequestKey { client: self.client, sequence }
    }
}

impl rutter_core::Writer for Writer {
    fn propose(&self, proposal: Proposal) -> BoxFuture<'_, Result<Committed, WriteError>> {
        let time = self.leading.published.clock.now();
        Box::pin(self.propose_counted(entry_of(proposal, time, || self.next_request_key())))
    }
}

/// The entry for a proposal; `request` makes its key if it has none.
pub(crate) fn entry_of(
    proposal: Proposal,
    time: Timestamp,
    request: impl FnOnce() -> RequestKey,
) -> Entry {
    Entry {
        time,
        author: proposal.author,
        owner: proposal.owner,
        claim: proposal.claim,
        tenant: proposal.tenant,
        request: Some(proposal.request.unwrap_or_else(request)),
        first_tried: None,
        fence: proposal.fence,
        commands: proposal.commands,
    }
}

/// Encodes the entry again with `first_tried` set to `time`, which promises that no attempt was applied before then.
fn tried_since(entry: &[u8], time: Timestamp) -> Bytes {
    let entry = format::decode_entry(entry).expect("it was encoded here");
    format::encode_entry(&Entry { first_tried: Some(time), ..entry })
}

/// The result of an entry that was applied.
pub(crate) fn committed(index: u64, outcome: &[u8]) -> Result<Committed, WriteError> {
    let outcome =
        format::decode_outcome(outcome).map_err(|error| WriteError::Unknown(error.to_string()))?;

    match outcome {
        Outcome::Refused(refusal @ Rejection::TooLateToKnow) => {
            Err(WriteError::Unknown(refusal.to_string()))
        }
        outcome => Ok(Committed { index: Index(index), outcome }),
    }
}

fn write_error(error: ProposeError) -> WriteError {
    match error {
        ProposeError::TooLarge { bytes, limit } => WriteError::TooLarge { size: bytes, limit },
        ProposeError::QueueFull => WriteError::Busy,
        ProposeError::DiskFull { free, needed } => WriteError::DiskFull { free, reserve: needed },
        ProposeError::NoLeader => WriteError::NoLeader,
        ProposeError::Unknown => WriteError::Unknown("the log lost the response".to_owned()),
        ProposeError::Stopped => WriteError::Stopped,
    }
}

#[cfg(test)]
mod tests;
