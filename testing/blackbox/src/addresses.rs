//! Loopback addresses that no other process takes during a test: a closed port, and a free address for a restart.
//!
//! When a port is released, the kernel may assign it to the next process that requests any port.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, UdpSocket};
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::Result;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, SockaddrIn, bind, getsockname, socket};

/// A port that refuses TCP connections while this value exists.
#[derive(Debug)]
pub struct ClosedPort {
    /// The address.
    pub addr: SocketAddr,
    _held: OwnedFd,
}

impl ClosedPort {
    /// Binds a port without listening on it.
    pub fn reserve() -> Result<ClosedPort> {
        let held = socket(AddressFamily::Inet, SockType::Stream, SockFlag::SOCK_CLOEXEC, None)?;
        bind(held.as_raw_fd(), &SockaddrIn::new(127, 0, 0, 1, 0))?;
        let addr: SockaddrIn = getsockname(held.as_raw_fd())?;
        Ok(ClosedPort { addr: SocketAddrV4::from(addr).into(), _held: held })
    }
}

/// A loopback address that no other test uses, so that its ports stay free while a server restarts.
pub fn own_loopback() -> Ipv4Addr {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let next = NEXT.fetch_add(1, Ordering::Relaxed) % 16;
    Ipv4Addr::from_bits(0x7f10_0000 + std::process::id() % 0x000e_f000 * 16 + next)
}

/// While the returned socket exists, `dig` cannot get the port of this DNS server as its own.
///
/// Both set SO_REUSEPORT, so the kernel may assign them the same port, and `dig` then receives its own query. A socket
/// without the option prevents that, also at another address. Only 127.0.0.1 is both a client's and a server's address.
pub fn keep_from_dig(server: SocketAddr) -> Option<UdpSocket> {
    const UNUSED: Ipv4Addr = Ipv4Addr::new(127, 255, 255, 254);
    (server.ip() == Ipv4Addr::LOCALHOST).then(|| UdpSocket::bind((UNUSED, server.port())).ok())?
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::ErrorKind;
    use std::net::TcpStream;

    #[test]
    fn a_closed_port_refuses_connections_and_stays_reserved() {
        let closed = ClosedPort::reserve().unwrap();
        let refused = TcpStream::connect(closed.addr).unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
        assert!(std::net::TcpListener::bind(closed.addr).is_err(), "another process could bind it");
        assert_ne!(own_loopback(), own_loopback());
    }
}
