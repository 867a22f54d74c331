//! Real sockets through the table and the routes, each test in a network namespace of its own.

mod network;

use std::net::{TcpStream, UdpSocket};
use std::time::Duration;

use self::network::{Connection, Endpoint, TIMEOUT};
use self::network::{add_bridge, eventually, in_container, isolated, shell, udp};
use super::*;
use crate::routes::Routes;

const FRONTS: [&str; 2] = ["11.0.0.1:80", "[fd01:c::1]:80"];
const LOOPBACKS: [&str; 2] = ["127.0.0.1", "::1"];

fn tcp_front(address: &str) -> Front {
    Front { address: address.parse().unwrap(), protocol: Protocol::Tcp }
}

fn udp_front(address: &str) -> Front {
    Front { protocol: Protocol::Udp, ..tcp_front(address) }
}

fn target(address: SocketAddr, weight: u16) -> Target {
    Target { address, weight, is_near: false }
}

fn weighted(endpoints: &[Endpoint], weights: &[u16]) -> Arc<[Target]> {
    endpoints.iter().zip(weights).map(|(one, weight)| target(one.address, *weight)).collect()
}

fn addresses() -> BTreeSet<IpAddr> {
    FRONTS.iter().map(|front| tcp_front(front).address.ip()).collect()
}

/// Adds the routes of [`FRONTS`].
fn start() -> Kernel {
    let failures = Routes::open(None).unwrap().sync(&addresses());
    assert!(failures.is_empty(), "{failures:?}");
    Kernel::open("vips").unwrap()
}

/// Applies a plan of one front and returns the number of deleted flows.
#[track_caller]
fn apply(kernel: &mut Kernel, front: Front, targets: Arc<[Target]>) -> usize {
    kernel.apply(&Plan::from([(front, targets)]), &addresses()).unwrap();
    kernel.sweep(Instant::now()).unwrap()
}

/// The endpoints of consecutive connections.
fn reached(front: Front, endpoints: &[Endpoint], count: usize) -> Vec<usize> {
    (0..count).map(|_| Connection::open(front.address, endpoints).endpoint).collect()
}

#[track_caller]
fn expect_refusal(address: SocketAddr) {
    let error = TcpStream::connect_timeout(&address, TIMEOUT).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
}

#[track_caller]
fn echo(client: &UdpSocket, server: &UdpSocket) {
    client.send(b"?").unwrap();
    let (_, peer) = server.recv_from(&mut [0]).unwrap();
    server.send_to(b"!", peer).unwrap();
    client.recv(&mut [0]).unwrap();
}

#[test]
#[ignore = "full tier: other programs"]
fn connections_follow_the_order_the_weights_and_the_near_targets() {
    isolated(|| {
        let mut kernel = start();
        for (front, loopback) in FRONTS.map(tcp_front).into_iter().zip(LOOPBACKS) {
            let endpoints = [loopback; 3].map(Endpoint::on);
            apply(&mut kernel, front, weighted(&endpoints, &[1, 1, 1]));
            assert_eq!(reached(front, &endpoints, 6), [0, 1, 2, 0, 1, 2]);
            apply(&mut kernel, front, weighted(&endpoints, &[50, 0, 100]));
            assert_eq!(reached(front, &endpoints, 6), [2, 0, 2, 2, 0, 2]);
            for (near_weight, expected) in [(1, [1, 1]), (0, [0, 0])] {
                let near = Target { is_near: true, ..target(endpoints[1].address, near_weight) };
                apply(&mut kernel, front, [target(endpoints[0].address, 1), near].into());
                assert_eq!(reached(front, &endpoints, 2), expected);
            }
            assert_eq!(kernel.counters().unwrap(), [(front, 16)].into());
        }
    });
}

#[test]
#[ignore = "full tier: other programs"]
fn a_connection_survives_draining_and_a_restart_but_not_the_removal_of_its_target() {
    isolated(|| {
        for (front, loopback) in FRONTS.map(tcp_front).into_iter().zip(LOOPBACKS) {
            let mut kernel = start();
            let endpoints = [loopback; 2].map(Endpoint::on);
            apply(&mut kernel, front, weighted(&endpoints, &[1, 1]));
            let [mut kept, mut cut] = [(); 2].map(|()| Connection::open(front.address, &endpoints));
            assert_eq!(apply(&mut kernel, front, weighted(&endpoints, &[0, 1])), 0);
            kept.exchange();

            let mut kernel = start();
            assert_eq!(apply(&mut kernel, front, weighted(&endpoints, &[0, 1])), 0);
            kept.exchange();
            cut.exchange();
            assert_eq!(kernel.counters().unwrap(), [(front, 2)].into());
            let one_each = endpoints.iter().map(|one| ((front, one.address), 1)).collect();
            assert_eq!(kernel.flows().unwrap(), one_each);

            assert_eq!(apply(&mut kernel, front, weighted(&endpoints, &[0])), 1);
            cut.expect_reset();
            kept.exchange();
            drop(kept);
            eventually(|| kernel.flows().unwrap().is_empty().then_some(()));
        }
    });
}

#[test]
#[ignore = "full tier: other programs"]
fn a_connection_that_a_withheld_target_never_answers_moves_to_another_target() {
    isolated(|| {
        let mut kernel = start();
        let front = tcp_front(FRONTS[0]);
        let endpoints = [LOOPBACKS[0]; 2].map(Endpoint::on);
        apply(&mut kernel, front, weighted(&endpoints, &[1, 0]));
        let mut kept = Connection::open(front.address, &endpoints);

        let port = endpoints[0].address.port();
        shell(&format!(
            "nft 'add table ip dead; add chain ip dead in {{ type filter hook input priority -10; }}; \
             add rule ip dead in tcp dport {port} tcp flags syn drop'"
        ));
        let waiting =
            std::thread::spawn(move || TcpStream::connect_timeout(&front.address, TIMEOUT));
        eventually(|| (kernel.flows().unwrap().values().sum::<u64>() == 2).then_some(()));

        let before = Instant::now();
        kernel.apply(&Plan::from([(front, weighted(&endpoints, &[0, 1]))]), &addresses()).unwrap();
        assert_eq!(kernel.sweep(before).unwrap(), 0);

        let due = kernel.next_sweep(before).unwrap();
        assert_eq!(kernel.sweep(due).unwrap(), 1);

        let _connected = waiting.join().unwrap().unwrap();
        eventually(|| endpoints[1].accept());
        kept.exchange();
    });
}

#[test]
#[ignore = "full tier: other programs"]
fn a_restart_deletes_the_flows_of_a_front_that_is_gone_and_no_others() {
    isolated(|| {
        let front = tcp_front(FRONTS[0]);
        let endpoints = [Endpoint::on("127.0.0.1")];
        apply(&mut start(), front, weighted(&endpoints, &[1]));
        let mut cut = Connection::open(front.address, &endpoints);
        let mut direct = Connection::open(endpoints[0].address, &endpoints);
        let mut kernel = start();
        kernel.apply(&Plan::new(), &BTreeSet::new()).unwrap();
        assert_eq!(kernel.sweep(Instant::now()).unwrap(), 1);
        cut.expect_reset();
        direct.exchange();
    });
}

#[test]
#[ignore = "full tier: other programs"]
fn a_udp_flow_moves_when_a_target_appears_or_is_removed() {
    isolated(|| {
        let mut kernel = start();
        for (front, loopback) in FRONTS.map(udp_front).into_iter().zip(LOOPBACKS) {
            let [client, first, second] = [loopback; 3].map(udp);
            let only = |server: &UdpSocket| [target(server.local_addr().unwrap(), 1)].into();
            client.connect(front.address).unwrap();
            apply(&mut kernel, front, [].into());
            client.send(b"?").unwrap();
            assert_eq!(client.recv(&mut [0]).unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
            assert_eq!(apply(&mut kernel, front, only(&first)), 1);
            echo(&client, &first);
            assert_eq!(apply(&mut kernel, front, only(&second)), 1);
            echo(&client, &second);
            let flow = (front, second.local_addr().unwrap());
            assert_eq!(kernel.flows().unwrap(), [(flow, 1)].into());
        }
    });
}

#[test]
#[ignore = "full tier: other programs"]
fn without_an_eligible_target_a_client_is_refused_and_reaches_no_local_listener() {
    isolated(|| {
        let mut kernel = start();
        for (address, any) in addresses().into_iter().zip(["0.0.0.0", "::"]) {
            let listener = [Endpoint::on(any)];
            let server = udp(any);
            let client = udp(any);
            let address = SocketAddr::new(address, listener[0].address.port());
            let front = Front { address, protocol: Protocol::Tcp };
            apply(&mut kernel, front, weighted(&listener, &[0]));
            expect_refusal(address);
            kernel.apply(&Plan::new(), &addresses()).unwrap();
            expect_refusal(address);

            client.connect((address.ip(), server.local_addr().unwrap().port())).unwrap();
            client.send(b"?").unwrap();
            let error = client.recv(&mut [0]).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);

            kernel.remove().unwrap();
            kernel.remove().unwrap();
            Connection::open(address, &listener).exchange();
        }
    });
}

#[test]
#[ignore = "full tier: other programs"]
fn containers_reach_themselves_and_each_other_from_the_address_of_the_node() {
    isolated(|| {
        add_bridge();
        let mut kernel = start();
        let fronts = FRONTS.map(tcp_front);
        let check = |endpoints: &[Endpoint]| {
            for (front, node) in fronts.iter().zip(["10.9.0.1", "fd09::1"]) {
                let mut connection = Connection::open(front.address, endpoints);
                connection.exchange();
                assert_eq!(connection.server.peer_addr().unwrap().ip().to_string(), node);
                expect_refusal(SocketAddr::new(front.address.ip(), 81));
            }
        };
        let [v4, v6] = ["10.9.0.2:8080", "[fd09::2]:8080"].map(|text| text.parse().unwrap());
        let plan = [(fronts[0], [target(v4, 1)].into()), (fronts[1], [target(v6, 1)].into())];
        kernel.apply(&plan.into(), &addresses()).unwrap();
        let endpoints = in_container(2, || {
            let endpoints = [v4, v6].map(Endpoint::at);
            check(&endpoints);
            endpoints
        });
        check(&endpoints);
        shell(
            "nft 'add table ip other; add chain ip other in { type nat hook prerouting priority -100; }
             add rule ip other in fib daddr type local tcp dport { 80, 81 } dnat to 10.9.0.2:8080'",
        );
        in_container(3, || check(&endpoints));
        // The translation of another program is not masqueraded. Its replies pass the node only from another subnet.
        let published = in_container(4, || {
            shell(
                "ip address add 10.8.0.4/32 dev eth0; ip route add 10.9.0.1 dev eth0 src 10.8.0.4",
            );
            socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap()
        });
        shell("ip route add 10.8.0.4 via 10.9.0.4");
        let node = SocketAddr::from(([10, 9, 0, 1], 80));
        published.connect_timeout(&node.into(), TIMEOUT).unwrap();
        let server = eventually(|| endpoints[0].accept());
        assert_eq!(server.peer_addr().unwrap().ip().to_string(), "10.8.0.4");
    });
}

#[test]
#[ignore = "full tier: other programs"]
fn a_mapped_port_of_this_machine_leads_to_its_container_once_that_listens() {
    isolated(|| {
        add_bridge();
        let mut kernel = start();
        let front = tcp_front(FRONTS[0]);
        let [mapped, ordinary, container] =
            ["10.9.0.1:31000", "10.9.0.1:31001", "10.9.0.2:80"].map(|text| text.parse().unwrap());
        shell(
            "nft 'add table ip mapper; add chain ip mapper out { type nat hook output priority -100; }
             add rule ip mapper out fib daddr type local tcp dport 31000 dnat to 10.9.0.2:80'",
        );

        // Podman reserves the port with a listener that never accepts.
        let _placeholder = Endpoint::at(mapped);
        let program = Endpoint::at(ordinary);
        let plan = Plan::from([(front, [target(mapped, 1), target(ordinary, 1)].into())]);
        let own = BTreeSet::from([mapped.ip()]);
        kernel.resolve_mapped_ports(&plan, &own);

        let endpoints = [in_container(2, || Endpoint::at(container)), program];
        let resolved = eventually(|| {
            let resolved = kernel.resolve_mapped_ports(&plan, &own);
            (resolved != plan).then_some(resolved)
        });
        assert!(endpoints.iter().all(|one| one.accept().is_none()), "a probe was accepted");

        kernel.apply(&resolved, &addresses()).unwrap();
        assert_eq!(reached(front, &endpoints, 4), [0, 1, 0, 1]);
        assert_eq!(in_container(3, || reached(front, &endpoints, 2)), [0, 1]);
    });
}

#[test]
#[ignore = "full tier: other programs"]
fn only_a_foreign_change_of_the_table_is_reported_and_then_repaired() {
    isolated(|| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let _context = runtime.enter();
        let mut kernel = start();
        let mut monitor = kernel.monitor().unwrap();
        let mut is_changed_within = |limit| {
            runtime.block_on(async { tokio::time::timeout(limit, monitor.changed()).await.is_ok() })
        };
        let front = tcp_front(FRONTS[0]);
        let endpoints = ["127.0.0.1"; 2].map(Endpoint::on);
        apply(&mut kernel, front, weighted(&endpoints, &[1]));
        shell("nft 'add table inet other; add table ip vips'");
        assert!(!is_changed_within(Duration::from_millis(20)));

        shell("nft flush ruleset");
        assert!(is_changed_within(TIMEOUT));
        // An unchanged plan sends nothing, so the loss causes no error yet.
        apply(&mut kernel, front, weighted(&endpoints, &[1]));
        let plan = Plan::from([(front, weighted(&endpoints, &[0, 1]))]);
        assert_eq!(kernel.apply(&plan, &addresses()).unwrap_err().kind(), io::ErrorKind::NotFound);
        kernel.apply(&plan, &addresses()).unwrap();
        assert_eq!(reached(front, &endpoints, 1), [1]);

        shell("nft flush chain inet vips tcp-11.0.0.1-80");
        assert!(is_changed_within(TIMEOUT));
        kernel.forget();
        kernel.apply(&plan, &addresses()).unwrap();
        assert_eq!(reached(front, &endpoints, 1), [1]);
        assert!(!is_changed_within(Duration::from_millis(20)));
    });
}

#[test]
#[ignore = "full tier: other programs"]
fn nft_lists_the_table_and_accepts_its_listing() {
    isolated(|| {
        let many = (1..=5000).map(|port| target(format!("[fd09::2]:{port}").parse().unwrap(), 1));
        let few = ["10.0.0.1:81", "10.0.0.2:82"].map(|text| target(text.parse().unwrap(), 1));
        let plan = [(tcp_front(FRONTS[0]), few.into()), (udp_front(FRONTS[1]), many.collect())];
        start().apply(&plan.into(), &addresses()).unwrap();
        let listing = shell("nft list ruleset");
        for expected in [
            "11.0.0.1 . tcp . 80 : jump tcp-11.0.0.1-80",
            "dnat ip to numgen inc mod 2 map { 0 : 10.0.0.1 . 81, 1 : 10.0.0.2 . 82 }",
            "4999 : fd09::2 . 5000 }",
        ] {
            assert!(listing.contains(expected), "{expected}: {listing}");
        }
        shell("nft list ruleset | nft --check -f -");
    });
}

#[test]
#[ignore = "full tier: other programs"]
fn routes_of_an_earlier_run_are_taken_over_and_foreign_ones_are_kept() {
    isolated(|| {
        shell("ip address add 10.9.0.1/32 dev lo; ip route add local 11.0.0.1 dev lo table local");
        let ours =
            || shell("ip route show table local proto 114; ip -6 route show table local proto 114");
        let sync = |routes: &mut Routes, desired: &[&str]| {
            let failures = routes.sync(&desired.iter().map(|text| text.parse().unwrap()).collect());
            assert!(failures.is_empty(), "{failures:?}");
            ours()
        };
        let open = |source: &str| Routes::open(source.parse().ok()).unwrap();
        let listing = sync(&mut open("10.7.7.7"), &["11.0.0.1", "11.0.0.2", "fd01:c::1"]);
        assert!(listing.lines().count() == 3 && !listing.contains("src"), "{listing}");

        let mut routes = open("10.9.0.1");
        let expected = "local 11.0.0.2 dev lo scope host src 10.9.0.1 metric 114";
        assert_eq!(sync(&mut routes, &["11.0.0.2"]).trim(), expected);
        shell("ip route flush table local proto 114");
        routes.forget();
        assert_eq!(sync(&mut routes, &["11.0.0.2"]).trim(), expected);
        assert_eq!(sync(&mut routes, &[]), "");
        assert!(shell("ip route show table local").contains("local 11.0.0.1 dev lo"));
    });
}
