//! The task that owns the agent's state. Everything that can wake it is an [`Event`].
//!
//! A change is first stored, and applied when the store has confirmed it, in the order of the
//! store's file. So no registration is visible that a crash could still remove, and after a restart
//! the operations are applied in the same order. The caller gets the result then or, if this node
//! is the leader, once the change is visible in the catalog.
//!
//! The *store* is the agent's file of registrations. A *pass* is one run of anti-entropy, which makes the catalog match
//! these registrations.

mod aliases;
mod changes;
mod departures;
mod disk;
mod observations;
mod refusals;
mod restarts;

use crate::alias::Aliases;
use crate::checks::{Checks, Input};
use crate::counters::Metrics;
use crate::handle::{Config, Definitions, FatalError, MAX_QUEUED, Return};
use crate::local::{Local, Operation};
use crate::probe::Observation;
use crate::store::{Done, Store};
use crate::sync::{self, CatalogTags, MAX_RETRY, PassFailure, Report, Syncer, is_still_registered};
use crate::time::Moment;
use algorithms::backoff::Jitter;
use aliases::{Round, TargetRows};
use disk::DiskState;
use model::{Author, CheckId, Folded, Status};
use reconcile::Conflict;
use rutter_core::{CatalogAccess, RegisterError, Restores, Standing, Surroundings};
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc::{Receiver, UnboundedReceiver};
use tokio::sync::{oneshot, watch};
use tokio::task::{Id, JoinError, JoinSet};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

/// How long a caller waits at most until its change is visible in the catalog.
const VISIBLE_LIMIT: Duration = Duration::from_secs(5);
/// The most changes that the store has not confirmed; further callers wait.
const MAX_STORING: usize = 1024;

/// If the agent wakes later than this after a timer was due, it was starved, and reports may still
/// be in the queue.
const STARVED: Duration = Duration::from_millis(200);

/// Receives the result of a change.
pub type Reply = oneshot::Sender<Result<(), RegisterError>>;

/// The pending results of several changes.
pub type PendingResults = Vec<oneshot::Receiver<Result<(), RegisterError>>>;

/// A request to the agent.
#[derive(Debug)]
pub enum Request {
    /// Change what is registered.
    Change {
        /// The change.
        operation: Operation,
        /// Who requested it; `None`: the agent itself.
        author: Option<Author>,
        /// Receives the result, if the caller waits for it.
        reply: Option<Reply>,
    },
    /// Report the status of a TTL check.
    Observe {
        /// The check.
        id: CheckId,
        /// Its status.
        status: Status,
        /// The output in the report.
        output: String,
        /// Receives the result.
        reply: Reply,
    },
    /// Wait for a new result of a check.
    FreshResult {
        /// The check.
        id: CheckId,
        /// Receives the result.
        reply: oneshot::Sender<Status>,
    },
    /// Continue the checks that were read from the store.
    Resume(Return, Reply),
    /// Store what the next process needs for a seamless restart.
    PrepareRestart(Reply),
    /// Apply the definitions in the agent's files, which must be complete.
    ApplyFiles {
        /// The definitions.
        files: Box<Definitions>,
        /// Receives an error if the definitions are rejected, or else the pending result of each
        /// change.
        reply: oneshot::Sender<Result<PendingResults, RegisterError>>,
    },
}

/// Everything that can wake the agent.
enum Event {
    Requested(Request),
    Stored(Done),
    StoreEnded,
    TaskEnded(Result<(Id, Task), JoinError>),
    /// A row in the catalog that an alias check follows has changed.
    TargetsChanged,
    /// The facts about the cluster on which anti-entropy depends have changed.
    SurroundingsChanged(Surroundings),
    /// The catalog was replaced by a backup.
    Restored,
    TokenChanged,
    /// The earliest timer has expired.
    Due,
    Stop,
}

/// The result of a spawned task.
enum Task {
    Probed(Observation),
    Synced(Result<Report, PassFailure>),
    AliasRound(Round),
}

/// The state of the agent.
pub struct EventLoop {
    config: Config,
    access: CatalogAccess,
    /// What is registered on this node.
    local: Local,
    checks: Checks,
    aliases: Aliases,
    target_rows: TargetRows,
    /// The task that evaluates aliases with targets in the catalog.
    alias_round: Option<Id>,
    syncer: Syncer,
    store: Store,
    /// Shows `local` to the agent's handles.
    publish: watch::Sender<Local>,
    metrics: Arc<Metrics>,
    jitter: Jitter,
    started: Instant,
    /// The ticket of the last change that was passed to the store, which confirms changes by their tickets.
    last_ticket: u64,
    /// Changes that the store has not confirmed, oldest first.
    storing: VecDeque<Storing>,
    /// Whether the store is to be compacted.
    compaction: Compaction,
    defined: Defined,
    /// Callers that wait until their change is visible in the catalog, oldest first.
    waiting: VecDeque<Waiting>,
    /// Callers that wait for a new result of a check.
    result_waiters: Vec<observations::ResultWaiter>,
    /// Checks with a report that is not stored yet.
    reported: BTreeSet<Folded>,
    /// When the reports in `reported` are to be stored.
    report_due: Option<Moment>,
    /// When the store was last told of a report that changed nothing.
    heartbeat_noted: Option<Moment>,
    tasks: JoinSet<Task>,
    probes: HashMap<Id, RunningProbe>,
    /// The rows that are registered here, but that another reconciler owns in the catalog.
    conflicts: BTreeSet<Conflict>,
    refusals: refusals::Refusals,
    departures: departures::Departures,
    outputs: Outputs,
    disk: DiskState,
    /// Why the store no longer accepts operations.
    broken: Option<String>,
    /// Whether the store's thread has ended, so that its channel must no longer be polled.
    store_is_gone: bool,
}

/// What the agent tells the rest of the process.
#[derive(Clone, Default)]
pub struct Outputs {
    /// The error message with which the process must exit.
    pub fatal: watch::Sender<Option<FatalError>>,
    /// What this agent tells the other members of the cluster about its registrations.
    pub standing: watch::Sender<Standing>,
    /// See [`Local::is_in_maintenance`].
    pub maintenance: watch::Sender<bool>,
}

/// What a probe's task is working on. It is kept outside of the task, so that it survives a panic there.
struct RunningProbe {
    check: Folded,
    run: u64,
}

/// A change that waits for the store's confirmation.
struct Storing {
    ticket: u64,
    operation: Operation,
    author: Option<Author>,
    reply: Option<Reply>,
}

/// A caller that waits for its change to reach the catalog.
struct Waiting {
    /// The number that the syncer gave to the change.
    change: u64,
    until: Moment,
    reply: Reply,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Compaction {
    No,
    /// No changes are accepted until the pending ones are stored.
    Needed,
    Running,
}

/// Whether the definitions in the state are those that the files have now.
///
/// The store has the definitions of the last run, and the files may have changed since. Writing those to the catalog would
/// bring back a service that the operator has removed, so no pass begins until the definitions are current.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Defined {
    InLastRun,
    /// The changes from the files wait for the store.
    Storing,
    Current,
}

impl EventLoop {
    /// Starts with the state that was read from the store.
    pub fn new(
        config: Config,
        access: CatalogAccess,
        local: Local,
        store: Store,
        publish: watch::Sender<Local>,
        metrics: Arc<Metrics>,
        outputs: Outputs,
    ) -> EventLoop {
        let now = Moment::default();
        let defined = if local.has_definitions() { Defined::InLastRun } else { Defined::Current };

        let mut event_loop = EventLoop {
            syncer: Syncer::new(now, config.full_sync_interval),
            checks: Checks::new(now, config.most_probes),
            config,
            access,
            local,
            aliases: Aliases::default(),
            target_rows: TargetRows::default(),
            alias_round: None,
            store,
            publish,
            metrics,
            jitter: Jitter::default(),
            started: Instant::now(),
            last_ticket: 0,
            storing: VecDeque::new(),
            compaction: Compaction::No,
            defined,
            waiting: VecDeque::new(),
            result_waiters: Vec::new(),
            reported: BTreeSet::new(),
            report_due: None,
            heartbeat_noted: None,
            tasks: JoinSet::new(),
            probes: HashMap::new(),
            conflicts: BTreeSet::new(),
            refusals: refusals::Refusals::new(),
            departures: departures::Departures::default(),
            outputs,
            disk: DiskState::default(),
            broken: None,
            store_is_gone: false,
        };

        let all: Vec<Folded> = event_loop.local.checks().map(|(id, _)| id.clone()).collect();
        for id in &all {
            event_loop.watch(id);
            event_loop.schedule_alias(id);
        }
        event_loop
    }

    /// Runs until it is stopped or all handles are dropped.
    pub async fn run(
        mut self,
        mut requests: Receiver<Request>,
        mut reports: Receiver<Request>,
        mut done: UnboundedReceiver<Done>,
        stop: CancellationToken,
    ) {
        let mut surroundings = self.config.surroundings.take();
        let mut restores = Restores::of(&self.access.reader);
        let mut tokens_changed = Box::pin(self.config.tokens.changed());

        loop {
            self.start_due_work();

            // The order is the priority: new requests come last, so that a flood of them cannot hold up running work.
            let due = self.started + self.next_due().0;
            let event = tokio::select! {
                biased;
                () = stop.cancelled() => Event::Stop,
                done = done.recv(), if !self.store_is_gone => {
                    done.map_or(Event::StoreEnded, Event::Stored)
                }
                Some(ended) = self.tasks.join_next_with_id() => Event::TaskEnded(ended),
                () = self.target_rows.changed() => Event::TargetsChanged,
                Some(now) = next_surroundings(&mut surroundings) => Event::SurroundingsChanged(now),
                () = restores.next() => Event::Restored,
                () = &mut tokens_changed => Event::TokenChanged,
                () = tokio::time::sleep_until(due) => Event::Due,
                Some(report) = reports.recv() => Event::Requested(report),
                request = requests.recv(), if self.accepts_changes() => {
                    request.map_or(Event::Stop, Event::Requested)
                }
            };

            match event {
                Event::Requested(request) => self.handle_request(request),
                Event::Stored(done) => self.stored(done),
                Event::StoreEnded => self.store_ended(),
                Event::TaskEnded(ended) => self.task_ended(ended),
                Event::TargetsChanged => self.targets_changed(),
                Event::SurroundingsChanged(now) => self.syncer.surrounded(now, self.now()),
                Event::Restored => self.syncer.compare_now(self.now()),
                Event::TokenChanged => {
                    tokens_changed.set(self.config.tokens.changed());
                    self.syncer.compare_now(self.now());
                }
                Event::Due => {
                    self.read_reports(&mut reports);
                    self.timers_due();
                }
                Event::Stop => break,
            }
        }

        self.close().await;
    }

    fn now(&self) -> Moment {
        Moment(self.started.elapsed())
    }

    /// Whether to take further requests from the queue. Reports of TTL checks have a queue of their own.
    fn accepts_changes(&self) -> bool {
        self.storing.len() < MAX_STORING && self.compaction != Compaction::Needed
    }

    /// When the earliest timer expires.
    fn next_due(&self) -> Moment {
        let pass = if self.defined == Defined::Current { self.syncer.next_due() } else { None };
        let timers = [
            pass,
            self.aliases.next_due(),
            self.waiting.front().map(|waiting| waiting.until),
            self.report_due,
            self.disk.rewrite_due,
        ];
        timers.into_iter().flatten().fold(self.checks.next_due(), Moment::min)
    }

    /// Starts compaction and synchronisation if they are due.
    fn start_due_work(&mut self) {
        if self.compaction == Compaction::No && self.store.needs_compaction() {
            self.compaction = Compaction::Needed;
        }

        // Compaction rewrites the store from `local`, which lacks the changes that are not confirmed yet.
        if self.compaction == Compaction::Needed && self.storing.is_empty() {
            self.compaction = Compaction::Running;
            self.store.compact(&self.local.operations());
        }

        if self.defined == Defined::Storing && self.storing.is_empty() {
            self.defined = Defined::Current;
        }

        if self.defined == Defined::Current
            && let Some(pass) = self.syncer.begin(self.now())
        {
            let access = self.access.clone();
            let local = self.departures.added_to(&self.local);
            let tokens = self.config.tokens.clone();
            self.tasks
                .spawn(async move { Task::Synced(sync::run(access, local, pass, tokens).await) });
        }
    }

    fn handle_request(&mut self, request: Request) {
        match request {
            Request::Change { operation, author, reply } => self.change(operation, author, reply),
            Request::Observe { id, status, output, reply } => {
                self.observe(id, status, output, reply);
            }
            Request::FreshResult { id, reply } => self.request_result(id.fold(), reply),
            Request::Resume(kind, reply) => {
                self.resume(kind);
                answer(Some(reply), Ok(()));
            }
            Request::PrepareRestart(reply) => {
                self.keep_initial_statuses();
                answer(Some(reply), Ok(()));
            }
            Request::ApplyFiles { files, reply } => {
                if self.defined == Defined::InLastRun {
                    self.defined = Defined::Storing;
                }

                // The receiver is gone only if the process is shutting down.
                let _ = reply.send(self.apply_files(&files));
            }
        }
    }

    /// Processes the queued reports, so that no TTL check expires whose report arrived in time.
    fn read_reports(&mut self, reports: &mut Receiver<Request>) {
        for _ in 0..MAX_QUEUED {
            let Ok(report) = reports.try_recv() else { return };
            self.handle_request(report);
        }
    }

    fn timers_due(&mut self) {
        let now = self.now();
        let late = now.since(self.checks.next_due());
        if late >= STARVED {
            debug!(elapsed_s = late.as_secs_f64(), "agent starved, extending the TTLs of checks");
            self.checks.step(Input::Starved(late), now);
        }

        if self.checks.next_due() <= now {
            let outputs = self.checks.step(Input::Tick, now);
            self.execute(outputs);
        }
        if self.aliases.next_due().is_some_and(|due| due <= now) {
            self.evaluate_due_aliases();
        }

        // A caller that has waited long enough still succeeds: its change is accepted, and a later pass writes it.
        while let Some(waiting) = self.waiting.pop_front_if(|waiting| waiting.until <= now) {
            answer(Some(waiting.reply), Ok(()));
        }

        if self.report_due.is_some_and(|due| due <= now) {
            self.store_reports();
        }
        if self.disk.rewrite_due.is_some_and(|due| due <= now) {
            self.rewrite_if_unwritable();
        }
    }

    fn task_ended(&mut self, ended: Result<(Id, Task), JoinError>) {
        match ended {
            Ok((task, Task::Probed(observation))) => {
                if let Some(probe) = self.probes.remove(&task) {
                    self.probe_ended(probe.check, probe.run, observation);
                }
            }
            Ok((_, Task::Synced(result))) => self.pass_ended(result),
            Ok((_, Task::AliasRound(round))) => self.round_ended(round),
            Err(error) => {
                warn!(%error, "a task of the agent failed");
                self.task_failed(error.id());
            }
        }
    }

    /// Handles a task that ended without a result, so that only its id says what it was doing.
    fn task_failed(&mut self, task: Id) {
        if let Some(probe) = self.probes.remove(&task) {
            let observation = Observation::critical("the check could not be run");
            self.probe_ended(probe.check, probe.run, observation);
        } else if self.alias_round == Some(task) {
            self.round_lost();
        } else {
            // All other tasks are passes of anti-entropy.
            let now = self.now();
            self.syncer.failed(now, &mut self.jitter, MAX_RETRY);
        }
    }

    /// Handles the result of a pass of anti-entropy, and answers the callers whose changes it has written.
    fn pass_ended(&mut self, result: Result<Report, PassFailure>) {
        let now = self.now();
        match result {
            Ok(report) => {
                self.metrics.synced();
                self.metrics.sync_entries.fetch_add(report.entries as u64, Ordering::Relaxed);
                debug!(commands = report.commands, "catalog synced");

                let has_new_conflicts = self.note_conflicts(report.conflicts, report.everything);
                self.refusals.update(report.findings, report.everything);
                self.copy_tags(report.tags);
                // The leader serves the instances of a failed node again only after the agent has announced that it has
                // corrected all its rows.
                if report.vouched.is_some() {
                    self.outputs.standing.send_modify(|standing| standing.vouched = report.vouched);
                }

                let up_to = self.syncer.succeeded(now, &mut self.jitter);
                if let Some(reports) = self.departures.written() {
                    self.syncer.changed(&reports, None, now);
                }
                if !self.conflicts.is_empty() {
                    self.syncer.retry_conflicts(has_new_conflicts, now);
                }
                if report.refused > 0 || self.refusals.are_pending {
                    self.syncer.compare_soon(now);
                }

                while let Some(done) = self.waiting.pop_front_if(|one| one.change <= up_to) {
                    answer(Some(done.reply), Ok(()));
                }
            }
            Err(failure) => {
                self.metrics.sync_failures.fetch_add(1, Ordering::Relaxed);
                debug!(error = %failure, "catalog not synced");
                self.syncer.failed(now, &mut self.jitter, failure.longest_retry());
            }
        }
    }

    /// Copies the tags that others changed in the catalog, for instances that allow it.
    fn copy_tags(&mut self, found: Vec<CatalogTags>) {
        for CatalogTags { id, before, tags } in found {
            self.local.take_tags(&id, &before, tags);
            self.publish.send_replace(self.local.clone());
        }
    }

    /// Records the rows that another reconciler owns, and logs each of them once. Returns whether any conflict is new.
    ///
    /// A full pass finds all conflicts, so its result replaces the known conflicts. A partial pass only adds to them.
    fn note_conflicts(&mut self, found: Vec<Conflict>, is_full_pass: bool) -> bool {
        let found: BTreeSet<Conflict> = found.into_iter().collect();
        let has_new = !found.is_subset(&self.conflicts);
        for Conflict { row, owner } in found.difference(&self.conflicts) {
            warn!(%row, %owner, "row registered here is owned by another reconciler, not changed");
        }

        if is_full_pass {
            self.conflicts = found;
        } else {
            self.conflicts.extend(found);
            let local = &self.local;
            self.conflicts.retain(|conflict| is_still_registered(conflict, local));
        }

        self.metrics.conflicts.store(self.conflicts.len() as u64, Ordering::Relaxed);
        has_new
    }

    /// Responds to the caller when the change is visible in this node's catalog, or immediately if
    /// there is no leader.
    fn answer_when_visible(&mut self, change: u64, reply: Option<Reply>) {
        let Some(reply) = reply else { return };
        let has_leader = self.access.reader.contact().has_leader;
        if !has_leader {
            return answer(Some(reply), Ok(()));
        }

        let until = self.now() + VISIBLE_LIMIT;
        self.waiting.push_back(Waiting { change, until, reply });
    }

    async fn close(mut self) {
        self.tasks.shutdown().await;
        self.rewrite_if_unwritable();
        self.store_last_reports();

        let store = self.store;
        // Joins the store's thread, which first syncs pending writes.
        let closed = tokio::task::spawn_blocking(move || drop(store)).await;
        if closed.is_err() {
            warn!("the agent's store did not close cleanly");
        }
        info!("agent stopped");
    }
}

/// Waits for the next change of the surroundings. Returns `None` if there is no channel, or if it is closed.
async fn next_surroundings(
    surroundings: &mut Option<watch::Receiver<Surroundings>>,
) -> Option<Surroundings> {
    let surroundings = surroundings.as_mut()?;
    surroundings.changed().await.ok()?;
    Some(*surroundings.borrow_and_update())
}

/// Sends a result to a caller, which may have disconnected.
fn answer(reply: Option<Reply>, result: Result<(), RegisterError>) {
    if let Some(reply) = reply {
        let _ = reply.send(result);
    }
}
