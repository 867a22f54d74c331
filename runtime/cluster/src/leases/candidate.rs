//! A node that competes for one lease: it waits on standby, takes the lease, and passes it on.
//!
//! A lease gives one node of the cluster the right to run a *job*, such as a source or a sink.
//!
//! | the catalog has | the candidate |
//! |---|---|
//! | no lease | takes it; the leader at once, any other node after [`LEADER_FIRST`] |
//! | a vacant lease, or one that was handed to this node | takes it |
//! | the lease that this node had when it crashed | takes it after a successful trial, and otherwise lets it expire |
//! | the lease of another node | is on standby, and tries the job out while the leader says that the holder fails |
//! | a lease for another system than this node reaches | reports that, and leaves the lease alone |
//! | a lease without a tenure, which never expires | takes it once gossip says that its holder has failed |
//!
//! The *system* is what the job reads or writes, for example one Kubernetes cluster. A *trial* tests whether the job would
//! work on this node. A lease with a *tenure* must be renewed by its holder; only a lease from an earlier format has none.
//!
//! If two nodes take the same lease, the catalog gives it to one of them. A single server takes leases too: they show
//! after a restart which sources it ran, so that it withdraws those that are no longer configured.

use super::holder::{End, Grant, Holder};
use super::{EXPIRY, Leases, PERIOD, is_alive, system};
use crate::protocol::leases::{Operation, Standby, Status};
use algorithms::Backoff;
use catalog::{Interest, Lease, TakeLease, Tenure, View, Watch};
use model::{Nanos, NodeName, Tenant, Timestamp};
use rutter_core::{Application, Consistency, Finding, RunsOn, SystemIdentity, Trial, WriteError};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info, warn};

/// How long a node that does not lead waits before it takes a new lease.
///
/// The leader is preferred because its writes need no forwarding.
const LEADER_FIRST: Duration = Duration::from_secs(5);

/// How long an orderly stop waits until the lease is written as vacant and another node has taken it.
const RESIGNATION_LIMIT: Duration = Duration::from_secs(1);

/// How long a node waits at its start to learn which system its job reaches.
const IDENTIFICATION_WAIT: Duration = Duration::from_secs(2);

/// How long a node that crashed as the holder waits for a successful trial. By then its lease has expired, and the nodes on
/// standby have had time to take it.
const QUALIFICATION_LIMIT: Duration = EXPIRY.saturating_add(PERIOD.saturating_mul(2));

/// A trial that takes longer than this counts as failed.
const TRIAL_LIMIT: Duration = Duration::from_secs(90);

/// The pause after a trial that has failed, and after one that has failed in part.
const TRIAL_PAUSE: Duration = Duration::from_secs(5);
const PARTIAL_TRIAL_PAUSE: Duration = Duration::from_secs(60);

/// How long a node that had to pass the lease on makes no trial, while no other node succeeds either. A trial cannot
/// find every fault, and without this pause the lease would go round among nodes that all have such a fault.
const ABSTENTION: Backoff = Backoff::new(Duration::from_secs(60), Duration::from_secs(600));

/// A node that competes for one lease.
pub(super) struct Candidate {
    leases: Leases,
    application: Application,
    began: Instant,
    /// Set while this node has the lease.
    holder: Option<Holder>,
    abstention: Backoff,
    /// The earliest time of the next trial.
    next_trial: Instant,
    /// See [`Standby::failure`].
    known_failure: Option<Status>,
    /// The system that the job reaches from this node; `None` until the first request has ended.
    reached: watch::Sender<Option<SystemIdentity>>,
    /// Why the servers refused the last attempt to take the lease.
    denial: Option<Finding>,
}

impl Candidate {
    pub fn new(leases: Leases, application: Application) -> Candidate {
        let now = Instant::now();

        Candidate {
            leases,
            application,
            began: now,
            holder: None,
            abstention: ABSTENTION,
            next_trial: now,
            known_failure: None,
            reached: watch::Sender::default(),
            denial: None,
        }
    }

    /// Competes for the lease until `resignation` fires or its sender is dropped, and then gives the lease up.
    pub async fn run(mut self, resignation: oneshot::Receiver<()>) {
        let reader = Arc::clone(&self.leases.reader);

        // A client agent drops rows that nobody requests. A source needs these as soon as it has the lease.
        let hold_registry = async {
            loop {
                let _retried = reader.hold(Interest::Registry(Tenant::DEFAULT), PERIOD).await;
                sleep(PERIOD).await;
            }
        };

        let job = Arc::clone(&self.application.job);
        let reached = self.reached.clone();

        tokio::select! {
            _ = resignation => {}
            () = system::follow(&*job, &reached) => {}
            () = self.compete() => {}
            () = hold_registry => {}
        }

        // If this takes too long, the leader makes the lease vacant a few seconds later.
        let _ = timeout(RESIGNATION_LIMIT, self.resign()).await;
    }

    /// Takes the lease, runs the job until the lease ends, and starts over. Never returns.
    async fn compete(&mut self) {
        // A lease that is taken before the system is identified must be taken again afterwards, which restarts the job.
        let mut reached = self.reached.subscribe();
        let _ = timeout(IDENTIFICATION_WAIT, reached.wait_for(Option::is_some)).await;

        self.catch_up().await;
        let _ = timeout(QUALIFICATION_LIMIT, self.qualify_after_crash()).await;

        loop {
            let grant = self.acquire().await;
            info!(lease = %self.application.owner, "lease taken");

            let named = self.named_system();
            let is_other_system = |now: &Option<SystemIdentity>| matches!(now, Some(SystemIdentity::Known(system)) if Some(*system) != named);

            self.publish(RunsOn::ThisNode);
            let holder = self.holder.insert(Holder::start(grant, &self.application.job));
            let end = tokio::select! {
                end = holder.renew(&self.leases, &self.application) => end,
                _ = reached.wait_for(is_other_system) => End::SystemChanged,
            };
            holder.stop().await;
            self.publish(RunsOn::Undecided);

            let owner = &self.application.owner;
            match end {
                End::Lapsed => warn!(lease = %owner, "lease cannot be renewed, its job is stopped"),
                End::Lost => warn!(lease = %owner, "lease lost, its job is stopped"),
                End::SystemChanged => {
                    info!(lease = %owner, "lease is taken again, for the system that its job reaches")
                }
                End::Relieved(successor) => self.pass_on(successor).await,
            }
            self.holder = None;
        }
    }

    /// Waits for a view with every acknowledged write.
    async fn catch_up(&self) {
        while self.leases.reader.current(Consistency::Default).await.is_err() {
            sleep(PERIOD).await;
        }
    }

    /// If this node crashed as the holder, waits until a trial has succeeded or another node has the lease.
    ///
    /// A job needs seconds to notice that it fails. If a node that keeps crashing took its lease again each time, that time
    /// would begin anew, and the lease would never reach a node that can do the work.
    async fn qualify_after_crash(&self) {
        let reader = &self.leases.reader;
        let changes = reader.subscribe(&[Watch::Leases(Tenant::DEFAULT)]);
        let own_lease = || {
            let lease = reader.view().lease(Tenant::DEFAULT, &self.application.owner).cloned();
            lease.filter(|lease| lease.names(&self.leases.node))
        };

        let has_crashed =
            own_lease().is_some_and(|lease| lease.tenure.is_some() && !lease.is_vacant());
        if !has_crashed || self.leases.is_alone() {
            return;
        }

        let succeeds = async {
            while self.application.job.try_out().await == Trial::Failed {
                debug!(lease = %self.application.owner, "job fails after a restart, so its lease is left to others");
                sleep(TRIAL_PAUSE).await;
            }
        };
        let is_taken_over = async {
            while own_lease().is_some() {
                changes.changed().await;
            }
        };
        tokio::select! {
            () = succeeds => {}
            () = is_taken_over => {}
        }
    }

    /// Waits until this node has the lease.
    async fn acquire(&mut self) -> Grant {
        let reader = Arc::clone(&self.leases.reader);
        let changes = reader.subscribe(&[Watch::Leases(Tenant::DEFAULT)]);

        self.catch_up().await;

        loop {
            // Whether a node is alive is in its rows, which a client agent has to fetch.
            let Ok(view) = reader.hold(Interest::Registry(Tenant::DEFAULT), PERIOD).await else {
                sleep(PERIOD).await;
                continue;
            };
            let lease = view.lease(Tenant::DEFAULT, &self.application.owner).cloned();
            let other = lease.as_ref().and_then(|lease| self.other_holder(&view, lease));
            let may_take = other.is_none() && self.may_take(&view, lease.as_ref());
            drop(view);

            if let Some(obstacle) = lease.as_ref().and_then(|lease| self.obstacle(lease)) {
                // A node that cannot reach the system for now is still the standby of a node that has the lease.
                let reaches_other_system =
                    matches!(*self.reached.borrow(), Some(SystemIdentity::Known(_)));
                self.publish(match other {
                    Some(holder) if !reaches_other_system => RunsOn::Other(holder),
                    _ => RunsOn::Barred(obstacle),
                });

                sleep(PERIOD).await;
                continue;
            }

            self.publish(match &other {
                Some(node) => RunsOn::Other(node.clone()),
                None => self.denial.clone().map_or(RunsOn::Undecided, RunsOn::Barred),
            });
            if may_take && let Some(grant) = self.claim(lease.as_ref()).await {
                return grant;
            }

            let holder_renews =
                other.is_some() && lease.is_some_and(|lease| lease.tenure.is_some());
            tokio::select! {
                () = changes.changed() => {}
                () = self.stand_by(), if holder_renews => {}
                () = sleep(PERIOD), if !holder_renews => {}
            }
        }
    }

    /// Why this node must leave the lease alone: it reaches another system than the holder, or has not reached any yet.
    fn obstacle(&self, lease: &Lease) -> Option<Finding> {
        system::obstacle(lease, &self.leases.node, self.reached.borrow().as_ref())
    }

    /// The system that the lease names now. A lease whose job was removed from the configuration names no system.
    fn named_system(&self) -> Option<u64> {
        let view = self.leases.reader.view();
        let lease = view.lease(Tenant::DEFAULT, &self.application.owner)?;

        lease.holder.as_ref().and(lease.system())
    }

    /// The holder of a lease, if it is another node that may still work.
    fn other_holder(&self, view: &View, lease: &Lease) -> Option<NodeName> {
        if lease.is_vacant() || lease.names(&self.leases.node) {
            return None;
        }

        lease.holder.clone().filter(|holder| lease.tenure.is_some() || is_alive(view, holder))
    }

    /// Whether this node may take a lease that no other node holds. The leader gets the first chance at a new lease, and
    /// in a cluster the node must be alive according to the catalog.
    fn may_take(&self, view: &View, lease: Option<&Lease>) -> bool {
        let is_its_turn = lease.is_some()
            || self.leases.reader.leadership().is_leader
            || self.began.elapsed() >= LEADER_FIRST;

        is_its_turn && (self.leases.is_alone() || is_alive(view, &self.leases.node))
    }

    /// Takes the lease; returns `None` if another node was faster or the write failed.
    async fn claim(&mut self, lease: Option<&Lease>) -> Option<Grant> {
        self.denial = None;

        let leases = &self.leases;
        let owner = &self.application.owner;
        let sent = Instant::now();

        let before = lease.and_then(|lease| lease.tenure.as_deref());
        let system = match *self.reached.borrow() {
            Some(SystemIdentity::Known(system)) => Some(system),
            _ => self.named_system(),
        };
        let tenure =
            tenure(&self.application, before.and_then(|tenure| tenure.last_success), system);
        let take = TakeLease {
            holder: Some(leases.node.clone()),
            expected: lease.map(|lease| lease.term),
            tenure: Some(tenure),
        };

        match leases.write(owner, take).await {
            Ok(true) => {}
            Ok(false) => return None,
            Err(WriteError::Denied(why)) => {
                let detail = format!(
                    "{why}; the block's `token` needs service:write for all services, because this node would work for the whole cluster"
                );
                self.denial = Some(Finding::failure("lease is denied", detail));
                return None;
            }
            Err(error) => {
                warn!(lease = %owner, %error, "lease not taken");
                return None;
            }
        }

        // The term is the index of the entry that took the lease. Read it from the view, because a retried write
        // returns the outcome of the first attempt with the index of the retry.
        let view = leases.reader.view();
        let taken = view.lease(Tenant::DEFAULT, owner)?;
        let is_own = taken.names(&leases.node) && !taken.is_vacant() && Some(taken) != lease;

        is_own.then_some(Grant { term: taken.term, sent })
    }

    /// Tells the leader that this node is on standby, and makes a trial if the leader asks for one.
    async fn stand_by(&mut self) {
        let mut standby = Standby {
            owner: self.application.owner.to_string(),
            node: self.leases.node.to_string(),
            offers_trial: Instant::now() >= self.next_trial,
            is_ready: false,
            failure: self.known_failure.clone(),
        };
        let reply = self.leases.call(Operation::StandBy(standby.clone())).await;
        if let Ok(reply) = &reply {
            self.known_failure.clone_from(&reply.failure);
        }
        let reply = reply.unwrap_or_default();

        // The job works on the present holder, so this node no longer needs to hold back its trials.
        if reply.has_succeeded {
            self.abstention = ABSTENTION;
            self.next_trial = Instant::now();
        }

        if reply.may_try {
            let trial = timeout(TRIAL_LIMIT, self.application.job.try_out()).await;
            let trial = trial.unwrap_or(Trial::Failed);
            debug!(lease = %self.application.owner, ?trial, "job tried out, because its holder fails");

            let is_partial = trial == Trial::PartlyFailed;
            self.next_trial =
                Instant::now() + if is_partial { PARTIAL_TRIAL_PAUSE } else { TRIAL_PAUSE };

            if trial == Trial::Succeeded {
                standby.is_ready = true;
                standby.offers_trial = false;
                let _repeated_after_the_next_trial =
                    self.leases.call(Operation::StandBy(standby)).await;
            }
        }

        sleep(PERIOD).await;
    }

    /// Gives the lease to a node whose trial has succeeded. If that node does not take it up, it expires as usual.
    async fn pass_on(&mut self, successor: NodeName) {
        warn!(lease = %self.application.owner, %successor, "job keeps failing here, its lease is handed over");

        self.next_trial = Instant::now() + self.abstention.step();
        let is_vacant = false;
        self.release(successor, is_vacant).await;
    }

    /// Stops the job and makes the lease vacant.
    async fn resign(&mut self) {
        let Some(holder) = &mut self.holder else { return };
        holder.stop().await;
        let has_standby = holder.has_standby;

        let reader = Arc::clone(&self.leases.reader);
        let changes = reader.subscribe(&[Watch::Leases(Tenant::DEFAULT)]);

        // The lease keeps this node's name, so that after a restart it withdraws a source that it no longer configures.
        let is_vacant = true;
        let is_released = self.release(self.leases.node.clone(), is_vacant).await;
        if !is_released || !has_standby {
            return;
        }

        // Wait for a successor before stopping: it needs a leader to take the lease, and this node may be the leader.
        let owner = &self.application.owner;
        while reader.view().lease(Tenant::DEFAULT, owner).is_some_and(Lease::is_vacant) {
            changes.changed().await;
        }
    }

    /// Ends this node's term, after its job has stopped. Returns whether that was written.
    ///
    /// The lease then names `holder`, which is the successor, or this node if the lease is left vacant.
    async fn release(&self, holder: NodeName, is_vacant: bool) -> bool {
        let Some(own) = &self.holder else {
            return false;
        };

        let tenure = Tenure {
            is_vacant,
            ..tenure(&self.application, own.last_success, self.named_system())
        };
        let take = TakeLease {
            holder: Some(holder),
            expected: Some(own.grant.term),
            tenure: Some(tenure),
        };

        self.leases.write(&self.application.owner, take).await == Ok(true)
    }

    /// Publishes where the job runs, if that has changed.
    fn publish(&self, now: RunsOn) {
        self.application.runs_on.send_if_modified(|before| {
            let is_new = *before != now;
            if is_new && let Some(Finding { cause, detail, .. }) = now.obstacle() {
                warn!(lease = %self.application.owner, cause, detail, "lease not taken");
            }

            *before = now;
            is_new
        });
    }
}

/// The tenure with which an application holds its lease.
fn tenure(
    application: &Application,
    last_success: Option<Timestamp>,
    system: Option<u64>,
) -> Tenure {
    let nanos = application.stale_after.unwrap_or_default().as_nanos();
    let stale_after = Nanos(nanos.try_into().unwrap_or(i64::MAX));

    Tenure { is_vacant: false, last_success, stale_after, system }
}
