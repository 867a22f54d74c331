//! Sends and receives UDP packets in batches: one system call for many queries, one for their responses.
//!
//! The generator shares the machine with the measured server, so its own CPU time must be small.

#![expect(unsafe_code, reason = "no library makes these system calls as we need them")]

use std::net::UdpSocket;
use std::os::fd::AsRawFd;
use std::time::Duration;

use anyhow::{Context, Result};

/// Packets for each system call, and packets outstanding on a socket.
///
/// All sockets' batches together fit into one receive buffer of the server at the kernel's default
/// size (208 KiB, about 768 bytes a small packet), so nothing is lost on loopback.
pub const BATCH: usize = 16;

/// The longest response; the kernel truncates longer ones.
const ANSWER_BYTES: usize = 4096;

/// The time after which outstanding queries count as lost.
const ANSWER_LIMIT: Duration = Duration::from_millis(250);

/// One connected socket, with room for a batch in each direction.
pub struct UdpClient {
    socket: UdpSocket,
    buffers: Vec<[u8; ANSWER_BYTES]>,
    lengths: [usize; BATCH],
}

impl UdpClient {
    /// Connects to a port of this machine.
    pub fn open(port: u16) -> Result<Self> {
        let socket = UdpSocket::bind("127.0.0.1:0").context("bind")?;
        socket.connect(("127.0.0.1", port)).context("connect")?;
        socket.set_read_timeout(Some(ANSWER_LIMIT))?;
        Ok(Self { socket, buffers: vec![[0; ANSWER_BYTES]; BATCH], lengths: [0; BATCH] })
    }

    /// Sends up to a batch of packets. Returns how many the kernel accepted.
    pub fn send(&self, packets: &[&[u8]]) -> Result<usize> {
        let mut iovecs: Vec<libc::iovec> = packets
            .iter()
            .map(|packet| libc::iovec {
                iov_base: packet.as_ptr().cast_mut().cast(),
                iov_len: packet.len(),
            })
            .collect();
        let mut headers = headers_over(&mut iovecs);
        let count = u32::try_from(headers.len()).expect("a batch is small");
        // SAFETY: each header points to one iovec and each iovec to a packet, all alive until the
        // call returns; the kernel only reads the packets.
        let sent =
            unsafe { libc::sendmmsg(self.socket.as_raw_fd(), headers.as_mut_ptr(), count, 0) };
        usize::try_from(sent).map_err(|_| std::io::Error::last_os_error()).context("sendmmsg")
    }

    /// Waits for one response and receives all that are there, up to `most`. Returns 0 after the time limit.
    pub fn receive(&mut self, most: usize) -> Result<usize> {
        let most = most.min(BATCH);
        let mut iovecs: Vec<libc::iovec> = self.buffers[..most]
            .iter_mut()
            .map(|buffer| libc::iovec {
                iov_base: buffer.as_mut_ptr().cast(),
                iov_len: ANSWER_BYTES,
            })
            .collect();
        let mut headers = headers_over(&mut iovecs);
        let count = u32::try_from(most).expect("a batch is small");
        // SAFETY: each header points to one iovec and each iovec to a buffer of its own, all alive
        // and not otherwise used until the call returns; without a timeout none is read.
        let received = unsafe {
            libc::recvmmsg(
                self.socket.as_raw_fd(),
                headers.as_mut_ptr(),
                count,
                libc::MSG_WAITFORONE,
                std::ptr::null_mut(),
            )
        };
        let Ok(received) = usize::try_from(received) else {
            let error = std::io::Error::last_os_error();
            return match error.kind() {
                std::io::ErrorKind::WouldBlock | std::io::ErrorKind::Interrupted => Ok(0),
                _ => Err(error).context("recvmmsg"),
            };
        };
        for (length, header) in self.lengths.iter_mut().zip(&headers).take(received) {
            *length = header.msg_len as usize;
        }
        Ok(received)
    }

    /// The responses that the last call of `receive` returned.
    pub fn answers(&self, received: usize) -> impl Iterator<Item = &[u8]> {
        self.buffers
            .iter()
            .zip(self.lengths)
            .take(received)
            .map(|(buffer, length)| &buffer[..length])
    }
}

fn headers_over(iovecs: &mut [libc::iovec]) -> Vec<libc::mmsghdr> {
    iovecs
        .iter_mut()
        .map(|iovec| {
            // SAFETY: a header of zeros is a header without address, iovecs or control data.
            let mut header: libc::mmsghdr = unsafe { std::mem::zeroed() };
            header.msg_hdr.msg_iov = iovec;
            header.msg_hdr.msg_iovlen = 1;
            header
        })
        .collect()
}
