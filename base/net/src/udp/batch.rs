//! recvmmsg and sendmmsg with reused buffers.
//!
//! A socket that is bound to a wildcard address must respond from the address that the client used, or the
//! client ignores the response. So it receives the kernel's packet information and passes it back when it
//! sends.

use std::io;
use std::mem::{size_of, zeroed};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};
use std::time::Duration;

/// Space for one `in6_pktinfo` with its header, aligned as the kernel requires for control messages.
#[derive(Clone, Copy)]
#[repr(C, align(8))]
struct Control([u8; 48]);

/// The client's address, and the local address that it used.
#[derive(Clone, Copy)]
pub struct Peer {
    name: libc::sockaddr_storage,
    name_length: libc::socklen_t,
    control: Control,
    control_length: usize,
}

impl Peer {
    /// The client's IP address; `None` for a packet without a sender.
    pub fn ip(&self) -> Option<IpAddr> {
        let name: *const libc::sockaddr_storage = &self.name;
        match i32::from(self.name.ss_family) {
            libc::AF_INET => {
                // SAFETY: `sockaddr_storage` is as large and aligned as every socket address, and the family says
                // that it has an IPv4 one.
                let name = unsafe { &*name.cast::<libc::sockaddr_in>() };
                Some(IpAddr::from(name.sin_addr.s_addr.to_ne_bytes()))
            }
            libc::AF_INET6 => {
                // SAFETY: as above, for an IPv6 address.
                let name = unsafe { &*name.cast::<libc::sockaddr_in6>() };
                Some(IpAddr::from(name.sin6_addr.s6_addr))
            }
            _ => None,
        }
    }
}

/// The result of sending a batch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Sent {
    /// Packets that the kernel accepted.
    pub sent: usize,
    /// Packets that the kernel rejected (no route, full buffer, forbidden by a firewall), which are dropped.
    pub dropped: usize,
}

/// One UDP socket; several may share a port.
#[derive(Debug)]
pub struct Socket {
    socket: UdpSocket,
}

/// The packets and responses of one thread.
pub struct Batch {
    packets: Vec<u8>,
    answers: Vec<u8>,
    packet_size: usize,
    answer_size: usize,
    slots: Vec<Slot>,
    headers: Vec<libc::mmsghdr>,
    vectors: Vec<libc::iovec>,
    received: usize,
    /// How many slots at the beginning are not prepared for receiving.
    used: usize,
}

struct Slot {
    peer: Peer,
    packet: usize,
    cut: bool,
    answer: usize,
}

// SAFETY: the raw pointers are in `headers` and `vectors`. They point to heap memory of the same batch, which
// does not move with it, and only system calls use them.
unsafe impl Send for Batch {}

const NO_PEER: Peer = {
    // SAFETY: all zeros is a valid `sockaddr_storage` (family AF_UNSPEC).
    let name = unsafe { zeroed() };
    Peer { name, name_length: 0, control: Control([0; 48]), control_length: 0 }
};

impl Batch {
    /// A batch of `slots` packets with at most `packet_size` bytes, and responses with at most `answer_size`.
    ///
    /// The system allocates memory pages only when they are first used, so large responses cost nothing until
    /// there are any.
    pub fn new(slots: usize, packet_size: usize, answer_size: usize) -> Batch {
        let slot = || Slot { peer: NO_PEER, packet: 0, cut: false, answer: 0 };
        // SAFETY: all zeros is a valid `mmsghdr`: null pointers with zero lengths.
        let header = || unsafe { zeroed::<libc::mmsghdr>() };
        let vector = || libc::iovec { iov_base: std::ptr::null_mut(), iov_len: 0 };
        Batch {
            packets: vec![0; slots * packet_size],
            answers: vec![0; slots * answer_size],
            packet_size,
            answer_size,
            slots: std::iter::repeat_with(slot).take(slots).collect(),
            headers: std::iter::repeat_with(header).take(slots).collect(),
            vectors: std::iter::repeat_with(vector).take(slots).collect(),
            received: 0,
            used: slots,
        }
    }

    /// The number of packets received by the last call.
    pub fn received(&self) -> usize {
        self.received
    }

    /// The packet in `slot`, and the buffer for its response. The packet is `None` if it was longer than
    /// `packet_size`.
    pub fn exchange(&mut self, slot: usize) -> (Option<&[u8]>, &mut [u8]) {
        let Slot { packet, cut, .. } = self.slots[slot];
        let packet = &self.packets[slot * self.packet_size..][..packet];
        let answer = &mut self.answers[slot * self.answer_size..][..self.answer_size];
        ((!cut).then_some(packet), answer)
    }

    /// Sets the length of the response in `slot`. Without this call, no response is sent.
    pub fn reply(&mut self, slot: usize, length: usize) {
        assert!(length <= self.answer_size && slot < self.received);
        self.slots[slot].answer = length;
    }

    /// The client of the packet in `slot`, for a later response with [`Socket::send_to`].
    pub fn peer(&self, slot: usize) -> Peer {
        self.slots[slot].peer
    }

    /// The address of that client; `None` for a packet without a sender.
    pub fn client(&self, slot: usize) -> Option<IpAddr> {
        self.slots[slot].peer.ip()
    }

    /// Prepares only the slots that were used, because most calls receive few packets.
    fn prepare_receive(&mut self) {
        for (index, slot) in self.slots.iter_mut().enumerate().take(self.used) {
            slot.answer = 0;
            let packet = &mut self.packets[index * self.packet_size..][..self.packet_size];
            self.vectors[index].iov_base = packet.as_mut_ptr().cast();
            self.vectors[index].iov_len = packet.len();
            slot.peer.name_length = size_of::<libc::sockaddr_storage>() as libc::socklen_t;
            slot.peer.control_length = size_of::<Control>();
            let header = &mut self.headers[index];
            header.msg_len = 0;
            header.msg_hdr.msg_flags = 0;
            point(&mut header.msg_hdr, &mut slot.peer, &mut self.vectors[index]);
        }
        self.used = 0;
    }

    fn take_received(&mut self, count: usize) {
        self.received = count;
        for (slot, header) in self.slots.iter_mut().zip(&self.headers).take(count) {
            slot.packet = header.msg_len as usize;
            slot.cut = header.msg_hdr.msg_flags & libc::MSG_TRUNC != 0;
            slot.peer.name_length = header.msg_hdr.msg_namelen;
            slot.peer.control_length = header.msg_hdr.msg_controllen as _;
            forget_interface(&mut slot.peer);
        }
    }

    fn prepare_send(&mut self) -> usize {
        let mut count = 0;
        for (index, slot) in self.slots.iter_mut().enumerate().take(self.received) {
            if slot.answer == 0 {
                continue;
            }
            let answer = &mut self.answers[index * self.answer_size..][..slot.answer];
            self.vectors[count].iov_base = answer.as_mut_ptr().cast();
            self.vectors[count].iov_len = answer.len();
            let header = &mut self.headers[count];
            header.msg_len = 0;
            header.msg_hdr.msg_flags = 0;
            point(&mut header.msg_hdr, &mut slot.peer, &mut self.vectors[count]);
            count += 1;
        }
        count
    }
}

/// Makes `header` point to `peer` and to the one buffer of `vector`.
fn point(header: &mut libc::msghdr, peer: &mut Peer, vector: &mut libc::iovec) {
    header.msg_name = (&raw mut peer.name).cast();
    header.msg_namelen = peer.name_length;
    header.msg_iov = vector;
    header.msg_iovlen = 1;
    header.msg_control = match peer.control_length {
        0 => std::ptr::null_mut(),
        _ => (&raw mut peer.control).cast(),
    };
    header.msg_controllen = peer.control_length as _;
}

/// Keeps the local address, and clears the interface, so that routing selects it.
///
/// After the header of 16 bytes is `in_pktinfo` (interface, local address, the packet's destination) or, on an
/// IPv6 socket, `in6_pktinfo` (local address, interface), where IPv4 addresses begin with [`MAPPED`].
fn forget_interface(peer: &mut Peer) {
    let family = i32::from(peer.name.ss_family);
    let Control(control) = &mut peer.control;
    if peer.control_length >= 16 + size_of::<libc::in_pktinfo>() && family == libc::AF_INET {
        control[16..20].fill(0);
    } else if peer.control_length >= 16 + size_of::<libc::in6_pktinfo>()
        && control[16..].starts_with(&MAPPED)
    {
        control[32..36].fill(0);
    }
}

/// The prefix of IPv4-mapped IPv6 addresses (RFC 4291 §2.5.5.2).
const MAPPED: [u8; 12] = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xFF, 0xFF];

impl Socket {
    /// Wraps a bound socket. Receiving times out now and then, which also lets a signal interrupt it.
    pub(super) fn new(socket: UdpSocket, address: SocketAddr) -> io::Result<Socket> {
        socket.set_nonblocking(false)?;
        socket.set_read_timeout(Some(Duration::from_secs(3)))?;
        let socket = Socket { socket };
        if address.ip().is_unspecified() {
            let (level, option) = match address {
                SocketAddr::V4(_) => (libc::IPPROTO_IP, libc::IP_PKTINFO),
                SocketAddr::V6(_) => (libc::IPPROTO_IPV6, libc::IPV6_RECVPKTINFO),
            };
            set_option(socket.descriptor(), level, option)?;
        }
        Ok(socket)
    }

    fn descriptor(&self) -> RawFd {
        self.socket.as_raw_fd()
    }

    /// A second handle to the same socket.
    pub fn try_clone(&self) -> io::Result<Socket> {
        Ok(Socket { socket: self.socket.try_clone()? })
    }

    /// Waits for a packet, then receives all that are queued, up to the number of slots.
    ///
    /// Returns 0 after a few seconds without packets, or if a signal arrives.
    pub fn receive(&self, batch: &mut Batch) -> io::Result<usize> {
        batch.received = 0;
        batch.prepare_receive();
        // SAFETY: `headers` has `slots` elements, which point to buffers, names and control messages of the
        // same batch with their correct lengths. Nothing moves during the call, and `batch` is borrowed
        // exclusively.
        let count = unsafe {
            libc::recvmmsg(
                self.descriptor(),
                batch.headers.as_mut_ptr(),
                batch.headers.len() as libc::c_uint,
                libc::MSG_WAITFORONE as _,
                std::ptr::null_mut(),
            )
        };
        if count < 0 {
            let error = io::Error::last_os_error();
            return match error.kind() {
                io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted => Ok(0),
                // An ICMP error for an earlier response. The socket still works.
                io::ErrorKind::ConnectionRefused => Ok(0),
                _ => Err(error),
            };
        }
        batch.used = count as usize;
        batch.take_received(count as usize);
        Ok(count as usize)
    }

    /// Sends the batch's responses without blocking: waiting for a full socket buffer would block the thread,
    /// and with it the shutdown of the process. Packets that the kernel rejects are dropped.
    pub fn send(&self, batch: &mut Batch) -> Sent {
        let count = batch.prepare_send();
        let mut done = 0;
        let mut result = Sent::default();
        while done < count {
            // musl's `sendmmsg` makes a system call for each packet.
            // SAFETY: as in `receive`; elements `done..count` were filled by `prepare_send`. The headers began as zeros,
            // so musl's padding is the upper half of the kernel's lengths.
            let sent = unsafe {
                libc::syscall(
                    libc::SYS_sendmmsg,
                    self.descriptor(),
                    batch.headers.as_mut_ptr().add(done),
                    (count - done) as libc::c_uint,
                    libc::MSG_DONTWAIT,
                )
            };
            if sent > 0 {
                result.sent += sent as usize;
                done += sent as usize;
            } else if io::Error::last_os_error().kind() != io::ErrorKind::Interrupted {
                result.dropped += 1;
                done += 1;
            }
        }
        result
    }

    /// Sends one response without blocking.
    pub fn send_to(&self, bytes: &[u8], peer: &Peer) -> io::Result<()> {
        let mut peer = *peer;
        let mut vector =
            libc::iovec { iov_base: bytes.as_ptr().cast_mut().cast(), iov_len: bytes.len() };
        // SAFETY: all zeros is a valid `msghdr`.
        let mut header: libc::msghdr = unsafe { zeroed() };
        point(&mut header, &mut peer, &mut vector);
        // SAFETY: `header` points to `peer`, `vector` and `bytes`, which outlive the call; sendmsg
        // only reads them.
        let sent = unsafe { libc::sendmsg(self.descriptor(), &header, libc::MSG_DONTWAIT) };
        if sent < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
    }
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

fn set_option(descriptor: RawFd, level: libc::c_int, option: libc::c_int) -> io::Result<()> {
    let on: libc::c_int = 1;
    // SAFETY: the value is an int that outlives the call, and its size is correct.
    let result = unsafe {
        libc::setsockopt(
            descriptor,
            level,
            option,
            (&raw const on).cast(),
            size_of::<libc::c_int>() as libc::socklen_t,
        )
    };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

impl std::fmt::Debug for Peer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Peer").field("family", &self.name.ss_family).finish_non_exhaustive()
    }
}
