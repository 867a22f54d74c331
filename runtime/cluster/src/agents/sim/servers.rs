//! A log that never fails, and servers that apply it unless they are cut off.

use crate::agents::Feeds;
use crate::agents::feeds::FETCHES;
use crate::agents::log_state::LogState;
use crate::agents::turns::Turn;
use crate::machine::Published;
use crate::protocol::agents;
use catalog::{
    Acl, Command, Entry, Interest, Restore, RestoreStep, RestoredAccess, RestoredAuthority,
    Touched, View, Watch, apply, format,
};
use flate2::Compression;
use flate2::write::DeflateEncoder;
use model::{Index, Timestamp};
use rutter_core::{
    BoxFuture, CatalogReader, Consistency, Consumers, Leadership, LogPosition, ReadError,
    Subscription, Waiters,
};
use std::collections::BTreeMap;
use std::io::Write;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use uuid::Uuid;

pub const CLUSTER: u128 = 7;

/// The catalog at each index.
pub struct Log {
    views: BTreeMap<Index, Arc<View>>,
}

impl Log {
    pub fn new() -> Log {
        Log { views: BTreeMap::from([(Index(0), Arc::new(View::new(Acl::Off)))]) }
    }

    pub fn view(&self) -> Arc<View> {
        Arc::clone(self.views.values().next_back().unwrap())
    }

    pub fn view_at(&self, index: Index) -> Option<&View> {
        self.views.get(&index).map(|view| &**view)
    }

    pub fn append(&mut self, commands: Vec<Command>) {
        let before = self.view();
        let position = before.position_of(before.index()) + 1;
        let entry = Entry::new(Timestamp(1_000 + position), commands);

        let view = apply(&before, [(Index(position), entry)]).view;
        self.views.insert(view.index(), Arc::new(view));
    }

    /// Replaces all rows by those of an earlier view.
    pub fn restore(&mut self, backup: &View) {
        let mut snapshot = Vec::new();
        format::write_snapshot(&backup.for_backup(), &mut snapshot).unwrap();
        let mut compressed = DeflateEncoder::new(Vec::new(), Compression::none());
        compressed.write_all(&snapshot).unwrap();

        let before = self.view();
        let chunk = RestoreStep::Chunk(compressed.finish().unwrap().into());
        for (number, step) in (0..).zip([chunk, RestoreStep::Finish(Uuid::from_u128(CLUSTER))]) {
            self.append(vec![Command::Restore(Box::new(Restore {
                id: Uuid::from_u128(before.index().0.into()),
                format: format::format_of(&snapshot),
                number,
                step,
                authority: RestoredAuthority::OfBackup,
                access: RestoredAccess::Unrecorded,
            }))]);
        }
        assert!(self.view().tables().restored > before.tables().restored);
    }
}

/// One server.
pub struct Server {
    applied: Arc<Applied>,
    process: Mutex<Process>,
}

/// What a restart loses.
struct Process {
    feeds: Arc<Feeds>,
    _tasks: JoinSet<()>,
}

/// The part of the log that a server has.
struct Applied {
    published: Published,
    leadership: watch::Sender<consensus::Leadership>,
}

impl Server {
    pub fn start() -> Arc<Server> {
        let applied = Arc::new(Applied {
            published: Published::new(Acl::Off, Vec::new(), Waiters::default()),
            leadership: watch::Sender::default(),
        });
        let process = Mutex::new(Process::start(&applied));
        Arc::new(Server { applied, process })
    }

    pub fn feeds(&self) -> Arc<Feeds> {
        Arc::clone(&self.process.lock().unwrap().feeds)
    }

    pub fn restart(&self) {
        *self.process.lock().unwrap() = Process::start(&self.applied);
    }

    pub fn lose_leader(&self) {
        self.applied.leadership.send_if_modified(|it| it.leader.take().is_some());
    }

    /// Gives the server a leader, and all entries of the log.
    pub fn catch_up(&self, log: &Log) {
        let published = &self.applied.published;
        if published.view.load().index() != log.view().index() {
            published.view.store(log.view());
            published.waiters.wake(&Touched::everything());
        }

        self.applied.leadership.send_if_modified(|it| {
            it.leader.replace(consensus::Server { id: 1, address: String::new() }).is_none()
        });
    }

    /// Does what other agents do that fetch many rows.
    pub async fn take_all_turns(&self) -> Vec<Turn> {
        let feeds = self.feeds();
        let mut turns = Vec::new();
        for _ in 0..FETCHES {
            turns.push(feeds.fetches.wait(feeds.fetches.ticket()).await);
        }
        turns
    }
}

impl Process {
    fn start(applied: &Arc<Applied>) -> Process {
        let feeds = Arc::new(Feeds::new(Arc::<Applied>::clone(applied), Arc::clone(applied)));

        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&feeds).dispatch());
        tasks.spawn(Arc::clone(&feeds).forget_idle());
        Process { feeds, _tasks: tasks }
    }
}

impl LogState for Arc<Applied> {
    fn cluster_id(&self) -> Option<u128> {
        Some(CLUSTER)
    }

    fn leadership(&self) -> watch::Receiver<consensus::Leadership> {
        self.leadership.subscribe()
    }

    fn heartbeat(&self) -> Duration {
        Duration::from_millis(100)
    }

    fn servers(&self) -> Vec<agents::Server> {
        Vec::new()
    }
}

impl CatalogReader for Applied {
    fn view(&self) -> Arc<View> {
        self.published.view.load_full()
    }

    /// A server with a leader has all entries.
    fn current(&self, _: Consistency) -> BoxFuture<'_, Result<Arc<View>, ReadError>> {
        let view = self.leadership().leader.map(|_| self.view());
        Box::pin(std::future::ready(view.ok_or(ReadError::NoLeader)))
    }

    fn subscribe(&self, watches: &[Watch]) -> Subscription {
        self.published.waiters.subscribe(watches)
    }

    fn consumers(&self) -> &Consumers {
        &self.published.consumers
    }

    fn hold(&self, _: Interest, _: Duration) -> BoxFuture<'_, Result<Arc<View>, ReadError>> {
        Box::pin(std::future::ready(Ok(self.view())))
    }

    fn leadership(&self) -> Leadership {
        let leader = self.leadership.borrow().leader.as_ref().map(|_| "leader".to_owned());
        Leadership { leader, is_leader: false, last_contact: Duration::ZERO }
    }

    fn log_position(&self) -> LogPosition {
        LogPosition::default()
    }
}
