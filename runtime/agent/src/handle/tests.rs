//! Tests of permanent failures.

use super::*;
use crate::store::Disk;
use catalog::{Acl, Interest, View, Watch};
use doubles::FakeCatalog;
use model::{CheckDefinition, Nanos};
use rutter_core::{CatalogReader, Consistency, Leadership, ReadError, Subscription};
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// An agent whose disk fails from the second sync on.
fn agent_on(directory: &Path, access: CatalogAccess) -> Agent {
    static SYNCS: AtomicUsize = AtomicUsize::new(0);
    let sync_data = |_: &File| match SYNCS.fetch_add(1, Ordering::SeqCst) {
        0 => Ok(()),
        _ => Err(io::Error::other("the disk is gone")),
    };
    let disk = Disk { sync_data, ..Disk::REAL };
    let (store, _, done) = Store::open_on(disk, directory).unwrap();
    launch(Config::new("n1".into()), access, Local::new("n1".into()), store, done)
}

async fn register(agent: &Agent) -> Result<(), RegisterError> {
    let registration = Registration::default();
    let existing = ExistingChecks::Keep;
    agent.registrar().register(registration, existing, Author::default()).await
}

#[tokio::test]
async fn a_failed_store_ends_the_process_with_a_message() {
    let directory = tempfile::tempdir().unwrap();
    let agent = agent_on(directory.path(), FakeCatalog::new(Acl::default()).access());
    let fatal = agent.fatal();
    let why = || "the disk is gone".to_owned();
    assert_eq!(register(&agent).await, Err(RegisterError::Unknown(why())));
    let message = fatal.await.to_string();
    assert!(message.contains("store failed (the disk is gone)"), "{message}");
    assert_eq!(register(&agent).await, Err(RegisterError::Store(why())));
    assert!(agent.registrar().instances().is_empty());
    agent.shutdown().await;
}

#[tokio::test]
async fn an_agent_that_ends_in_order_is_not_fatal() {
    let (store, done) = Store::memory();
    let access = FakeCatalog::new(Acl::default()).access();
    let agent = launch(Config::new("n1".into()), access, Local::new("n1".into()), store, done);
    let mut fatal = agent.fatal();
    agent.shutdown().await;
    drop(agent);
    let waker = std::task::Waker::noop();
    let waiting = fatal.as_mut().poll(&mut std::task::Context::from_waker(waker));
    assert!(waiting.is_pending());
}

#[tokio::test]
async fn an_agent_that_panics_ends_the_process_with_a_message() {
    let supervision = supervisor::Supervision::begin();
    let (store, done) = Store::memory();
    let catalog = FakeCatalog::new(Acl::default());
    let access =
        CatalogAccess { reader: Arc::new(Panics(Arc::clone(&catalog))), ..catalog.access() };
    let agent = launch(Config::new("n1".into()), access, Local::new("n1".into()), store, done);
    assert!(register(&agent).await.is_err());
    let message = supervision.fatal().await.to_string();
    assert!(
        message.contains("task agent has failed") && message.contains("nobody knows"),
        "{message}"
    );
    agent.shutdown().await;
}

/// An agent whose disk hangs from its third sync on, until the flag is cleared.
fn agent_on_hanging_disk(directory: &Path, access: CatalogAccess) -> (Agent, &'static AtomicBool) {
    static SYNCS: AtomicUsize = AtomicUsize::new(0);
    static HANGS: AtomicBool = AtomicBool::new(true);
    let sync_data = |_: &File| {
        let syncs = SYNCS.fetch_add(1, Ordering::SeqCst);
        while syncs > 1 && HANGS.load(Ordering::SeqCst) {
            std::thread::park_timeout(Duration::from_millis(1));
        }
        Ok(())
    };
    let disk = Disk { sync_data, ..Disk::REAL };
    let (store, _, done) = Store::open_on(disk, directory).unwrap();
    let config = Config::new("n1".into());
    (launch(config, access, Local::new("n1".into()), store, done), &HANGS)
}

fn check(id: &str, ttl: i64) -> Check {
    let definition = CheckDefinition { ttl: Nanos::seconds(ttl), ..CheckDefinition::default() };
    Check { id: id.into(), definition: Some(Box::new(definition)), ..Check::default() }
}

#[tokio::test]
async fn reports_do_not_wait_behind_changes_that_wait_for_the_disk() {
    let directory = tempfile::tempdir().unwrap();
    let access = FakeCatalog::new(Acl::default()).access();
    let (agent, hangs) = agent_on_hanging_disk(directory.path(), access);
    let registrar = agent.registrar();
    registrar.register_check(check("alive", 1000), None, Author::default()).await.unwrap();
    let changes: Vec<_> = (0..2 * MAX_QUEUED + 100)
        .map(|n| {
            let registrar = agent.registrar();
            let more = check(&format!("more{n}"), 1000);
            tokio::spawn(
                async move { registrar.register_check(more, None, Author::default()).await },
            )
        })
        .collect();
    let handle = Arc::clone(&agent.registrar);
    let full = async {
        while handle.requests.capacity() > 0 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), full).await.expect("the queue is full");
    registrar.observe("alive".into(), Status::Passing, String::new()).await.unwrap();
    assert_eq!(registrar.check(&"alive".into()).map(|check| check.status), Some(Status::Passing));
    hangs.store(false, Ordering::SeqCst);
    changes.iter().for_each(|change| change.abort());
    agent.shutdown().await;
}

/// A catalog that makes the agent's task panic.
struct Panics(Arc<FakeCatalog>);

impl CatalogReader for Panics {
    fn view(&self) -> Arc<View> {
        self.0.view()
    }

    fn current(&self, consistency: Consistency) -> BoxFuture<'_, Result<Arc<View>, ReadError>> {
        self.0.current(consistency)
    }

    fn subscribe(&self, watches: &[Watch]) -> Subscription {
        self.0.subscribe(watches)
    }

    fn consumers(&self) -> &rutter_core::Consumers {
        self.0.consumers()
    }

    fn hold(
        &self,
        interest: Interest,
        limit: Duration,
    ) -> BoxFuture<'_, Result<Arc<View>, ReadError>> {
        self.0.hold(interest, limit)
    }

    fn leadership(&self) -> Leadership {
        panic!("nobody knows who leads")
    }

    fn log_position(&self) -> rutter_core::LogPosition {
        self.0.log_position()
    }
}

/// The status of a TTL check after a start, at which reports were last noted so many minutes ago.
async fn status_after_crash(data: &Path, minutes: Option<u64>) -> Status {
    if let Some(minutes) = minutes {
        let noted = std::time::SystemTime::now() - Duration::from_secs(minutes * 60);
        File::create(data.join("agent/heartbeats")).unwrap().set_modified(noted).unwrap();
    }

    let config = Config { data: Some(data.to_owned()), ..Config::new("n1".into()) };
    let agent = start(config, FakeCatalog::new(Acl::default()).access()).await.unwrap();
    let status = agent.registrar().check(&"beat".into()).unwrap().status.clone();
    agent.shutdown().await;
    status
}

#[tokio::test]
async fn an_old_report_outlives_a_crash_only_if_heartbeats_arrived_until_shortly_before() {
    use Status::{Critical, Passing};

    for (starts, expected) in [
        (&[Some(1)][..], Passing),
        (&[Some(60)], Critical),
        (&[None], Critical),
        // The second note is about other checks.
        (&[Some(60), Some(1)], Critical),
    ] {
        let data = tempfile::tempdir().unwrap();
        let definition = CheckDefinition { ttl: Nanos::seconds(600), ..CheckDefinition::default() };
        let check =
            Check { id: "beat".into(), definition: Some(definition.into()), ..Check::default() };
        let report = crate::local::TtlState {
            id: "beat".into(),
            status: Passing,
            output: "".into(),
            expires: WallTime(1),
            has_expired: false,
        };

        let (store, ..) = Store::open(&data.path().join("agent")).unwrap();
        store.append_lazily(&Operation::RegisterCheck(Box::new(check), None));
        store.append_lazily(&Operation::TtlState(report));
        drop(store);

        let mut status = None;
        for minutes in starts {
            status = Some(status_after_crash(data.path(), *minutes).await);
        }
        assert_eq!(status, Some(expected), "{starts:?}");
    }
}
