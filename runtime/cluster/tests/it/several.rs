//! Several servers in one process, connected over loopback.

use super::{put_key, value, write};
use catalog::why::LIVENESS;
use catalog::{Acl, Command, NodeKey};
use cluster::{Cluster, Expect, Join, Network, Options, ServerRow};
use model::{Author, Check, Node, NodeId, Owner, Status, Tenant};
use rutter_core::{Consistency, Credential, MemberStatus, MembershipError, Proposal, ServerRef};
use std::assert_matches;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tempfile::TempDir;

/// How long a condition may take, also on a busy machine.
const LIMIT: Duration = Duration::from_secs(60);

/// A server that can be started again with the same name and directory.
struct Server {
    name: &'static str,
    data: PathBuf,
    expect: Expect,
    gossip: SocketAddr,
    cluster: Cluster,
}

/// Sockets for gossip on a free port.
fn gossip_sockets() -> gossip::Sockets {
    for _ in 0..100 {
        let tcp = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
        let Ok(udp) = UdpSocket::bind(tcp.local_addr().expect("bound")) else { continue };
        tcp.set_nonblocking(true).expect("a socket");
        udp.set_nonblocking(true).expect("a socket");
        return gossip::Sockets { udp, tcp };
    }
    panic!("no port is free for UDP and TCP");
}

/// The node's ID, which stays the same as long as its directory exists.
fn node_id(data: &Path) -> NodeId {
    let file = data.join("node-id");
    if let Ok(text) = std::fs::read_to_string(&file) {
        return text.parse().expect("an ID");
    }
    let id = NodeId::new_v4();
    std::fs::create_dir_all(data).expect("a directory");
    std::fs::write(&file, id.to_string()).expect("a file");
    id
}

/// Consul's tags of a server.
fn tags(id: NodeId, port: u16, expect: Expect) -> gossip::Tags {
    let mut tags = vec![
        ("role", "consul".to_owned()),
        ("id", id.to_string()),
        ("port", port.to_string()),
        ("build", "1.22.0:".to_owned()),
    ];
    match expect {
        Expect::Alone => tags.push(("bootstrap", "1".to_owned())),
        Expect::Servers(count) => tags.push(("expect", count.to_string())),
        Expect::Unknown => {}
    }
    tags.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// Times that make failures known soon.
fn timing() -> gossip::Timing {
    gossip::Timing {
        probe_period: Duration::from_millis(200),
        probe_timeout: Duration::from_millis(100),
        gossip_period: Duration::from_millis(50),
        reconnect_period: Duration::from_millis(500),
        ..gossip::Timing::default()
    }
}

/// Starts a server that joins this address.
async fn start(
    name: &'static str,
    data: &Path,
    expect: Expect,
    join: Option<SocketAddr>,
) -> Server {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    listener.set_nonblocking(true).expect("a socket");
    let port = listener.local_addr().expect("bound").port();
    let sockets = gossip_sockets();
    let gossip = sockets.tcp.local_addr().expect("bound");
    let id = node_id(data);
    let node = Node {
        name: name.into(),
        id: Some(id),
        address: "127.0.0.1".into(),
        meta: Some([("of".into(), name.into())].into_iter().collect()),
        ..Node::default()
    };
    let network = Network {
        wan: None,
        remotes: Default::default(),
        tls: net::tls::Tls::default(),
        listener,
        connections: net::connections::Connections::new(0, 0),
        gossip: Some(sockets),
        gossip_address: gossip,
        datacenter: "dc1".into(),
        keys: gossip::Keys::default(),
        tags: tags(id, port, expect),
        timing: timing(),
        expect,
        join: Join {
            lookups: Vec::new(),
            addresses: join.map(|address| address.to_string()).into_iter().collect(),
            interval: Duration::from_millis(500),
            ..Join::default()
        },
        multiplier: None,
        autopilot: model::Autopilot {
            server_stabilization_time: model::Nanos(0),
            ..model::Autopilot::default()
        },
    };
    let options = Options {
        authority: cluster::AuthoritySetup::default(),
        format: catalog::format::FORMAT,
        data: Some(data.to_owned()),
        server: ServerRow { node, port, version: "1.22.0".into() },
        acl: Acl::Off,
        acl_setup: Default::default(),
        damping: Default::default(),
        limits: consensus::Limits { disk_reserve_bytes: 0, ..Default::default() },
        projections: Vec::new(),
        network: Some(network),
    };
    let cluster = cluster::start(options).await.expect("starts");
    Server { name, data: data.to_owned(), expect, gossip, cluster }
}

impl Server {
    async fn ready(&self) {
        let ready = tokio::time::timeout(LIMIT, self.cluster.ready());
        ready
            .await
            .unwrap_or_else(|_| panic!("{} is not ready: {:?}", self.name, self.cluster.status()));
    }

    /// Ends as if the process was stopped, without leaving.
    async fn stop(self) -> (PathBuf, Expect) {
        self.cluster.shutdown().await;
        (self.data, self.expect)
    }

    /// The servers of the log by name, with `*` for the leader and `?` for one without a vote.
    fn servers(&self) -> String {
        let mut servers: Vec<String> = self
            .cluster
            .membership()
            .servers()
            .into_iter()
            .map(|one| {
                let mark = if one.is_leader {
                    "*"
                } else if one.has_vote {
                    ""
                } else {
                    "?"
                };
                format!("{}{mark}", one.name.unwrap_or(one.address))
            })
            .collect();
        servers.sort();
        servers.join(" ")
    }

    /// The members with their status.
    fn members(&self) -> String {
        let members = self.cluster.membership().members().into_iter();
        members.map(|one| format!("{} {:?}", one.name, one.status)).collect::<Vec<_>>().join(", ")
    }

    /// The nodes of the catalog with the status of their liveness check.
    fn nodes(&self) -> String {
        let view = self.cluster.access().reader.view();
        let nodes = view.nodes(Tenant::DEFAULT).expect("held").value;
        let shown = nodes.into_iter().map(|node| {
            let key = NodeKey::new(Tenant::DEFAULT, &node.name);
            let checks = view.checks_on(&key).expect("held").value;
            let status = checks.first().map_or("without check", |check| match check.status {
                Status::Passing => "passing",
                Status::Critical => "critical",
                _ => "other",
            });
            let has_meta = node.meta.as_ref().is_some_and(|meta| !meta.is_empty());
            format!("{} {status}{}", node.name, if has_meta { "" } else { " without meta" })
        });
        shown.collect::<Vec<_>>().join(", ")
    }
}

/// Waits until the value is as expected.
async fn until(what: &str, expected: &str, mut value: impl FnMut() -> String) {
    let began = tokio::time::Instant::now();
    loop {
        let now = value();
        if now == expected {
            return;
        }
        assert!(began.elapsed() < LIMIT, "{what}: {now:?} instead of {expected:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Three servers, of which only the first has the expectation.
async fn three(directory: &TempDir) -> [Server; 3] {
    let data = |name: &str| directory.path().join(name);
    let a = start("a", &data("a"), Expect::Servers(3), None).await;
    let b = start("b", &data("b"), Expect::Unknown, Some(a.gossip)).await;
    let read = a.cluster.access().reader.current(Consistency::Default).await;
    assert!(read.is_err(), "two of three create no cluster");
    assert_eq!(a.cluster.status().cluster_id, None);
    let c = start("c", &data("c"), Expect::Unknown, Some(a.gossip)).await;
    for server in [&a, &b, &c] {
        server.ready().await;
    }
    [a, b, c]
}

const ALL: &str = "a passing, b passing, c passing";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_servers_create_a_cluster_and_go_on_without_one() {
    let directory = tempfile::tempdir().expect("a directory");
    let [a, b, c] = three(&directory).await;
    for server in [&a, &b, &c] {
        until("nodes", ALL, || server.nodes()).await;
        write(&server.cluster, vec![put_key(server.name, "1")]).await;
    }
    let leads = |server: &Server| server.cluster.status().is_leader;
    let mut rest = Vec::new();
    let mut leader = None;
    for server in [a, b, c] {
        if leads(&server) { leader = Some(server) } else { rest.push(server) }
    }
    let leader = leader.expect("one leads");
    let name = leader.name;
    let join = rest[0].gossip;
    let (data, expect) = leader.stop().await;
    write(&rest[0].cluster, vec![put_key("without", "2")]).await;
    let without = ALL.replace(&format!("{name} passing"), &format!("{name} critical"));
    until("nodes without the leader", &without, || rest[1].nodes()).await;
    let again = start(name, &data, expect, Some(join)).await;
    again.ready().await;
    assert_eq!(value(&again.cluster.access().reader.view(), "without"), Some(b"2".to_vec()));
    until("nodes after its return", ALL, || again.nodes()).await;
    for server in rest.into_iter().chain([again]) {
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_server_grows_to_three_and_shrinks_again() {
    let directory = tempfile::tempdir().expect("a directory");
    let data = |name: &str| directory.path().join(name);
    let a = start("a", &data("a"), Expect::Alone, None).await;
    a.ready().await;
    write(&a.cluster, vec![put_key("before", "1")]).await;
    let b = start("b", &data("b"), Expect::Unknown, Some(a.gossip)).await;
    let c = start("c", &data("c"), Expect::Unknown, Some(a.gossip)).await;
    c.ready().await;
    assert_eq!(value(&c.cluster.access().reader.view(), "before"), Some(b"1".to_vec()));
    for server in [&a, &b, &c] {
        until("servers", "a* b c", || server.servers()).await;
    }
    let address =
        b.cluster.membership().servers().into_iter().find(|one| one.name == Some("b".into()));
    let to = ServerRef::Address(address.expect("b is a server").address);
    c.cluster
        .membership()
        .transfer_leadership(Credential::OWN, Some(to))
        .await
        .expect("b takes over");
    until("servers after the transfer", "a b* c", || c.servers()).await;
    b.cluster.membership().leave().await;
    b.stop().await;
    until("members after b has left", "a Alive, b Left, c Alive", || c.members()).await;
    until("nodes after b has left", "a passing, c passing", || c.nodes()).await;
    until("members", "2", || {
        let members = a.cluster.membership().members();
        members.iter().filter(|one| one.status == MemberStatus::Alive).count().to_string()
    })
    .await;
    write(&c.cluster, vec![put_key("after", "1")]).await;
    let unknown = ServerRef::Id("none".into());
    let refused = a.cluster.membership().remove_server(Credential::OWN, unknown).await;
    assert_matches!(refused, Err(MembershipError::NotFound(_)));
    a.stop().await;
    c.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_server_returns_under_its_name() {
    let directory = tempfile::tempdir().expect("a directory");
    let [a, b, c] = three(&directory).await;
    write(&a.cluster, vec![put_key("before", "1")]).await;
    let (data, expect) = c.stop().await;
    std::fs::remove_dir_all(&data).expect("it exists");
    let c = start("c", &data, expect, Some(a.gossip)).await;
    c.ready().await;
    assert_eq!(value(&c.cluster.access().reader.view(), "before"), Some(b"1".to_vec()));
    for server in [&a, &b, &c] {
        until("servers", "a b c", || server.servers().replace('*', "")).await;
        until("nodes", ALL, || server.nodes()).await;
    }
    for server in [a, b, c] {
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_founder_is_refused_and_loses_nothing() {
    let directory = tempfile::tempdir().expect("a directory");
    let data = |name: &str| directory.path().join(name);
    let a = start("a", &data("a"), Expect::Alone, None).await;
    a.ready().await;
    write(&a.cluster, vec![put_key("of a", "1")]).await;
    let b = start("b", &data("b"), Expect::Alone, Some(a.gossip)).await;
    b.ready().await;
    write(&b.cluster, vec![put_key("of b", "2")]).await;
    until("members", "2", || a.cluster.membership().members().len().to_string()).await;
    // A change of the members makes both leaders compare them again.
    let c = start("c", &data("c"), Expect::Unknown, Some(a.gossip)).await;
    c.ready().await;
    until("the cluster of c", "a* c", || c.servers().replace("b*", "a*")).await;
    assert_eq!(value(&a.cluster.access().reader.view(), "of a"), Some(b"1".to_vec()));
    assert_eq!(value(&b.cluster.access().reader.view(), "of b"), Some(b"2".to_vec()));
    assert_ne!(a.cluster.status().cluster_id, b.cluster.status().cluster_id);
    for server in [a, b, c] {
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_of_an_older_version_accepts_others_only_after_permission() {
    let directory = tempfile::tempdir().expect("a directory");
    let data = |name: &str| directory.path().join(name);
    let a = start("a", &data("a"), Expect::Alone, None).await;
    a.ready().await;
    write(&a.cluster, vec![put_key("before", "1")]).await;
    let (old, expect) = a.stop().await;
    // Older versions do not write this file.
    std::fs::remove_file(old.join("joinable")).expect("a new directory has it");
    let a = start("a", &old, expect, None).await;
    a.ready().await;
    let b = start("b", &data("b"), Expect::Unknown, Some(a.gossip)).await;
    let refused = b.cluster.membership().join(a.gossip).await;
    assert_matches!(refused, Err(MembershipError::Refused(_)));
    assert_eq!((a.members(), b.members()), ("a Alive".into(), "b Alive".into()));
    a.cluster.membership().allow_joining().await.expect("it is allowed");
    b.ready().await;
    assert_eq!(value(&b.cluster.access().reader.view(), "before"), Some(b"1".to_vec()));
    a.stop().await;
    b.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_an_operator_removed_stays_out_also_after_a_restart() {
    let directory = tempfile::tempdir().expect("a directory");
    let [a, b, c] = three(&directory).await;
    until("servers", "a b c", || a.servers().replace('*', "")).await;
    let servers = a.cluster.membership().servers();
    let of_c = servers.into_iter().find(|one| one.name.as_deref() == Some("c")).expect("it is one");
    a.cluster
        .membership()
        .remove_server(Credential::OWN, ServerRef::Id(of_c.id))
        .await
        .expect("removed");
    until("servers", "a b", || a.servers().replace('*', "")).await;
    let (data, expect) = c.stop().await;
    let c = start("c", &data, expect, Some(a.gossip)).await;
    until("members", "a Alive, b Alive, c Alive", || b.members()).await;
    write(&b.cluster, vec![put_key("without c", "1")]).await;
    assert_eq!(a.servers().replace('*', ""), "a b");
    assert!(c.cluster.access().reader.current(Consistency::Default).await.is_err());
    for server in [a, b, c] {
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_to_a_stopped_server_is_refused() {
    let directory = tempfile::tempdir().expect("a directory");
    let [a, b, c] = three(&directory).await;
    until("servers", "a b c", || a.servers().replace('*', "")).await;

    let listed = a.cluster.membership().servers();
    let stopped = listed.into_iter().find(|one| one.name == Some("c".into())).expect("c");
    c.stop().await;

    let to = ServerRef::Address(stopped.address);
    let transferred = a.cluster.membership().transfer_leadership(Credential::OWN, Some(to)).await;
    let refusal = transferred.expect_err("c cannot lead").to_string();
    assert!(refusal.contains("cannot be reached"), "{refusal}");

    a.stop().await;
    b.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_for_the_servers_waits_for_the_next_leader_after_a_transfer() {
    let directory = tempfile::tempdir().expect("a directory");
    let servers = three(&directory).await;
    for server in &servers {
        until("servers", "a b c", || server.servers().replace('*', "")).await;
    }

    // The old leader's call returns when it has stepped down, which is before the next one is elected.
    for _ in 0..5 {
        let leader = servers.iter().find(|server| server.cluster.status().is_leader);
        let leader = leader.unwrap_or(&servers[0]).cluster.membership();
        let _may_be_refused = leader.transfer_leadership(Credential::OWN, None).await;

        let all = servers.each_ref().map(|server| server.cluster.membership());
        let requests = all.iter().map(|one| one.servers_at_leader(Credential::OWN));
        for listed in futures_util::future::join_all(requests).await {
            let listed = listed.expect("the request waits");
            assert_eq!(listed.iter().filter(|one| one.server.is_leader).count(), 1);
        }
    }

    for server in servers {
        server.stop().await;
    }
}

/// Writes the rows of a client agent, as the leader does.
async fn put_agent(server: &Server, name: &str, id: u128, status: Status) {
    let id = Some(NodeId::from_u128(id));
    let node = Node { name: name.into(), id, address: "127.0.0.2".into(), ..Node::default() };
    let liveness = Check { node: name.into(), id: LIVENESS.into(), status, ..Check::default() };

    let commands = vec![Command::PutNode(node), Command::PutCheck(Box::new(liveness))];
    let proposal = Proposal::reconcile(Author::default(), Owner::leader(), commands);
    server.cluster.access().writer.propose(proposal).await.expect("written");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_server_lists_the_failed_agents_and_can_remove_them() {
    let directory = tempfile::tempdir().expect("a directory");
    let a = start("a", directory.path(), Expect::Alone, None).await;
    a.ready().await;
    put_agent(&a, "dead", 1, Status::Critical).await;
    put_agent(&a, "late", 2, Status::Passing).await;

    let (data, expect) = a.stop().await;
    let a = start("a", &data, expect, None).await;
    until("members after the restart", "a Alive, dead Failed", || a.members()).await;
    assert_eq!(a.cluster.membership().members()[1].version.as_deref(), Some("unknown"));

    // The leader does this after 30 s for an agent that has not returned.
    put_agent(&a, "late", 2, Status::Critical).await;
    until("members", "a Alive, dead Failed, late Failed", || a.members()).await;

    a.cluster.membership().force_leave("dead".into(), false).await.expect("it is known");
    until("nodes", "a passing, late critical without meta", || a.nodes()).await;
    a.stop().await;
}
