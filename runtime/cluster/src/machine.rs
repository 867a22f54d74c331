//! Applies committed commands and publishes the new view.
//!
//! The steps for each batch: apply it, mark the touched keys, swap the view, update the projections,
//! wake the waiters of touched keys, and return the outcomes, which consensus sends to the writers. So
//! a client that has received the response to its write reads the write over every protocol of this
//! node.

use crate::clock::Clock;
use crate::in_flight::InFlight;
use crate::metrics::Metrics;
use crate::tokens_in_use::TokensInUse;
use algorithms::sync::lock;
use arc_swap::ArcSwap;
use bytes::Bytes;
use catalog::{Acl, Entry, State, Touched, View, apply, format, replay};
use consensus::planted::{self, Bug};
use consensus::{Command, Fsm, FsmError, FsmSnapshot};
use model::Index;
use rutter_core::{Consumers, KeyVersions, Projection, Waiters};
use std::io;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;
use tokio::runtime::{Handle, RuntimeFlavor};

/// The most changes of single rows that are applied while no other thread may be watching sockets and timers.
const QUICK_CHANGES: usize = 16;

/// The view of this node, and everything that is notified of a new one.
pub(crate) struct Published {
    pub view: ArcSwap<View>,
    pub clock: Arc<Clock>,
    pub projections: Vec<Arc<dyn Projection>>,
    pub waiters: Waiters,
    /// The versions of the catalog's keys, which change when a batch touches them.
    pub marks: KeyVersions,
    /// How far each consumer of the catalog, such as a sink, has applied it.
    pub consumers: Consumers,
    /// On a server, the ACL tokens that its own components use.
    pub tokens_in_use: Mutex<TokensInUse>,
    /// Whether this server has never had the whole catalog.
    pub is_incomplete: AtomicBool,
    /// Whether it has not caught up with a leader since its start.
    pub is_recovering: AtomicBool,
    /// The state during the replay of the log at start, which is not published; afterwards `None`.
    pub replay: Mutex<Option<State>>,
}

impl Published {
    /// An empty state with this access control, into which the log is replayed.
    pub fn new(acl: Acl, projections: Vec<Arc<dyn Projection>>, waiters: Waiters) -> Published {
        Published {
            view: ArcSwap::from_pointee(View::new(acl)),
            clock: Arc::new(Clock::new()),
            projections,
            waiters,
            marks: KeyVersions::default(),
            consumers: Consumers::default(),
            tokens_in_use: Mutex::default(),
            is_incomplete: AtomicBool::new(false),
            is_recovering: AtomicBool::new(false),
            replay: Mutex::new(Some(State::default())),
        }
    }

    /// Publishes the replayed state; from now on every batch is published.
    ///
    /// The replay publishes one view instead of one for each batch, so it can change the state in
    /// place without copies.
    pub fn end_replay(&self) {
        let mut replay = self.replaying();
        if let Some(state) = replay.take() {
            self.publish(self.view.load().replaced_by(state), &Touched::everything());
            self.waiters.wake(&Touched::everything());
        }
    }

    fn replaying(&self) -> MutexGuard<'_, Option<State>> {
        lock(&self.replay)
    }

    /// Makes a view available to all readers; waiters are woken separately, afterwards.
    pub fn publish(&self, view: View, touched: &Touched) {
        self.clock.follow(view.time());

        let view = Arc::new(view);
        let old = self.view.load().index();
        let new = view.index();
        // The view is stored inside both calls, so that no reader sees it before its changes have been recorded.
        self.consumers.publish(touched, old, new, || {
            self.marks.publish(touched, || self.view.store(Arc::clone(&view)));
        });
        if touched.is_empty() {
            return;
        }

        let began = tokio::time::Instant::now();
        for projection in &self.projections {
            projection.publish(&view, touched);
        }
        let is_complete = true;
        self.consumers.projections().applied(new, began, is_complete);
    }
}

/// The state machine that consensus drives.
pub(crate) struct Machine {
    pub published: Arc<Published>,
    /// Entries proposed by this server, which need no decoding.
    pub in_flight: Arc<InFlight>,
    pub metrics: Metrics,
}

impl Machine {
    /// The entry in a committed command, which is decoded only if it is not in flight here.
    fn entry(&self, command: &Command) -> Result<Entry, FsmError> {
        if let Some(mut entry) = self.in_flight.take(&command.bytes) {
            // A planted bug is a deliberate fault that exists only in the simulation.
            if planted::is(Bug::UnequalObject) {
                entry.time.0 += 1;
            }
            return Ok(entry);
        }

        format::decode_entry(&command.bytes)
            .map_err(|error| FsmError(format!("log entry {}: {error}", command.index)))
    }

    /// Applies entries and publishes the new view. Returns the responses to `batch`, from which they were decoded.
    fn apply_and_publish(&self, batch: &[Command], entries: Vec<(Index, Entry)>) -> Vec<Bytes> {
        self.metrics.batch.observe(entries.len() as f64);
        let began = Instant::now();

        let sets_time = entries.iter().any(|(_, entry)| entry.new_time().is_some());
        let applied = apply(&self.published.view.load(), entries);

        if sets_time {
            self.published.clock.begin_again(applied.view.time());
        }
        self.published.publish(applied.view, &applied.touched);
        self.metrics.publish.observe(began.elapsed().as_secs_f64());
        self.published.waiters.wake(&applied.touched);

        responses(batch, &applied.outcomes)
    }
}

impl Fsm for Machine {
    fn apply(&mut self, batch: Vec<Command>) -> Result<Vec<Bytes>, FsmError> {
        let mut entries = Vec::with_capacity(batch.len());
        for command in &batch {
            entries.push((Index(command.index), self.entry(command)?));
        }

        if let Some(state) = self.published.replaying().as_mut() {
            let outcomes = replay(state, entries);
            return Ok(responses(&batch, &outcomes));
        }

        // Handing this thread's tasks to another thread costs more than a lone write does.
        if is_quick(&entries) {
            return Ok(self.apply_and_publish(&batch, entries));
        }
        Ok(without_runtime(|| self.apply_and_publish(&batch, entries)))
    }

    fn snapshot(&self) -> Box<dyn FsmSnapshot> {
        let view = match self.published.replaying().as_ref() {
            Some(state) => Arc::new(self.published.view.load().replaced_by(state.clone())),
            None => self.published.view.load_full(),
        };
        Box::new(ViewSnapshot(view))
    }

    fn restore(&mut self, source: &mut dyn io::Read) -> Result<(), FsmError> {
        let state = format::read_snapshot(source)
            .map_err(|error| FsmError(format!("snapshot: {error}")))?;

        if let Some(replayed) = self.published.replaying().as_mut() {
            *replayed = state;
            return Ok(());
        }
        if planted::is(Bug::UnpublishedSnapshot) {
            return Ok(());
        }

        let view = self.published.view.load().replaced_by(state);
        self.published.publish(view, &Touched::everything());
        self.published.waiters.wake(&Touched::everything());
        Ok(())
    }
}

/// Encodes the outcomes that a proposer waits for.
///
/// An outcome shares its rows with the catalog, but its encoding copies them. A follower or a restart applies many
/// transactions in one batch, and could not hold all their results.
fn responses(batch: &[Command], outcomes: &[catalog::Outcome]) -> Vec<Bytes> {
    let mut responses = Vec::with_capacity(batch.len());
    for (command, outcome) in batch.iter().zip(outcomes) {
        responses.push(if command.is_awaited {
            format::encode_outcome(outcome)
        } else {
            Bytes::new()
        });
    }
    responses
}

/// Whether a batch is certain to be applied in a small part of a heartbeat interval.
fn is_quick(entries: &[(Index, Entry)]) -> bool {
    let commands = entries.iter().flat_map(|(_, entry)| &entry.commands);
    let changes: Option<usize> = commands.map(single_changes).sum();
    changes.is_some_and(|changes| changes <= QUICK_CHANGES)
}

/// How many changes of single rows a command makes; `None` if it may remove or rewrite any number of rows.
fn single_changes(command: &catalog::Command) -> Option<usize> {
    use catalog::Command as Change;

    match command {
        Change::PutNode(_)
        | Change::EnsureNode(_)
        | Change::PutInstance(_)
        | Change::PutCheck(_)
        | Change::RemoveInstance(..)
        | Change::RemoveCheck(..)
        | Change::KvPut(_)
        | Change::KvDelete(..) => Some(1),
        Change::Transact(operations) => {
            operations.iter().map(|operation| single_changes(operation.does.as_deref()?)).sum()
        }
        _ => None,
    }
}

/// Runs work that may take long, while another thread takes over this thread's tasks.
///
/// Idle workers are not enough: in a quiet server, the thread that applies a batch is also the only one that watches sockets
/// and timers, so no heartbeat would be sent or answered meanwhile.
fn without_runtime<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

/// An immutable view to be written to a snapshot while further entries are applied.
struct ViewSnapshot(Arc<View>);

impl FsmSnapshot for ViewSnapshot {
    fn format(&self) -> u32 {
        format::format_of_view(&self.0)
    }

    fn write_to(&self, out: &mut dyn io::Write) -> io::Result<()> {
        format::write_snapshot(&self.0, out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::Command as Change;
    use model::{Node, Tenant, Timestamp};
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    #[derive(Default)]
    struct Counted(AtomicUsize);

    impl Projection for Counted {
        fn publish(&self, _: &Arc<View>, _: &Touched) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn machine() -> (Machine, Arc<Counted>) {
        let counted = Arc::new(Counted::default());
        let projections: Vec<Arc<dyn Projection>> = vec![Arc::clone(&counted) as _];
        let published = Published::new(Acl::default(), projections, Waiters::default());
        let published = Arc::new(published);
        let in_flight = Arc::default();
        (Machine { published, in_flight, metrics: Metrics::default() }, counted)
    }

    fn put_node(index: u64) -> Command {
        let node = Node { name: format!("n{index}").as_str().into(), ..Node::default() };
        let entry = Entry::new(Timestamp(index), vec![Change::PutNode(node)]);
        Command { index, bytes: format::encode_entry(&entry), is_awaited: true }
    }

    /// If a view was visible before its change is recorded, a reader in between would take the consumer for up to date.
    #[test]
    fn a_consumer_never_seems_to_match_a_view_that_it_has_not_applied() {
        let (mut machine, _) = machine();
        machine.published.end_replay();
        let published = Arc::clone(&machine.published);
        let position = published.consumers.add(&[catalog::Watch::Nodes(Tenant::DEFAULT)]);
        let applies = |index| position.applied(Index(index), tokio::time::Instant::now(), true);
        applies(0);
        for index in 1..300 {
            std::thread::scope(|scope| {
                scope.spawn(|| machine.apply(vec![put_node(index)]).expect("readable"));
                loop {
                    let newest = published.view.load().index();
                    assert_eq!(position.index(newest), Some(Index(index - 1)));
                    if newest == Index(index) {
                        return;
                    }
                }
            });
            applies(index);
        }
    }

    /// A projection that is busy until a timer of the runtime has fired.
    #[derive(Default)]
    struct Slow {
        saw_timer: AtomicBool,
    }

    impl Projection for Slow {
        fn publish(&self, _: &Arc<View>, _: &Touched) {
            let (fired, has_fired) = std::sync::mpsc::channel();
            tokio::spawn(async move {
                tokio::time::sleep(Duration::from_millis(1)).await;
                fired.send(())
            });

            let saw_timer = has_fired.recv_timeout(Duration::from_secs(20)).is_ok();
            self.saw_timer.store(saw_timer, Ordering::Relaxed);
        }
    }

    /// The runtime has one worker, so no idle one can step in by chance.
    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn timers_fire_while_a_large_batch_is_applied() {
        let slow = Arc::new(Slow::default());
        let published =
            Published::new(Acl::default(), vec![Arc::clone(&slow) as _], Waiters::default());
        let published = Arc::new(Published { replay: Mutex::new(None), ..published });
        let mut machine =
            Machine { published, in_flight: Arc::default(), metrics: Metrics::default() };

        let batch = (1..=QUICK_CHANGES as u64 + 1).map(put_node).collect();
        tokio::spawn(async move { machine.apply(batch) }).await.unwrap().expect("readable");

        assert!(slow.saw_timer.load(Ordering::Relaxed));
    }

    #[test]
    fn only_a_few_changes_of_single_rows_count_as_quick() {
        let single = || Change::EnsureNode("a".into());
        let cascading = || Change::RemoveNode("a".into());
        let transact = |change| {
            let does = Some(Box::new(change));
            Change::Transact(vec![catalog::Operation { expects: None, does, shows: None }])
        };

        for (commands, expected) in [
            (vec![single(), transact(single())], true),
            (vec![single(); QUICK_CHANGES + 1], false),
            (vec![single(), cascading()], false),
            (vec![transact(cascading())], false),
        ] {
            let entries = [(Index(1), Entry::new(Timestamp(1), commands))];
            assert_eq!(is_quick(&entries), expected, "{entries:?}");
        }
    }

    fn bytes(machine: &Machine) -> Vec<u8> {
        let mut bytes = Vec::new();
        machine.snapshot().write_to(&mut bytes).expect("memory takes every byte");
        bytes
    }

    #[test]
    fn a_replayed_log_is_published_once_and_gives_the_same_state_as_applying_it() {
        let (mut replaying, published) = machine();
        let (mut applying, _) = machine();
        applying.published.end_replay();
        let outcomes = replaying.apply(vec![put_node(1), put_node(2)]).expect("readable");
        assert_eq!(outcomes, applying.apply(vec![put_node(1), put_node(2)]).expect("readable"));
        assert_eq!(replaying.published.view.load().index(), Index(0), "not published yet");
        assert_eq!(bytes(&replaying), bytes(&applying), "a snapshot contains it already");
        assert_eq!(published.0.load(Ordering::Relaxed), 0);
        replaying.published.end_replay();
        replaying.published.end_replay();
        assert_eq!(published.0.load(Ordering::Relaxed), 1);
        for machine in [&mut replaying, &mut applying] {
            machine.apply(vec![put_node(3)]).expect("readable");
        }
        assert_eq!(replaying.published.view.load().index(), Index(3));
        assert_eq!(bytes(&replaying), bytes(&applying));
        assert_eq!(published.0.load(Ordering::Relaxed), 2);
    }
}
