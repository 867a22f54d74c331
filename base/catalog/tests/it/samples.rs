//! Samples of everything that is stored in the log: every command, with every field set.

use catalog::{
    AnyRow, Cause, Claim, Command, Condition, Entry, Expectation, HistoryLimits, KvCondition,
    KvWrite, Operation, OperationFailure, Outcome, Rejection, Reply, RowName, Selection, Shown,
    TakeLease,
};
use model::cloud_map::Membership;
use model::{
    AddressSource, App, AppCheck, Author, Behavior, Check, CheckDefinition, CheckDetails, CheckId,
    Index, Instance, InstanceDetails, InstanceId, KvEntry, KvKey, Locality, Mesos, MesosAgent,
    MesosFramework, MesosMaster, MesosTask, NamedPort, Nanos, Node, NodeName, Opaque, Origin,
    Owner, Phase, PortScope, RequestKey, Row, ServiceAddress, ServiceCheck, ServiceName, Session,
    Status, TaskAddress, TaskPort, Tenant, Text, TextMap, Timestamp, Weights,
};
use std::sync::Arc;
use uuid::Uuid;

pub const NODE_ID: Uuid = Uuid::from_u128(0x11111111_2222_3333_4444_555555555555);
pub const SESSION: Uuid = Uuid::from_u128(0xaaaaaaaa_bbbb_cccc_dddd_eeeeeeeeeeee);

pub fn entry(commands: Vec<Command>) -> Entry {
    Entry {
        time: Timestamp(1_700_000_000_000),
        author: Author {
            actor: Text::new("agent/n1"),
            origin: Origin::Agent,
            remote: Text::new("10.0.0.9:51234"),
            request: Text::new("0123456789abcdef"),
        },
        owner: Owner::new("agent/n1"),
        claim: Claim::Reconcile,
        tenant: Tenant(3),
        request: Some(RequestKey { client: Uuid::from_u128(7), sequence: 42 }),
        first_tried: None,
        fence: None,
        commands,
    }
}

fn text_map(pairs: &[(&str, &str)]) -> TextMap {
    pairs.iter().map(|(key, value)| (Text::new(key), Text::new(value))).collect()
}

fn locality() -> Option<Box<Locality>> {
    let region = Text::new("eu-west-1");
    let zone = Text::new("eu-west-1b");
    Some(Box::new(Locality { region, availability_zone: zone }))
}

pub fn node() -> Node {
    Node {
        name: NodeName::from("Node-1"),
        id: Some(NODE_ID),
        address: Text::new("10.0.0.1"),
        tagged_addresses: Some(text_map(&[("lan", "10.0.0.1"), ("wan", "192.0.2.1")])),
        meta: Some(text_map(&[("rack", "r1"), ("empty", "")])),
        locality: locality(),
    }
}

pub fn instance() -> Instance {
    let address = |address, port| ServiceAddress { address: Text::new(address), port };
    let tagged = [("lan", address("10.0.0.2", 8080)), ("wan", address("192.0.2.2", 80))];
    Instance {
        node: NodeName::from("Node-1"),
        id: InstanceId::from("web-1"),
        service: ServiceName::from("Web"),
        tags: [Text::new("v1"), Text::new("a tag that is too long to stay inline")].into(),
        address: Text::new("10.0.0.2"),
        port: -1,
        meta: Some(text_map(&[("version", "1.2.3")])),
        details: InstanceDetails {
            kind: Text::new("connect-proxy"),
            tagged_addresses: Some(tagged.map(|(tag, address)| (Text::new(tag), address)).into()),
            socket_path: Text::new("/run/web.sock"),
            weights: Weights { passing: 10, warning: -1 },
            enable_tag_override: true,
            steered: model::Steered::NONE,
            author: None,
            locality: locality(),
            proxy: Some(Opaque(r#"{"Mode":"direct"}"#.into())),
            connect: Some(Opaque("{}".into())),
            phase: Phase::Draining,
            cloud_map: Some(Box::new(Membership {
                namespace: Text::new("example.local"),
                service: Text::new("web"),
                ..Membership::default()
            })),
            ports: Vec::new(),
            mesos: Some(Arc::new(Mesos::Task(Box::new(MesosTask {
                name: Text::new("task"),
                framework: Text::new("marathon"),
                ..MesosTask::default()
            })))),
        }
        .into(),
    }
}

/// An instance with named ports, which format 1 does not have.
pub fn instance_with_ports() -> Instance {
    let mut instance = instance();
    let port = |name, number, protocol| NamedPort {
        name: Text::new(name),
        number,
        is_default: name == "http",
        protocol: Text::new(protocol),
    };
    let ports = vec![port("metrics", 9090, ""), port("http", 8080, "tcp")];
    instance.name_ports(ports).expect("one of them is the default");
    instance
}

/// A Mesos task with every field set, which format 3 does not have.
pub fn mesos_task() -> Instance {
    let port = TaskPort {
        number: 6379,
        name: Text::new("redis"),
        protocol: Text::new("tcp"),
        scope: PortScope::Host,
        service_port: 10_000,
        labels: text_map(&[("VIP_0", "/redis:6379")]),
    };
    let [host, own] = ["10.0.0.1", "fd00::7"].map(|ip| ip.parse().expect("an address"));
    let task = MesosTask {
        id: Text::new("redis.1"),
        name: Text::new("redis"),
        discovery_name: Text::new("cache"),
        framework: Text::new("marathon"),
        agent: Text::new("0-S1"),
        host_addresses: vec![host],
        addresses: vec![TaskAddress { ip: own, from: AddressSource::MesosLabel }],
        host_ports: vec![31_000, 31_001],
        ports: vec![port, TaskPort::default()],
        app: None,
    };
    mesos(Mesos::Task(Box::new(task)))
}

/// A task with an app with every field set, which format 4 does not have.
pub fn task_of_app() -> Instance {
    let check = AppCheck {
        protocol: Text::new("HTTP"),
        path: Text::new("/up"),
        port_index: Some(1),
        port: Some(8080),
        interval_s: 60,
        timeout_s: 20,
        grace_period_s: 300,
        max_failures: 3,
    };
    let app = App {
        id: Text::new("/shop/web"),
        version: Text::new("2019-06-25T17:42:04.123Z"),
        instances: 3,
        scaled: Text::new("2019-06-25T17:50:24.123Z"),
        service_ports: vec![10_000, 0],
        checks: vec![check, AppCheck::default()],
    };
    let id = Text::new("shop_web.1");
    let app = Some(Arc::new(app));
    mesos(Mesos::Task(Box::new(MesosTask { id, app, ..MesosTask::default() })))
}

/// An instance that is nothing but a part of a Mesos cluster.
pub fn mesos(mesos: Mesos) -> Instance {
    let details = InstanceDetails { mesos: Some(Arc::new(mesos)), ..InstanceDetails::default() };
    let node = NodeName::from("Node-1");
    let id = InstanceId::from("mesos:1");
    Instance { node, id, details: details.into(), ..Instance::default() }
}

/// A framework, an agent and a master.
pub fn mesos_cluster() -> [(&'static str, Instance); 3] {
    let addresses = vec!["10.0.0.1".parse().expect("an address")];
    let framework = MesosFramework {
        name: Text::new("marathon"),
        addresses: addresses.clone(),
        port: 15_201,
        is_active: true,
    };
    let agent = MesosAgent { addresses: addresses.clone(), port: 5051 };
    let master = MesosMaster { addresses, port: 5050, position: 2, is_leader: true };
    [
        ("put-mesos-framework", mesos(Mesos::Framework(framework))),
        ("put-mesos-agent", mesos(Mesos::Agent(agent))),
        ("put-mesos-master", mesos(Mesos::Master(master))),
    ]
}

pub fn definition() -> CheckDefinition {
    CheckDefinition {
        http: Text::new("https://10.0.0.2:8080/health"),
        tls_server_name: Text::new("web.example"),
        tls_skip_verify: true,
        header: [(Text::new("X-A"), vec![Text::new("1"), Text::new("2")])].into(),
        method: Text::new("POST"),
        body: Text::new("ping"),
        disable_redirects: true,
        tcp: Text::new("10.0.0.2:1"),
        tcp_use_tls: true,
        udp: Text::new("10.0.0.2:2"),
        h2ping: Text::new("10.0.0.2:3"),
        h2ping_use_tls: true,
        os_service: Text::new("nginx.service"),
        interval: Nanos::seconds(10),
        output_max_size: 4096,
        timeout: Nanos::seconds(2),
        deregister_critical_service_after: Nanos::seconds(90),
        script_args: vec![Text::new("/bin/true"), Text::new("-x")],
        docker_container_id: Text::new("c0ffee"),
        shell: Text::new("/bin/sh"),
        grpc: Text::new("10.0.0.2:4/web"),
        grpc_use_tls: true,
        alias_node: Text::new("other"),
        alias_service: Text::new("other-1"),
        ttl: Nanos::seconds(30),
        success_before_passing: 1,
        failures_before_warning: 2,
        failures_before_critical: 3,
        session_name: Text::EMPTY,
    }
}

pub fn check() -> Check {
    Check {
        node: NodeName::from("Node-1"),
        id: CheckId::from("Web-Http"),
        name: Text::new("answers over HTTP"),
        status: Status::parse("odd"),
        output: Text::new("HTTP GET: 200 OK"),
        instance: InstanceId::from("web-1"),
        service: ServiceName::from("Web"),
        service_tags: [Text::new("v1")].into(),
        definition: Some(Box::new(definition())),
        details: CheckDetails {
            notes: Text::new("call Anna"),
            kind: Text::new("http"),
            interval: Text::new("10s"),
            timeout: Text::new("2s"),
            exposed_port: 21500,
            fact: None,
        }
        .into(),
    }
}

pub fn session() -> Session {
    let service_check = |id| ServiceCheck { id: CheckId::from(id), namespace: Text::new("ns") };
    Session {
        id: SESSION,
        name: Text::new("leader election"),
        node: NodeName::from("Node-1"),
        lock_delay: Nanos::seconds(15),
        behavior: Behavior::Delete,
        ttl: Text::new("30s"),
        ttl_nanos: Nanos::seconds(30),
        node_checks: vec![CheckId::from("serfHealth")],
        service_checks: Some(vec![service_check("web-http")]),
    }
}

fn kv(condition: KvCondition) -> Command {
    let value = [0, 255, b'v'].into();
    Command::KvPut(KvWrite { key: KvKey::new(b"a/\xff"), value, flags: u64::MAX, condition })
}

/// Every command, by the name of its golden file.
pub fn commands() -> Vec<(&'static str, Command)> {
    let limits = HistoryLimits { entries: 1, bytes: 2, age_ms: 3 };
    let name = NodeName::from("Node-1");
    let put = |instance| Command::PutInstance(Box::new(instance));
    let mesos = mesos_cluster().map(|(name, instance)| (name, put(instance)));
    let others = vec![
        ("put-node", Command::PutNode(node())),
        ("ensure-node", Command::EnsureNode(name.clone())),
        ("put-instance", Command::PutInstance(Box::new(instance()))),
        ("put-instance-with-ports", Command::PutInstance(Box::new(instance_with_ports()))),
        ("put-check", Command::PutCheck(Box::new(check()))),
        ("remove-node", Command::RemoveNode(name.clone())),
        ("remove-instance", Command::RemoveInstance(name.clone(), InstanceId::from("web-1"))),
        ("remove-check", Command::RemoveCheck(name, CheckId::from("web-http"))),
        ("kv-put-always", kv(KvCondition::Always)),
        ("kv-put-unchanged", kv(KvCondition::Unchanged(Index(0)))),
        ("kv-put-acquire", kv(KvCondition::Acquire(SESSION))),
        ("kv-put-release", kv(KvCondition::Release(SESSION))),
        ("kv-delete", Command::KvDelete(KvKey::new(b"a"), None)),
        ("kv-delete-unchanged", Command::KvDelete(KvKey::new(b"a"), Some(Index(0)))),
        ("kv-delete-tree", Command::KvDeleteTree(KvKey::new(b"a/"))),
        ("create-session", Command::CreateSession(Box::new(session()))),
        ("destroy-session", Command::DestroySession(SESSION)),
        ("expire-session", Command::ExpireSession(SESSION)),
        ("reap-tombstones", Command::ReapTombstones(Index(17))),
        ("set-history-limits", Command::SetHistoryLimits(limits)),
        ("transact", Command::Transact(operations())),
        ("hold-instance", Command::HoldInstance("Node-1".into(), "web-1".into())),
        ("end-holds", Command::EndHolds(Timestamp(1_700_000_000_000))),
        ("put-mesos-task", put(mesos_task())),
        ("put-task-of-app", put(task_of_app())),
        ("take-lease", take_lease(Some(Index(5)))),
    ];
    others.into_iter().chain(mesos).collect()
}

/// Takes the lease of the entry's owner for a server.
pub fn take_lease(expected: Option<Index>) -> Command {
    Command::TakeLease(TakeLease { holder: Some(NodeName::from("Node-1")), expected, tenure: None })
}

/// Operations with every kind of row name, condition and selection, and with and without each part.
fn operations() -> Vec<Operation> {
    let node = "Node-1".into();
    let instance = "web-1".into();
    let check = "Web-Http".into();
    let expects = |row: RowName, is| Some(Expectation { row, is });
    let key = || RowName::Kv(KvKey::new(b"a/\xff"));
    let asks = |expects| Operation { expects, ..Operation::default() };
    let shows = |selection| Operation { shows: Some(selection), ..Operation::default() };
    vec![
        asks(expects(RowName::Node(node), Condition::Present)),
        asks(expects(RowName::NodeId(NODE_ID), Condition::Absent)),
        asks(expects(RowName::Instance("Node-1".into(), instance), Condition::Unchanged(Index(0)))),
        asks(expects(RowName::Check("Node-1".into(), check), Condition::ChangedAt(Index(5)))),
        asks(expects(key(), Condition::HeldBy(None))),
        shows(Selection::Head(key())),
        shows(Selection::KvTree(KvKey::new(b"a/"))),
        Operation {
            expects: expects(key(), Condition::HeldBy(Some(SESSION))),
            does: Some(Box::new(kv(KvCondition::Always))),
            shows: Some(Selection::Row(key())),
        },
    ]
}

fn row<T>(claim: T) -> Arc<Row<T>> {
    let created = Index(3);
    let modified = Index(u64::MAX);
    Arc::new(Row { claim, owner: Owner::http(), created, modified })
}

/// A row of every table that operations can return.
fn shown() -> Vec<Shown> {
    let value = [0, 255, b'v'].into();
    let entry = KvEntry { value, flags: u64::MAX, lock_index: 2, session: Some(SESSION) };
    let rows = [
        AnyRow::Node(row(node())),
        AnyRow::Instance(row(instance())),
        AnyRow::Check(row(check())),
        AnyRow::Kv(KvKey::new(b"a/\xff"), row(entry)),
    ];
    (0..).zip(rows).map(|(operation, row)| Shown { operation, row }).collect()
}

/// Every cause of a failure.
fn failures() -> Vec<OperationFailure> {
    let causes = [
        Cause::Absent,
        Cause::Present,
        Cause::Changed(Index(9)),
        Cause::HeldBy(Some(SESSION)),
        Cause::HeldBy(None),
        Cause::ConditionFailed,
        Cause::LockDelayed,
        Cause::Refused(Box::new(Rejection::InvalidSession(SESSION))),
    ];
    (0..).zip(causes).map(|(operation, cause)| OperationFailure { operation, cause }).collect()
}

/// Every outcome.
pub fn outcomes() -> Vec<Outcome> {
    let name = NodeName::from("Node-1");
    let refusals = [
        Rejection::NodeNameReserved {
            id: NODE_ID,
            name: name.clone(),
            renames: Some(Text::new("10.0.0.1")),
            holder: Some(SESSION),
            holder_name: NodeName::from("node-1"),
            address: Text::new("10.0.0.2"),
        },
        Rejection::NodeNameReserved {
            id: NODE_ID,
            name: name.clone(),
            renames: None,
            holder: None,
            holder_name: NodeName::from("node-1"),
            address: Text::default(),
        },
        Rejection::MissingNode(name),
        Rejection::MissingInstance {
            instance: InstanceId::from("web-1"),
            check: CheckId::from("web-http"),
        },
        Rejection::SessionWithoutNode,
        Rejection::SessionWithoutCheck(CheckId::from("web-http")),
        Rejection::SessionCheckCritical(CheckId::from("web-http")),
        Rejection::InvalidSession(SESSION),
        Rejection::OwnedByOther { what: "node n1".to_owned(), owner: Owner::leader() },
    ];
    let done = Outcome::Done(vec![Reply::Done, Reply::ConditionFailed, Reply::Done]);
    // Add new ones at the end, because each golden file is named by the position here.
    let later = [
        done,
        Outcome::Done(Vec::new()),
        Outcome::Refused(Rejection::TooLateToKnow),
        Outcome::Done(vec![Reply::Shown(shown()), Reply::Done, Reply::Shown(Vec::new())]),
        Outcome::Refused(Rejection::Failed(failures())),
        Outcome::Refused(Rejection::Failed(vec![OperationFailure {
            operation: 1,
            cause: Cause::TooMuch,
        }])),
    ];
    refusals.into_iter().map(Outcome::Refused).chain(later).collect()
}
