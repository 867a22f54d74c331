//! Decides which node does a job that must be done once for the whole cluster: reading a source, or writing for a sink.
//!
//! The job is handed to the lease, which starts and stops it. So no source or sink can forget to stop (decision 0038).

use crate::{BoxFuture, Credential, Finding, ReadError, Writer};
use model::{Index, NodeName, Owner};
use std::sync::Arc;
use std::time::Duration;
use supervisor::Task;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

/// The most diagnostics in a [`JobStatus`], which is sent to the leader every second.
const MAX_DIAGNOSTICS: usize = 10;

/// The most bytes of each of these diagnostics.
const MAX_DIAGNOSTIC_BYTES: usize = 500;

/// The kind in the owner of a sink's lease. Such an owner has no rows.
const SINK: &str = "sink";

/// Where a job runs, as far as this node knows.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum RunsOn {
    /// That is not decided, for example because there is no leader.
    #[default]
    Undecided,
    /// On this node.
    ThisNode,
    /// On this other node.
    Other(NodeName),
    /// Not on this node, which may not take the lease for this reason.
    Barred(Finding),
}

impl RunsOn {
    /// Why this node may not take the lease, if that is so.
    pub fn obstacle(&self) -> Option<&Finding> {
        match self {
            RunsOn::Barred(obstacle) => Some(obstacle),
            _ => None,
        }
    }
}

/// Which system a job reaches from this node. Blocks with the same name may lead to different ones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SystemIdentity {
    /// A hash of what identifies the system.
    Known(u64),
    /// The system has no identity, or does not show it to this node. Only the name of the block counts.
    Anonymous,
    /// The system has not responded, for this reason.
    Unreachable(String),
}

/// What the holder of a lease does.
pub trait Job: Send + Sync {
    /// Does the work until the future is dropped. The future is not polled after the lease has lapsed.
    fn work(self: Arc<Self>) -> BoxFuture<'static, ()>;

    /// Finds out whether the work would succeed on this node, and changes nothing anywhere.
    fn try_out(&self) -> BoxFuture<'_, Trial>;

    /// Finds out which system the work would reach. A lease moves only among nodes that reach the same one.
    fn identify(&self) -> BoxFuture<'_, SystemIdentity> {
        Box::pin(std::future::ready(SystemIdentity::Anonymous))
    }

    /// The state of the work. It is called every second while the work runs.
    fn status(&self) -> JobStatus;
}

/// The result of [`Job::try_out`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trial {
    /// This node could do the work.
    Succeeded,
    /// It could not.
    Failed,
    /// It could do only a part. Such a trial has cost the other system a whole read, so it is repeated less often.
    PartlyFailed,
}

/// The state of a job, which its holder reports to the leader.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct JobStatus {
    /// Whether the last attempt has failed, or the next one is overdue.
    pub is_failing: bool,
    /// The time since the work succeeded last; `None` if it has not succeeded since it started.
    pub since_success: Option<Duration>,
    /// For a source: whether the catalog has the result of a recent read. Its rows age while this is false.
    pub confirms_rows: bool,
    /// For a source: the number of instances that it lists.
    pub listed: usize,
    /// For a source: the number of instances that only the loss guard keeps.
    pub held: usize,
    /// For a sink: the index up to which it has applied the catalog.
    pub applied: Option<Index>,
    /// For a sink: how long it has been behind the catalog.
    pub behind: Option<Duration>,
    /// The first diagnostics, as [`JobStatus::excerpt`] returns them.
    pub diagnostics: Vec<String>,
}

impl JobStatus {
    /// The first few diagnostics, each as one text of a limited length.
    pub fn excerpt<'d>(diagnostics: impl IntoIterator<Item = &'d Finding>) -> Vec<String> {
        let as_text = |diagnostic: &Finding| {
            let mut text = format!("{}: {}", diagnostic.cause, diagnostic.public_detail());
            text.truncate(text.floor_char_boundary(MAX_DIAGNOSTIC_BYTES));
            text
        };

        diagnostics.into_iter().take(MAX_DIAGNOSTICS).map(as_text).collect()
    }
}

/// A node's application for a lease.
pub struct Application {
    /// The owner of the source's rows, or the result of [`sink_owner`].
    pub owner: Owner,
    /// How long the rows may stay unconfirmed before the leader makes them critical; `None` means for ever.
    pub stale_after: Option<Duration>,
    /// What this node does while it has the lease.
    pub job: Arc<dyn Job>,
    /// Receives where the job runs.
    pub runs_on: watch::Sender<RunsOn>,
}

/// What the leader knows about a lease, or about the source of a node that is down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaseReport {
    /// The owner of the lease.
    pub owner: Owner,
    /// The node that has the lease, or had it last.
    pub holder: Option<NodeName>,
    /// What that node does.
    pub state: HolderState,
    /// The time since any holder succeeded last, if the leader knows it.
    pub since_success: Option<Duration>,
    /// The number of the owner's instances in the catalog.
    pub in_catalog: usize,
    /// Whether the leader has made these instances critical.
    pub has_aged: bool,
}

/// What the holder of a lease does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HolderState {
    /// It renews the lease, and has reported this.
    Working(JobStatus),
    /// Its renewals have stopped. The lease is about to become vacant.
    Silent,
    /// Its lease was stored in a format without renewals. So nothing is known about its work.
    Unreported,
    /// No node does the job.
    Vacant,
}

impl LeaseReport {
    /// The sink that the lease is for, as `KIND/NAME`; `None` for a source.
    pub fn sink(&self) -> Option<String> {
        sink_of(&self.owner)
    }

    /// The report for a reader who may read the state of only some agents.
    ///
    /// Every node has all leases. But the holder's diagnostics can name services and servers, and that a node has a source
    /// of its own is a fact about that agent.
    pub fn as_seen_by(mut self, may_read_agent: impl Fn(&str) -> bool) -> Option<LeaseReport> {
        if self.holder.as_ref().is_none_or(|holder| may_read_agent(holder.as_str())) {
            return Some(self);
        }

        if let HolderState::Working(status) = &mut self.state {
            status.diagnostics.truncate(1);
            status.diagnostics.fill("the details need agent:read for that node".to_owned());
        }

        self.owner.is_source_of_cluster().then_some(self)
    }
}

/// The owner of the lease of a sink.
pub fn sink_owner(kind: &str, name: &str) -> Owner {
    Owner::source(SINK, &format!("{kind}.{name}"))
}

/// The sink with this owner, as `KIND/NAME`; `None` for any other owner.
pub fn sink_of(owner: &Owner) -> Option<String> {
    let scope = owner.as_source().filter(|scope| scope.kind == SINK)?;
    Some(scope.name.replacen('.', "/", 1).to_string())
}

/// Decides for each job on which node it runs (invariant 8).
pub trait Leases: Send + Sync {
    /// The same leases, taken through another writer and renewed with its credential; `None` if they are not written.
    fn acting_as(
        &self,
        _writer: Arc<dyn Writer>,
        _credential: Credential,
    ) -> Option<Arc<dyn Leases>> {
        None
    }

    /// Competes for a lease, and runs the job while this node has it, until the result is dropped.
    fn compete(&self, application: Application) -> Candidacy;

    /// Offers the lease of a job that this node no longer configures to the others. Returns whether
    /// one of them runs the job now; if not, this node has to withdraw its instances.
    ///
    /// Call it after the [`Candidacy`] was dropped. It takes several seconds if no node takes the lease.
    fn hand_over(&self, owner: &Owner) -> BoxFuture<'static, bool>;

    /// Requests the state of all leases from the leader. It fails within a second.
    fn reports(
        &self,
        _credential: Credential,
    ) -> BoxFuture<'_, Result<Vec<LeaseReport>, ReadError>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
}

/// A running application. Dropping it stops the job and leaves the lease as it is, so that a new application of this
/// node gets it again at once.
#[derive(Debug)]
pub struct Candidacy {
    task: JoinHandle<()>,
    resignation: Option<oneshot::Sender<()>>,
}

impl Candidacy {
    /// Starts the task that competes. It must end soon after it has received the resignation.
    pub fn spawn<F>(compete: impl FnOnce(oneshot::Receiver<()>) -> F) -> Candidacy
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (sender, receiver) = oneshot::channel();

        Candidacy {
            task: Task::reported("lease").may_finish().spawn(compete(receiver)),
            resignation: Some(sender),
        }
    }

    /// Stops the job and lets another node take the lease at once.
    pub async fn resign(mut self) {
        // Both fail only if the task has ended already.
        if let Some(resignation) = self.resignation.take() {
            let _ = resignation.send(());
        }
        let _ = (&mut self.task).await;
    }
}

impl Drop for Candidacy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Runs every job on this node. It is used for jobs that each node does for itself.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoLeases;

impl Leases for NoLeases {
    fn compete(&self, application: Application) -> Candidacy {
        application.runs_on.send_replace(RunsOn::ThisNode);

        Candidacy::spawn(|resignation| async move {
            tokio::select! {
                () = application.job.work() => {}
                _ = resignation => {}
            }
        })
    }

    fn hand_over(&self, _: &Owner) -> BoxFuture<'static, bool> {
        Box::pin(std::future::ready(false))
    }
}
