//! The catalog follows what a source publishes, on a clock that the tests move.

use super::*;
use doubles::FakeCatalog;
use model::{Folded, Instance, InstanceId, Phase, Registration, Status, Text};
use proptest::collection::vec;
use reconcile::Difference;
use rutter_core::{BoxFuture, Listed, Publisher, Recipe, publishing};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Runs no check, and reports one result for all.
#[derive(Default)]
pub(crate) struct FakeProber {
    result: Mutex<Option<Status>>,
}

impl Prober for FakeProber {
    fn run(&self, _: &Owner, _: Vec<Check>) -> Vec<(Check, &'static str)> {
        Vec::new()
    }

    fn result(&self, _: &Owner, _: &Check) -> Option<(Status, Text)> {
        let result = self.result.lock().expect("no test panicked").clone();
        Some((result?, Text::EMPTY))
    }

    fn changed(&self) -> BoxFuture<'static, ()> {
        Box::pin(std::future::pending())
    }
}

/// A source whose sets the test publishes.
struct Followed {
    catalog: Arc<FakeCatalog>,
    prober: Arc<FakeProber>,
    publisher: Publisher,
    progress: watch::Receiver<Progress>,
}

fn followed() -> Followed {
    let catalog = FakeCatalog::new(catalog::Acl::Off);
    let (publisher, published) = publishing();
    let (sender, progress) = watch::channel(Progress::default());
    let owner = Owner::source("file", "static");
    let this = ThisNode { name: "n1".into(), ..ThisNode::default() };
    let access = catalog.access();
    let prober = Arc::new(FakeProber::default());
    let runs = Arc::<FakeProber>::clone(&prober);
    tokio::spawn(SetWriter::new(access, runs, Arc::new(this), owner, published, sender).run());
    Followed { catalog, prober, publisher, progress }
}

impl Followed {
    /// Publishes instances of `db` on these hosts, and waits until that was brought into the catalog.
    async fn read(&mut self, hosts: impl Iterator<Item = u8>, is_partial: bool) -> (usize, usize) {
        self.read_after(hosts, is_partial, 0..0).await
    }

    /// The same, with the instances of these hosts as ended.
    async fn read_after(
        &mut self,
        hosts: impl Iterator<Item = u8>,
        is_partial: bool,
        ended: std::ops::Range<u8>,
    ) -> (usize, usize) {
        let ended = ended.map(|host| InstanceId::new(format!("db-{host}")));
        let listed = |host: u8| {
            let id = format!("db-{host}");
            let instance =
                Instance { id: id.as_str().into(), service: "db".into(), ..Instance::default() };
            let definition = Some(Box::default());
            let check = Check { id: id.as_str().into(), definition, ..Check::default() };
            let registration = Registration { instance, checks: vec![check], token: None };
            Listed { host: format!("10.0.0.{host}").as_str().into(), registration }
        };
        let mut set: Set = hosts.map(listed).collect();
        set.ended.extend(ended);
        set.parts.insert(
            "all".into(),
            rutter_core::Part { error: None, unread: is_partial.then(rutter_core::Unread::any) },
        );
        self.progress.mark_unchanged();
        self.publisher.publish(set);
        self.progress.changed().await.expect("the loop runs");
        let view = self.catalog.access().reader.view();
        let owned = view.owned(Tenant::DEFAULT, &Owner::source("file", "static"));
        (owned.expect("all is held").instances, self.progress.borrow().held)
    }
}

#[tokio::test(start_paused = true)]
async fn a_mass_loss_is_held_until_later_reads_confirm_it() {
    let mut source = followed();
    assert_eq!(source.read(1..=20, false).await, (20, 0));
    assert_eq!(source.read(1..=19, false).await, (19, 0), "one is no mass");
    assert_eq!(source.read(1..=2, false).await, (19, 17));
    assert_eq!(source.read(1..=12, false).await, (19, 7), "ten are listed again");
    assert_eq!(
        source.read(1..=12, false).await,
        (19, 7),
        "a mistake cannot confirm itself at once"
    );
    tokio::time::sleep(Duration::from_secs(31)).await;
    assert_eq!(source.read(1..=12, false).await, (12, 0));
    let view = source.catalog.access().reader.view();
    let nodes = view.nodes(Tenant::DEFAULT);
    assert_eq!(nodes.expect("all is held").value.len(), 12, "a host without instances is no node");
}

#[tokio::test(start_paused = true)]
async fn instances_that_ended_are_removed_at_once() {
    let mut source = followed();
    assert_eq!(source.read(1..=40, false).await, (40, 0));
    assert_eq!(source.read_after(1..=20, false, 21..41).await, (20, 0));
    assert_eq!(source.read_after(1..=1, false, 2..5).await, (17, 16), "the others are held");
}

#[tokio::test(start_paused = true)]
async fn a_check_without_a_definition_has_the_status_that_its_source_publishes() {
    let mut source = followed();
    for status in [Status::Passing, Status::Critical, Status::Passing] {
        let instance = Instance { id: "web".into(), service: "web".into(), ..Instance::default() };
        let check = Check { id: "health".into(), status: status.clone(), ..Check::default() };
        let registration = Registration { instance, checks: vec![check], token: None };
        let listed = Listed { host: "10.0.0.1".into(), registration };
        source.progress.mark_unchanged();
        source.publisher.publish(Set::from_iter([listed]));
        source.progress.changed().await.expect("the loop runs");
        let view = source.catalog.access().reader.view();
        let checks = view.checks(Tenant::DEFAULT).expect("all is held").value;
        assert_eq!(checks.iter().map(|check| &check.status).collect::<Vec<_>>(), [&status]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_unchanged_set_writes_nothing_and_repairs_what_others_removed() {
    let mut source = followed();
    assert_eq!(source.read(1..=3, false).await, (3, 0));
    let view = |source: &Followed| source.catalog.access().reader.view();
    let index = view(&source).index();
    for _ in 0..3 {
        assert_eq!(source.read(1..=3, false).await, (3, 0));
    }
    assert_eq!(view(&source).index(), index);
    let removal = Command::RemoveInstance("ip-10-0-0-2".into(), "db-2".into());
    source.catalog.write(vec![removal]);
    assert_eq!(source.read(1..=3, false).await, (3, 0));
    assert_eq!(view(&source).index().0, index.0 + 2);
}

#[tokio::test(start_paused = true)]
async fn a_held_instance_turns_critical_if_its_check_fails() {
    let mut source = followed();
    *source.prober.result.lock().expect("no test panicked") = Some(Status::Passing);
    assert_eq!(source.read(1..=20, false).await, (20, 0));
    assert_eq!(source.read(1..=1, false).await, (20, 19));
    *source.prober.result.lock().expect("no test panicked") = Some(Status::Critical);
    assert_eq!(source.read(1..=1, false).await, (20, 19));
    let view = source.catalog.access().reader.view();
    let checks = view.checks(Tenant::DEFAULT).expect("all is held").value;
    assert!(checks.len() == 20 && checks.iter().all(|check| check.status == Status::Critical));
}

#[tokio::test(start_paused = true)]
async fn what_a_partial_set_lacks_stays_unless_an_earlier_one_had_it() {
    let mut source = followed();
    assert_eq!(source.read(1..=3, false).await, (3, 0));
    assert_eq!(source.read(1..=2, true).await, (2, 0));
    // As after a restart: the loop knows of no earlier set.
    let (publisher, published) = publishing();
    let (sender, progress) = watch::channel(Progress::default());
    let owner = Owner::source("file", "static");
    let access = source.catalog.access();
    let this = Arc::new(ThisNode { name: "n1".into(), ..ThisNode::default() });
    tokio::spawn(
        SetWriter::new(
            access,
            Arc::<FakeProber>::clone(&source.prober),
            this,
            owner,
            published,
            sender,
        )
        .run(),
    );
    let catalog = Arc::clone(&source.catalog);
    let prober = Arc::clone(&source.prober);
    let mut again = Followed { catalog, prober, publisher, progress };
    assert_eq!(again.read(1..=1, true).await, (2, 0));
    assert_eq!(again.read(1..=1, false).await, (1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_row_of_another_owner_is_kept_and_reported() {
    let mut source = followed();
    let node = model::Node {
        name: "ip-10-0-0-2".into(),
        address: "10.0.0.2".into(),
        ..model::Node::default()
    };
    let taken = Instance {
        node: node.name.clone(),
        id: "DB-2".into(),
        service: "other".into(),
        ..Instance::default()
    };
    let commands = vec![Command::PutNode(node), Command::PutInstance(Box::new(taken))];
    source.catalog.write_as(Owner::source("file", "other"), commands);
    assert_eq!(source.read(1..=2, false).await, (1, 0));
    let progress = source.progress.borrow();
    let [diagnostic] = &progress.diagnostics[..] else { panic!("{:?}", progress.diagnostics) };
    assert_eq!(diagnostic.cause, "row belongs to another owner");
    assert!(
        diagnostic.detail.starts_with("instance db-2 on ip-10-0-0-2 belongs to "),
        "{diagnostic:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_row_that_another_source_gives_up_is_taken_over_soon() {
    let mut source = followed();
    assert_eq!(source.read(1..=1, false).await, (1, 0));
    let view = source.catalog.access().reader.view();
    let key = NodeKey::new(Tenant::DEFAULT, &"ip-10-0-0-1".into()).instance(&"db-1".into());
    let row = view.instance(&key).expect("all is held").expect("it is there");
    let (publisher, published) = publishing();
    let (sender, mut progress) = watch::channel(Progress::default());
    let owner = Owner::source("file", "renamed");
    let access = source.catalog.access();
    let this = Arc::new(ThisNode { name: "n1".into(), ..ThisNode::default() });
    let prober = Arc::<FakeProber>::clone(&source.prober);
    tokio::spawn(SetWriter::new(access, prober, this, owner.clone(), published, sender).run());
    let registration =
        Registration { instance: Instance::clone(row), checks: Vec::new(), token: None };
    let listed = Listed { host: "10.0.0.1".into(), registration };
    publisher.publish(Set::from_iter([listed]));
    progress.wait_for(|progress| progress.is_contested).await.expect("the loop runs");
    let began = Instant::now();
    let mut withdrawal = Set::default();
    withdrawal.is_withdrawal = true;
    source.publisher.publish(withdrawal);
    progress.wait_for(|progress| !progress.is_contested).await.expect("the loop runs");
    assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
    let view = source.catalog.access().reader.view();
    let row = view.instance(&key).expect("all is held").expect("it is there again");
    assert_eq!(row.owner, owner);
}

#[tokio::test(start_paused = true)]
async fn instances_of_this_node_need_only_its_rows_and_those_of_their_owner() {
    let catalog = FakeCatalog::new(catalog::Acl::Off);
    let owner = Owner::source_on("docker", "local", &Folded::new("n1"));
    let this = Arc::new(ThisNode { name: "n1".into(), ..ThisNode::default() });
    let progress = watch::Sender::default();
    let prober = Arc::new(FakeProber::default());
    let mut follower =
        SetWriter::new(catalog.access(), prober, this, owner.clone(), publishing().1, progress);
    let instance = Instance { id: "a".into(), service: "web".into(), ..Instance::default() };
    let check = Check { id: "a".into(), definition: Some(Box::default()), ..Check::default() };
    let registration = Registration { instance, checks: vec![check], token: None };
    let instances = vec![Listed { host: Text::EMPTY, registration }];
    let node = catalog::Interest::Node(NodeKey::new(Tenant::DEFAULT, &"n1".into()));
    let held = [node, catalog::Interest::Owner(Tenant::DEFAULT, owner)].into_iter().collect();
    let holdings = catalog::Holdings::Only(held);

    for set in [Set::from_iter(instances), Set::default()] {
        let view = catalog.access().reader.view().restricted(holdings.clone());
        let compared = follower.compare(&view, &set, &[], 1).expect("no other rows are needed");
        assert_ne!(compared.difference, Difference::default());
        follower.pass(&Arc::new(set), 1).await.expect("the catalog is written");
    }
}

/// An item with one task, which has a check unless it is running.
fn task(id: u8, host: u8, phase: Phase) -> Item {
    let mut instance = Instance {
        id: format!("t{id}").as_str().into(),
        service: "web".into(),
        ..Instance::default()
    };
    instance.phase = phase;
    let checks = Vec::from_iter(
        (phase != Phase::Running)
            .then(|| Check { id: instance.id.as_str().into(), ..Check::default() }),
    );
    let listed = Listed {
        host: format!("10.0.0.{host}").into(),
        registration: Registration { instance, checks, token: None },
    };
    Item { instances: vec![listed], ..Item::default() }
}

#[test]
fn the_end_of_the_last_instance_waits_briefly_for_the_next() {
    let running = Some(Phase::Running);
    let waiting = Some(Phase::Unhealthy);
    let now = Instant::now();
    // The other task before and after, the seconds that pass, whether the end was read; whether it is still delayed.
    for (before, after, seconds, reads, is_delayed) in [
        (waiting, waiting, 1, 0, true),
        (waiting, running, 0, 0, false),
        (waiting, waiting, 2, 0, false),
        (waiting, waiting, 0, 1, false),
        (running, running, 0, 0, false),
        (None, waiting, 0, 0, false),
    ] {
        let mut handover = Handover::default();
        let mut set = Set::default();
        let mut put = |id: u8, phase: Option<Phase>, reads, at| {
            set.put(
                &id.to_string().into(),
                phase.map(|phase| task(id, 1, phase)).unwrap_or_default(),
            );
            handover.filter(&Arc::new(set.clone()), reads, at).item(&"1".into()).is_some()
        };
        put(1, running, 0, now);
        put(2, before, 0, now);
        put(1, None, reads, now);
        assert_eq!(
            put(2, after, reads, now + Duration::from_secs(seconds)),
            is_delayed,
            "{before:?} {after:?} {seconds} {reads}"
        );
    }
}

/// Applies rounds of changes, each as key, id, host and kind. Returns how many rounds needed no full pass.
async fn follow_changes(rounds: Vec<Vec<(u8, u8, u8, u8)>>) -> usize {
    let catalog = FakeCatalog::new(catalog::Acl::Off);
    let this = Arc::new(ThisNode::default());
    let owner = Owner::source("mesos", "main");
    let prober = Arc::new(FakeProber::default());
    let mut follower = SetWriter::new(
        catalog.access(),
        prober,
        this,
        owner,
        publishing().1,
        watch::Sender::default(),
    );
    let mut set = Set::default();
    let mut quick = 0;
    (0..100).for_each(|id| set.put(&id.to_string().into(), task(id, id / 2, Phase::Running)));
    follower.pass(&Arc::new(set.clone()), 0).await.expect("it is written");
    for round in rounds {
        let earlier = set.clone();
        for (key, id, host, kind) in round {
            let new = match kind {
                0 | 1 => Item::default(),
                2 => task(id, host, Phase::Running),
                3 | 4 => task(key, key / 2, Phase::Unhealthy),
                _ => task(key, key / 2, Phase::Running),
            };
            let key = key.to_string().into();
            set.ended.extend(earlier.item(&key).into_iter().flat_map(Item::ids));
            set.put(&key, new);
        }
        if follower.pass_changes(&earlier, &set).await.expect("it is written") {
            quick += 1;
        } else {
            follower.pass(&Arc::new(set.clone()), 0).await.expect("it is written");
        }
        let compared =
            follower.compare(&catalog.access().reader.view(), &set, &[], 0).expect("all is held");
        assert_eq!(compared.difference, Difference::default());
    }
    quick
}

proptest::proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(8))]
    #[test]
    fn a_pass_over_the_changes_leaves_nothing_for_a_full_one(
        rounds in vec(vec((60..140_u8, 0..140_u8, 0..70_u8, 0..8_u8), 1..4), 60),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        assert!(runtime.block_on(follow_changes(rounds)) > 15);
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_set_is_reviewed_and_gets_a_full_pass_only_after_a_change_by_others() {
    let mut source = followed();
    let mut set = Set::default();
    let mut put = |number: usize, port| {
        let id = format!("db-{number}");
        let instance =
            Instance { id: id.as_str().into(), service: "db".into(), port, ..Instance::default() };
        let registration = Registration { instance, checks: Vec::new(), token: None };
        let instances = vec![Listed { host: "10.0.0.1".into(), registration }];
        set.put(&id.into(), Item { instances, ..Item::default() });
        set.clone()
    };
    source.publisher.publish((0..review::LARGE).map(|it| put(it, 1)).last().expect("a set"));
    source.progress.changed().await.expect("the loop runs");
    let reader = source.catalog.access().reader;
    let port = |id: &str| {
        let key = NodeKey::new(Tenant::DEFAULT, &"ip-10-0-0-1".into()).instance(&id.into());
        reader.view().instance(&key).expect("all is held").map(|row| row.port)
    };
    source.publisher.publish(put(7, 2));
    tokio::time::sleep(3 * FULL_PASS).await;
    assert_eq!(port("db-7"), Some(2));
    assert!(!source.progress.has_changed().expect("the loop runs"), "a full pass has reported");

    for id in ["db-0", "db-999"] {
        source.catalog.write(vec![Command::RemoveInstance("ip-10-0-0-1".into(), id.into())]);
        assert_eq!(port(id), None);
        tokio::time::sleep(FULL_PASS + Duration::from_secs(1)).await;
        assert_eq!(port(id), Some(1), "{id}");
    }
}

/// A set of ten instances in each of these items, with recipes that count the instances which they have made.
fn with_recipes(items: std::ops::Range<usize>, made: &Arc<AtomicUsize>) -> Arc<Set> {
    let mut set = Set::default();
    for item in items {
        let listed = move |number: usize| {
            let id = format!("db-{item}-{number}");
            let check = Check { id: id.as_str().into(), ..Check::default() };
            let instance =
                Instance { id: id.as_str().into(), service: "db".into(), ..Instance::default() };
            let registration = Registration { instance, checks: vec![check], token: None };
            Listed { host: format!("10.0.{}.1", item / 100).into(), registration }
        };
        let made = Arc::clone(made);
        let recipe = Some(Recipe::new("db".into(), 10, move || {
            made.fetch_add(10, Ordering::Relaxed);
            (0..10).map(listed).collect()
        }));
        set.put(&item.to_string().into(), Item { recipe, ..Item::default() });
    }
    Arc::new(set)
}

#[tokio::test]
async fn a_large_set_with_recipes_is_made_whole_only_if_rows_must_be_removed() {
    let catalog = FakeCatalog::new(catalog::Acl::Off);
    let owner = Owner::source("kubernetes", "k");
    // The items after each restart, how often they are made, and whether anything is written.
    for (items, times, writes) in [(210, 1, true), (210, 1, false), (200, 2, true)] {
        let prober = Arc::new(FakeProber::default());
        let made = Arc::default();
        let published = publishing().1;
        let progress = watch::Sender::default();
        let mut follower = SetWriter::new(
            catalog.access(),
            prober,
            Arc::default(),
            owner.clone(),
            published,
            progress,
        );
        let before = catalog.access().reader.view().index();
        let progress =
            follower.pass(&with_recipes(0..items, &made), 0).await.expect("it is written");
        assert_eq!((progress.held, progress.diagnostics), (0, Vec::new()));
        let view = catalog.access().reader.view();
        let owned = view.owned(Tenant::DEFAULT, &owner).expect("all is held");
        assert_eq!(
            (owned.nodes, owned.instances, owned.checks),
            (items.div_ceil(100), items * 10, items * 10)
        );
        assert_eq!(
            (made.load(Ordering::Relaxed), view.index() > before),
            (times * items * 10, writes)
        );
    }
}

/// An item whose recipe makes an instance `web-PORT` for each of these ports.
fn web_recipe(ports: &'static [i64]) -> Item {
    let listed = |&port: &i64| {
        let id = InstanceId::new(format!("web-{port}"));
        let instance = Instance { id, service: "web".into(), port, ..Instance::default() };
        let registration = Registration { instance, checks: Vec::new(), token: None };
        Listed { host: "10.0.9.1".into(), registration }
    };

    let make = move || ports.iter().map(listed).collect();
    Item { recipe: Some(Recipe::new("web".into(), ports.len(), make)), ..Item::default() }
}

#[tokio::test(start_paused = true)]
async fn only_the_recipes_of_changed_services_run_again() {
    let mut source = followed();
    let made = Arc::default();
    let mut set = Set::clone(&with_recipes(0..200, &made));
    source.publisher.publish(set.clone());
    source.progress.changed().await.expect("the loop runs");
    made.store(0, Ordering::Relaxed);

    let reader = source.catalog.access().reader;
    let ports_of = |service: &str| {
        let view = reader.view();
        let key = catalog::ServiceKey::new(Tenant::DEFAULT, &service.into());
        let offers = view.service(&key).expect("all is held");
        Vec::from_iter(offers.iter().map(|offer| offer.instance.port))
    };

    let versions: [&[i64]; 5] = [&[1, 2, 4], &[1, 3, 4], &[1, 3], &[3], &[2, 3, 4]];
    for ports in versions {
        set.ended.extend((1..=4).map(|port| InstanceId::new(format!("web-{port}"))));
        set.put(&"web".into(), web_recipe(ports));
        source.publisher.change(set.clone());

        tokio::time::sleep(FULL_PASS + Duration::from_secs(1)).await;
        assert_eq!(ports_of("web"), ports);
        assert_eq!(set.listed(), 2000 + ports.len());
    }
    assert_eq!(made.load(Ordering::Relaxed), 0);

    source.catalog.write(vec![Command::RemoveInstance("ip-10-0-0-1".into(), "db-7-7".into())]);
    assert_eq!(ports_of("db").len(), 1999);
    tokio::time::sleep(FULL_PASS + Duration::from_secs(1)).await;
    assert_eq!(ports_of("db").len(), 2000);
}
