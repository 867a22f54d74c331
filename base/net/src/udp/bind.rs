//! Binds UDP and TCP on the same address, exclusively.
//!
//! With SO_REUSEPORT our threads can share a port, but a second process of the same user could share it, too,
//! and get a part of the queries. So TCP is bound first, without the option, as a lock. Then a UDP socket
//! without the option checks that no other process uses the UDP port.

use super::Socket;
use crate::listen;
use socket2::{Protocol, SockAddr, SockRef, Type};
use std::io;
use std::net::{SocketAddr, TcpListener};

/// Why an address cannot be bound. Nothing stays bound.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// The address is in use.
    #[error("{transport} address {address} is already in use by another process")]
    InUse {
        /// The address.
        address: SocketAddr,
        /// `TCP` or `UDP`.
        transport: &'static str,
    },
    /// The port is reserved for privileged processes.
    #[error(
        "cannot listen on {transport} address {address}: permission denied; use a port from 1024, \
         or give the program the capability CAP_NET_BIND_SERVICE (setcap cap_net_bind_service=+ep \
         PROGRAM; in a systemd unit AmbientCapabilities=CAP_NET_BIND_SERVICE), or allow the port \
         for all users (sysctl net.ipv4.ip_unprivileged_port_start={})",
        address.port()
    )]
    Privileged {
        /// The address.
        address: SocketAddr,
        /// `TCP` or `UDP`.
        transport: &'static str,
    },
    /// Another error of the system.
    #[error("cannot listen on {transport} address {address}")]
    Refused {
        /// The address.
        address: SocketAddr,
        /// `TCP` or `UDP`.
        transport: &'static str,
        /// The system's error.
        source: io::Error,
    },
}

/// The sockets for one address.
#[derive(Debug)]
pub struct Bound {
    /// The requested address, with the selected port if that was 0.
    pub address: SocketAddr,
    /// The non-blocking listener.
    pub tcp: TcpListener,
    /// Sockets that share the UDP port.
    pub udp: Vec<Socket>,
}

/// How often port 0 is tried: a port that is free for TCP may be in use for UDP.
const TRIES: usize = 32;

/// Binds TCP and `sockets` UDP sockets to `address`; a wildcard for both families. Port 0 selects one free port
/// for all.
pub fn bind(address: SocketAddr, sockets: usize) -> Result<Bound, BindError> {
    let mut tries = if address.port() == 0 { TRIES } else { 1 };
    loop {
        tries -= 1;
        match bind_once(address, sockets) {
            Err(BindError::InUse { .. }) if tries > 0 => {}
            done => return done,
        }
    }
}

fn bind_once(address: SocketAddr, sockets: usize) -> Result<Bound, BindError> {
    let tcp = listen::bind(address).map_err(|error| refused(address, "TCP", error))?;
    complete(address, tcp, Vec::new(), sockets)
}

/// Gives a TCP listener `count` UDP sockets: first the `existing` sockets of its address, and then new ones.
pub(crate) fn complete(
    address: SocketAddr,
    tcp: TcpListener,
    mut existing: Vec<std::net::UdpSocket>,
    count: usize,
) -> Result<Bound, BindError> {
    let bound = tcp.local_addr().map_err(|error| refused(address, "TCP", error))?;
    let address = SocketAddr::new(address.ip(), bound.port());
    let udp = |error| refused(address, "UDP", error);

    if existing.is_empty() {
        drop(plain_udp(&tcp, false).map_err(udp)?);
    }
    while existing.len() < count {
        existing.push(plain_udp(&tcp, true).map_err(udp)?);
    }

    let sockets = existing.into_iter().take(count).map(|socket| Socket::new(socket, bound));
    let sockets = sockets.collect::<io::Result<Vec<Socket>>>().map_err(udp)?;
    Ok(Bound { address, tcp, udp: sockets })
}

/// The ports that need privileges by default.
const PRIVILEGED: std::ops::Range<u16> = 1..1024;

pub(crate) fn refused(
    address: SocketAddr,
    transport: &'static str,
    source: io::Error,
) -> BindError {
    match source.kind() {
        io::ErrorKind::AddrInUse => BindError::InUse { address, transport },
        io::ErrorKind::PermissionDenied if PRIVILEGED.contains(&address.port()) => {
            BindError::Privileged { address, transport }
        }
        _ => BindError::Refused { address, transport, source },
    }
}

/// The size of the kernel's buffers, for bursts while a thread handles a batch. The system may limit it.
const BUFFER: usize = 4 << 20;

/// A UDP socket at the address of this listener, also if the host does not have that address yet.
fn plain_udp(tcp: &TcpListener, shared: bool) -> io::Result<std::net::UdpSocket> {
    let address = tcp.local_addr()?;
    let socket = listen::open(address, Type::DGRAM, Protocol::UDP)?;
    if SockRef::from(tcp).freebind_v4().unwrap_or(false) {
        socket.set_freebind_v4(true)?;
    }

    socket.set_reuse_port(shared)?;
    if shared {
        socket.set_recv_buffer_size(BUFFER)?;
        socket.set_send_buffer_size(BUFFER)?;
    }
    socket.bind(&SockAddr::from(address))?;
    Ok(socket.into())
}
