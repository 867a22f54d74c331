//! The loop, with sinks whose applies a test ends one by one.

use super::*;
use crate::SinkFactory;
use catalog::{Acl, Command, InstanceKey, KvCondition, KvRowKey, KvWrite, Watch};
use doubles::FakeCatalog;
use gocompat::settings::{Key, Settings};
use model::{KvKey, Tenant};
use rutter_core::{BoxFuture, Page, SourceReport};
use std::collections::BTreeMap;
use tokio::sync::{Notify, Semaphore};

const SIZE: Key = Key::whole("size", "a number", 1, 0, 9);

static FACTORY: SinkFactory = SinkFactory {
    kind: "fake",
    about: "a test",
    holds: &[],
    is_for_cluster: false,
    keys: &[SIZE, crate::permissions::TOKEN],
    reader: rutter_core::Reader::Sink,
    exclusive: |_| Vec::new(),
    compares_paths: false,
    only_one: None,
    check: |_| Vec::new(),
    open,
};

/// The controls of all fake sinks, by name: a plug can only be given a function.
static CONTROLS: Mutex<BTreeMap<String, Arc<Control>>> = Mutex::new(BTreeMap::new());

/// What a test sees of a sink, and how it controls it.
struct Control {
    /// The indexes of the views that it was applied to.
    seen: watch::Sender<Vec<Index>>,
    opened: watch::Sender<usize>,
    /// Each apply takes one.
    permits: Semaphore,
    again: Notify,
    result: Mutex<Applied>,
    /// For each call of `note_sinks`: whether the called sink was among those running.
    noted: Mutex<Vec<bool>>,
}

struct Fake(Arc<Control>);

fn open(name: &str, _: &Settings, _: &Tools) -> Box<dyn Sink> {
    let control = Arc::clone(&CONTROLS.lock().expect("no panic")[name]);
    control.opened.send_modify(|count| *count += 1);
    Box::new(Fake(control))
}

impl Sink for Fake {
    fn watches(&self) -> Vec<Watch> {
        vec![Watch::Kv(KvRowKey::new(Tenant::DEFAULT, b"mine"))]
    }

    fn apply<'a>(&'a mut self, view: &'a Arc<View>) -> BoxFuture<'a, Applied> {
        Box::pin(async {
            self.0.seen.send_modify(|seen| seen.push(view.index()));
            self.0.permits.acquire().await.expect("the test has closed it: a panic").forget();
            self.0.result.lock().expect("no panic").clone()
        })
    }

    fn changed(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(self.0.again.notified())
    }

    fn access(&self) -> Arc<dyn SinkAccess> {
        Arc::new(FakeAccess(Arc::clone(&self.0)))
    }
}

struct FakeAccess(Arc<Control>);

impl SinkAccess for FakeAccess {
    fn note_sinks(&self, running: &[Arc<dyn SinkAccess>]) {
        let is_running = running.iter().any(|other| std::ptr::addr_eq(&**other, self));

        self.0.noted.lock().expect("no panic").push(is_running);
    }

    fn connections(&self, _: InstanceKey) -> BoxFuture<'_, Result<Option<u64>, Finding>> {
        Box::pin(async { Ok(None) })
    }

    fn page<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Option<Result<Page, Finding>>> {
        Box::pin(async { None })
    }
}

/// Sources whose first reads end when the test says so.
struct FakeSources(watch::Receiver<bool>);

impl Sources for FakeSources {
    fn reports(&self) -> Vec<SourceReport> {
        Vec::new()
    }

    fn first_reads(&self) -> BoxFuture<'static, ()> {
        let mut are_read = self.0.clone();
        Box::pin(async move { drop(are_read.wait_for(|are_read| *are_read).await) })
    }
}

struct Rig {
    catalog: Arc<FakeCatalog>,
    running: Running,
    are_read: watch::Sender<bool>,
}

impl Rig {
    fn new() -> Rig {
        let catalog = FakeCatalog::new(Acl::Off);
        let (are_read, receiver) = watch::channel(true);
        let sources = Arc::new(FakeSources(receiver));
        let running = Running::new(Arc::clone(&catalog) as _, sources, Tools::default());
        Rig { catalog, running, are_read }
    }

    fn put(&self, key: &str) -> Index {
        let write = KvWrite {
            key: KvKey::new(key.as_bytes()),
            value: Arc::from(*b"v"),
            flags: 0,
            condition: KvCondition::Always,
        };
        self.catalog.write(vec![Command::KvPut(write)]).index
    }

    fn report(&self) -> SinkReport {
        self.running.reports().remove(0)
    }
}

/// The controls of a new sink of this name, which has so many permits.
fn control(name: &str, permits: usize) -> Arc<Control> {
    let control = Arc::new(Control {
        seen: watch::Sender::new(Vec::new()),
        opened: watch::Sender::new(0),
        permits: Semaphore::new(permits),
        again: Notify::new(),
        result: Mutex::new(Applied { is_complete: true, diagnostics: Vec::new() }),
        noted: Mutex::default(),
    });
    CONTROLS.lock().expect("no panic").insert(name.to_owned(), Arc::clone(&control));
    control
}

fn configured(name: &str, size: i64) -> Configured {
    let text = format!("size = {size}");
    let tree = gocompat::hcl::parse(&text).expect("valid");
    let settings = Settings::read("a test", tree, FACTORY.keys).expect("valid");
    Configured { factory: &FACTORY, name: name.to_owned(), settings }
}

impl Control {
    /// Waits until the sink was called with these views.
    async fn saw(&self, expected: &[Index]) {
        let mut seen = self.seen.subscribe();
        let is_there = |seen: &Vec<Index>| seen.len() >= expected.len();
        let limit = Duration::from_secs(10);
        let seen = tokio::time::timeout(limit, seen.wait_for(is_there)).await;
        assert_eq!(*seen.expect("in time").expect("open"), expected);
    }
}

/// Waits until the sink has acknowledged an index.
async fn reached(rig: &Rig, index: Index) {
    let (_, position) = rig.running.positions().remove(0);
    let limit = Duration::from_secs(10);
    tokio::time::timeout(limit, position.reached(index)).await.expect("in time");
}

#[tokio::test]
async fn changes_during_an_apply_are_applied_together_afterwards() {
    let rig = Rig::new();
    let control = control("together", 0);
    rig.running.follow(&[configured("together", 1)]);
    control.saw(&[Index(0)]).await;
    rig.put("mine");
    rig.put("mine");
    let last = rig.put("mine");
    assert_eq!(rig.report().index, None);
    control.permits.add_permits(2);
    control.saw(&[Index(0), last]).await;
    reached(&rig, last).await;
    control.again.notify_one();
    control.saw(&[Index(0), last, last]).await;
}

#[tokio::test]
async fn an_idle_sink_has_acknowledged_changes_that_do_not_concern_it() {
    let rig = Rig::new();
    let control = control("idle", 1);
    rig.running.follow(&[configured("idle", 1)]);
    control.saw(&[Index(0)]).await;
    reached(&rig, Index(0)).await;
    rig.put("other");
    let other = rig.put("other");
    assert_eq!((rig.report().index, rig.report().behind), (Some(other), None));
    // The sink has no permit, so it cannot have applied this.
    let mine = rig.put("mine");
    assert_eq!(rig.report().index, Some(other));
    assert!(rig.report().behind.is_some());
    rig.put("other");
    assert_eq!(rig.report().index, Some(other));
    control.permits.add_permits(1);
    reached(&rig, mine).await;
}

#[tokio::test]
async fn a_part_that_is_not_applied_is_not_acknowledged() {
    let rig = Rig::new();
    let control = control("partly", 1);
    let diagnostic = Finding::failure("app is wrong", "/web".to_owned());
    let partly = Applied { is_complete: false, diagnostics: vec![diagnostic.clone()] };
    *control.result.lock().expect("no panic") = partly;
    let index = rig.put("mine");
    rig.running.follow(&[configured("partly", 1)]);
    control.saw(&[index]).await;
    while rig.report().diagnostics.is_empty() {
        tokio::task::yield_now().await;
    }
    assert_eq!(rig.report().diagnostics, [diagnostic]);
    assert_eq!(rig.report().index, None);
    *control.result.lock().expect("no panic") =
        Applied { is_complete: true, diagnostics: Vec::new() };
    control.permits.add_permits(1);
    control.again.notify_one();
    reached(&rig, index).await;
    assert_eq!(rig.report().behind, None);
}

#[tokio::test(start_paused = true)]
async fn a_sink_that_hangs_or_panics_is_reported() {
    let rig = Rig::new();
    let control = control("stuck", 0);
    rig.running.follow(&[configured("stuck", 1)]);
    control.saw(&[Index(0)]).await;
    assert_eq!(rig.report().diagnostics, []);
    tokio::time::sleep(MAX_APPLY + Duration::from_secs(1)).await;
    assert_eq!(rig.report().diagnostics[0].cause, "sink does not respond");
    control.permits.close();
    while rig.report().diagnostics[0].cause != "sink has ended" {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_sink_waits_for_the_first_reads_of_the_sources() {
    let rig = Rig::new();
    let control = control("first", 1);
    rig.are_read.send_replace(false);
    rig.running.follow(&[configured("first", 1)]);
    let imported = rig.put("mine");
    while rig.report().diagnostics.is_empty() {
        tokio::task::yield_now().await;
    }
    let report = rig.report();
    assert_eq!(
        (report.index, report.diagnostics[0].cause),
        (None, "sources have not been read yet")
    );
    rig.are_read.send_replace(true);
    control.saw(&[imported]).await;
}

#[tokio::test]
async fn only_sinks_whose_block_has_changed_start_again() {
    let rig = Rig::new();
    let [kept, changed, removed] = ["kept", "changed", "removed"].map(|name| control(name, 9));
    rig.running.follow(&["kept", "changed", "removed"].map(|name| configured(name, 1)));
    for control in [&kept, &changed, &removed] {
        control.saw(&[Index(0)]).await;
    }
    rig.running.follow(&[configured("kept", 1), configured("changed", 2)]);
    changed.saw(&[Index(0), Index(0)]).await;
    let names: Vec<String> = rig.running.reports().into_iter().map(|one| one.name).collect();
    assert_eq!(names, ["changed", "kept"]);
    let opened = [&kept, &changed, &removed].map(|control| *control.opened.borrow());
    assert_eq!(opened, [1, 2, 1]);
    assert!(rig.running.find("fake", "kept").is_some());
    assert!(rig.running.find("fake", "removed").is_none());
}

#[tokio::test]
async fn a_sink_learns_that_it_was_replaced_or_removed_but_not_that_the_node_stops() {
    let rig = Rig::new();
    let control = control("noted", 0);
    let noted = || std::mem::take(&mut *control.noted.lock().expect("no panic"));

    rig.running.follow(&[configured("noted", 1)]);
    assert_eq!(noted(), [true]);
    rig.running.follow(&[configured("noted", 2)]);
    assert_eq!(noted(), [false, true]);
    rig.running.follow(&[]);
    assert_eq!(noted(), [false]);

    rig.running.follow(&[configured("noted", 1)]);
    rig.running.stop().await;
    assert_eq!(noted(), [true]);
}
