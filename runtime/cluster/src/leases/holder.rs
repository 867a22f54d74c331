//! A node that has a lease: it runs the job, renews the lease, and stops the job in time.
//!
//! The parent module explains *job*, *term* and *tenure*.

use super::{Leases, PERIOD, VALIDITY};
use crate::protocol::leases::{Operation, Renewal};
use model::{Index, NodeName, Timestamp};
use rutter_core::{Application, Job};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use supervisor::Task;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tracing::debug;

/// The pause after a renewal that has failed.
const RETRY: Duration = Duration::from_millis(250);

/// A lease that this node has taken.
#[derive(Debug, Clone, Copy)]
pub(super) struct Grant {
    pub term: Index,
    /// When the write that took it was sent.
    pub sent: Instant,
}

/// Why a node stops its job.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum End {
    /// No renewal was confirmed in time.
    Lapsed,
    /// The lease has another term now.
    Lost,
    /// The job keeps failing here, and the named node is ready to take it over.
    Relieved(NodeName),
    /// The job now reaches a different external system than the lease records: see the module `system`.
    SystemChanged,
}

/// The running job, and until when it may run.
pub(super) struct Holder {
    pub grant: Grant,
    /// Whether the leader knows of a node that would take the lease.
    pub has_standby: bool,
    /// When the job succeeded last, on this node or an earlier holder.
    pub last_success: Option<Timestamp>,
    deadline: watch::Sender<Instant>,
    /// The job has a task of its own, so that a long computation in it does not delay the renewals.
    work: JoinSet<()>,
}

impl Holder {
    /// Starts the job.
    pub fn start(grant: Grant, job: &Arc<dyn Job>) -> Holder {
        let (deadline, until) = watch::channel(grant.sent + VALIDITY);

        // The deadline is checked before each poll of the job. When a suspended process resumes, all its tasks wake at
        // once, and the job could otherwise run on an expired lease before it is stopped.
        let mut unguarded = Arc::clone(job).work();
        let guarded = poll_fn(move |context| {
            let is_valid = Instant::now() < *until.borrow();
            if is_valid { unguarded.as_mut().poll(context) } else { Poll::Pending }
        });

        let mut work = JoinSet::new();
        work.spawn(Task::reported("leased-job").may_finish().supervise(guarded));

        Holder { grant, has_standby: false, last_success: None, deadline, work }
    }

    /// Stops the job, and waits until it has stopped.
    pub async fn stop(&mut self) {
        self.work.shutdown().await;
    }

    /// Renews the lease for as long as possible.
    pub async fn renew(&mut self, leases: &Leases, application: &Application) -> End {
        loop {
            let sent = Instant::now();
            let deadline = *self.deadline.borrow();

            let attempt = self.renew_at_leader(leases, application);
            let is_confirmed = match timeout_at(deadline, attempt).await {
                Ok(Ok(is_confirmed)) => is_confirmed,
                Ok(Err(end)) => return end,
                Err(_) => return End::Lapsed,
            };

            let next_deadline = if is_confirmed { sent + VALIDITY } else { deadline };
            if !self.extend_to(next_deadline) {
                return End::Lapsed;
            }

            if is_confirmed {
                sleep_until(sent + PERIOD).await;
            } else {
                sleep(RETRY).await;
            }
        }
    }

    /// Moves the deadline. Returns false if it has already passed: a wake-up of the job may then have been ignored, so
    /// the job cannot simply continue.
    fn extend_to(&self, next: Instant) -> bool {
        // The clock is read under the lock, so that the job cannot see the old deadline pass in between.
        self.deadline.send_if_modified(|deadline| {
            let is_in_time = Instant::now() < *deadline;
            if is_in_time {
                *deadline = next;
            }
            is_in_time
        })
    }

    /// Sends one renewal. Returns whether the leader has confirmed it.
    async fn renew_at_leader(
        &mut self,
        leases: &Leases,
        application: &Application,
    ) -> Result<bool, End> {
        let renewal = Renewal {
            owner: application.owner.to_string(),
            node: leases.node.to_string(),
            term: self.grant.term.0,
            status: application.job.status().into(),
        };

        let reply = match leases.call(Operation::Renew(renewal)).await {
            Ok(reply) => reply,
            Err(error) => {
                debug!(lease = %application.owner, %error, "renewal not confirmed");
                return Ok(false);
            }
        };
        if !reply.is_renewed {
            return Err(End::Lost);
        }

        self.has_standby = reply.has_standby;
        self.last_success = reply.last_success_ms.map(Timestamp);
        match reply.successor {
            Some(successor) => Err(End::Relieved(NodeName::new(successor))),
            None => Ok(true),
        }
    }
}
