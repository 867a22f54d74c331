//! Nodes with real sockets on loopback.

#![allow(clippy::unwrap_used, reason = "clippy does not count the helpers here as tests")]

mod keys;
mod outdated;

use gossip::{
    Affiliation, Expected, Gossip, JoinError, Key, Member, NoticeKind, Options, Sockets, Status,
    Tags, Timing,
};
use std::assert_matches;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::time::Duration;

/// Sockets of a free port. TCP first: fewer programs use UDP.
fn sockets(ip: &str) -> Sockets {
    loop {
        let tcp = TcpListener::bind((ip, 0)).unwrap();
        if let Ok(udp) = UdpSocket::bind(tcp.local_addr().unwrap()) {
            return Sockets { udp, tcp };
        }
    }
}

fn options(name: &str, address: SocketAddr) -> Options {
    Options {
        name: name.into(),
        id: name.bytes().fold(0, |id, byte| id << 8 | u128::from(byte)),
        datacenter: "dc1".into(),
        advertise: address,
        tags: Tags::from([("name".into(), name.into())]),
        keys: gossip::Keys::default(),
        tls: net::tls::Tls::default(),
        is_wan: false,
        is_open: true,
        timing: Timing::default(),
    }
}

/// A node and its address.
fn start_with(name: &str, ip: &str, change: impl FnOnce(&mut Options)) -> (Gossip, SocketAddr) {
    let sockets = sockets(ip);
    let address = sockets.tcp.local_addr().unwrap();
    let mut options = options(name, address);
    change(&mut options);
    (gossip::start(options, sockets).unwrap(), address)
}

fn start(name: &str) -> (Gossip, SocketAddr) {
    start_with(name, "127.0.0.1", |_| ())
}

/// Waits until the node sees this.
#[track_caller]
fn until(node: &Gossip, is_reached: impl Fn(&[Member]) -> bool) -> impl Future<Output = ()> {
    let mut members = node.members();
    async move {
        let reached = members.wait_for(|members| is_reached(members));
        let reached = tokio::time::timeout(Duration::from_secs(15), reached).await.is_ok();
        assert!(reached, "last seen: {:?}", members.borrow());
    }
}

fn statuses(members: &[Member]) -> Vec<(&str, Status)> {
    members.iter().map(|member| (member.name.as_str(), member.status)).collect()
}

#[tokio::test]
async fn three_nodes_find_each_other_and_see_one_leave_and_one_fail() {
    leave_and_fail("127.0.0.1").await;
}

#[tokio::test]
#[ignore = "full tier: IPv6"]
async fn the_same_with_ipv6() {
    if !testkit::has_ipv6() {
        testkit::skip("this machine lacks the address ::1");
    }

    leave_and_fail("::1").await;
}

async fn leave_and_fail(ip: &str) {
    let (a, at) = start_with("a", ip, |_| ());
    let (b, _) = start_with("b", ip, |_| ());
    let (c, _) = start_with("c", ip, |_| ());
    b.join(at).await.unwrap();
    c.join(at).await.unwrap();
    for node in [&a, &b, &c] {
        until(node, |members| {
            let alive = members.iter().filter(|member| member.status == Status::Alive);
            alive.map(|member| member.tags["name"].as_str()).eq(["a", "b", "c"])
        })
        .await;
    }
    c.leave().await;
    c.shutdown().await;
    for node in [&a, &b] {
        until(node, |members| statuses(members)[2] == ("c", Status::Left)).await;
    }
    b.shutdown().await;
    until(&a, |members| statuses(members)[1] == ("b", Status::Failed)).await;
    let expected = [("a", Status::Alive), ("b", Status::Failed), ("c", Status::Left)];
    assert_eq!(statuses(&a.members().borrow()), expected);
}

#[tokio::test]
async fn only_nodes_with_the_key_join() {
    let key = |byte| Key::new(&[byte; 32]).unwrap();
    let keys = |keys: Vec<Key>| move |options: &mut Options| options.keys = keys.into();
    let (a, at) = start_with("a", "127.0.0.1", keys(vec![key(1), key(2)]));
    let (b, _) = start_with("b", "127.0.0.1", keys(vec![key(2), key(1)]));
    let (wrong, _) = start_with("wrong", "127.0.0.1", keys(vec![key(3)]));
    let (plain, plain_at) = start_with("plain", "127.0.0.1", |_| ());
    b.join(at).await.unwrap();
    for (node, to, reason) in [
        (&wrong, at, "no key of this node decrypts"),
        (&plain, at, "this node has no key"),
        (&a, plain_at, "this node has a key"),
    ] {
        let Err(JoinError::Refused(text)) = node.join(to).await else { panic!("not rejected") };
        assert!(text.contains("-encrypt") && text.contains(reason), "{text}");
    }
    until(&a, |members| statuses(members) == [("a", Status::Alive), ("b", Status::Alive)]).await;
    assert_eq!(a.counts().dropped_unreadable, 3, "two states, and a request to compare the keys");
    assert_eq!(wrong.members().borrow().len(), 1);
}

#[tokio::test]
async fn foreign_and_repeated_datagrams_are_dropped() {
    let (a, at) = start("a");
    let outside = UdpSocket::bind("127.0.0.1:0").unwrap();
    for message in [&b"GET / HTTP/1.1"[..], &[], &[1], &[1; 60], &[2; 1400], &[0; 9000]] {
        outside.send_to(message, at).unwrap();
    }
    let dropped = || a.counts().dropped_unreadable + a.counts().dropped_malformed;
    let all = async {
        while dropped() < 6 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(5), all).await.unwrap();
    assert_eq!(a.members().borrow().len(), 1);
}

/// Another address of a node, as behind DNAT. Each datagram arrives twice.
async fn relay(to: SocketAddr) -> SocketAddr {
    let Sockets { udp, tcp } = sockets("127.0.0.1");
    let address = tcp.local_addr().unwrap();
    udp.set_nonblocking(true).unwrap();
    tcp.set_nonblocking(true).unwrap();
    let udp = tokio::net::UdpSocket::from_std(udp).unwrap();
    let tcp = tokio::net::TcpListener::from_std(tcp).unwrap();
    tokio::spawn(async move {
        let mut datagram = [0; 2000];
        while let Ok(length) = udp.recv(&mut datagram).await {
            for _ in 0..2 {
                udp.send_to(&datagram[..length], to).await.unwrap();
            }
        }
    });
    tokio::spawn(async move {
        while let Ok((mut outside, _)) = tcp.accept().await {
            let mut inside = tokio::net::TcpStream::connect(to).await.unwrap();
            tokio::spawn(async move {
                let _ = tokio::io::copy_bidirectional(&mut outside, &mut inside).await;
            });
        }
    });
    address
}

#[tokio::test]
async fn nodes_behind_address_translation_find_each_other() {
    let mut nodes = Vec::new();
    for name in ["a", "b", "c"] {
        let sockets = sockets("127.0.0.1");
        let advertised = relay(sockets.tcp.local_addr().unwrap()).await;
        nodes.push((gossip::start(options(name, advertised), sockets).unwrap(), advertised));
    }
    for (node, _) in &nodes[1..] {
        node.join(nodes[0].1).await.unwrap();
    }
    let addresses: Vec<SocketAddr> = nodes.iter().map(|(_, address)| *address).collect();
    for (node, _) in &nodes {
        until(node, |members| members.iter().map(|member| member.address).eq(addresses.clone()))
            .await;
    }
    // Probes and their responses pass too, each once.
    let is_probed = || nodes.iter().all(|(node, _)| node.counts().dropped_repeated > 3);
    let probed = async {
        while !is_probed() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(15), probed).await.unwrap();
    for (node, _) in &nodes {
        let alive = node.members().borrow().iter().filter(|it| it.status == Status::Alive).count();
        assert_eq!((alive, node.counts().dropped_malformed), (3, 0));
    }
}

#[tokio::test]
async fn a_closed_node_takes_part_after_it_is_opened() {
    let (a, at) = start_with("a", "127.0.0.1", |options| options.is_open = false);
    let (b, _) = start("b");
    let Err(JoinError::Refused(reason)) = b.join(at).await else { panic!("not rejected") };
    assert!(reason.contains("allow-join"), "{reason}");
    assert_eq!((a.members().borrow().len(), b.members().borrow().len()), (1, 1));
    a.open();
    b.join(at).await.unwrap();
    until(&a, |members| members.len() == 2).await;
}

#[tokio::test]
async fn a_newcomer_with_a_name_in_use_is_rejected_unless_the_old_node_has_ended() {
    let (a, at) = start("a");
    let (b, _) = start("b");
    b.join(at).await.unwrap();
    let (other, _) = start_with("b", "127.0.0.1", |options| options.id = 5);
    let Err(JoinError::Refused(reason)) = other.join(at).await else { panic!("not rejected") };
    assert!(reason.contains("\"b\""), "{reason}");
    b.shutdown().await;
    other.join(at).await.unwrap();
    until(&a, |members| members.iter().any(|member| member.id == 5)).await;
    assert_matches!(a.join(at).await, Err(JoinError::Itself));
}

#[tokio::test]
async fn a_node_without_a_listener_is_not_joined() {
    let (a, _) = start("a");
    let free = sockets("127.0.0.1").tcp.local_addr().unwrap();
    assert_matches!(a.join(free).await, Err(JoinError::Io(_)));
}

#[tokio::test]
async fn nodes_of_two_clusters_stay_apart_unless_an_operator_joins_them() {
    let (a, at) = start("a");
    let (b, _) = start("b");
    for (node, id) in [(&a, 7), (&b, 8)] {
        node.set_affiliation(Affiliation { cluster: Some(id), ..Affiliation::default() });
    }
    for expected in [Expected::Configured, Expected::Remembered, Expected::Member(1, "a".into())] {
        let joined = b.join_expecting(at, &expected).await;
        assert_matches!(joined, Err(JoinError::OtherCluster(7, _)));
    }
    assert_eq!([&a, &b].map(|node| node.members().borrow().len()), [1, 1]);
    b.join(at).await.unwrap();
    b.begin_again();
    assert_eq!(b.members().borrow().len(), 1);
    until(&a, |members| statuses(members)[1] == ("b", Status::Left)).await;
}

#[tokio::test]
async fn two_nodes_with_one_id_learn_of_each_other_through_a_third() {
    let (third, at) = start("a");
    let (original, _) = start("b");
    let (clone, _) = start("b");
    let mut found = [("original", &original), ("clone", &clone)].map(|(name, node)| {
        node.set_affiliation(Affiliation { server_address: name.into(), ..Affiliation::default() });
        node.duplicate()
    });
    original.join(at).await.unwrap();
    clone.join(at).await.unwrap_err();
    for (found, other) in found.iter_mut().zip(["clone", "original"]) {
        let seen = tokio::time::timeout(Duration::from_secs(15), found.wait_for(|it| it == other));
        seen.await.unwrap().unwrap();
    }
    assert_eq!(third.notices()[0].kind, NoticeKind::DuplicateId);
}

#[tokio::test]
async fn a_node_is_reported_as_a_clone_only_while_the_holder_of_its_id_lives() {
    let (observer, at) = start("a");
    let (holder, _) = start("b");
    let (successor, _) = start("b");

    holder.join(at).await.unwrap();
    successor.join(at).await.unwrap_err();
    assert_eq!(observer.notices()[0].kind, NoticeKind::DuplicateId);

    holder.announce_downtime(0).await;
    until(&observer, |members| statuses(members)[1] == ("b", Status::Failed)).await;
    assert_eq!(observer.notices(), []);
}
