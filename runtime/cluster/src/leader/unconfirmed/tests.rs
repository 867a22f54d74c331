//! A worker fails and comes back while the leader's duties run over a catalog in memory, with tokio's paused clock.

use super::super::Duties;
use super::super::member_sync::MemberSync;
use super::*;
use crate::clock::Clock;
use crate::leases::board::{Board, Moment};
use crate::member_rows::ServerRow;
use crate::protocol::leases::{Operation, Renewal};
use crate::tags::with_standing;
use catalog::why::LIVENESS;
use catalog::{Acl, Command, Health, NodeKey, TakeLease, Tenure};
use consensus::Leadership;
use doubles::FakeCatalog;
use gossip::{Member, Status};
use model::{Author, Instance, Mesos, Node, NodeId, Tenant, Timestamp};
use rutter_core::{CatalogReader, JobStatus, Proposal, Standing};
use std::sync::Arc;
use tokio::sync::watch;

const WORKER: &str = "worker";
const LEADER: &str = "leader";

const FIRST_MACHINE: u128 = 1;
const SECOND_MACHINE: u128 = 2;

/// Long enough for the leader to act on anything that has happened.
const A_MOMENT: Duration = Duration::from_secs(3);

/// Much longer than any limit.
const LONG: Duration = Duration::from_secs(600);

/// A worker with one task, which both Marathon and Mesos list.
struct World {
    catalog: Arc<FakeCatalog>,
    board: Arc<Board>,
    members: watch::Sender<Arc<Vec<Member>>>,
    leadership: watch::Sender<Leadership>,
    /// The kinds of the sources whose holders can read their systems.
    readable: Vec<&'static str>,
    /// Whether a part of each source fails, even if it is readable.
    has_failing_part: bool,
    _duties: Duties,
}

impl World {
    /// At first, no source can be read.
    async fn start() -> World {
        let catalog = FakeCatalog::new(Acl::Off);
        let board = Arc::new(Board::default());
        let members = watch::Sender::default();
        let leadership = watch::Sender::new(Leadership { is_leader: true, ..Default::default() });

        let node = Node { name: LEADER.into(), ..Node::default() };
        let mut member_sync = MemberSync::alone(ServerRow { node, ..ServerRow::default() });
        member_sync.members = members.subscribe();

        // The second witness agrees whenever gossip lists the worker as failed.
        let mut evidence = crate::liveness::Evidence::default();
        evidence.verdicts.dead.extend([FIRST_MACHINE, SECOND_MACHINE]);
        member_sync.evidence = watch::channel(Arc::new(evidence)).1;

        let duties = Duties::start(
            catalog.access(),
            leadership.subscribe(),
            Arc::default(),
            Arc::clone(&board),
            member_sync,
            Arc::new(Clock::new()),
            Default::default(),
        );
        let world = World {
            catalog,
            board,
            members,
            leadership,
            readable: Vec::new(),
            has_failing_part: false,
            _duties: duties,
        };

        world.gossip(FIRST_MACHINE, Status::Alive);
        sleep(2 * A_MOMENT).await;
        world.add_source("marathon");
        world.add_source("mesos");

        assert!(world.is_served());
        world
    }

    fn add_source(&self, kind: &str) {
        let mut task = Instance {
            node: WORKER.into(),
            id: format!("{kind}:web.1").as_str().into(),
            service: "web".into(),
            ..Instance::default()
        };
        task.mesos = Some(Arc::new(Mesos::Task(Box::default())));

        let tenure = Some(Tenure::default());
        let lease = TakeLease { holder: Some(LEADER.into()), expected: None, tenure };

        let commands = vec![Command::PutInstance(Box::new(task)), Command::TakeLease(lease)];
        self.catalog.write_as(Owner::source(kind, "main"), commands);
    }

    /// Lists the worker with this status. Its agent has already corrected its rows after any failure.
    fn gossip(&self, machine: u128, status: Status) {
        let view = self.catalog.view();
        let liveness = NodeKey::new(Tenant::DEFAULT, &WORKER.into()).check(&LIVENESS.into());
        let vouched = view.check(&liveness).unwrap().map(|row| row.modified);

        let id = NodeId::from_u128(machine).to_string();
        let tags = [("role".to_owned(), "node".to_owned()), ("id".to_owned(), id)].into();
        let tags = with_standing(&tags, &Standing { vouched, ..Standing::default() });
        let address = "10.0.0.2:8301".parse().unwrap();

        let worker = Member { name: WORKER.into(), id: machine, address, tags, status };
        self.members.send_replace(Arc::new(vec![worker]));
    }

    /// Lets time pass, in which the holders renew their leases.
    async fn pass(&self, time: Duration) {
        for _ in 0..time.as_secs() {
            self.renew("marathon");
            self.renew("mesos");
            sleep(PERIOD).await;
        }
    }

    fn renew(&self, kind: &str) {
        let view = self.catalog.view();
        let owner = Owner::source(kind, "main");
        let is_read = self.readable.contains(&kind);
        let is_failing = !is_read || self.has_failing_part;
        let status = JobStatus { is_failing, confirms_rows: is_read, ..JobStatus::default() };

        let renewal = Renewal {
            owner: owner.to_string(),
            node: LEADER.to_owned(),
            term: view.lease(Tenant::DEFAULT, &owner).unwrap().term.0,
            status: status.into(),
        };
        let now = Moment { instant: Instant::now(), time_of_day: Timestamp(1_000_000) };
        assert!(self.board.execute(&view, Operation::Renew(renewal), now).is_renewed);
    }

    async fn fail_worker(&self) {
        self.gossip(FIRST_MACHINE, Status::Failed);
        self.pass(A_MOMENT).await;

        assert!(!self.is_served());
    }

    async fn change_leader(&self) {
        for is_leader in [false, true] {
            self.leadership.send_replace(Leadership { is_leader, ..Default::default() });
            self.pass(A_MOMENT).await;
        }
    }

    fn is_served(&self) -> bool {
        let view = self.catalog.view();
        let key = NodeKey::new(Tenant::DEFAULT, &WORKER.into()).instance(&"marathon:web.1".into());
        let task = view.instance(&key).unwrap().expect("the task stays in the catalog");

        view.health(Tenant::DEFAULT, task) != Health::Critical
    }
}

/// The ways in which the failure of the worker can end: what gossip then says about it.
const ENDS_OF_A_FAILURE: [(u128, Status); 3] = [
    (FIRST_MACHINE, Status::Alive),
    (SECOND_MACHINE, Status::Alive),
    (FIRST_MACHINE, Status::Left),
];

#[tokio::test(start_paused = true)]
async fn a_task_stays_withheld_after_the_failure_of_its_node_until_either_source_is_read() {
    for (machine, status) in ENDS_OF_A_FAILURE {
        for source in ["marathon", "mesos"] {
            let mut world = World::start().await;
            world.fail_worker().await;

            world.gossip(machine, status);
            world.pass(A_MOMENT).await;
            assert!(!world.is_served(), "machine {machine} is {status:?}");

            world.readable = vec![source];
            world.pass(A_MOMENT).await;
            assert!(world.is_served(), "machine {machine} is {status:?}, and {source} is read");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_whose_source_is_current_returns_together_with_its_node() {
    let mut world = World::start().await;
    world.readable = vec!["mesos"];
    world.fail_worker().await;
    let before = world.catalog.view().index();

    world.gossip(FIRST_MACHINE, Status::Alive);
    world.pass(A_MOMENT).await;

    assert!(world.is_served());
    assert_eq!(world.catalog.view().index().0, before.0 + 1, "only the liveness is written");
}

#[tokio::test(start_paused = true)]
async fn the_restart_of_an_agent_withholds_a_task_only_for_a_limited_time() {
    let world = World::start().await;
    world.fail_worker().await;

    world.gossip(FIRST_MACHINE, Status::Alive);
    world.pass(WAIT_LIMIT - A_MOMENT).await;
    assert!(!world.is_served());

    world.pass(2 * A_MOMENT).await;
    assert!(world.is_served());
}

#[tokio::test(start_paused = true)]
async fn the_task_of_a_replaced_machine_waits_for_its_source_under_any_leader() {
    let mut world = World::start().await;
    world.fail_worker().await;

    world.gossip(SECOND_MACHINE, Status::Alive);
    world.pass(LONG).await;
    world.change_leader().await;
    world.pass(LONG).await;
    assert!(!world.is_served());

    world.readable = vec!["marathon"];
    world.pass(A_MOMENT).await;
    assert!(world.is_served());
}

#[tokio::test(start_paused = true)]
async fn an_agent_that_leaves_without_a_failure_withholds_no_task() {
    let world = World::start().await;

    world.gossip(FIRST_MACHINE, Status::Left);
    world.pass(A_MOMENT).await;

    assert!(world.is_served());
}

#[tokio::test(start_paused = true)]
async fn a_part_that_always_fails_withholds_the_rest_of_its_source_only_for_a_limited_time() {
    let mut world = World::start().await;
    world.readable = vec!["marathon"];
    world.has_failing_part = true;
    world.fail_worker().await;

    world.gossip(SECOND_MACHINE, Status::Alive);
    world.pass(WAIT_LIMIT - A_MOMENT).await;
    assert!(!world.is_served());

    world.pass(2 * A_MOMENT).await;
    assert!(world.is_served());
}

#[tokio::test(start_paused = true)]
async fn a_task_that_only_the_loss_guard_keeps_does_not_return_with_a_new_machine() {
    let mut world = World::start().await;
    world.readable = vec!["marathon"];
    world.fail_worker().await;

    let owner = Owner::source("marathon", "main");
    let fence = world.catalog.view().lease(Tenant::DEFAULT, &owner).map(|lease| lease.term);
    let hold = Command::HoldInstance(WORKER.into(), "marathon:web.1".into());
    let proposal = Proposal { fence, ..Proposal::reconcile(Author::default(), owner, vec![hold]) };
    world.catalog.access().writer.propose(proposal).await.unwrap();

    world.gossip(SECOND_MACHINE, Status::Alive);
    world.pass(WAIT_LIMIT + A_MOMENT).await;
    assert!(!world.is_served());
}
