//! Several servers compete for one source, on a clock that the tests move.

use super::board::{Board, Expired, Moment};
use super::*;
use catalog::Lease;
use doubles::FakeCatalog;
use model::{Check, Index, Node, Timestamp};
use rutter_core::SystemIdentity;
use rutter_core::{Job, JobStatus, Leadership, Leases as _, RunsOn, Trial};
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::sync::Mutex;
use tokio::sync::watch;

const LEADER: &str = "127.0.0.1:8300";

/// Longer than any timer that could move a lease whose holder works.
const A_WHILE: Duration = Duration::from_secs(50);

fn owner() -> Owner {
    Owner::source("marathon", "main")
}

/// What the leader and all jobs have in common.
#[derive(Default)]
struct Shared {
    board: Board,
    /// The nodes whose requests do not reach the leader.
    cut_off: Mutex<BTreeSet<&'static str>>,
    /// The nodes on which the job and its trials fail.
    failing: Mutex<BTreeSet<&'static str>>,
    /// The system that each node reaches, where it has an identity.
    systems: Mutex<BTreeMap<&'static str, SystemIdentity>>,
    /// Held by the job that works.
    turn: tokio::sync::Mutex<()>,
    /// The nodes that have started the job, in order.
    starts: Mutex<Vec<&'static str>>,
    /// The nodes that have started it while it still worked elsewhere.
    overlaps: Mutex<Vec<&'static str>>,
}

/// The job of one node, and its way to the leader.
struct Member {
    name: &'static str,
    reader: Arc<dyn CatalogReader>,
    shared: Arc<Shared>,
}

impl Member {
    fn is_failing(&self) -> bool {
        self.shared.failing.lock().unwrap().contains(self.name)
    }
}

impl BoardAccess for Member {
    fn call(&self, _: Credential, request: Operation) -> BoxFuture<'_, Result<Reply, WriteError>> {
        Box::pin(async move {
            if self.shared.cut_off.lock().unwrap().contains(self.name) {
                return Err(WriteError::NoLeader);
            }

            let now = Moment { instant: Instant::now(), time_of_day: Timestamp(1_000_000) };
            Ok(self.shared.board.execute(&self.reader.view(), request, now))
        })
    }
}

impl Job for Member {
    fn work(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let turn = self.shared.turn.try_lock();
            if turn.is_err() {
                self.shared.overlaps.lock().unwrap().push(self.name);
            }

            self.shared.starts.lock().unwrap().push(self.name);
            std::future::pending().await
        })
    }

    fn try_out(&self) -> BoxFuture<'_, Trial> {
        Box::pin(async move { if self.is_failing() { Trial::Failed } else { Trial::Succeeded } })
    }

    fn identify(&self) -> BoxFuture<'_, SystemIdentity> {
        let reached = self.shared.systems.lock().unwrap().get(self.name).cloned();
        Box::pin(std::future::ready(reached.unwrap_or(SystemIdentity::Anonymous)))
    }

    fn status(&self) -> JobStatus {
        let is_failing = self.is_failing();
        let since_success = if is_failing { None } else { Some(Duration::ZERO) };

        JobStatus { is_failing, since_success, ..JobStatus::default() }
    }
}

/// A node that competes.
struct Competitor {
    candidacy: Candidacy,
    runs_on: watch::Receiver<RunsOn>,
}

/// A catalog in which the servers `n1` and `n2` are alive, and a leader that lets leases expire.
struct World {
    catalog: Arc<FakeCatalog>,
    shared: Arc<Shared>,
}

impl World {
    fn new() -> World {
        let world = World { catalog: FakeCatalog::new(catalog::Acl::Off), shared: Arc::default() };
        for node in ["n1", "n2"] {
            let row = Node { name: node.into(), ..Node::default() };
            world.catalog.write_as(Owner::leader(), vec![Command::PutNode(row)]);
            world.set_alive(node, true);
        }
        world.set_alone(false);

        tokio::spawn(expire_leases(Arc::clone(&world.catalog), Arc::clone(&world.shared)));
        world
    }

    fn set_alive(&self, node: &str, is_alive: bool) {
        let status = if is_alive { Status::Passing } else { Status::Critical };
        let node = node.into();
        let id = LIVENESS.into();
        let check = Check { node, id, status, ..Check::default() };
        self.catalog.write_as(Owner::leader(), vec![Command::PutCheck(Box::new(check))]);
    }

    /// Only a server that leads can be alone.
    fn set_alone(&self, is_leader: bool) {
        let leader = Some(LEADER.to_owned());
        self.catalog.set_leadership(Leadership { leader, is_leader, ..Leadership::default() });
    }

    fn set_system(&self, node: &'static str, system: SystemIdentity) {
        self.shared.systems.lock().unwrap().insert(node, system);
    }

    fn member(&self, name: &'static str) -> Arc<Member> {
        let reader = self.catalog.access().reader;

        Arc::new(Member { name, reader, shared: Arc::clone(&self.shared) })
    }

    fn leases(&self, node: &'static str) -> Leases {
        let access = self.catalog.access();
        Leases::new(access.reader, access.writer, self.member(node), node.into())
    }

    fn compete(&self, node: &'static str) -> Competitor {
        let (sender, runs_on) = watch::channel(RunsOn::Undecided);
        let job = self.member(node);
        let application = Application { owner: owner(), stale_after: None, job, runs_on: sender };

        Competitor { candidacy: self.leases(node).compete(application), runs_on }
    }

    /// Returns `n1`, which has the lease, and `n2`, which is on standby.
    async fn pair(&self) -> [Competitor; 2] {
        let mut first = self.compete("n1");
        wait(&mut first, RunsOn::ThisNode).await;

        let mut second = self.compete("n2");
        wait(&mut second, other("n1")).await;

        sleep(2 * PERIOD).await;
        [first, second]
    }

    /// Checks that the job was started on these nodes, and never worked on two of them at once.
    async fn check_starts(&self, expected: &[&str]) {
        sleep(A_WHILE).await;

        assert_eq!(*self.shared.starts.lock().unwrap(), expected);
        assert_eq!(*self.shared.overlaps.lock().unwrap(), Vec::<&str>::new());
    }

    fn lease(&self) -> Option<Lease> {
        self.catalog.access().reader.view().lease(Tenant::DEFAULT, &owner()).cloned()
    }

    fn term(&self) -> Option<Index> {
        self.lease().map(|lease| lease.term)
    }
}

async fn expire_leases(catalog: Arc<FakeCatalog>, shared: Arc<Shared>) {
    loop {
        let view = catalog.access().reader.view();
        for Expired { owner, vacancy } in shared.board.expire(&view, Instant::now()) {
            catalog.write_as(owner, vec![Command::TakeLease(vacancy)]);
        }

        sleep(PERIOD).await;
    }
}

/// Waits until a server knows that the source runs there.
async fn wait(competitor: &mut Competitor, expected: RunsOn) {
    let is_reached = competitor.runs_on.wait_for(|now| *now == expected);

    timeout(A_WHILE, is_reached).await.expect("the lease is decided").expect("it competes");
}

fn other(node: &str) -> RunsOn {
    RunsOn::Other(node.into())
}

#[tokio::test(start_paused = true)]
async fn a_failure_is_reported_until_any_holder_succeeds_even_under_a_new_leader() {
    let world = World::new();
    let [_first, mut second] = world.pair().await;
    let is_reported = || {
        let now = Moment { instant: Instant::now(), time_of_day: Timestamp(1_000_000) };
        let reply = world.shared.board.execute(
            &world.catalog.access().reader.view(),
            Operation::List(()),
            now,
        );
        let mut states = reply.reports.into_iter().map(|report| LeaseReport::from(report).state);

        states.any(
            |state| matches!(state, rutter_core::HolderState::Working(status) if status.is_failing),
        )
    };

    world.shared.failing.lock().unwrap().extend(["n1", "n2"]);
    sleep(3 * PERIOD).await;

    // The holder was the leader, and has crashed.
    world.shared.cut_off.lock().unwrap().insert("n1");
    world.set_alive("n1", false);
    world.shared.board.clear();
    sleep(PERIOD).await;

    while *second.runs_on.borrow() != RunsOn::ThisNode {
        sleep(PERIOD / 10).await;
        assert!(is_reported());
    }

    world.shared.failing.lock().unwrap().clear();
    wait(&mut second, RunsOn::ThisNode).await;
    sleep(2 * PERIOD).await;
    assert!(!is_reported());
}

#[tokio::test(start_paused = true)]
async fn a_single_server_takes_the_lease_and_keeps_it_when_others_come() {
    let world = World::new();
    world.set_alone(true);
    let mut first = world.compete("n1");
    wait(&mut first, RunsOn::ThisNode).await;
    assert_eq!(world.lease().and_then(|lease| lease.holder), Some("n1".into()));
    world.set_alone(false);
    first.runs_on.mark_unchanged();
    sleep(A_WHILE).await;
    assert_eq!(world.lease().and_then(|lease| lease.holder), Some("n1".into()));
    assert!(!first.runs_on.has_changed().expect("it competes"), "it was never interrupted");
}

#[tokio::test(start_paused = true)]
async fn a_single_server_with_a_new_name_gets_the_lease_of_its_old_one() {
    let world = World::new();
    world.set_alone(true);
    wait(&mut world.compete("n1"), RunsOn::ThisNode).await;
    wait(&mut world.compete("n3"), RunsOn::ThisNode).await;
    assert_eq!(world.lease().and_then(|lease| lease.holder), Some("n3".into()));
}

#[tokio::test(start_paused = true)]
async fn a_source_runs_on_one_server_until_that_fails() {
    let world = World::new();
    let mut first = world.compete("n1");
    wait(&mut first, RunsOn::ThisNode).await;
    let term = world.term();
    let mut second = world.compete("n2");
    wait(&mut second, other("n1")).await;
    world.set_alive("n1", false);
    world.shared.cut_off.lock().unwrap().insert("n1");
    wait(&mut second, RunsOn::ThisNode).await;
    assert!(world.term() > term);
    wait(&mut first, other("n2")).await;
    world.set_alive("n1", true);
    world.shared.cut_off.lock().unwrap().clear();
    sleep(A_WHILE).await;
    assert_eq!(*second.runs_on.borrow(), RunsOn::ThisNode, "it does not go back");
    world.check_starts(&["n1", "n2"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_restarted_server_gets_a_new_term_of_its_own_lease() {
    let world = World::new();
    let mut first = world.compete("n1");
    wait(&mut first, RunsOn::ThisNode).await;
    let term = world.term();
    drop(first);
    let mut again = world.compete("n1");
    wait(&mut again, RunsOn::ThisNode).await;
    assert!(world.term() > term);
}

#[tokio::test(start_paused = true)]
async fn a_server_that_the_catalog_does_not_show_as_alive_takes_no_lease() {
    let world = World::new();
    world.set_alive("n1", false);
    let first = world.compete("n1");
    sleep(A_WHILE).await;
    assert_eq!((world.lease(), &*first.runs_on.borrow()), (None, &RunsOn::Undecided));
}

#[tokio::test(start_paused = true)]
async fn a_source_that_one_server_no_longer_configures_goes_to_another() {
    let world = World::new();
    let mut first = world.compete("n1");
    wait(&mut first, RunsOn::ThisNode).await;
    let mut second = world.compete("n2");
    wait(&mut second, other("n1")).await;
    drop(first);
    assert!(world.leases("n1").hand_over(&owner()).await);
    wait(&mut second, RunsOn::ThisNode).await;
    drop(second);
    assert!(!world.leases("n2").hand_over(&owner()).await, "n2 has to withdraw the instances");
    assert_eq!(world.lease().expect("it stays").holder, None);
    assert!(world.leases("n1").hand_over(&owner()).await, "that is not up to n1");
}

#[tokio::test(start_paused = true)]
async fn a_single_server_withdraws_at_once() {
    let world = World::new();
    world.set_alone(true);
    let began = Instant::now();
    assert!(!world.leases("n1").hand_over(&owner()).await);
    assert_eq!((began.elapsed(), world.lease()), (Duration::ZERO, None));
}

#[tokio::test(start_paused = true)]
async fn an_orderly_stop_hands_the_lease_over_within_a_second() {
    let world = World::new();
    let [first, mut second] = world.pair().await;

    let began = Instant::now();
    first.candidacy.resign().await;
    wait(&mut second, RunsOn::ThisNode).await;

    assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
    world.check_starts(&["n1", "n2"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_holder_that_keeps_failing_hands_over_to_a_node_that_is_ready() {
    let world = World::new();
    let [_first, mut second] = world.pair().await;

    let began = Instant::now();
    world.shared.failing.lock().unwrap().insert("n1");
    wait(&mut second, RunsOn::ThisNode).await;

    assert!(began.elapsed() <= Duration::from_secs(20), "{:?}", began.elapsed());
    world.check_starts(&["n1", "n2"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_failing_holder_that_keeps_crashing_loses_its_lease() {
    let world = World::new();
    world.shared.failing.lock().unwrap().insert("n1");

    // An earlier process of `n1` has left this lease, and no later one reaches the leader to report its failure.
    let tenure = Tenure {
        is_vacant: false,
        last_success: None,
        stale_after: Default::default(),
        system: None,
    };
    let left = TakeLease { holder: Some("n1".into()), expected: None, tenure: Some(tenure) };
    world.catalog.write_as(owner(), vec![Command::TakeLease(left)]);
    world.shared.cut_off.lock().unwrap().insert("n1");

    let _restarted = world.compete("n1");
    let _standby = world.compete("n2");

    world.check_starts(&["n2"]).await;
}

#[tokio::test(start_paused = true)]
async fn the_lease_stays_where_it_is_if_all_nodes_fail_alike() {
    let world = World::new();
    let _both = world.pair().await;
    let term = world.term();

    world.shared.failing.lock().unwrap().extend(["n1", "n2"]);

    world.check_starts(&["n1"]).await;
    assert_eq!(world.term(), term);
}

#[tokio::test(start_paused = true)]
async fn a_lease_moves_only_to_a_node_that_is_known_to_reach_the_same_system() {
    for reached in [SystemIdentity::Known(2), SystemIdentity::Unreachable("refused".to_owned())] {
        let world = World::new();
        world.set_system("n1", SystemIdentity::Known(1));
        world.set_system("n2", reached);

        let mut first = world.compete("n1");
        wait(&mut first, RunsOn::ThisNode).await;
        let second = world.compete("n2");

        world.shared.failing.lock().unwrap().insert("n1");
        world.check_starts(&["n1"]).await;

        first.candidacy.resign().await;
        world.check_starts(&["n1"]).await;
        assert!(second.runs_on.borrow().obstacle().is_some());

        world.set_system("n2", SystemIdentity::Known(1));
        world.check_starts(&["n1", "n2"]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_lease_follows_its_holder_to_a_rebuilt_system() {
    let world = World::new();
    world.set_system("n1", SystemIdentity::Known(1));
    let _pair = world.pair().await;

    world.set_system("n1", SystemIdentity::Unreachable("refused".to_owned()));
    world.check_starts(&["n1"]).await;

    world.set_system("n1", SystemIdentity::Known(2));
    world.check_starts(&["n1", "n1"]).await;
    assert_eq!(world.lease().and_then(|lease| lease.system()), Some(2));
}

/// Rows have the identity of their owner's lease, so this also adopts the rows that were written under the stored lease.
#[tokio::test(start_paused = true)]
async fn a_lease_without_a_tenure_gets_one_with_the_system_of_its_next_holder() {
    for next_holder in ["n1", "n2"] {
        let world = World::new();
        let stored = TakeLease { holder: Some("n1".into()), expected: None, tenure: None };
        world.catalog.write_as(owner(), vec![Command::TakeLease(stored)]);
        world.set_alive("n1", next_holder == "n1");

        world.set_system(next_holder, SystemIdentity::Known(1));
        let _candidate = world.compete(next_holder);

        world.check_starts(&[next_holder]).await;
        assert_eq!(world.lease().and_then(|lease| lease.system()), Some(1));
    }
}
