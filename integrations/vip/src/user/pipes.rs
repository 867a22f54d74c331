//! The pipes through which `splice` moves bytes from socket to socket without copying them.

use algorithms::sync::lock;
use std::os::fd::OwnedFd;
use std::sync::Mutex;

use nix::fcntl::{FcntlArg, OFlag, fcntl};

/// Together a quarter of what Linux grants a user by default (`fs.pipe-user-pages-soft`).
const MAX_PIPES: usize = 64;
/// The capacity of a pipe.
pub(super) const PIPE_BYTES: usize = 256 << 10;

/// A bounded pool. A connection has a pipe only while bytes are in it.
#[derive(Default)]
pub(super) struct Pipes(Mutex<Stock>);

#[derive(Default)]
struct Stock {
    empty: Vec<Ends>,
    lent: usize,
}

pub(super) struct Ends {
    pub(super) output: OwnedFd,
    pub(super) input: OwnedFd,
}

/// A pipe that returns to its pool when it is dropped empty.
pub(super) struct Pipe<'a> {
    pool: &'a Pipes,
    ends: Option<Ends>,
    /// How many bytes are in it.
    pub(super) filled: usize,
}

impl Pipes {
    /// An empty pipe, unless all are in use or the system has no more.
    pub(super) fn take(&self) -> Option<Pipe<'_>> {
        let mut stock = lock(&self.0);
        if stock.lent == MAX_PIPES {
            return None;
        }
        let ends = stock.empty.pop().or_else(Ends::open)?;
        stock.lent += 1;
        Some(Pipe { pool: self, ends: Some(ends), filled: 0 })
    }
}

impl Ends {
    fn open() -> Option<Self> {
        let (output, input) = nix::unistd::pipe2(OFlag::O_CLOEXEC | OFlag::O_NONBLOCK).ok()?;
        // A smaller pipe works too.
        let _ = fcntl(&input, FcntlArg::F_SETPIPE_SZ(PIPE_BYTES as i32));
        Some(Self { output, input })
    }
}

impl Pipe<'_> {
    pub(super) fn ends(&self) -> &Ends {
        self.ends.as_ref().expect("only `drop` takes the ends")
    }
}

impl Drop for Pipe<'_> {
    fn drop(&mut self) {
        let mut stock = lock(&self.pool.0);
        stock.lent -= 1;
        // Bytes that are left over must never reach another connection.
        if self.filled == 0 {
            stock.empty.extend(self.ends.take());
        }
    }
}
