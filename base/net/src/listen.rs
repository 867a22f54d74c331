//! TCP listeners, with one process per address.
//!
//! SO_REUSEPORT is not set, so that a second process on the same port fails instead of getting a part of the
//! connections. SO_REUSEADDR is set, so that a restarted server need not wait for old connections to expire.
//!
//! A wildcard address, `0.0.0.0` or `::`, accepts both address families, as in Go's `net.Listen` and
//! `net.ListenPacket`, which Consul uses. It is an IPv6 socket that also accepts IPv4. IPv4 clients then have
//! mapped addresses such as `::ffff:10.0.0.1`, which [`client`] converts back.

use crate::udp::{BindError, refused};
use socket2::{Domain, Protocol, Socket, Type};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};

/// The most connections that wait to be accepted.
const BACKLOG: i32 = 1024;

/// Listens on an address; on a wildcard for both families. Port 0 selects a free port, which `local_addr`
/// returns.
///
/// The listener is non-blocking, as async runtimes require.
pub fn listen(address: SocketAddr) -> Result<TcpListener, BindError> {
    bind(address).map_err(|source| refused(address, "TCP", source))
}

pub(crate) fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    for_both_families(address, |address| {
        listen_with(open(address, Type::STREAM, Protocol::TCP)?, address)
    })
}

/// Listens on an address that the host may get only later (IP_FREEBIND).
pub(crate) fn bind_ahead(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = open(address, Type::STREAM, Protocol::TCP)?;
    socket.set_freebind_v4(true)?;

    listen_with(socket, address)
}

fn listen_with(socket: Socket, address: SocketAddr) -> io::Result<TcpListener> {
    // On Linux this only allows binding while old connections are in TIME_WAIT.
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

/// Opens a socket for an address from `for_both_families`. A socket for `::` also accepts IPv4.
pub(crate) fn open(address: SocketAddr, kind: Type, protocol: Protocol) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), kind, Some(protocol))?;
    if address.is_ipv6() {
        socket.set_only_v6(!address.ip().is_unspecified())?;
    }
    Ok(socket)
}

/// Binds an address. Binds a wildcard as `::`, or as `0.0.0.0` if the machine has no IPv6.
fn for_both_families<T>(
    address: SocketAddr,
    bind: impl Fn(SocketAddr) -> io::Result<T>,
) -> io::Result<T> {
    if !address.ip().is_unspecified() {
        return bind(address);
    }
    let lacks_ipv6 = |error: &io::Error| {
        matches!(error.raw_os_error(), Some(libc::EAFNOSUPPORT | libc::EADDRNOTAVAIL))
    };
    match bind((Ipv6Addr::UNSPECIFIED, address.port()).into()) {
        Err(error) if lacks_ipv6(&error) => bind((Ipv4Addr::UNSPECIFIED, address.port()).into()),
        done => done,
    }
}

/// The addresses without duplicates. Both wildcards count as the same address.
pub fn distinct(addresses: impl IntoIterator<Item = SocketAddr>) -> Vec<SocketAddr> {
    let mut distinct: Vec<SocketAddr> = Vec::new();
    for address in addresses {
        let is_same = |other: &SocketAddr| {
            let are_wildcards = other.ip().is_unspecified() && address.ip().is_unspecified();
            other.port() == address.port() && (are_wildcards || other.ip() == address.ip())
        };
        if !distinct.iter().any(is_same) {
            distinct.push(address);
        }
    }
    distinct
}

/// A client's address, with mapped IPv4 addresses converted to IPv4.
pub fn client(address: SocketAddr) -> SocketAddr {
    match address.ip().to_canonical() {
        ip if ip == address.ip() => address,
        ip => SocketAddr::new(ip, address.port()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;
    use std::net::TcpStream;

    #[test]
    fn a_second_listener_on_a_port_fails() {
        let first = listen(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
        let address = first.local_addr().unwrap();
        assert_matches!(listen(address), Err(BindError::InUse { address: busy, .. }) if busy == address);
        drop(first);
        listen(address).unwrap();
    }

    #[test]
    fn a_wildcard_accepts_both_families_and_clients_keep_their_addresses() {
        for any in ["0.0.0.0:0", "[::]:0"] {
            let listener = listen(any.parse().unwrap()).unwrap();
            listener.set_nonblocking(false).unwrap();
            let port = listener.local_addr().unwrap().port();
            let has_ipv6 = listen((Ipv6Addr::LOCALHOST, 0).into()).is_ok();
            let loopbacks = ["127.0.0.1", "::1"].into_iter().take(if has_ipv6 { 2 } else { 1 });
            for loopback in loopbacks {
                let stream = TcpStream::connect((loopback, port)).expect(any);
                let (_, peer) = listener.accept().unwrap();
                assert_eq!(client(peer), stream.local_addr().unwrap(), "{any} {loopback}");
            }
        }
    }

    #[test]
    fn without_ipv6_a_wildcard_listens_on_ipv4() {
        for (address, refusal, expected) in [
            ("0.0.0.0:1", libc::EAFNOSUPPORT, Ok("0.0.0.0:1")),
            ("[::]:1", libc::EAFNOSUPPORT, Ok("0.0.0.0:1")),
            ("[::]:1", libc::EADDRNOTAVAIL, Ok("0.0.0.0:1")),
            ("0.0.0.0:1", libc::EADDRINUSE, Err(libc::EADDRINUSE)),
            ("[::1]:1", libc::EAFNOSUPPORT, Err(libc::EAFNOSUPPORT)),
            ("127.0.0.1:1", libc::EAFNOSUPPORT, Ok("127.0.0.1:1")),
        ] {
            let bound =
                for_both_families(address.parse().unwrap(), |address| match address.is_ipv6() {
                    true => Err(io::Error::from_raw_os_error(refusal)),
                    false => Ok(address.to_string()),
                });
            let bound = bound.map_err(|error| error.raw_os_error().unwrap());
            assert_eq!(bound, expected.map(str::to_owned), "{address} {refusal}");
        }
    }

    #[test]
    fn two_wildcards_count_as_one_address() {
        let addresses = ["0.0.0.0:1", "[::]:1", "[::]:2", "127.0.0.1:3", "127.0.0.1:3", "[::1]:3"];
        let distinct = distinct(addresses.map(|address| address.parse().unwrap()));
        let expected = ["0.0.0.0:1", "[::]:2", "127.0.0.1:3", "[::1]:3"];
        assert_eq!(distinct, expected.map(|address| address.parse::<SocketAddr>().unwrap()));
    }
}
