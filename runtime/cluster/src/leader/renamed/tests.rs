//! Restarts a server under other names, and checks which rows of the former names are left.

use crate::clock::Clock;
use crate::leader::member_sync::MemberSync;
use crate::leader::{Duties, RENAMED_AT_ONCE};
use crate::member_rows::{SERVERS, ServerRow};
use crate::session_timers::SessionTimers;
use catalog::why::LIVENESS;
use catalog::{Acl, Claim, Command, NodeKey};
use consensus::Leadership;
use doubles::FakeCatalog;
use model::{
    Author, Check, Instance, InstanceId, Node, NodeId, NodeName, Owner, Session, SessionId, Status,
    Tenant,
};
use rutter_core::{CatalogReader, Proposal, Writer};
use std::sync::Arc;
use tokio::sync::watch;

struct World(Arc<FakeCatalog>);

impl World {
    fn new() -> World {
        World(FakeCatalog::new(Acl::Off))
    }

    /// Starts the server under a name, waits until it is registered, and stops it.
    async fn runs_as(&self, name: &str, address: &str) {
        let access = self.0.access();
        let sessions = Arc::new(SessionTimers::default());
        let node = Node {
            name: name.into(),
            id: Some(NodeId::from_u128(7)),
            address: address.into(),
            ..Node::default()
        };
        let server = ServerRow { node, port: 8300, version: "1.22.0".into() };
        let clock = Arc::new(Clock::new());
        let leads = Leadership { is_leader: true, ..Leadership::default() };
        let (_lead, leadership) = watch::channel(leads);
        let duties = Duties::start(
            access,
            leadership,
            sessions,
            Default::default(),
            MemberSync::alone(server),
            clock,
            Default::default(),
        );
        duties.ready().await;
        duties.stop().await;
    }

    async fn write(&self, owner: Owner, commands: Vec<Command>) {
        let claim = if owner.reconciles() { Claim::Reconcile } else { Claim::Explicit };
        let proposal = Proposal {
            credential: rutter_core::Credential::OWN,
            author: Author::default(),
            owner,
            claim,
            tenant: Tenant::DEFAULT,
            request: None,
            fence: None,
            commands,
        };
        let committed = self.0.propose(proposal).await.expect("the catalog is there");
        assert!(matches!(committed.outcome, catalog::Outcome::Done(_)), "{:?}", committed.outcome);
    }

    /// Registers an instance with a check, as its owner does.
    async fn registers(&self, owner: Owner, node: &str, id: &str) {
        let instance = Instance {
            node: node.into(),
            id: id.into(),
            service: "web".into(),
            ..Instance::default()
        };
        let check = Check {
            node: node.into(),
            id: format!("service:{id}").as_str().into(),
            instance: id.into(),
            status: Status::Passing,
            ..Check::default()
        };
        let commands =
            vec![Command::PutInstance(Box::new(instance)), Command::PutCheck(Box::new(check))];
        self.write(owner, commands).await;
    }

    async fn opens_session(&self, node: &str, id: u128) {
        let id = SessionId::from_u128(id);
        let session = Session { id, node: node.into(), ..Session::default() };
        self.write(Owner::http(), vec![Command::CreateSession(Box::new(session))]).await;
    }

    /// Each node as `name address instances checks`: the instances' ids and the number of checks.
    fn nodes(&self) -> Vec<String> {
        let view = self.0.view();
        let nodes = view.nodes(Tenant::DEFAULT).unwrap().value;
        let lines = nodes.into_iter().map(|node| {
            let key = NodeKey::new(Tenant::DEFAULT, &node.name);
            let instances = view.instances_on(&key).unwrap();
            let ids: Vec<String> = instances.iter().map(|row| row.id.to_string()).collect();
            let checks = view.checks_on(&key).unwrap().value.len();
            format!("{} {} {} {checks}", node.name, node.address, ids.join(","))
        });
        lines.collect()
    }

    fn sessions(&self) -> usize {
        self.0.view().sessions(Tenant::DEFAULT).unwrap().value.len()
    }
}

fn agent(node: &str) -> Owner {
    Owner::agent(&NodeName::from(node).fold())
}

#[tokio::test]
async fn a_new_name_replaces_the_former_one_and_removes_what_its_agent_registered() {
    let world = World::new();
    world.runs_as("First", "10.0.0.1").await;
    world.registers(agent("First"), "First", "web").await;
    let alive = Check {
        node: "First".into(),
        id: "disk".into(),
        status: Status::Passing,
        ..Check::default()
    };
    world.write(agent("First"), vec![Command::PutCheck(Box::new(alive))]).await;
    world.opens_session("First", 1).await;
    for (name, address) in [("second", "10.0.0.2"), ("third", "10.0.0.2"), ("first", "10.0.0.1")] {
        world.runs_as(name, address).await;
        assert_eq!(world.nodes(), [format!("{name} {address} consul 1")]);
        assert_eq!(world.sessions(), 0);
        world.registers(agent(name), name, "web").await;
        world.opens_session(name, 2).await;
    }
}

#[tokio::test]
async fn a_name_that_differs_in_case_only_is_the_same_node() {
    let world = World::new();
    world.runs_as("first", "10.0.0.1").await;
    world.registers(agent("first"), "first", "web").await;
    world.opens_session("first", 1).await;
    world.runs_as("FIRST", "10.0.0.1").await;
    assert_eq!(world.nodes(), ["FIRST 10.0.0.1 consul,web 2"]);
    assert_eq!(world.sessions(), 1);
}

#[tokio::test]
async fn rows_of_other_owners_stay_under_the_former_name_and_do_not_reserve_it() {
    let world = World::new();
    world.runs_as("first", "10.0.0.1").await;
    world.registers(agent("first"), "first", "web").await;
    world.registers(Owner::new("source/marathon/main"), "first", "task").await;
    world.opens_session("first", 1).await;
    world.runs_as("second", "10.0.0.2").await;
    assert_eq!(world.nodes(), ["first 10.0.0.1 task 1", "second 10.0.0.2 consul 1"]);
    assert_eq!(world.sessions(), 0);
    world.runs_as("first", "10.0.0.1").await;
    assert_eq!(world.nodes(), ["first 10.0.0.1 consul,task 2"]);
}

#[tokio::test]
async fn rows_of_sources_that_the_server_read_on_its_own_are_removed_from_all_nodes() {
    let world = World::new();
    world.runs_as("first", "10.0.0.1").await;
    let read = |node: &str| Owner::source_on("file", "static", &NodeName::from(node).fold());
    let outside = Node { name: "10.0.0.9".into(), address: "10.0.0.9".into(), ..Node::default() };
    for owner in [read("first"), read("another")] {
        world.write(owner.clone(), vec![Command::PutNode(outside.clone())]).await;
        let id = owner.as_source().and_then(|source| source.node).expect("a node reads it");
        world.registers(owner, "10.0.0.9", id.as_str()).await;
    }
    world.registers(read("first"), "first", "web").await;
    world.runs_as("second", "10.0.0.1").await;
    assert_eq!(world.nodes(), ["10.0.0.9 10.0.0.9 another 1", "second 10.0.0.1 consul 1"]);
    let sources: Vec<Owner> = world.0.view().sources(Tenant::DEFAULT).cloned().collect();
    assert_eq!(sources, [read("another")]);
}

/// A catalog from a version that did not remove former names.
///
/// The former node has no id, but a passing liveness check and all its instances.
async fn with_former_name(former: &str, present: &str) -> World {
    let world = World::new();
    world.runs_as(former, "10.0.0.1").await;
    world.registers(agent(former), former, "web").await;
    let node = Node {
        name: present.into(),
        id: Some(NodeId::from_u128(7)),
        address: "10.0.0.1".into(),
        ..Node::default()
    };
    let instance = Instance {
        node: present.into(),
        id: SERVERS.into(),
        service: SERVERS.into(),
        ..Instance::default()
    };
    let alive = Check {
        node: present.into(),
        id: LIVENESS.into(),
        status: Status::Passing,
        ..Check::default()
    };
    let commands = vec![
        Command::PutNode(node),
        Command::PutInstance(Box::new(instance)),
        Command::PutCheck(Box::new(alive)),
    ];
    world.write(Owner::leader(), commands).await;
    assert_eq!(world.nodes().len(), 2, "the agent's rows keep the former node");
    world
}

#[tokio::test]
async fn a_former_name_of_an_older_version_is_removed_whatever_the_next_name_is() {
    for next in ["second", "first", "third"] {
        let world = with_former_name("first", "second").await;
        world.runs_as(next, "10.0.0.1").await;
        let web = if next == "first" { ",web 2" } else { " 1" };
        assert_eq!(world.nodes(), [format!("{next} 10.0.0.1 consul{web}")]);
    }
}

#[tokio::test]
async fn a_former_name_with_more_rows_than_fit_in_one_entry_is_removed() {
    let world = World::new();
    world.runs_as("first", "10.0.0.1").await;
    let instance = |number: usize| {
        let id = InstanceId::from(format!("web-{number}").as_str());
        let node = "first".into();
        let service = "web".into();
        Command::PutInstance(Box::new(Instance { node, id, service, ..Instance::default() }))
    };
    world.write(agent("first"), (0..RENAMED_AT_ONCE + 1).map(instance).collect()).await;
    world.runs_as("second", "10.0.0.1").await;
    assert_eq!(world.nodes(), ["second 10.0.0.1 consul 1"]);
}
