//! Listening sockets that pass from one process to the next, so that clients wait during a restart instead of being refused.
//!
//! An inherited socket is recognised by its type and address, never by a name or a position. So the new process may have
//! another configuration: it reuses the sockets that still fit, and binds the others.

use crate::udp::{self, BindError, Bound, refused};
use socket2::{Socket, Type};
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

/// Opens the listening sockets of a process, and collects them for the next process.
#[derive(Debug, Default)]
pub struct Handover {
    /// The sockets of the previous process that nobody has asked for yet.
    inherited: Vec<Socket>,
    /// Duplicates of the sockets in use, which keep them open after their servers have stopped.
    kept: Vec<OwnedFd>,
}

impl Handover {
    /// Begins with the sockets of the previous process. Descriptors of any other kind are never used.
    pub fn new(inherited: Vec<OwnedFd>) -> Handover {
        Handover { inherited: inherited.into_iter().map(Socket::from).collect(), kept: Vec::new() }
    }

    /// Works like [`crate::listen()`], but prefers an inherited socket.
    pub fn listen(&mut self, address: SocketAddr) -> Result<TcpListener, BindError> {
        let listener = match self.take(address, Type::STREAM).pop() {
            Some(socket) => TcpListener::from(socket),
            None => crate::listen(address)?,
        };

        let kept = listener.set_nonblocking(true).and_then(|()| self.keep(&listener));
        kept.map_err(|error| refused(address, "TCP", error))?;
        Ok(listener)
    }

    /// Claims an address that the host may get only later, and that it may lose for a while. The next call of
    /// [`listen`](Self::listen) or [`bind_with_udp`](Self::bind_with_udp) for this address returns its sockets.
    pub fn bind_ahead(&mut self, address: SocketAddr) -> Result<(), BindError> {
        let bind = || crate::listen::bind_ahead(address).map(Socket::from);
        let socket = self.take(address, Type::STREAM).pop().map_or_else(bind, Ok);

        self.inherited.push(socket.map_err(|error| refused(address, "TCP", error))?);
        Ok(())
    }

    /// Works like [`udp::bind()`], but prefers inherited sockets. Surplus UDP sockets are closed with their packets.
    pub fn bind_with_udp(&mut self, address: SocketAddr, count: usize) -> Result<Bound, BindError> {
        let inherited = self.take(address, Type::DGRAM).into_iter().map(Into::into).collect();
        let bound = match self.take(address, Type::STREAM).pop() {
            Some(tcp) => udp::complete(address, tcp.into(), inherited, count)?,
            None => {
                drop(inherited);
                udp::bind(address, count)?
            }
        };

        let kept = bound.tcp.set_nonblocking(true).and_then(|()| self.keep(&bound.tcp));
        kept.map_err(|error| refused(address, "TCP", error))?;
        for socket in &bound.udp {
            self.keep(socket).map_err(|error| refused(address, "UDP", error))?;
        }
        Ok(bound)
    }

    /// The inherited Unix socket that was bound to this path. The caller must [`keep`](Self::keep) the socket that it uses.
    pub fn take_unix(&mut self, path: &Path) -> Option<Socket> {
        let position = self.inherited.iter().position(|socket| {
            socket.local_addr().is_ok_and(|bound| bound.as_pathname() == Some(path))
        })?;

        Some(self.inherited.swap_remove(position))
    }

    /// Adds a socket for the next process.
    pub fn keep(&mut self, socket: &impl AsFd) -> io::Result<()> {
        self.kept.push(socket.as_fd().try_clone_to_owned()?);
        Ok(())
    }

    /// Closes the inherited sockets that would prevent binding this address.
    pub fn make_room(&mut self, address: SocketAddr) {
        self.take(address, Type::STREAM);
        self.take(address, Type::DGRAM);
    }

    /// Closes the inherited sockets that are no longer needed, and returns the sockets for the next process.
    pub fn finish(self) -> Vec<OwnedFd> {
        self.kept
    }

    /// Removes all inherited sockets that overlap with an address, and returns those that have exactly this address.
    fn take(&mut self, address: SocketAddr, kind: Type) -> Vec<Socket> {
        let overlapping = self.inherited.extract_if(.., |socket| {
            socket.r#type().is_ok_and(|found| found == kind)
                && local_address(socket).is_some_and(|bound| overlap(bound, address))
        });

        // Of two addresses that overlap, either both are the same or only one is a wildcard.
        let is_wildcard = address.ip().is_unspecified();
        overlapping
            .filter(|socket| {
                local_address(socket).is_some_and(|it| it.ip().is_unspecified() == is_wildcard)
            })
            .collect()
    }
}

fn local_address(socket: &Socket) -> Option<SocketAddr> {
    socket.local_addr().ok()?.as_socket()
}

fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    let has_wildcard = one.ip().is_unspecified() || other.ip().is_unspecified();
    one.port() == other.port() && (has_wildcard || one.ip() == other.ip())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpStream, UdpSocket};

    fn at(ip: &str, port: u16) -> SocketAddr {
        SocketAddr::new(ip.parse().unwrap(), port)
    }

    #[test]
    fn a_waiting_client_is_served_unless_the_address_has_changed() {
        for (before, after, is_served) in [
            ("127.0.0.1", "127.0.0.1", true),
            ("0.0.0.0", "0.0.0.0", true),
            ("0.0.0.0", "::", true),
            ("127.0.0.1", "0.0.0.0", false),
            ("0.0.0.0", "127.0.0.1", false),
            ("127.0.0.1", "127.0.0.2", false),
        ] {
            let mut first = Handover::default();
            let port = first.bind_with_udp(at(before, 0), 2).unwrap().address.port();
            let _client = TcpStream::connect(at("127.0.0.1", port)).unwrap();

            let mut second = Handover::new(first.finish());
            let bound = second.bind_with_udp(at(after, port), 2).unwrap();

            assert_eq!(bound.tcp.accept().is_ok(), is_served, "from {before} to {after}");
            assert_eq!(second.finish().len(), 3);
        }
    }

    #[test]
    fn packets_wait_for_the_next_process_which_may_have_another_number_of_threads() {
        let mut first = Handover::default();
        let address = first.bind_with_udp(at("127.0.0.1", 0), 1).unwrap().address;
        UdpSocket::bind("127.0.0.1:0").unwrap().send_to(b"query", address).unwrap();

        let mut second = Handover::new(first.finish());
        let bound = second.bind_with_udp(address, 3).unwrap();
        assert_eq!(bound.udp.len(), 3);
        assert_eq!(bound.udp[0].receive(&mut udp::Batch::new(1, 64, 64)).unwrap(), 1);

        let mut third = Handover::new(second.finish());
        assert_eq!(third.bind_with_udp(address, 2).unwrap().udp.len(), 2);
    }

    #[test]
    fn a_port_can_change_its_purpose() {
        let mut first = Handover::default();
        let address = first.bind_with_udp(at("127.0.0.1", 0), 1).unwrap().address;

        let mut second = Handover::new(first.finish());
        second.listen(address).unwrap();
        assert!(second.listen(address).is_err(), "two listeners must not share a socket");

        let mut third = Handover::new(second.finish());
        third.bind_with_udp(address, 1).unwrap();

        let mut fourth = Handover::new(third.finish());
        fourth.make_room(address);
        udp::bind(address, 1).unwrap();
    }
}
