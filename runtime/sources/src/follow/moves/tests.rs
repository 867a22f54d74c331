//! Both sources list the same tasks, and then an agent joins on their host.

use crate::follow::tests::FakeProber;
use crate::follow::{FULL_PASS, Progress, SetWriter};
use crate::place::ThisNode;
use catalog::{Command, TakeLease, Tenure};
use doubles::FakeCatalog;
use model::{Check, Instance, Mesos, Node, Owner, Registration, Status, Tenant};
use rutter_core::{Item, Listed, Publisher, Set, publishing};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

const HOST: &str = "10.0.0.4";

/// On the paused clock, this is long enough for a loop to react, and much shorter than [`FULL_PASS`].
const MOMENT: Duration = Duration::from_secs(1);

/// The writer of one source, whose passes the test calls in the order that it needs.
struct Source {
    kind: &'static str,
    writer: SetWriter,
    publisher: Publisher,
    set: Arc<Set>,
}

impl Source {
    fn new(kind: &'static str, catalog: &Arc<FakeCatalog>) -> Source {
        let owner = Owner::source(kind, "main");
        let tenure = Some(Tenure::default());
        let lease = TakeLease { holder: Some("s1".into()), expected: None, tenure };
        catalog.write_as(owner.clone(), vec![Command::TakeLease(lease)]);

        let this = Arc::new(ThisNode { name: "s1".into(), ..ThisNode::default() });
        let prober = Arc::new(FakeProber::default());
        let (publisher, published) = publishing();
        let (progress, _) = watch::channel(Progress::default());
        let writer = SetWriter::new(catalog.access(), prober, this, owner, published, progress);

        Source { kind, writer, publisher, set: Arc::default() }
    }

    fn task(&self, name: &str, status: Status) -> Item {
        let id = format!("{}:{name}", self.kind);
        let mut instance =
            Instance { id: id.as_str().into(), service: "web".into(), ..Instance::default() };
        instance.mesos = Some(Arc::new(Mesos::Task(Box::default())));

        let check = Check { id: id.as_str().into(), status, ..Check::default() };
        let registration = Registration { instance, checks: vec![check], token: None };

        Item { instances: vec![Listed { host: HOST.into(), registration }], ..Item::default() }
    }

    /// Writes a new or changed task, with a quick pass if the writer finds that sufficient.
    async fn lists(&mut self, name: &str, status: Status) {
        let mut set = Set::clone(&self.set);
        set.put(&name.into(), self.task(name, status));
        let earlier = std::mem::replace(&mut self.set, Arc::new(set));

        if !self.writer.pass_changes(&earlier, &self.set).await.expect("the pass succeeds") {
            self.full_pass().await;
        }
    }

    async fn full_pass(&mut self) {
        let progress = self.writer.pass(&self.set, 0).await.expect("the pass succeeds");
        assert_eq!(progress.diagnostics, []);
    }

    /// Starts the loop with the task `a`. Its passes are then its own choice.
    fn run(self, status: Status) -> Publisher {
        let mut set = Set::default();
        set.put(&"a".into(), self.task("a", status));

        self.publisher.publish(set);
        tokio::spawn(self.writer.run());
        self.publisher
    }
}

struct Site {
    catalog: Arc<FakeCatalog>,
    marathon: Source,
    mesos: Source,
}

impl Site {
    /// The agent has just joined, and only Marathon knows that the task `a` is unhealthy.
    async fn after_the_join() -> Site {
        let catalog = FakeCatalog::new(catalog::Acl::Off);
        let mut marathon = Source::new("marathon", &catalog);
        let mut mesos = Source::new("mesos", &catalog);
        marathon.lists("a", Status::Critical).await;
        mesos.lists("a", Status::Passing).await;

        join_agent(&catalog);

        Site { catalog, marathon, mesos }
    }

    fn rows(&self) -> Vec<String> {
        rows(&self.catalog)
    }
}

fn join_agent(catalog: &FakeCatalog) {
    let node = Node { name: "agent".into(), address: HOST.into(), ..Node::default() };
    catalog.write_as(Owner::leader(), vec![Command::PutNode(node)]);
}

/// The check of each row, as `NODE ID STATUS`.
fn rows(catalog: &Arc<FakeCatalog>) -> Vec<String> {
    let view = catalog.access().reader.view();
    let checks = view.checks(Tenant::DEFAULT).expect("all is held").value;
    let line = |check: &Check| format!("{} {} {}", check.node, check.id, check.status.as_str());

    let mut lines = Vec::from_iter(checks.iter().map(|check| line(check)));
    lines.sort();
    lines
}

const MOVED: [&str; 2] = ["agent marathon:a critical", "agent mesos:a passing"];

#[tokio::test]
async fn marathon_leaves_no_row_of_mesos_behind() {
    let mut site = Site::after_the_join().await;

    site.marathon.full_pass().await;
    assert_eq!(site.rows(), ["agent marathon:a critical"]);

    site.mesos.full_pass().await;
    assert_eq!(site.rows(), MOVED);
}

#[tokio::test]
async fn mesos_waits_for_marathon_and_goes_on_reporting() {
    let mut site = Site::after_the_join().await;
    let old_row = "ip-10-0-0-4 marathon:a critical";

    site.mesos.full_pass().await;
    assert_eq!(site.rows(), [old_row, "ip-10-0-0-4 mesos:a passing"]);

    site.mesos.lists("a", Status::Warning).await;
    assert_eq!(site.rows(), [old_row, "ip-10-0-0-4 mesos:a warning"]);

    site.marathon.full_pass().await;
    site.mesos.lists("a", Status::Passing).await;
    assert_eq!(site.rows(), MOVED);
}

#[tokio::test]
async fn a_new_task_goes_to_the_new_node_before_the_regular_full_pass() {
    let mut site = Site::after_the_join().await;
    site.marathon.full_pass().await;

    site.marathon.lists("b", Status::Critical).await;
    site.mesos.lists("b", Status::Passing).await;

    let expected = [MOVED[0], "agent marathon:b critical", MOVED[1], "agent mesos:b passing"];
    assert_eq!(site.rows(), expected);
}

#[tokio::test(start_paused = true)]
async fn a_task_that_ends_after_its_move_stays_ended_while_mesos_is_unreachable() {
    let catalog = FakeCatalog::new(catalog::Acl::Off);
    let _mesos = Source::new("mesos", &catalog).run(Status::Passing);
    let marathon = Source::new("marathon", &catalog).run(Status::Critical);
    tokio::time::sleep(MOMENT).await;

    join_agent(&catalog);
    tokio::time::sleep(MOMENT).await;
    assert_eq!(rows(&catalog), MOVED);

    let mut ended = Set::default();
    ended.ended.extend(["marathon:a".into()]);
    marathon.publish(ended);
    tokio::time::sleep(2 * FULL_PASS).await;
    assert_eq!(rows(&catalog), Vec::<String>::new());
}

#[tokio::test(start_paused = true)]
async fn mesos_follows_soon_if_marathon_moves_later() {
    let Site { catalog, mut marathon, mesos } = Site::after_the_join().await;
    let _mesos = mesos.run(Status::Passing);
    tokio::time::sleep(MOMENT).await;

    marathon.full_pass().await;
    tokio::time::sleep(2 * MOMENT).await;

    assert_eq!(rows(&catalog), MOVED);
}
