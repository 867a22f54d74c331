//! Runs the duties over a catalog in memory, with tokio's paused clock.

use super::*;
use crate::member_rows::ServerRow;
use catalog::{Acl, TakeLease, Tenure, View};
use doubles::{FakeCatalog, entry};
use model::{Check, CheckDefinition, Index, Instance, Nanos, Node, Status};
use rutter_core::{BoxFuture, CatalogReader, Committed, WriteError, Writer};

fn start(catalog: &Arc<FakeCatalog>, leadership: watch::Receiver<Leadership>) -> Duties {
    start_with(catalog.access(), leadership)
}

fn start_with(access: CatalogAccess, leadership: watch::Receiver<Leadership>) -> Duties {
    let sessions = Arc::new(SessionTimers::default());
    let node = Node { name: "n1".into(), ..Node::default() };
    let server = ServerRow { node, port: 8300, version: "1.22.0".into() };
    let clock = Arc::new(Clock::new());
    Duties::start(
        access,
        leadership,
        sessions,
        Default::default(),
        MemberSync::alone(server),
        clock,
        Default::default(),
    )
}

fn put_check(id: &str, status: Status) -> Command {
    let definition = CheckDefinition {
        deregister_critical_service_after: Nanos::seconds(90),
        ..CheckDefinition::default()
    };
    Command::PutCheck(Box::new(Check {
        node: "away".into(),
        id: id.into(),
        instance: id.into(),
        status,
        definition: Some(Box::new(definition)),
        ..Check::default()
    }))
}

fn put_instance(id: &str) -> Command {
    let node = "away".into();
    let id = id.into();
    Command::PutInstance(Box::new(Instance {
        node,
        id,
        service: "s".into(),
        ..Instance::default()
    }))
}

/// The instances of service `s`.
fn instances(catalog: &FakeCatalog) -> Vec<String> {
    let view = catalog.view();
    let rows = view.services(Tenant::DEFAULT).unwrap().value;
    let of_service = rows.into_iter().filter(|row| row.service.as_str() == "s");
    of_service.map(|row| row.id.to_string()).collect()
}

#[tokio::test(start_paused = true)]
async fn the_leader_deregisters_instances_that_stay_critical_but_not_those_that_recover() {
    let catalog = FakeCatalog::new(Acl::Off);
    let (_lead, leadership) = watch::channel(Leadership { is_leader: true, ..Default::default() });
    let duties = start(&catalog, leadership);
    let node = Node { name: "away".into(), ..Node::default() };
    catalog.write(vec![Command::PutNode(node)]);
    for id in ["dead", "flaps"] {
        catalog.write(vec![put_instance(id), put_check(id, Status::Critical)]);
    }
    let began = Instant::now();
    while instances(&catalog).len() == 2 {
        // It recovers for a moment from time to time, always between two scans of the leader.
        tokio::time::sleep(Duration::from_secs(25)).await;
        catalog.write(vec![put_check("flaps", Status::Passing)]);
        tokio::time::sleep(Duration::from_secs(3)).await;
        catalog.write(vec![put_check("flaps", Status::Critical)]);
        assert!(began.elapsed() < Duration::from_secs(600), "nothing is deregistered");
    }
    assert_eq!(instances(&catalog), ["flaps"]);
    let took = began.elapsed();
    assert!(took >= Duration::from_secs(90) && took < Duration::from_secs(200), "{took:?}");
    duties.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_server_that_is_not_the_leader_deregisters_nothing() {
    let catalog = FakeCatalog::new(Acl::Off);
    let (lead, leadership) = watch::channel(Leadership::default());
    let duties = start(&catalog, leadership);
    let node = Node { name: "away".into(), ..Node::default() };
    catalog.write(vec![Command::PutNode(node), put_instance("dead")]);
    catalog.write(vec![put_check("dead", Status::Critical)]);
    tokio::time::sleep(Duration::from_secs(600)).await;
    assert_eq!(instances(&catalog), ["dead"]);
    lead.send_replace(Leadership { is_leader: true, ..Default::default() });
    tokio::time::sleep(Duration::from_secs(85)).await;
    assert_eq!(instances(&catalog), ["dead"], "a new leader starts the time from zero");
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(instances(&catalog).is_empty());
    duties.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_waits_a_minute_and_then_removes_instances_held_for_too_long() {
    let node = Node { name: "away".into(), ..Node::default() };
    let hold = Command::HoldInstance("away".into(), "lost".into());
    // Held for a long time, as after a day without any server.
    let long_ago =
        entry(vec![Command::PutNode(node), put_instance("lost"), put_instance("kept"), hold]);
    let view = catalog::apply(&View::new(Acl::Off), [(Index(1), long_ago)]).view;
    let catalog = FakeCatalog::with(view, Vec::new());
    let (_lead, leadership) = watch::channel(Leadership { is_leader: true, ..Default::default() });
    let duties = start(&catalog, leadership);
    tokio::time::sleep(Duration::from_secs(59)).await;
    assert_eq!(instances(&catalog), ["kept", "lost"]);
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(instances(&catalog), ["kept"]);
    duties.stop().await;
}

const SLOW_WRITE: Duration = Duration::from_secs(2);

/// A log on a slow disk, where concurrent writes share a sync.
struct SlowLog(Arc<FakeCatalog>);

impl Writer for SlowLog {
    fn propose(&self, proposal: Proposal) -> BoxFuture<'_, Result<Committed, WriteError>> {
        Box::pin(async move {
            tokio::time::sleep(SLOW_WRITE).await;
            self.0.propose(proposal).await
        })
    }
}

#[tokio::test(start_paused = true)]
async fn all_leases_of_a_dead_node_are_vacant_after_one_slow_write() {
    let catalog = FakeCatalog::new(Acl::Off);
    for number in 0..6 {
        let tenure =
            Tenure { is_vacant: false, last_success: None, stale_after: Nanos(0), system: None };
        let take = TakeLease { holder: Some("dead".into()), expected: None, tenure: Some(tenure) };
        let owner = Owner::source("marathon", &number.to_string());
        catalog.write_as(owner, vec![Command::TakeLease(take)]);
    }

    let (_lead, leadership) = watch::channel(Leadership { is_leader: true, ..Default::default() });
    let writer = Arc::new(SlowLog(Arc::clone(&catalog)));
    let duties = start_with(CatalogAccess { writer, ..catalog.access() }, leadership);

    let changes = catalog.subscribe(&[Watch::Leases(Tenant::DEFAULT)]);
    tokio::time::timeout(Duration::from_secs(60), changes.changed()).await.expect("one expires");
    tokio::time::sleep(SLOW_WRITE / 2).await;

    let view = catalog.view();
    assert_eq!(view.leases(Tenant::DEFAULT).filter(|(_, lease)| lease.is_vacant()).count(), 6);
    duties.stop().await;
}
