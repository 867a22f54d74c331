//! The leader's periodic duties, one file each. One task runs them all while this server is the leader.
//!
//! Each duty reads the newest view and returns the commands that correct the catalog. A new leader starts all
//! timers again; those of sessions go on within a term. While another server leads, the task only
//! keeps this server's own node up to date.

pub(crate) mod acl;
pub(crate) mod cleanup;
mod critical;
pub(crate) mod damping;
mod enrolments;
pub(crate) mod holds;
mod leases;
pub(crate) mod member_sync;
mod min_healthy;
mod names;
pub(crate) mod own_node;
mod registration;
mod renamed;
pub(crate) mod room;
pub(crate) mod servers;
pub(crate) mod tombstones;
mod unconfirmed;

use crate::clock::{COMPARISON_WAIT, Clock};
use crate::leases::board::Board;
use crate::session_timers::{Epoch, SessionTimers};
use catalog::{Command, Watch};
use consensus::Leadership;
use critical::{Critical, Overdue};
use damping::Damping;
use member_sync::{MemberSync, SyncState};
use model::{Author, Origin, Owner, Tenant};
use rutter_core::{
    CatalogAccess, Consistency, FindingKind, Proposal, Reporter, Restores, Subscription,
};
use servers::LogServers;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use supervisor::Task;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};
use tracing::{info, warn};
use unconfirmed::DoubtedNodes;

/// How long after a rejected or failed write a duty tries again.
const RETRY: Duration = Duration::from_secs(1);

/// The duties retry independently, so one success does not end the finding about a rejected write.
static REJECTED_WRITES: Reporter = Reporter::new();

/// If the task wakes this much too late, the process was starved of CPU time. Renewals may then be
/// waiting unread, so sessions are extended.
const STARVED: Duration = Duration::from_millis(200);

/// The maximum number of sessions that one entry ends.
const EXPIRED_AT_ONCE: usize = 256;

/// The maximum number of instances that one entry deregisters.
const OVERDUE_AT_ONCE: usize = 256;

/// The maximum number of checks that one entry changes.
const CHECKS_AT_ONCE: usize = 256;

/// The maximum number of commands in one entry that removes rows of a former node name.
const RENAMED_AT_ONCE: usize = 256;

/// The running duties.
pub(crate) struct Duties {
    stop: watch::Sender<bool>,
    ready: watch::Receiver<bool>,
    task: tokio::sync::Mutex<Option<JoinHandle<()>>>,
}

impl Duties {
    /// Starts the task; it runs the duties whenever this server is the leader.
    pub fn start(
        access: CatalogAccess,
        leadership: watch::Receiver<Leadership>,
        sessions: Arc<SessionTimers>,
        board: Arc<Board>,
        member_sync: MemberSync,
        clock: Arc<Clock>,
        damping: Damping,
    ) -> Duties {
        let (stop, stopped) = watch::channel(false);
        let (ready_now, ready) = watch::channel(false);

        let runner = Runner {
            access,
            sessions,
            board,
            member_sync,
            clock,
            damping,
            doubted: DoubtedNodes::default(),
            ready: ready_now,
        };
        let task = Task::fatal("leader-duties").may_finish().spawn(runner.run(leadership, stopped));

        Duties { stop, ready, task: tokio::sync::Mutex::new(Some(task)) }
    }

    /// Waits until this server's own rows are in the catalog.
    pub async fn ready(&self) {
        if self.ready.clone().wait_for(|ready| *ready).await.is_err() {
            // The task has ended, because the server stops.
            std::future::pending().await
        }
    }

    /// Stops the task and waits until it has ended.
    pub async fn stop(&self) {
        self.stop.send_replace(true);
        if let Some(task) = self.task.lock().await.take() {
            // The supervisor reports a panic.
            let _ = task.await;
        }
    }
}

/// The task that runs the duties.
struct Runner {
    access: CatalogAccess,
    sessions: Arc<SessionTimers>,
    board: Arc<Board>,
    member_sync: MemberSync,
    clock: Arc<Clock>,
    damping: Damping,
    doubted: DoubtedNodes,
    ready: watch::Sender<bool>,
}

/// When each duty runs next.
struct Schedule {
    members: Instant,
    tombstones: Instant,
    holds: Instant,
    critical: Instant,
}

/// The critical checks that the leader has to act on, and the subscription to changes of their nodes.
struct CriticalDuty {
    checks: Critical,
    nodes: Option<WatchedNodes>,
    /// When to look for recovered checks, after a change of a node.
    recheck_at: Option<Instant>,
    last_recheck: Instant,
}

struct WatchedNodes {
    watches: BTreeSet<Watch>,
    subscription: Subscription,
}

impl Runner {
    /// Switches between leading and following at each change of leadership, until the server stops.
    async fn run(
        self,
        mut leadership: watch::Receiver<Leadership>,
        mut stopped: watch::Receiver<bool>,
    ) {
        loop {
            let Leadership { is_leader: leads, term, .. } = *leadership.borrow_and_update();
            tokio::select! {
                _ = stopped.wait_for(|stop| *stop) => return,
                changed = leadership.changed() => if changed.is_err() { return },
                () = self.lead(term), if leads => {}
                () = self.follow_reloads(), if leads => {}
                () = self.follow(), if !leads => {}
            }

            if leads {
                self.sessions.interrupt(Instant::now());
                self.board.clear();
                self.damping.count(0, 0);
            }
        }
    }

    /// Runs the duties until the future is dropped, when leadership ends.
    async fn lead(&self, term: u64) {
        info!(node = %self.member_sync.own.node.name, "leadership taken up");

        // A new leader may not have applied all entries of the last one yet.
        while self.access.reader.current(Consistency::Default).await.is_err() {
            tokio::time::sleep(RETRY).await;
        }

        // If the clocks are not compared in time, the time of the log goes on from the catalog's time.
        let _ = tokio::time::timeout(COMPARISON_WAIT, self.clock.known()).await;

        // ACLs are set up before this server reports ready, so that its first clients find the
        // initial token. If that fails, `follow_acl` repeats the setup of a new leader.
        let is_acl_set_up = self.correct_acl(true).await;

        let servers = async {
            match LogServers::new(&self.member_sync) {
                Some(servers) => servers.follow().await,
                None => std::future::pending().await,
            }
        };

        // After a restore, all duties begin again as on a new leader: sessions get their full time.
        let schedule = async {
            let mut restores = Restores::of(&self.access.reader);
            loop {
                tokio::select! {
                    biased;
                    () = restores.next() => {}
                    () = self.run_schedule(term) => {}
                    () = self.follow_flapping() => {}
                    () = self.follow_leases() => {}
                    () = self.follow_min_healthy() => {}
                    () = self.follow_names() => {}
                }
            }
        };

        tokio::select! {
            () = schedule => {}
            () = servers => {}
            () = self.sessions.notice_suspensions() => {}
            () = self.forget_enrolments() => {}
            () = self.follow_acl(!is_acl_set_up) => {}
        }
    }

    /// Sleeps until a session expires, a duty is due or the members change, and does what is due. Never returns.
    async fn run_schedule(&self, term: u64) {
        let restored = self.access.reader.view().tables().restored;
        self.sessions.resume(Epoch { term, restored }, Instant::now());

        let subscription = self.access.reader.subscribe(&[Watch::Sessions(Tenant::DEFAULT)]);
        let mut members = self.member_sync.members.clone();
        let mut evidence = self.member_sync.evidence.clone();
        let mut state = SyncState::default();

        let now = Instant::now();
        let mut schedule = Schedule {
            members: now,
            tombstones: now + tombstones::PERIOD,
            holds: now + holds::FIRST,
            critical: now,
        };
        let mut critical_duty = CriticalDuty::new(now);

        loop {
            let expiry = self.sessions.update(&self.access.reader.view(), Instant::now());
            let next = [expiry, critical_duty.recheck_at]
                .into_iter()
                .flatten()
                .fold(schedule.next(), Instant::min);

            let sleep_start = Instant::now();
            let sessions_changed = async {
                subscription.changed().await;
                self.sessions.collect_changes().await;
            };
            tokio::select! {
                () = sessions_changed => continue,
                () = next_change(&mut members) => schedule.members = Instant::now(),
                () = next_change(&mut evidence) => schedule.members = Instant::now(),
                () = critical_duty.nodes_changed() => {
                    critical_duty.recheck_at = Some(critical_duty.last_recheck + critical::PAUSE);
                    continue;
                }
                () = sleep_until(next) => {}
            }

            if let Some(expiry) = expiry {
                // Time that an earlier duty took does not count: renewals were handled meanwhile.
                self.extend_sessions_if_starved(expiry.max(sleep_start));
            }

            self.run_due(&mut schedule, &mut state).await;
            self.deregister_critical(&mut schedule, &mut critical_duty).await;
        }
    }

    /// Extends the expired sessions if this task has woken long after `due`, because renewals may be waiting too.
    fn extend_sessions_if_starved(&self, due: Instant) {
        let now = Instant::now();
        let late = now.saturating_duration_since(due);

        if late >= STARVED {
            warn!(elapsed_s = late.as_secs_f64(), "leader was starved, sessions extended");
            self.sessions.extend(late, now);
        }
    }

    /// Ends expired sessions and runs the duties that are due, except `deregister_critical`.
    async fn run_due(&self, schedule: &mut Schedule, state: &mut SyncState) {
        let now = Instant::now();

        for ended in self.sessions.expired(now).chunks(EXPIRED_AT_ONCE) {
            let commands = ended.iter().copied().map(Command::ExpireSession).collect();
            if self.write(commands).await.is_err() {
                for id in ended {
                    self.sessions.retry(*id, now + RETRY);
                }
            }
        }

        if schedule.members <= now {
            if self.follow_members(state).await.is_ok() {
                schedule.members = state.due();
                self.ready.send_replace(true);
            } else {
                schedule.members = now + RETRY;
                state.invalidate();
            }
        }

        if schedule.tombstones <= now {
            schedule.tombstones = now + tombstones::PERIOD;
            let view = self.access.reader.view();
            if let Some(index) = tombstones::reapable(&view, self.clock.now()) {
                // If this fails, the next run repeats it.
                let _ = self.write(vec![Command::ReapTombstones(index)]).await;
            }
        }

        if schedule.holds <= now {
            schedule.holds = now + holds::PERIOD;
            let view = self.access.reader.view();
            if let Some(since) = holds::expired_since(&view, self.clock.now()) {
                info!("instances retained for too long, removed");
                // If this fails, the next run repeats it.
                let _ = self.write(vec![Command::EndHolds(since)]).await;
            }
        }
    }

    /// Deregisters instances that were critical for too long. Each removal is written as the row's
    /// owner, so that a row with a new owner is kept.
    async fn deregister_critical(&self, schedule: &mut Schedule, duty: &mut CriticalDuty) {
        let now = Instant::now();
        let view = self.access.reader.view();

        if duty.recheck_at.is_some_and(|due| due <= now) {
            duty.recheck_at = None;
            duty.last_recheck = now;
            duty.checks.forget_recovered(&view);
        }

        if schedule.critical <= now {
            schedule.critical = now + critical::PERIOD;
            let overdue: Vec<Overdue> = duty.checks.scan(&view, now).into_iter().collect();
            for of_owner in overdue.chunk_by(|one, other| one.owner == other.owner) {
                for instances in of_owner.chunks(OVERDUE_AT_ONCE) {
                    self.deregister(instances).await;
                }
            }
        }

        duty.subscribe(&self.access);
    }

    /// Deregisters instances, which must all have the same owner.
    async fn deregister(&self, instances: &[Overdue]) {
        let Some(Overdue { owner, .. }) = instances.first() else { return };
        for Overdue { node, instance, .. } in instances {
            info!(%node, %instance, %owner, "instance critical for too long, deregistered");
        }

        let remove =
            |row: &Overdue| Command::RemoveInstance(row.node.clone(), row.instance.clone());
        // If this fails, the next scan repeats it.
        let _ = self.write_as(owner.clone(), instances.iter().map(remove).collect()).await;
    }

    async fn write(&self, commands: Vec<Command>) -> Result<(), ()> {
        self.write_as(Owner::leader(), commands).await
    }

    /// Writes commands as this owner. A failure is logged here, so the caller only decides when to try again.
    async fn write_as(&self, owner: Owner, commands: Vec<Command>) -> Result<(), ()> {
        let author = Author { actor: "leader".into(), origin: Origin::Leader, ..Author::default() };
        // The rows of a source can only be written under its lease.
        let view = self.access.reader.view();
        let fence = view.lease(Tenant::DEFAULT, &owner).map(|lease| lease.term);
        let proposal = Proposal { fence, ..Proposal::reconcile(author, owner, commands) };

        match self.access.writer.propose(proposal).await {
            Ok(committed) => match committed.outcome {
                catalog::Outcome::Done(_) => Ok(()),
                catalog::Outcome::Refused(refusal) => {
                    warn!(%refusal, "write of a leader's duty rejected");
                    // The refusal may name any node or service, so it stays in the log.
                    let detail = "the catalog keeps rejecting the leader's own writes";
                    REJECTED_WRITES.repeat(FindingKind::Failing.finding(detail), RETRY * 3);
                    Err(())
                }
            },
            Err(error) => {
                warn!(%error, "write of a leader's duty failed");
                Err(())
            }
        }
    }
}

/// Waits for the next value of a channel about the members. Never returns if the channel is closed,
/// as on a server that is always alone.
async fn next_change<T>(members: &mut watch::Receiver<T>) {
    if members.changed().await.is_err() {
        std::future::pending().await
    }
}

impl Schedule {
    /// When the first duty is due.
    fn next(&self) -> Instant {
        self.members.min(self.tombstones).min(self.holds).min(self.critical)
    }
}

impl CriticalDuty {
    fn new(now: Instant) -> CriticalDuty {
        let checks = Critical::default();
        CriticalDuty { checks, nodes: None, recheck_at: None, last_recheck: now }
    }

    /// Waits for a change of a node with a critical check; for ever if there is none.
    async fn nodes_changed(&self) {
        match &self.nodes {
            // While a recheck is scheduled, further changes need no other one.
            Some(nodes) if self.recheck_at.is_none() => nodes.subscription.changed().await,
            _ => std::future::pending().await,
        }
    }

    /// Subscribes to the nodes that have critical checks now, unless they are the same as before.
    fn subscribe(&mut self, access: &CatalogAccess) {
        let watches = self.checks.watches();
        if self.nodes.as_ref().is_some_and(|nodes| nodes.watches == watches) {
            return;
        }

        self.nodes = None;
        if !watches.is_empty() {
            let keys: Vec<Watch> = watches.iter().cloned().collect();
            self.nodes =
                Some(WatchedNodes { watches, subscription: access.reader.subscribe(&keys) });
            // Changes before this subscription were not reported.
            self.recheck_at = Some(self.last_recheck + critical::PAUSE);
        }
    }
}

#[cfg(test)]
mod tests;
