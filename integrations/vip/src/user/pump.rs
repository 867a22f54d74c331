//! Moves the bytes of one direction of a TCP connection.
//!
//! They pass through a buffer of the thread, or a pipe if there are many. A connection holds
//! memory only for what its receiver has not accepted yet.

use std::cell::RefCell;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use nix::fcntl::{SpliceFFlags, splice};
use tokio::io::{AsyncRead, Interest, ReadBuf};
use tokio::net::TcpStream;

use super::pipes::{PIPE_BYTES, Pipe, Pipes};

const BUFFER_BYTES: usize = 64 << 10;
/// A direction uses pipes after it has carried this much.
const SPLICE_AFTER_BYTES: u64 = 256 << 10;
/// After a smaller chunk the next one is copied, which is cheaper for small messages.
const LARGE_CHUNK_BYTES: usize = 16 << 10;
const SPLICE_FLAGS: SpliceFFlags =
    SpliceFFlags::SPLICE_F_NONBLOCK.union(SpliceFFlags::SPLICE_F_MOVE);

thread_local! {
    static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; BUFFER_BYTES]);
}

/// One direction of a connection.
pub(super) struct Pump<'a> {
    pipes: &'a Pipes,
    held: Held<'a>,
    /// How many bytes the receiver has accepted.
    pub(super) sent: u64,
    is_bulk: bool,
    /// Whether the sender has closed its side, and all before that is passed on.
    pub(super) has_ended: bool,
}

/// What has been read and not written yet.
enum Held<'a> {
    Nothing,
    Copied { bytes: Vec<u8>, written: usize },
    Piped(Pipe<'a>),
}

impl<'a> Pump<'a> {
    pub(super) fn new(pipes: &'a Pipes) -> Self {
        Self { pipes, held: Held::Nothing, sent: 0, is_bulk: false, has_ended: false }
    }

    /// Moves what can be moved. It is ready at the end of `from`, which the caller passes on.
    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        from: &mut TcpStream,
        to: &TcpStream,
    ) -> Poll<io::Result<()>> {
        while !self.has_ended {
            ready!(self.poll_flush(cx, to))?;
            ready!(from.poll_read_ready(cx))?;
            if !(self.is_bulk && self.fill_pipe(from)?) {
                ready!(BUFFER.with_borrow_mut(|buffer| self.poll_copy(cx, from, to, buffer)))?;
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Returns whether it got any bytes. If not, only a read can find out why: `splice` stops at
    /// urgent data as it does at the end.
    fn fill_pipe(&mut self, from: &TcpStream) -> io::Result<bool> {
        let Some(mut pipe) = self.pipes.take() else { return Ok(false) };
        pipe.filled = match splice(from, None, &pipe.ends().input, None, PIPE_BYTES, SPLICE_FLAGS) {
            Ok(0) | Err(nix::Error::EAGAIN | nix::Error::ENOSYS | nix::Error::EPERM) => {
                return Ok(false);
            }
            result => result?,
        };
        self.is_bulk = pipe.filled >= LARGE_CHUNK_BYTES;
        self.held = Held::Piped(pipe);
        Ok(true)
    }

    fn poll_copy(
        &mut self,
        cx: &mut Context<'_>,
        from: &mut TcpStream,
        to: &TcpStream,
        buffer: &mut [u8],
    ) -> Poll<io::Result<()>> {
        let mut buffer = ReadBuf::new(buffer);
        // Unlike `try_read`, this saves the system call that would only find the socket empty.
        ready!(Pin::new(from).poll_read(cx, &mut buffer))?;
        let bytes = buffer.filled();
        if bytes.is_empty() {
            self.has_ended = true;
            return Poll::Ready(Ok(()));
        }
        let written = zero_if_blocked(to.try_write(bytes))?;
        self.sent += written as u64;
        self.is_bulk = self.sent >= SPLICE_AFTER_BYTES && bytes.len() >= LARGE_CHUNK_BYTES;
        if written < bytes.len() {
            self.held = Held::Copied { bytes: bytes[written..].to_vec(), written: 0 };
        }
        Poll::Ready(Ok(()))
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>, to: &TcpStream) -> Poll<io::Result<()>> {
        loop {
            let count = match &mut self.held {
                Held::Copied { bytes, written } if *written < bytes.len() => {
                    ready!(to.poll_write_ready(cx))?;
                    let count = zero_if_blocked(to.try_write(&bytes[*written..]))?;
                    *written += count;
                    count
                }
                Held::Piped(pipe) if pipe.filled > 0 => {
                    ready!(to.poll_write_ready(cx))?;
                    let write = || {
                        Ok(splice(&pipe.ends().output, None, to, None, pipe.filled, SPLICE_FLAGS)?)
                    };
                    let count = zero_if_blocked(to.try_io(Interest::WRITABLE, write))?;
                    pipe.filled -= count;
                    count
                }
                _ => break,
            };
            self.sent += count as u64;
        }
        self.held = Held::Nothing;
        Poll::Ready(Ok(()))
    }
}

fn zero_if_blocked(result: io::Result<usize>) -> io::Result<usize> {
    match result {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(0),
        result => result,
    }
}
