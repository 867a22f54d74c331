//! UDP fronts: a flow for each client, with a connected socket of its own toward one target.
//!
//! Nothing is queued: a datagram that a socket does not accept at once is dropped.

use algorithms::sync::lock;
use std::cell::RefCell;
use std::collections::HashMap;
use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice, IoSliceMut};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use nix::libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt,
    sockopt,
};
use socket2::{SockRef, Type};
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::task::coop::consume_budget;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::pool::{Lease, MAX_ATTEMPTS, Pool};
use super::{Listener, Permit, Shared, front_socket, socket_for};

thread_local! {
    /// No datagram is larger.
    static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; 64 << 10]);
}

/// The flows of one front.
struct Flows {
    listener: Arc<Listener<UdpSocket>>,
    pool: Arc<Pool>,
    shared: Arc<Shared>,
    by_client: Mutex<HashMap<Client, Arc<Flow>>>,
}

/// What identifies a flow.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Client {
    address: SocketAddr,
    /// The address that it sent to, if the front is a wildcard. Replies must come from there.
    destination: Option<IpAddr>,
}

struct Flow {
    socket: UdpSocket,
    lease: Lease,
    active_at: Mutex<Instant>,
    has_replied: AtomicBool,
    /// Cancelled when the target refuses a datagram, and when it is removed.
    ended: CancellationToken,
    _permit: Permit,
}

pub(super) fn bind(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = front_socket(address, Type::DGRAM)?;
    match address.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => {
            setsockopt(&socket, sockopt::Ipv4PacketInfo, &true)?;
        }
        IpAddr::V6(ip) if ip.is_unspecified() => {
            setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true)?;
        }
        _ => {}
    }
    socket.bind(&address.into())?;
    UdpSocket::from_std(socket.into())
}

/// Forwards the datagrams of clients until the listener is closed.
pub(super) async fn serve(
    listener: Arc<Listener<UdpSocket>>,
    pool: Arc<Pool>,
    shared: Arc<Shared>,
) {
    let flows = Arc::new(Flows { listener, pool, shared, by_client: Mutex::default() });
    let listener = &flows.listener;
    let readable =
        |cx: &mut Context<'_>| listener.with(|it| it.poll_recv_ready(cx)).unwrap_or(Poll::Pending);
    let forwarding = async {
        while poll_fn(readable).await.is_ok() {
            BUFFER.with_borrow_mut(|buffer| {
                let received = listener
                    .with(|socket| socket.try_io(Interest::READABLE, || receive(socket, buffer)));
                if let Some(Ok((length, client))) = received {
                    flows.forward(client, &buffer[..length]);
                }
            });
        }
    };
    listener.closed.run_until_cancelled(forwarding).await;
}

impl Flows {
    fn forward(self: &Arc<Self>, client: Client, datagram: &[u8]) {
        let known = lock(&self.by_client).get(&client).cloned();
        // A refusal concerns an earlier datagram, so this one starts a new flow.
        if !known.is_some_and(|flow| flow.send(datagram))
            && let Some(flow) = self.open()
        {
            let started = Instant::now();
            flow.send(datagram);
            lock(&self.by_client).insert(client, flow.clone());
            self.shared.tasks.spawn(self.clone().follow(client, flow, started));
        }
    }

    fn open(&self) -> Option<Arc<Flow>> {
        let permit = self.shared.admit()?;
        let now = Instant::now();
        let mut tried = Vec::new();
        while tried.len() < MAX_ATTEMPTS {
            let lease = self.pool.lease(&tried, now)?;
            let socket = socket_for(lease.address, Type::DGRAM).ok()?;
            if let Err(error) = socket.connect(&lease.address.into()) {
                lease.note_failure(&error);
                tried.push(lease.address);
                continue;
            }
            let socket = UdpSocket::from_std(socket.into()).ok()?;
            let active_at = Mutex::new(now);
            let ended = lease.removed.child_token();
            let has_replied = AtomicBool::new(false);
            let flow = Flow { socket, lease, active_at, has_replied, ended, _permit: permit };
            return Some(Arc::new(flow));
        }
        None
    }

    /// Returns the replies of a flow until it ends, and then forgets it.
    async fn follow(self: Arc<Self>, client: Client, flow: Arc<Flow>, started: Instant) {
        tokio::select! {
            biased;
            () = flow.ended.cancelled() => {}
            () = self.listener.closed.cancelled() => {}
            error = self.return_replies(client, &flow, started) => flow.fail(&error),
            // A target that never replies has no other success.
            () = flow.expire(self.shared.options.udp_idle) => flow.note_silent_success(),
        }
        let mut by_client = lock(&self.by_client);
        if by_client.get(&client).is_some_and(|current| Arc::ptr_eq(current, &flow)) {
            by_client.remove(&client);
        }
    }

    async fn return_replies(&self, client: Client, flow: &Flow, started: Instant) -> io::Error {
        loop {
            let result = flow.socket.async_io(Interest::READABLE | Interest::ERROR, || {
                BUFFER.with_borrow_mut(|buffer| {
                    let length = nix::unistd::read(&flow.socket, buffer)?;
                    flow.note_reply(started);
                    self.listener.with(|socket| reply(socket, client, &buffer[..length]));
                    Ok(())
                })
            });
            match result.await {
                Err(error) if is_refusal(&error) => return error,
                _ => consume_budget().await,
            }
        }
    }
}

impl Flow {
    /// Returns whether the flow goes on.
    fn send(&self, datagram: &[u8]) -> bool {
        if self.ended.is_cancelled() {
            return false;
        }
        *lock(&self.active_at) = Instant::now();
        // Not `try_send`, which fails until the runtime has seen a new socket to be writable.
        let refusal = SockRef::from(&self.socket).send(datagram).err().filter(is_refusal);
        refusal.inspect(|error| self.fail(error)).is_none()
    }

    fn fail(&self, error: &io::Error) {
        self.ended.cancel();
        self.lease.note_failure(error);
    }

    fn note_reply(&self, started: Instant) {
        let now = Instant::now();
        *lock(&self.active_at) = now;
        if !self.has_replied.swap(true, Ordering::Relaxed) {
            self.lease.note_success();
            self.lease.note_latency(now - started);
        }
    }

    fn note_silent_success(&self) {
        if !self.has_replied.load(Ordering::Relaxed) {
            self.lease.note_success();
        }
    }

    async fn expire(&self, idle: Duration) {
        let left = || idle.checked_sub(lock(&self.active_at).elapsed());
        while let Some(left) = left() {
            sleep(left).await;
        }
    }
}

fn receive(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<(usize, Client)> {
    let mut parts = [IoSliceMut::new(buffer)];
    let mut control = nix::cmsg_space!(in6_pktinfo);
    let fd = socket.as_raw_fd();
    let flags = MsgFlags::empty();
    let message = recvmsg::<SockaddrStorage>(fd, &mut parts, Some(&mut control), flags)?;
    let destination = message.cmsgs()?.find_map(|control| match control {
        ControlMessageOwned::Ipv4PacketInfo(info) => {
            Some(IpAddr::from(info.ipi_spec_dst.s_addr.to_ne_bytes()))
        }
        ControlMessageOwned::Ipv6PacketInfo(info) => Some(IpAddr::from(info.ipi6_addr.s6_addr)),
        _ => None,
    });
    let address = message.address.and_then(|address| {
        let v4 = address.as_sockaddr_in().map(|v4| SocketAddr::from(*v4));
        v4.or_else(|| address.as_sockaddr_in6().map(|v6| SocketAddr::from(*v6)))
    });
    Ok((message.bytes, Client { address: address.ok_or(ErrorKind::InvalidData)?, destination }))
}

fn reply(socket: &UdpSocket, client: Client, datagram: &[u8]) {
    let send = |control: &[ControlMessage<'_>]| {
        let parts = [IoSlice::new(datagram)];
        let to = SockaddrStorage::from(client.address);
        let _ = sendmsg(socket.as_raw_fd(), &parts, control, MsgFlags::empty(), Some(&to));
    };
    match client.destination {
        None => send(&[]),
        Some(IpAddr::V4(ip)) => send(&[ControlMessage::Ipv4PacketInfo(&in_pktinfo {
            ipi_ifindex: 0,
            ipi_spec_dst: in_addr { s_addr: u32::from_ne_bytes(ip.octets()) },
            ipi_addr: in_addr { s_addr: 0 },
        })]),
        Some(IpAddr::V6(ip)) => send(&[ControlMessage::Ipv6PacketInfo(&in6_pktinfo {
            ipi6_ifindex: 0,
            ipi6_addr: in6_addr { s6_addr: ip.octets() },
        })]),
    }
}

/// Whether the target is unreachable. Other errors concern one datagram, such as its size.
fn is_refusal(error: &io::Error) -> bool {
    use ErrorKind::{ConnectionRefused, HostUnreachable, NetworkUnreachable, PermissionDenied};
    matches!(
        error.kind(),
        ConnectionRefused | HostUnreachable | NetworkUnreachable | PermissionDenied
    )
}
