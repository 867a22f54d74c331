//! Notices when another program changes the table, as `nft flush ruleset` does when a firewall is reloaded.

use std::io;
use std::os::fd::AsRawFd;

use nix::sys::socket::{self, NetlinkAddr, SockProtocol};
use socket2::SockFilter;
use tokio::net::UdpSocket;

use super::batch;
use sinks::netlink::{self, DATAGRAM_BYTES};

/// The bit of the multicast group `NFNLGRP_NFTABLES`.
const NFTABLES_GROUP: u32 = 1 << 6;

/// A subscription to the changes of one table.
#[derive(Debug)]
pub struct Monitor {
    /// A netlink socket. This type reads any datagrams and, unlike `AsyncFd`, has a safe constructor.
    socket: UdpSocket,
    table: String,
    buffer: Vec<u8>,
}

impl Monitor {
    /// Ignores the changes of the socket `own_port_id`.
    pub(super) fn open(table: &str, own_port_id: u32) -> io::Result<Self> {
        let socket = netlink::unbound(SockProtocol::NetlinkNetFilter)?;
        socket.set_nonblocking(true)?;
        socket.attach_filter(&all_except(own_port_id))?;
        socket::bind(socket.as_raw_fd(), &NetlinkAddr::new(0, NFTABLES_GROUP))?;
        let socket = UdpSocket::from_std(socket.into())?;
        Ok(Self { socket, table: table.to_owned(), buffer: vec![0; DATAGRAM_BYTES] })
    }

    /// Resolves when another program has changed the table, or when events were lost. It is cancel-safe.
    pub async fn changed(&mut self) {
        while self.socket.readable().await.is_ok() {
            if self.drain() {
                return;
            }
        }
        // The runtime is shutting down.
        std::future::pending().await
    }

    /// Reads all queued events, so that a transaction is usually reported once. Returns whether to report one.
    fn drain(&mut self) -> bool {
        let mut is_changed = false;
        loop {
            match self.socket.try_recv(&mut self.buffer) {
                Ok(length) => {
                    let mut events = netlink::messages(&self.buffer[..length]);
                    is_changed |= events.any(|event| batch::concerns(event, &self.table));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return is_changed,
                Err(error) if error.raw_os_error() == Some(nix::libc::ENOBUFS) => is_changed = true,
                Err(_) => return true,
            }
        }
    }
}

/// A classic BPF program that drops the events of one socket, before a large transaction overflows the receive buffer.
///
/// The events of a datagram belong to one transaction, so the first header decides.
fn all_except(port_id: u32) -> [SockFilter; 4] {
    const LOAD_WORD: u16 = 0x20;
    const JUMP_IF_EQUAL: u16 = 0x15;
    const KEEP_BYTES: u16 = 0x06;
    const PORT_ID_OFFSET: u32 = 12;
    [
        SockFilter::new(LOAD_WORD, 0, 0, PORT_ID_OFFSET),
        // BPF loads in network byte order, but the header is in that of the host.
        SockFilter::new(JUMP_IF_EQUAL, 0, 1, port_id.to_be()),
        SockFilter::new(KEEP_BYTES, 0, 0, 0),
        SockFilter::new(KEEP_BYTES, 0, 0, u32::MAX),
    ]
}
