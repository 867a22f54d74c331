//! The proxy between real sockets on loopback.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream, UdpSocket};

use socket2::SockRef;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn options() -> Options {
    Options {
        by_latency: true,
        spill_over: 100,
        failures: 5,
        failure_pause: Duration::from_secs(600),
        connect_timeout: TIMEOUT,
        tcp_idle: Duration::from_secs(600),
        udp_idle: Duration::from_secs(600),
        most_connections: 100,
        threads: 1,
    }
}

/// A loopback address at which nothing listens. Its port is held at 127.0.0.1, against wildcards.
struct Vacant {
    address: SocketAddr,
    _holder: Socket,
}

fn vacant(protocol: Protocol) -> Vacant {
    let holder = match protocol {
        Protocol::Tcp => Socket::from(tcp_endpoint().0),
        Protocol::Udp => Socket::from(udp_socket().0),
    };
    let port = holder.local_addr().unwrap().as_socket().unwrap().port();
    let ip = [127, fastrand::u8(128..), fastrand::u8(..), fastrand::u8(1..255)];
    Vacant { address: SocketAddr::from((ip, port)), _holder: holder }
}

/// A proxy with one front.
struct Rig {
    proxy: Proxy,
    front: Front,
    _place: Vacant,
}

impl Rig {
    fn start(options: Options, protocol: Protocol, targets: &[SocketAddr]) -> Self {
        let place = vacant(protocol);
        let front = Front { address: place.address, protocol };
        let rig = Self { proxy: Proxy::start(options).unwrap(), front, _place: place };
        rig.lead_to(targets, 1);
        rig
    }

    fn lead_to(&self, targets: &[SocketAddr], weight: u16) {
        let failed = self.proxy.apply(&plan(self.front, targets, weight));
        assert!(failed.is_empty(), "{failed:?}");
    }

    fn connect(&self) -> io::Result<TcpStream> {
        let stream = TcpStream::connect(self.front.address)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(stream)
    }

    /// Both ends of a connection that has carried a byte.
    fn pair(&self, endpoint: &TcpListener) -> (TcpStream, TcpStream) {
        let mut client = self.connect().unwrap();
        let (mut server, _) = endpoint.accept().unwrap();
        assert_carries(&mut client, &mut server);
        (client, server)
    }

    #[track_caller]
    fn assert_turns_away(&self) {
        let result = self.connect().and_then(|mut client| client.read(&mut [0]));
        assert_eq!(result.unwrap_err().kind(), ErrorKind::ConnectionReset);
    }

    fn usage(&self, target: SocketAddr) -> Usage {
        *self.proxy.usage()[&self.front].iter().find(|it| it.address == target).unwrap()
    }
}

fn plan(front: Front, targets: &[SocketAddr], weight: u16) -> Plan {
    let target = |address: &SocketAddr| Target { address: *address, weight, is_near: false };
    Plan::from([(front, targets.iter().map(target).collect())])
}

fn tcp_endpoint() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    // It limits `accept`, and accepted sockets inherit it.
    SockRef::from(&listener).set_read_timeout(Some(TIMEOUT)).unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

fn udp_socket() -> (UdpSocket, SocketAddr) {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let address = socket.local_addr().unwrap();
    (socket, address)
}

/// Sends a datagram to `front` and its echo back. Returns the source that the endpoint saw.
#[track_caller]
fn exchange(
    client: &UdpSocket,
    front: SocketAddr,
    endpoint: &UdpSocket,
    size: usize,
) -> SocketAddr {
    let mut buffer = vec![0; size + 1];
    client.send_to(&buffer[..size], front).unwrap();
    let (length, source) = endpoint.recv_from(&mut buffer).unwrap();
    endpoint.send_to(&buffer[..length], source).unwrap();
    assert_eq!(client.recv_from(&mut buffer).unwrap(), (size, front));
    source
}

#[track_caller]
fn assert_carries(from: &mut TcpStream, to: &mut TcpStream) {
    from.write_all(b"x").unwrap();
    assert_eq!(to.read(&mut [0; 2]).unwrap(), 1);
}

#[track_caller]
fn assert_reset(mut stream: TcpStream) {
    assert_eq!(stream.read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset);
}

#[track_caller]
fn wait_until(condition: impl FnMut() -> bool) {
    testkit::wait::until_true("the condition", TIMEOUT, condition).unwrap();
}

#[test]
fn large_streams_arrive_whole_and_each_side_closes_on_its_own() {
    let mut bytes = vec![0; 1_000_003];
    fastrand::fill(&mut bytes);
    let bytes = bytes.repeat(12);
    let transfer = |mut from: &TcpStream, mut to: &TcpStream| {
        // The receiver is the bottleneck, so the proxy has to hold bytes back.
        SockRef::from(to).set_recv_buffer_size(128 << 10).unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| from.write_all(&bytes).and(from.shutdown(Shutdown::Write)).unwrap());
            let mut received = Vec::new();
            to.read_to_end(&mut received).unwrap();
            assert!(received == bytes, "{} bytes arrived", received.len());
        });
    };
    for (threads, has_pipes) in [(1, true), (2, true), (1, false)] {
        let (endpoint, address) = tcp_endpoint();
        let rig = Rig::start(Options { threads, ..options() }, Protocol::Tcp, &[address]);
        let take = || if has_pipes { None } else { rig.proxy.shared.pipes.take() };
        let _taken: Vec<_> = std::iter::from_fn(take).collect();
        let (client, server) = rig.pair(&endpoint);
        let (first, second) = if threads == 1 { (client, server) } else { (server, client) };
        transfer(&first, &second);
        transfer(&second, &first);
        wait_until(|| rig.usage(address).open == 0);
        assert!(rig.usage(address).latency.is_some());
    }
}

#[test]
fn a_reset_is_passed_on_both_ways() {
    let (endpoint, address) = tcp_endpoint();
    let rig = Rig::start(options(), Protocol::Tcp, &[address]);
    let (client, server) = rig.pair(&endpoint);
    for (resetting, other) in [(server, client), rig.pair(&endpoint)] {
        SockRef::from(&resetting).set_linger(Some(Duration::ZERO)).unwrap();
        drop(resetting);
        assert_reset(other);
    }
}

#[test]
fn an_idle_connection_is_reset_at_both_ends() {
    let (endpoint, address) = tcp_endpoint();
    let options = Options { tcp_idle: Duration::from_millis(50), ..options() };
    let rig = Rig::start(options, Protocol::Tcp, &[address]);
    rig.assert_turns_away();
    assert_reset(endpoint.accept().unwrap().0);
}

#[test]
fn a_front_can_have_its_own_limit_for_idle_connections() {
    let (_endpoint, address) = tcp_endpoint();
    let rig = Rig::start(options(), Protocol::Tcp, &[address]);

    rig.proxy.set_idle_timeouts(BTreeMap::from([(rig.front, Duration::from_millis(50))]));

    rig.assert_turns_away();
}

#[test]
fn weight_zero_keeps_connections_and_removal_resets_them() {
    let (endpoint, address) = tcp_endpoint();
    let rig = Rig::start(options(), Protocol::Tcp, &[address]);
    let (mut client, mut server) = rig.pair(&endpoint);
    rig.lead_to(&[address], 0);
    rig.assert_turns_away();
    assert_carries(&mut server, &mut client);
    assert_eq!(rig.usage(address).open, 1);
    rig.lead_to(&[], 1);
    rig.lead_to(&[address], 1);
    [client, server].into_iter().for_each(assert_reset);
    let (client, server) = rig.pair(&endpoint);
    assert_eq!((rig.usage(address).open, rig.usage(address).total), (1, 1));
    assert!(rig.proxy.apply(&Plan::new()).is_empty());
    [client, server].into_iter().for_each(assert_reset);
    wait_until(|| TcpListener::bind(rig.front.address).is_ok());
}

#[test]
fn clients_do_not_notice_a_target_that_refuses() {
    let (endpoint, address) = tcp_endpoint();
    let dead = vacant(Protocol::Tcp);
    let rig = Rig::start(options(), Protocol::Tcp, &[address, dead.address]);
    wait_until(|| {
        rig.pair(&endpoint);
        rig.usage(dead.address).is_left_out
    });
    assert_eq!(rig.usage(dead.address).failures, 5);
    rig.lead_to(&[dead.address], 1);
    rig.assert_turns_away();
}

#[test]
fn a_front_is_never_its_own_target() {
    let rig = Rig::start(options(), Protocol::Tcp, &[]);
    rig.lead_to(&[rig.front.address], 1);
    rig.assert_turns_away();
    assert_eq!(rig.proxy.refused(), 0);
}

#[test]
fn connections_beyond_the_limit_are_reset_and_counted() {
    let (endpoint, address) = tcp_endpoint();
    let rig = Rig::start(Options { most_connections: 1, ..options() }, Protocol::Tcp, &[address]);
    let first = rig.pair(&endpoint);
    rig.assert_turns_away();
    assert_eq!(rig.proxy.refused(), 1);
    drop(first);
    wait_until(|| rig.proxy.shared.open.load(Ordering::Relaxed) == 0);
    rig.pair(&endpoint);
}

#[tokio::test]
async fn a_port_in_use_is_reported_and_tried_again() {
    let proxy = Proxy::start(options()).unwrap();
    let place = vacant(Protocol::Tcp);
    let occupant = TcpListener::bind(place.address).unwrap();
    let front = Front { address: place.address, protocol: Protocol::Tcp };
    let failed = proxy.apply(&plan(front, &[], 1));
    assert_eq!((failed[0].0, failed[0].1.kind()), (front, ErrorKind::AddrInUse));
    drop(occupant);
    wait_until(|| proxy.apply(&plan(front, &[], 1)).is_empty());
    assert!(proxy.usage().contains_key(&front));
}

#[test]
fn connections_outlive_the_proxy() {
    let (endpoint, address) = tcp_endpoint();
    let rig = Rig::start(options(), Protocol::Tcp, &[address]);
    let (mut client, mut server) = rig.pair(&endpoint);
    let tasks = rig.proxy.shared.tasks.clone();
    drop(rig.proxy);
    wait_until(|| TcpListener::bind(rig.front.address).is_ok());
    assert_carries(&mut client, &mut server);
    drop((client, server));
    wait_until(|| tasks.is_closed() && tasks.is_empty());
}

#[test]
fn a_udp_flow_stays_with_its_target_until_that_is_removed() {
    let (old, old_address) = udp_socket();
    let (new, new_address) = udp_socket();
    let rig = Rig::start(options(), Protocol::Udp, &[old_address]);
    let client = udp_socket().0;
    let other = udp_socket().0;
    let front = rig.front.address;
    let source = exchange(&client, front, &old, 0);
    assert_ne!(exchange(&other, front, &old, 1), source);
    rig.lead_to(&[old_address, new_address], 0);
    assert_eq!(exchange(&client, front, &old, 60_000), source);
    rig.lead_to(&[new_address], 1);
    exchange(&client, front, &new, 1);
    wait_until(|| rig.proxy.shared.open.load(Ordering::Relaxed) == 1);
}

#[test]
fn a_udp_flow_ends_when_it_is_idle_or_refused() {
    let (_endpoint, silent) = udp_socket();
    let dead = vacant(Protocol::Udp);
    let brief = Options { udp_idle: Duration::from_millis(20), ..options() };
    for (options, target, failures) in [(brief, silent, 0), (options(), dead.address, 1)] {
        let rig = Rig::start(options, Protocol::Udp, &[target]);
        udp_socket().0.send_to(b"x", rig.front.address).unwrap();
        wait_until(|| matches!(rig.usage(target), Usage { total: 1, open: 0, .. }));
        assert_eq!(rig.usage(target).failures, failures);
    }
}

#[test]
fn a_udp_wildcard_replies_from_the_address_that_the_client_used() {
    let proxy = Proxy::start(options()).unwrap();
    let (endpoint, target) = udp_socket();
    let mut port = 0;
    wait_until(|| {
        port = udp_socket().1.port();
        let front = Front { address: SocketAddr::from(([0; 4], port)), protocol: Protocol::Udp };
        proxy.apply(&plan(front, &[target], 1)).is_empty()
    });
    let client = udp_socket().0;
    for host in [2, 3] {
        exchange(&client, SocketAddr::from(([127, 0, 0, host], port)), &endpoint, 1);
    }
}
