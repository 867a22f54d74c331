//! Proposes the commands of a reconciler in as few log entries as possible.

use crate::{Committed, Credential, Denied, Proposal, WriteError, Writer};
use catalog::{Claim, Command, Outcome, Rejection, Token};
use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use model::{Author, Index, Owner, Tenant};
use reconcile::{Batch, Batches, Split};

/// The maximum number of entries that are proposed at once. Each has at most a few hundred commands.
const MAX_PROPOSED: usize = 8;

/// The identity under which a reconciler writes.
#[derive(Debug, Clone)]
pub struct Reconciler {
    /// The owner of the rows.
    pub owner: Owner,
    /// The author of the entries.
    pub author: Author,
    /// The term of the lease under which a source writes; `None` if its owner has no lease.
    pub fence: Option<Index>,
    /// The tokens of the registrations, which count besides the agent's own permissions.
    pub tokens: Vec<Token>,
}

/// The result of the proposals.
#[derive(Debug, Default)]
pub struct Reconciled {
    /// Number of applied commands.
    pub commands: usize,
    /// Number of log entries with them.
    pub entries: usize,
    /// Whether entries were rejected because the rows had changed since the commands were computed.
    pub is_stale: bool,
    /// Commands that are rejected even alone in an entry; only with `finds_refused`.
    pub refused: Vec<(Command, Rejection)>,
    /// Commands that are too large for a log entry.
    pub too_large: Vec<(Command, WriteError)>,
    /// Commands that the server does not allow.
    pub denied: Vec<(Command, Denied)>,
}

impl Reconciler {
    /// Proposes commands in the order of [`reconcile::reconcile`], and calls `done` with each
    /// applied one.
    ///
    /// If an entry is rejected, the others are still proposed. With `finds_refused`, a rejected
    /// entry is split until only the rejected commands remain. Commands that are too large for the
    /// log or not allowed are skipped, with those that depend on them. After an error, the remaining commands are
    /// not proposed.
    ///
    /// Several entries are proposed at once, so that they share a sync of the log. Removals wait until
    /// everything before them is applied: what replaces an instance is there before it is removed.
    ///
    /// If the leader's disk is nearly full, the result is that error, but removals and failed checks are
    /// applied nevertheless. Otherwise one new instance would keep all dead ones in use.
    pub async fn propose(
        &self,
        writer: &dyn Writer,
        commands: Vec<Command>,
        finds_refused: bool,
        mut done: impl FnMut(&Command),
    ) -> Result<Reconciled, WriteError> {
        // Kept for a second attempt in case the disk is nearly full. If all commands may use the disk's reserve, a
        // second attempt would fare no better.
        let mut withdrawals = Vec::new();
        if !commands.iter().all(Command::may_use_reserve) {
            withdrawals.extend(commands.iter().filter(|command| withdraws(command)).cloned());
        }

        let proposed = self.propose_all(writer, commands, finds_refused, &mut done).await;

        if matches!(proposed, Err(WriteError::DiskFull { .. })) {
            // The check of a new instance is rejected without that instance, and must not take the others with it.
            self.propose_all(writer, withdrawals, true, &mut done).await?;
        }

        proposed
    }

    /// Proposes the commands in batches, and splits a batch that fails in order to find the commands at fault.
    async fn propose_all(
        &self,
        writer: &dyn Writer,
        commands: Vec<Command>,
        finds_refused: bool,
        mut done: impl FnMut(&Command),
    ) -> Result<Reconciled, WriteError> {
        let mut reconciled = Reconciled::default();
        let mut batches = Batches::new(commands);
        let mut in_flight = FuturesOrdered::new();
        let mut failure = None;
        // A command that depends on one which is still being split would be rejected, too.
        let max_in_flight = if finds_refused { 1 } else { MAX_PROPOSED };

        loop {
            while in_flight.len() < max_in_flight && failure.is_none() {
                let Some(batch) = batches.next() else { break };

                // A removal waits for the earlier entries, which may hold the replacement of what it removes.
                if !in_flight.is_empty() && batch.iter().flatten().any(removes) {
                    batches.put_back(batch);
                    break;
                }
                in_flight.push_back(self.propose_batch(writer, batch));
            }

            let Some((batch, result)) = in_flight.next().await else { break };
            match result {
                Ok(Committed { outcome: Outcome::Done(_), .. }) => {
                    reconciled.entries += 1;
                    reconciled.commands += batch.iter().map(Vec::len).sum::<usize>();
                    batch.iter().flatten().for_each(&mut done);
                }
                Ok(Committed { outcome: Outcome::Refused(refusal), .. }) => {
                    reconciled.is_stale = true;
                    let first = batch[0][0].clone();
                    if finds_refused && batches.split(batch) == Split::Alone {
                        reconciled.refused.push((first, refusal));
                    }
                }
                Err(error @ WriteError::TooLarge { .. }) => {
                    let first = batch[0][0].clone();
                    if batches.split(batch) == Split::Alone {
                        reconciled.too_large.push((first, error));
                    }
                }
                // If the agent itself is denied, a smaller batch would be denied too.
                Err(WriteError::Denied(why)) if !matches!(*why, Denied::Agent(_)) => {
                    let first = batch[0][0].clone();
                    if batches.split(batch) == Split::Alone {
                        reconciled.denied.push((first, *why));
                    }
                }
                // The entries in flight are still awaited. Otherwise one of them could be applied after the caller
                // has compared its rows with the catalog again.
                Err(other) => failure = failure.or(Some(other)),
            }
        }

        failure.map_or(Ok(reconciled), Err)
    }

    /// Proposes a batch as one entry, and hands the batch back so that it can be split.
    async fn propose_batch(
        &self,
        writer: &dyn Writer,
        batch: Batch,
    ) -> (Batch, Result<Committed, WriteError>) {
        let proposal = Proposal {
            author: self.author.clone(),
            credential: Credential { tokens: self.tokens.clone(), ..Credential::OWN },
            owner: self.owner.clone(),
            claim: Claim::Reconcile,
            tenant: Tenant::DEFAULT,
            request: None,
            fence: self.fence,
            commands: batch.concat(),
        };
        let result = writer.propose(proposal).await;
        (batch, result)
    }
}

/// Whether a command takes an instance out of use.
fn withdraws(command: &Command) -> bool {
    match command {
        Command::PutCheck(check) => check.status == model::Status::Critical,
        other => removes(other),
    }
}

/// Whether a command removes rows.
fn removes(command: &Command) -> bool {
    matches!(
        command,
        Command::RemoveNode(_)
            | Command::RemoveInstance(..)
            | Command::RemoveCheck(..)
            | Command::EndTask(..)
            | Command::RemoveApp(_)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BoxFuture;
    use algorithms::sync::{ignore_poison, lock};
    use catalog::Reply;
    use model::Instance;
    use std::sync::Mutex;

    /// Accepts every entry a while after it was proposed, and records both: the number of commands, and
    /// whether it was accepted.
    #[derive(Default)]
    struct SlowWriter(Mutex<Vec<(usize, bool)>>);

    impl SlowWriter {
        fn record(&self, commands: usize, is_accepted: bool) {
            let mut events = lock(&self.0);
            events.push((commands, is_accepted));
        }
    }

    impl Writer for SlowWriter {
        fn propose(&self, proposal: Proposal) -> BoxFuture<'_, Result<Committed, WriteError>> {
            Box::pin(async move {
                let commands = proposal.commands.len();
                self.record(commands, false);
                tokio::task::yield_now().await;
                self.record(commands, true);
                let outcome = Outcome::Done(vec![Reply::Done; commands]);
                Ok(Committed { index: Index(1), outcome })
            })
        }
    }

    #[tokio::test]
    async fn writes_share_a_sync_and_removals_come_after_them() {
        let put = |number: usize| {
            let id = format!("web-{number}").as_str().into();
            Command::PutInstance(Box::new(Instance { id, ..Instance::default() }))
        };
        let mut commands: Vec<Command> = (0..512).map(put).collect();
        commands.push(Command::RemoveInstance("n1".into(), "old".into()));
        let reconciler = Reconciler {
            owner: Owner::source("file", "main"),
            author: Author::default(),
            fence: None,
            tokens: Vec::new(),
        };
        for (finds_refused, expected) in [
            (false, [(256, false), (256, false), (256, true), (256, true), (1, false), (1, true)]),
            (true, [(256, false), (256, true), (256, false), (256, true), (1, false), (1, true)]),
        ] {
            let writer = SlowWriter::default();
            let mut done = 0;
            let proposed =
                reconciler.propose(&writer, commands.clone(), finds_refused, |_| done += 1);
            let reconciled = proposed.await.expect("all is accepted");
            assert_eq!((reconciled.entries, reconciled.commands, done), (3, 513, 513));
            let events = ignore_poison(writer.0.into_inner());
            assert_eq!(events, expected);
        }
    }
}
