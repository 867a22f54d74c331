//! Network namespaces, and clients and endpoints in them. The namespace of the test process is never changed.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsRawFd;
use std::process::Command;
use std::time::Duration;

use nix::sched::{CloneFlags, unshare};

pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

/// Runs a test on a thread in a new namespace, or skips it if that is impossible.
pub(super) fn isolated(test: impl FnOnce() + Send) {
    testkit::require(&["ip", "nft"]);
    on_thread(|| {
        if let Err(error) = unshare(CloneFlags::CLONE_NEWNET) {
            testkit::skip(format!("no network namespace: {error}"));
        }
        shell("ip link set lo up");
        test();
    });
}

fn on_thread<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    let result = std::thread::scope(|scope| scope.spawn(work).join());
    result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Runs a script in the namespace of the thread and returns its output.
#[track_caller]
pub(super) fn shell(script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).output().unwrap();
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Adds the bridge `br0` with 10.9.0.1 and fd09::1, and enables forwarding.
pub(super) fn add_bridge() {
    shell(
        "cd /proc/sys/net
         echo 1 > ipv4/ip_forward; echo 1 > ipv6/conf/all/forwarding; echo 0 > ipv6/conf/default/accept_dad
         ip link add name br0 address 02:00:00:00:00:01 up type bridge mcast_snooping 0
         ip address add 10.9.0.1/24 dev br0; ip address add fd09::1/64 dev br0 nodad",
    );
}

/// Runs `work` in a new namespace on the bridge, with the addresses 10.9.0.N and fd09::N. Its sockets keep it alive.
pub(super) fn in_container<T: Send>(number: u8, work: impl FnOnce() -> T + Send) -> T {
    let host = File::open("/proc/thread-self/ns/net").unwrap();
    let path = format!("/proc/{}/fd/{}", std::process::id(), host.as_raw_fd());
    let container = on_thread(|| {
        unshare(CloneFlags::CLONE_NEWNET).unwrap();
        shell(&format!(
            "echo 0 > /proc/sys/net/ipv6/conf/default/accept_dad; ip link set lo up
             ip link add name eth0 up type veth peer name port{number} netns {path}
             ip address add 10.9.0.{number}/24 dev eth0; ip address add fd09::{number}/64 dev eth0 nodad
             ip route add default via 10.9.0.1; ip route add default via fd09::1"
        ));
        File::open("/proc/thread-self/ns/net").unwrap()
    });
    shell(&format!(
        "ip link set port{number} master br0 up; ip link set port{number} type bridge_slave hairpin on"
    ));
    on_thread(|| {
        nix::sched::setns(&container, CloneFlags::CLONE_NEWNET).unwrap();
        work()
    })
}

/// A TCP endpoint.
pub(super) struct Endpoint {
    listener: TcpListener,
    pub(super) address: SocketAddr,
}

/// Both ends of a connection.
pub(super) struct Connection {
    client: TcpStream,
    pub(super) server: TcpStream,
    /// The position of the endpoint that accepted it.
    pub(super) endpoint: usize,
}

impl Endpoint {
    pub(super) fn on(address: &str) -> Self {
        Self::at(SocketAddr::new(address.parse().unwrap(), 0))
    }

    pub(super) fn at(address: SocketAddr) -> Self {
        let listener = TcpListener::bind(address).unwrap();
        listener.set_nonblocking(true).unwrap();
        Self { address: listener.local_addr().unwrap(), listener }
    }

    pub(super) fn accept(&self) -> Option<TcpStream> {
        Some(self.listener.accept().ok()?.0)
    }
}

impl Connection {
    pub(super) fn open(address: SocketAddr, endpoints: &[Endpoint]) -> Self {
        let client = TcpStream::connect_timeout(&address, TIMEOUT).unwrap();
        let accept = |(at, one): (usize, &Endpoint)| Some((at, one.accept()?));
        let (endpoint, server) = eventually(|| endpoints.iter().enumerate().find_map(accept));
        client.set_read_timeout(Some(TIMEOUT)).unwrap();
        server.set_read_timeout(Some(TIMEOUT)).unwrap();
        Self { client, server, endpoint }
    }

    /// Sends a byte in each direction.
    #[track_caller]
    pub(super) fn exchange(&mut self) {
        self.client.write_all(b"?").unwrap();
        self.server.read_exact(&mut [0]).unwrap();
        self.server.write_all(b"!").unwrap();
        self.client.read_exact(&mut [0]).unwrap();
    }

    #[track_caller]
    pub(super) fn expect_reset(&mut self) {
        let result = self.client.write_all(b"?").and_then(|()| self.client.read(&mut [0]));
        assert_eq!(result.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
    }
}

pub(super) fn udp(address: &str) -> UdpSocket {
    let socket = UdpSocket::bind((address, 0)).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    socket
}

#[track_caller]
pub(super) fn eventually<T>(mut attempt: impl FnMut() -> Option<T>) -> T {
    let start = std::time::Instant::now();
    loop {
        if let Some(value) = attempt() {
            return value;
        }
        assert!(start.elapsed() < TIMEOUT, "the condition was not met in time");
        std::thread::yield_now();
    }
}
