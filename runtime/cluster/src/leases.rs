//! Leases: which node reads a source, or writes for a sink, that exists once for the whole cluster (invariant 8).
//!
//! The catalog says who has a lease (`catalog/tables/leases`). The holder renews it at the leader, which keeps the
//! renewals in memory only, as it does for sessions. The holder stops [`VALIDITY`] after it *sent* its last confirmed
//! renewal, and the leader lets others start [`EXPIRY`] after it *received* that renewal. So the two never overlap.
//!
//! A lease's *term* is a log index that changes with its holder. Its *tenure* is the stored state that renewals need;
//! a lease that was stored before format 16 has none until it is taken again. The *job* is the work that the lease guards.
//!
//! | to find | look in |
//! |---|---|
//! | what a node does until it has the lease | `candidate` |
//! | what it does while it has it | `holder` |
//! | what the leader remembers and decides | `board`; its duty is `leader/leases` |
//! | what operators are shown | `reports` |
//! | the messages | `protocol/leases` |
//!
//! Decision 0038.

pub(crate) mod board;
mod candidate;
mod holder;
mod reports;
mod system;

use crate::protocol::leases::{Operation, Reply};
use candidate::Candidate;
use catalog::why::LIVENESS;
use catalog::{Command, NodeKey, Outcome, TakeLease, Tenure, View};
use model::{Author, CheckId, NodeName, Origin, Owner, Status, Tenant};
use rutter_core::{
    Application, BoxFuture, Candidacy, CatalogReader, Consistency, Credential, LeaseReport,
    Proposal, ReadError, WriteError, Writer,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// How often the holder renews its lease, and how often a node on standby checks the lease.
pub(crate) const PERIOD: Duration = Duration::from_secs(1);

/// How long a holder may work after it has sent a renewal that was confirmed. It outlasts an ordinary election.
const VALIDITY: Duration = Duration::from_secs(6);

/// How long the leader waits for a renewal. The difference to [`VALIDITY`] covers clocks that run at different speeds,
/// and requests that the holder has sent just before it stopped.
const EXPIRY: Duration = Duration::from_secs(8);

/// How long a request to the leader may take. A later attempt may find another leader or server.
const CALL_LIMIT: Duration = Duration::from_secs(2);

/// How long an operator's request waits for the leader's reports.
const REPORTS_LIMIT: Duration = Duration::from_secs(1);

/// How long a freed lease waits for another node before the source counts as removed everywhere. It
/// must be longer than the time between reloading the configurations of two nodes.
const OFFERED: Duration = Duration::from_secs(15);

/// Sends requests from this node to the leader's [`board::Board`].
pub(crate) trait BoardAccess: Send + Sync {
    /// Makes one attempt to have the leader execute a request.
    fn call(
        &self,
        credential: Credential,
        operation: Operation,
    ) -> BoxFuture<'_, Result<Reply, WriteError>>;
}

/// The leases of one node.
#[derive(Clone)]
pub(crate) struct Leases {
    reader: Arc<dyn CatalogReader>,
    writer: Arc<dyn Writer>,
    board: Arc<dyn BoardAccess>,
    /// The credential that `writer` adds to its writes.
    credential: Credential,
    node: NodeName,
}

impl Leases {
    /// The leases for which this node competes.
    pub fn new(
        reader: Arc<dyn CatalogReader>,
        writer: Arc<dyn Writer>,
        board: Arc<dyn BoardAccess>,
        node: NodeName,
    ) -> Leases {
        Leases { reader, writer, board, credential: Credential::OWN, node }
    }

    /// Whether this node is the leader and the only voter. Counting peers is not enough, because a learner that joins a
    /// single server also counts none.
    fn is_alone(&self) -> bool {
        self.reader.leadership().is_leader && self.reader.log_position().peers == 0
    }

    async fn call(&self, operation: Operation) -> Result<Reply, WriteError> {
        let call = self.board.call(self.credential.clone(), operation);

        timeout(CALL_LIMIT, call).await.unwrap_or(Err(WriteError::NoLeader))
    }

    /// Changes a lease with a compare-and-set on its term. Returns whether the change was made.
    async fn write(&self, owner: &Owner, take: TakeLease) -> Result<bool, WriteError> {
        let committed = self.writer.propose(proposal(owner, take)).await?;

        Ok(committed.outcome == Outcome::Done(vec![catalog::Reply::Done]))
    }

    /// Frees the lease and waits for another node; returns whether one took it.
    async fn offer(self, owner: Owner) -> bool {
        loop {
            let Ok(view) = self.reader.current(Consistency::Default).await else {
                sleep(PERIOD).await;
                continue;
            };

            let lease = view.lease(Tenant::DEFAULT, &owner).cloned();
            drop(view);
            match &lease {
                None if self.is_alone() => return false,
                // The lease is freed even if it names another node, because there is no other server that could
                // withdraw the source's instances.
                Some(lease) if lease.is_vacant() && self.is_alone() => {}
                Some(lease) if !lease.names(&self.node) => return true,
                _ => {}
            }

            let expected = lease.as_ref().map(|lease| lease.term);
            let tenure = lease.and_then(|lease| lease.tenure);
            let tenure = tenure.map(|tenure| Tenure { is_vacant: true, ..*tenure });
            if self.write(&owner, TakeLease { holder: None, expected, tenure }).await == Ok(true) {
                return self.wait_for_other(&owner).await;
            }

            sleep(PERIOD).await;
        }
    }

    /// Waits up to `OFFERED` for another node to take the freed lease, and returns whether a node took it.
    async fn wait_for_other(&self, owner: &Owner) -> bool {
        let deadline = Instant::now() + OFFERED;

        loop {
            let view = self.reader.view();
            if view.lease(Tenant::DEFAULT, owner).is_some_and(|lease| lease.holder.is_some()) {
                return true;
            }

            // A single server without agents has nobody to wait for.
            let has_others = view.nodes(Tenant::DEFAULT).is_ok_and(|nodes| {
                let mut others =
                    nodes.value.iter().filter(|row| row.name.fold() != self.node.fold());
                others.any(|row| is_alive(&view, &row.name))
            });
            if self.is_alone() && !has_others || Instant::now() >= deadline {
                return false;
            }

            drop(view);
            sleep_until(deadline.min(Instant::now() + PERIOD)).await;
        }
    }
}

impl rutter_core::Leases for Leases {
    fn acting_as(
        &self,
        writer: Arc<dyn Writer>,
        credential: Credential,
    ) -> Option<Arc<dyn rutter_core::Leases>> {
        Some(Arc::new(Leases { writer, credential, ..self.clone() }))
    }

    fn compete(&self, application: Application) -> Candidacy {
        let candidate = Candidate::new(self.clone(), application);

        Candidacy::spawn(|resignation| candidate.run(resignation))
    }

    fn hand_over(&self, owner: &Owner) -> BoxFuture<'static, bool> {
        Box::pin(self.clone().offer(owner.clone()))
    }

    fn reports(
        &self,
        credential: Credential,
    ) -> BoxFuture<'_, Result<Vec<LeaseReport>, ReadError>> {
        Box::pin(async move {
            let call = self.board.call(credential, Operation::List(()));

            match timeout(REPORTS_LIMIT, call).await {
                Ok(Ok(reply)) => Ok(reply.reports.into_iter().map(Into::into).collect()),
                _ => Err(ReadError::NoLeader),
            }
        })
    }
}

/// The write that changes a lease.
pub(crate) fn proposal(owner: &Owner, take: TakeLease) -> Proposal {
    let author =
        Author { actor: owner.as_str().into(), origin: Origin::Agent, ..Author::default() };

    Proposal::reconcile(author, owner.clone(), vec![Command::TakeLease(take)])
}

/// Whether the catalog shows this node as alive, which the leader derives from gossip.
fn is_alive(view: &View, node: &NodeName) -> bool {
    let check = NodeKey::new(Tenant::DEFAULT, node).check(&CheckId::from(LIVENESS));

    view.check(&check).is_ok_and(|row| row.is_some_and(|row| row.status == Status::Passing))
}

#[cfg(test)]
mod tests;
