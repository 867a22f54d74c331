//! Asks the kernel which of this host's addresses leads to another host.

use socket2::{Domain, Socket, Type};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// How long a peer may take to answer. It allows for one lost packet, which TCP sends again after a second.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1500);

/// What the choice of an address needs to know about the network.
pub(super) trait Routes {
    /// The source address of packets to `peer`, if there is a route.
    fn source(&self, peer: SocketAddr) -> Option<IpAddr>;

    /// Whether packets from `peer` find their way back to `source`.
    fn answers(&self, peer: SocketAddr, source: IpAddr) -> bool;
}

/// The real network.
pub(super) struct Kernel;

impl Routes for Kernel {
    fn source(&self, peer: SocketAddr) -> Option<IpAddr> {
        // Connecting a UDP socket looks up the route, and sends nothing.
        let socket = Socket::new(Domain::for_address(peer), Type::DGRAM, None).ok()?;
        socket.connect(&peer.into()).ok()?;

        Some(socket.local_addr().ok()?.as_socket()?.ip())
    }

    fn answers(&self, peer: SocketAddr, source: IpAddr) -> bool {
        match connect_from(source, peer) {
            Ok(()) => true,
            // The peer's agent does not run yet, but its kernel has answered.
            Err(error) => error.kind() == io::ErrorKind::ConnectionRefused,
        }
    }
}

fn connect_from(source: IpAddr, peer: SocketAddr) -> io::Result<()> {
    let socket = Socket::new(Domain::for_address(peer), Type::STREAM, None)?;
    socket.bind(&SocketAddr::new(source, 0).into())?;

    socket.connect_timeout(&peer.into(), PROBE_TIMEOUT)
}
