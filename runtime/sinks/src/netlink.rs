//! Netlink messages and a blocking socket for them. Source: netlink(7), `linux/netlink.h`.
//!
//! The kernel processes requests inside of `send`, so their errors are queued when it returns. No request needs an
//! acknowledgement, of which a large batch would cause more than the receive buffer holds.

use std::io;
use std::net::IpAddr;
use std::os::fd::AsRawFd;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::socket::{self, AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol};
use nix::sys::socket::{SockType, sockopt};

/// `NLM_F_REPLACE`.
pub const REPLACE: u16 = 0x100;
/// `NLM_F_EXCL`.
pub const EXCLUSIVE: u16 = 0x200;
/// `NLM_F_CREATE`.
pub const CREATE: u16 = 0x400;
/// `NLM_F_APPEND`.
pub const APPEND: u16 = 0x800;
/// `NLM_F_DUMP`.
pub const DUMP: u16 = 0x300;
const REQUEST: u16 = 0x1;
const DUMP_INTERRUPTED: u16 = 0x10;

/// `AF_INET`, which is also `NFPROTO_IPV4`.
pub const IPV4: u8 = 2;
/// `AF_INET6`, which is also `NFPROTO_IPV6`.
pub const IPV6: u8 = 10;

const ERROR: u16 = 2;
const DONE: u16 = 3;
const HEADER_BYTES: usize = 16;
/// `NLA_F_NESTED`.
pub const NESTED: u16 = 0x8000;
const ATTRIBUTE_KIND: u16 = 0x3fff;

/// Twice the largest datagram of a dump.
pub const DATAGRAM_BYTES: usize = 64 << 10;
/// A request up to this size fits the default send buffer.
const SMALL_REQUEST_BYTES: usize = 64 << 10;
/// How often a dump is started if concurrent changes interrupt it.
const MAX_DUMP_ATTEMPTS: usize = 5;
/// How long the next part of a dump may take.
const DUMP_TIMEOUT: Duration = Duration::from_secs(30);

/// Messages that are sent together.
#[derive(Debug, Default)]
pub struct Request {
    bytes: Vec<u8>,
}

/// A received message.
#[derive(Debug, Clone, Copy)]
pub struct Message<'a> {
    /// Its type.
    pub kind: u16,
    flags: u16,
    /// The fixed header of the protocol, then attributes.
    pub payload: &'a [u8],
}

/// A socket in the network namespace of the thread that opened it.
#[derive(Debug)]
pub struct Socket {
    socket: socket2::Socket,
    buffer: Vec<u8>,
}

impl Request {
    /// Appends a message: the fixed header of its protocol, and the attributes that `fill` appends.
    pub fn message(&mut self, kind: u16, flags: u16, header: &[u8], fill: impl FnOnce(&mut Self)) {
        let start = self.bytes.len();
        self.bytes.extend([0; 4]);
        self.bytes.extend(kind.to_ne_bytes());
        self.bytes.extend((flags | REQUEST).to_ne_bytes());
        self.bytes.extend([0; 8]);
        self.bytes.extend(header);
        fill(self);
        let length = (self.bytes.len() - start) as u32;
        self.bytes[start..start + 4].copy_from_slice(&length.to_ne_bytes());
    }

    /// Adds an attribute.
    pub fn bytes(&mut self, kind: u16, value: &[u8]) -> &mut Self {
        self.attribute(kind, |request| request.bytes.extend(value))
    }

    /// Adds an attribute with a string.
    pub fn text(&mut self, kind: u16, value: &str) -> &mut Self {
        self.attribute(kind, |request| request.bytes.extend(value.bytes().chain([0])))
    }

    /// Appends a number in network byte order, as netfilter expects it.
    pub fn number(&mut self, kind: u16, value: u32) -> &mut Self {
        self.bytes(kind, &value.to_be_bytes())
    }

    /// Appends an attribute of attributes. Panics if they exceed 64 KiB.
    pub fn nested(&mut self, kind: u16, fill: impl FnOnce(&mut Self)) -> &mut Self {
        self.attribute(kind | NESTED, fill)
    }

    fn attribute(&mut self, kind: u16, fill: impl FnOnce(&mut Self)) -> &mut Self {
        let start = self.bytes.len();
        self.bytes.extend([0; 2]);
        self.bytes.extend(kind.to_ne_bytes());
        fill(self);
        let length = u16::try_from(self.bytes.len() - start).expect("callers split long lists");
        self.bytes[start..start + 2].copy_from_slice(&length.to_ne_bytes());
        self.bytes.resize(self.bytes.len().next_multiple_of(4), 0);
        self
    }
}

impl Message<'_> {
    /// The error that the message reports, if any.
    fn error(&self) -> Option<Errno> {
        let code = i32::from_ne_bytes(*self.payload.first_chunk()?);
        (matches!(self.kind, ERROR | DONE) && code < 0).then(|| Errno::from_raw(-code))
    }
}

impl Socket {
    /// Opens one for a part of the kernel.
    pub fn open(protocol: SockProtocol) -> io::Result<Self> {
        let socket = unbound(protocol)?;
        socket::bind(socket.as_raw_fd(), &NetlinkAddr::new(0, 0))?;
        socket.set_read_timeout(Some(DUMP_TIMEOUT))?;
        Ok(Self { socket, buffer: vec![0; DATAGRAM_BYTES] })
    }

    /// The number with which events name this socket as their cause.
    pub fn port_id(&self) -> io::Result<u32> {
        Ok(socket::getsockname::<NetlinkAddr>(self.socket.as_raw_fd())?.pid())
    }

    /// Sends a request and fails with the first error that it causes.
    pub fn execute(&mut self, request: &Request) -> io::Result<()> {
        self.execute_all(request)?.first().map_or(Ok(()), |error| Err((*error).into()))
    }

    /// Sends a request and returns the errors of its messages.
    pub fn execute_all(&mut self, request: &Request) -> io::Result<Vec<Errno>> {
        self.send(request)?;
        self.queued_errors()
    }

    /// Sends a request with [`DUMP`] and returns what `parse` makes of the payloads of the response.
    pub fn dump<T>(
        &mut self,
        request: &Request,
        parse: impl Fn(&[u8]) -> Option<T>,
    ) -> io::Result<Vec<T>> {
        for _ in 0..MAX_DUMP_ATTEMPTS {
            self.send(request)?;
            if let Some(items) = self.read_dump(&parse)? {
                return Ok(items);
            }
        }
        Err(io::Error::other("concurrent changes interrupted each attempt to read a kernel table"))
    }

    /// Returns `None` if the dump is inconsistent.
    fn read_dump<T>(&mut self, parse: impl Fn(&[u8]) -> Option<T>) -> io::Result<Option<Vec<T>>> {
        let mut items = Vec::new();
        let mut is_consistent = true;
        loop {
            for message in messages(self.receive(MsgFlags::empty())?) {
                is_consistent &= message.flags & DUMP_INTERRUPTED == 0;
                if let Some(error) = message.error() {
                    return Err(error.into());
                }
                if matches!(message.kind, ERROR | DONE) {
                    return Ok(is_consistent.then_some(items));
                }
                items.extend(parse(message.payload));
            }
        }
    }

    fn send(&mut self, request: &Request) -> io::Result<()> {
        // What a failed dump left behind is no response to this request.
        self.queued_errors()?;
        let length = request.bytes.len();
        // Only the initial user namespace may force a size. Elsewhere `net.core.wmem_max` is the limit.
        if length > SMALL_REQUEST_BYTES
            && socket::setsockopt(&self.socket, sockopt::SndBufForce, &length).is_err()
        {
            self.socket.set_send_buffer_size(length)?;
        }
        match socket::send(self.socket.as_raw_fd(), &request.bytes, MsgFlags::empty()) {
            Ok(_) => Ok(()),
            Err(Errno::EMSGSIZE) => Err(io::Error::other(format!(
                "a transaction of {length} bytes exceeds the send buffer: raise net.core.wmem_max"
            ))),
            Err(error) => Err(error.into()),
        }
    }

    fn queued_errors(&mut self) -> io::Result<Vec<Errno>> {
        let mut errors = Vec::new();
        let mut overflow = None;
        loop {
            match self.receive(MsgFlags::MSG_DONTWAIT) {
                Ok(datagram) => errors.extend(messages(datagram).filter_map(|one| one.error())),
                // It is received first, but the errors that did fit name the cause.
                Err(Errno::ENOBUFS) => overflow = Some(Errno::ENOBUFS),
                Err(Errno::EAGAIN) => return Ok(errors.into_iter().chain(overflow).collect()),
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn receive(&mut self, flags: MsgFlags) -> nix::Result<&[u8]> {
        loop {
            match socket::recv(self.socket.as_raw_fd(), &mut self.buffer, flags) {
                Err(Errno::EINTR) => {}
                result => return result.map(|length| &self.buffer[..length]),
            }
        }
    }
}

/// A netlink socket that has no address yet.
pub fn unbound(protocol: SockProtocol) -> io::Result<socket2::Socket> {
    let flags = SockFlag::SOCK_CLOEXEC;
    Ok(socket::socket(AddressFamily::Netlink, SockType::Raw, flags, protocol)?.into())
}

/// The messages of a datagram. The last one may be truncated: an error repeats its whole request.
pub fn messages(mut rest: &[u8]) -> impl Iterator<Item = Message<'_>> {
    std::iter::from_fn(move || {
        let &[l0, l1, l2, l3, k0, k1, f0, f1] = rest.first_chunk()?;
        let length = (u32::from_ne_bytes([l0, l1, l2, l3]) as usize).min(rest.len());
        let payload = rest.get(HEADER_BYTES..length)?;
        rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
        let kind = u16::from_ne_bytes([k0, k1]);
        let flags = u16::from_ne_bytes([f0, f1]);
        Some(Message { kind, flags, payload })
    })
}

/// The value of the first attribute of this kind.
pub fn attribute(mut attributes: &[u8], kind: u16) -> Option<&[u8]> {
    loop {
        let &[l0, l1, k0, k1] = attributes.first_chunk()?;
        let length = usize::from(u16::from_ne_bytes([l0, l1]));
        let value = attributes.get(4..length)?;
        if u16::from_ne_bytes([k0, k1]) & ATTRIBUTE_KIND == kind {
            return Some(value);
        }
        attributes = attributes.get(length.next_multiple_of(4)..)?;
    }
}

/// The value of the first attribute of this kind, which is a string.
pub fn text(attributes: &[u8], kind: u16) -> Option<&str> {
    std::ffi::CStr::from_bytes_until_nul(attribute(attributes, kind)?).ok()?.to_str().ok()
}

/// The address that a value of 4 or 16 bytes contains.
pub fn address(value: &[u8]) -> Option<IpAddr> {
    let short = <[u8; 4]>::try_from(value).map(IpAddr::from);
    short.or_else(|_| <[u8; 16]>::try_from(value).map(IpAddr::from)).ok()
}

/// The bytes of an address.
pub fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().into(),
        IpAddr::V6(address) => address.octets().into(),
    }
}
