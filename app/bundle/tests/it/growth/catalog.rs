//! A catalog with a few rows that the requests are about, and many rows that they are not about.

use crate::samples::SESSION;
use catalog::Command;
use catalog::acl::Change;
use doubles::rig::{plain_instance, put_key};
use model::acl::{Links, Object, Policy, Secret, Token};
use model::{Check, ConfigEntry, Instance, Node, PreparedQuery, ServiceQuery, Session, Status};
use uuid::Uuid;

/// The secret of a token that may do everything.
pub const MANAGER: &str = "11111111-2222-4333-8444-555555555555";

const ALL_PERMISSIONS: &str = r#"acl = "write" operator = "write" keyring = "write" mesh = "write"
    node_prefix "" { policy = "write" } service_prefix "" { policy = "write" intentions = "write" }
    key_prefix "" { policy = "write" } session_prefix "" { policy = "write" } agent_prefix "" { policy = "write" }
    query_prefix "" { policy = "write" } event_prefix "" { policy = "write" }"#;

/// The services and the folders of the other rows. Their number is fixed, so that lists of them keep their size.
const GROUPS: usize = 5;

fn node(name: &str, address: &str) -> Command {
    Command::PutNode(Node { name: name.into(), address: address.into(), ..Node::default() })
}

fn instance(node: &str, id: &str, service: &str, port: usize) -> Command {
    let instance = Instance {
        port: port.try_into().unwrap(),
        tags: ["v1".into()].into(),
        ..plain_instance(node, id, service)
    };
    Command::PutInstance(Box::new(instance))
}

fn check(node: &str, instance: &str, status: Status, output: &str) -> Command {
    let check = Check {
        node: node.into(),
        id: "c1".into(),
        instance: instance.into(),
        status,
        output: output.into(),
        ..Check::default()
    };
    Command::PutCheck(Box::new(check))
}

fn key(name: &str, value: usize) -> Command {
    put_key(name, value.to_be_bytes())
}

fn session(id: Uuid, node: &str) -> Command {
    Command::CreateSession(Box::new(Session { id, node: node.into(), ..Session::default() }))
}

fn prepared_query(id: Uuid, name: &str, service: &str) -> Command {
    let service =
        ServiceQuery { service: service.into(), only_passing: true, ..ServiceQuery::default() };
    let query = PreparedQuery { id, name: name.into(), service, ..PreparedQuery::default() };
    Command::CreateQuery(Box::new(query))
}

fn intentions(service: &str) -> Command {
    let body =
        format!(r#"{{"Name":"{service}","Sources":[{{"Name":"a","Action":"allow"}}]}}"#).into();
    let entry = ConfigEntry { kind: "service-intentions".into(), name: service.into(), body };
    Command::PutConfigEntry(Box::new(entry), None)
}

fn token(accessor: Uuid, secret: &str, policies: Vec<Uuid>) -> Command {
    let token =
        Token { accessor, links: Links { policies, ..Links::default() }, ..Token::default() };
    Command::Acl(Box::new(Change::Create(Object::Token(token), Some(Secret(secret.into())))))
}

/// The rows that the sample requests name.
pub fn subjects() -> Vec<Command> {
    let policy = Policy {
        id: SESSION,
        name: "web".into(),
        rules: ALL_PERMISSIONS.into(),
        ..Policy::default()
    };

    vec![
        node("n1", "10.0.0.1"),
        instance("n1", "w1", "web", 80),
        check("n1", "w1", Status::Warning, ""),
        key("k", 0),
        key("own/k", 0),
        session(SESSION, "n1"),
        prepared_query(SESSION, "q", "web"),
        intentions("web"),
        Command::Acl(Box::new(Change::Create(Object::Policy(policy), None))),
        token(SESSION, MANAGER, vec![SESSION]),
    ]
}

/// One further row of each table.
pub fn others(number: usize) -> Vec<Command> {
    let id = Uuid::from_u128(1000 + number as u128);
    let name = format!("other-{number}");
    let group = format!("group-{}", number % GROUPS);

    let mut rows = vec![
        node(&name, &format!("10.1.{}.{}", number / 250, number % 250)),
        instance(&name, &name, &group, 80),
        check(&name, &name, Status::Passing, ""),
        key(&format!("{group}/{name}"), 0),
        session(id, &name),
        prepared_query(id, &name, &group),
        token(id, &id.to_string(), Vec::new()),
    ];

    // Listing an intention costs as much as ten other rows, and the test would spend most of its time on them.
    if number.is_multiple_of(10) {
        rows.push(intentions(&name));
    }
    rows
}

/// Further instances of the service that [`unrelated_changes`] changes.
pub fn changing_instances(count: usize) -> Vec<Command> {
    (0..count)
        .map(|number| instance("other-1", &format!("more-{number}"), "group-0", number))
        .collect()
}

/// An instance of `web` with its own address, on a node with a check and with many instances that sort before it.
pub fn crowded_node(count: usize) -> Vec<Command> {
    let web = Instance { address: "10.0.0.2".into(), ..plain_instance("other-1", "w2", "web") };

    let mut rows = changing_instances(count);
    rows.push(Command::PutInstance(Box::new(web)));
    rows.push(check("other-1", "", Status::Passing, ""));
    rows
}

/// Changes of the tables that change all the time. None concerns a subject, and each turn makes other ones.
pub fn unrelated_changes(turn: usize) -> Vec<Command> {
    let name = "other-0";
    let id = Uuid::from_u128(1_000_000 + turn as u128);

    vec![
        instance(name, name, "group-0", 1000 + turn),
        check(name, name, Status::Passing, &format!("{turn:04}")),
        key("group-0/other-0", 1 + turn),
        session(id, name),
        Command::DestroySession(id),
    ]
}
