//! The addresses that processes listen on, from the kernel (sock_diag(7)).
//!
//! `/proc/net/tcp` has all connections too, and takes seconds on a busy router.

use nix::sys::socket::SockProtocol;
use sinks::netlink::{self, DUMP, IPV4, IPV6, Request, Socket};
use std::net::SocketAddr;

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const TCP: u8 = 6;
const STATE_LISTEN: u32 = 1 << 10;

/// All addresses that are listened on, with the numbers of their sockets. Empty if the kernel does not list them.
pub fn listening() -> Vec<(SocketAddr, u64)> {
    let Ok(mut socket) = Socket::open(SockProtocol::NetlinkSockDiag) else { return Vec::new() };
    let list = |family| socket.dump(&request(family), entry).unwrap_or_default();
    [IPV4, IPV6].into_iter().flat_map(list).collect()
}

/// The request for the listening sockets of a family, with a `struct inet_diag_req_v2`.
fn request(family: u8) -> Request {
    let mut header = [0; 56];
    header[..2].copy_from_slice(&[family, TCP]);
    header[4..8].copy_from_slice(&STATE_LISTEN.to_ne_bytes());
    let mut request = Request::default();
    request.message(SOCK_DIAG_BY_FAMILY, DUMP, &header, |_| {});
    request
}

/// Reads a `struct inet_diag_msg`.
fn entry(message: &[u8]) -> Option<(SocketAddr, u64)> {
    let port = u16::from_be_bytes(*message.get(4..)?.first_chunk()?);
    let address = if *message.first()? == IPV4 { message.get(8..12) } else { message.get(8..24) };
    let inode = u32::from_ne_bytes(*message.get(68..)?.first_chunk()?);
    Some((SocketAddr::new(netlink::address(address?)?, port), inode.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;
    use std::os::fd::AsRawFd;

    #[test]
    fn a_listener_is_listed_with_its_socket() {
        for &host in testkit::loopbacks() {
            let listener = TcpListener::bind((host, 0)).unwrap();
            let link = std::fs::read_link(format!("/proc/self/fd/{}", listener.as_raw_fd()));
            let address = listener.local_addr().unwrap();
            let found = listening();
            let (_, socket) = found.iter().find(|(listed, _)| *listed == address).unwrap();
            assert_eq!(link.unwrap().to_str(), Some(format!("socket:[{socket}]").as_str()));
        }
    }
}
