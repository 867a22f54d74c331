//! Fills a server and puts load on it: many connections, each with one request at a time.
//!
//! The load generator shares two cores with the measured server, so it uses one thread that waits for all connections
//! at once: for each request one system call to send, one to receive, and a share of one to wait.

#![expect(unsafe_code, reason = "no library makes these system calls as we need them")]

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use crate::contest::Side;
use crate::http::Connection;
use crate::measure::CpuClock;

/// Connections that fill a server before it is measured.
const FILLERS: u64 = 32;

/// How long all connections may be without a response.
const ANSWER_LIMIT: Duration = Duration::from_secs(30);

/// The number of connections handled after one wait.
const EVENTS: usize = 64;

/// The most bytes that one call receives.
const CHUNK: usize = 64 << 10;

/// Registers `body(n)` for each number below `count`.
pub fn fill(port: u16, count: u64, body: impl Fn(u64) -> String + Sync) -> Result<()> {
    fill_at(port, "/v1/catalog/register", count, body)
}

/// The same with another endpoint.
pub fn fill_at(
    port: u16,
    path: &str,
    count: u64,
    body: impl Fn(u64) -> String + Sync,
) -> Result<()> {
    let next = AtomicU64::new(0);
    let register = || -> Result<()> {
        let mut connection = Connection::open(port)?;
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if number >= count {
                return Ok(());
            }
            connection.put(path, body(number).as_bytes())?;
        }
    };
    std::thread::scope(|scope| {
        let fillers: Vec<_> = (0..FILLERS).map(|_| scope.spawn(register)).collect();
        fillers.into_iter().try_for_each(|filler| filler.join().expect("a filler panicked"))
    })
}

/// The protocol of one connection, without its socket.
pub trait Client {
    /// Appends what must be sent before the first request.
    fn start(&mut self, _out: &mut Vec<u8>) {}

    /// Appends the request with this number, which is unique in the run.
    fn request(&mut self, number: u64, out: &mut Vec<u8>);

    /// Parses received bytes and removes them from the front. Returns true at the end of a response.
    ///
    /// Anything that must be sent in between is appended to `out`. An error response is an error.
    fn receive(&mut self, received: &mut Vec<u8>, out: &mut Vec<u8>) -> Result<bool>;
}

/// Connections that stay open from one turn to the next, each with its client.
pub struct Pool<C> {
    ends: Vec<End<C>>,
    waiting: Waiting,
    chunk: Vec<u8>,
    /// The number of the next request.
    next: u64,
}

impl<C: Client> Pool<C> {
    /// Opens a connection for each client, and distributes the connections over the servers with these ports.
    pub fn open(ports: &[u16], clients: impl IntoIterator<Item = C>) -> Result<Self> {
        let waiting = Waiting::new()?;
        let mut ends = Vec::new();

        for (client, port) in clients.into_iter().zip(ports.iter().cycle()) {
            let end = End::open(*port, client)?;
            waiting.add(&end.stream, ends.len())?;
            ends.push(end);
        }

        Ok(Self { ends, waiting, chunk: vec![0; CHUNK], next: 0 })
    }

    /// Sends requests for `length`, and returns the number of completed operations.
    ///
    /// Requests that are outstanding at the end are waited for and counted.
    pub fn push(&mut self, length: Duration) -> Result<u64> {
        let began = Instant::now();
        let first = self.next;

        for end in &mut self.ends {
            end.request(self.next)?;
            self.next += 1;
        }

        let mut finished = 0;
        let mut ready = Vec::new();
        while first + finished < self.next {
            self.waiting.wait(&mut ready)?;
            let is_running = began.elapsed() < length;

            for &number in &ready {
                let end = &mut self.ends[number];
                let received = end.receive(&mut self.chunk);
                if !received.with_context(|| format!("operation {}", end.requested))? {
                    continue;
                }

                finished += 1;
                if is_running {
                    end.request(self.next)?;
                    self.next += 1;
                }
            }
        }

        Ok(finished)
    }

    /// Completes at least this many operations, for example so that each key exists before it is overwritten.
    pub fn warmed_by(mut self, operations: u64) -> Result<Self> {
        while self.next < operations {
            self.push(Duration::from_millis(100))?;
        }
        Ok(self)
    }

    /// Closes all connections except the first.
    pub fn with_one_connection(mut self) -> Self {
        self.ends.truncate(1);
        self
    }

    /// Makes it the load of a side in a contest.
    pub fn into_side<'a>(mut self, clock: CpuClock) -> Side<'a>
    where
        C: 'a,
    {
        Side::new(clock, move |length| self.push(length))
    }
}

/// A client and its socket.
struct End<C> {
    client: C,
    stream: TcpStream,
    requested: u64,
    out: Vec<u8>,
    received: Vec<u8>,
}

impl<C: Client> End<C> {
    fn open(port: u16, mut client: C) -> Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port)).context("connect")?;
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        let mut out = Vec::new();
        client.start(&mut out);
        Ok(Self { client, stream, requested: 0, out, received: Vec::new() })
    }

    fn request(&mut self, number: u64) -> Result<()> {
        self.requested = number;
        self.client.request(number, &mut self.out);
        self.send()
    }

    /// Sends one request, which always fits into the socket's buffer.
    fn send(&mut self) -> Result<()> {
        self.stream.write_all(&self.out).context("send")?;
        self.out.clear();
        Ok(())
    }

    /// Receives bytes. Returns true if they end a response.
    fn receive(&mut self, chunk: &mut [u8]) -> Result<bool> {
        match self.stream.read(chunk) {
            Ok(0) => bail!("the server closed the connection"),
            Ok(read) => self.received.extend_from_slice(&chunk[..read]),
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
            Err(error) => return Err(error).context("receive"),
        }
        let done = self.client.receive(&mut self.received, &mut self.out)?;
        if !self.out.is_empty() {
            self.send()?;
        }
        Ok(done)
    }
}

/// Waits for many sockets at the same time (`epoll(7)`).
struct Waiting(OwnedFd);

impl Waiting {
    fn new() -> Result<Self> {
        // SAFETY: no pointers are passed, and the result is checked before it is used as a descriptor.
        let made = unsafe { libc::epoll_create1(libc::EPOLL_CLOEXEC) };
        if made < 0 {
            return Err(std::io::Error::last_os_error()).context("epoll_create1");
        }
        // SAFETY: the kernel has just created this descriptor, and nothing else uses it.
        Ok(Self(unsafe { OwnedFd::from_raw_fd(made) }))
    }

    fn add(&self, stream: &TcpStream, number: usize) -> Result<()> {
        let mut event = libc::epoll_event { events: libc::EPOLLIN as u32, u64: number as u64 };
        // SAFETY: both descriptors are open, and the event is only read during the call.
        let done = unsafe {
            libc::epoll_ctl(
                self.0.as_raw_fd(),
                libc::EPOLL_CTL_ADD,
                stream.as_raw_fd(),
                &raw mut event,
            )
        };
        match done {
            0 => Ok(()),
            _ => Err(std::io::Error::last_os_error()).context("epoll_ctl"),
        }
    }

    /// The numbers of the sockets that are readable.
    fn wait(&self, ready: &mut Vec<usize>) -> Result<()> {
        let mut events = [libc::epoll_event { events: 0, u64: 0 }; EVENTS];
        let limit = i32::try_from(ANSWER_LIMIT.as_millis()).expect("some seconds");
        // SAFETY: there is room for as many events as the call states, until it returns.
        let count = unsafe {
            libc::epoll_wait(self.0.as_raw_fd(), events.as_mut_ptr(), EVENTS as i32, limit)
        };
        ready.clear();
        match usize::try_from(count) {
            Ok(0) => bail!("no response within {ANSWER_LIMIT:?}"),
            Ok(count) => ready.extend(events[..count].iter().map(|event| event.u64 as usize)),
            Err(_) => {
                let error = std::io::Error::last_os_error();
                if error.kind() != ErrorKind::Interrupted {
                    return Err(error).context("epoll_wait");
                }
            }
        }
        Ok(())
    }
}
