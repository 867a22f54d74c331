//! The user-space datapath: a TCP and UDP proxy that listens on each front.
//!
//! It has threads and a runtime of its own, so that traffic and the agent's work do not delay
//! each other.

mod balance;
mod pipes;
mod pool;
mod pump;
mod tcp;
#[cfg(test)]
mod tests;
mod udp;

use algorithms::sync::lock;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use socket2::{Domain, Socket, Type};
use supervisor::Task;
use tokio::runtime::{Builder, Handle};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::pipes::Pipes;
use self::pool::Pool;
use super::plan::{Front, Plan, Protocol, Target};

/// Forwards the connections of a [`Plan`].
///
/// Dropping it closes the fronts and ends the UDP flows. TCP connections go on, and the threads
/// end after the last of them.
pub struct Proxy {
    shared: Arc<Shared>,
    runtime: Handle,
    fronts: Mutex<BTreeMap<Front, Served>>,
}

/// How a [`Proxy`] balances, and its limits.
#[derive(Debug, Clone)]
pub struct Options {
    /// Whether latency counts in the choice of a target, besides open connections.
    pub by_latency: bool,
    /// All targets are used while each near one has more open connections than this.
    pub spill_over: u32,
    /// After how many failures in a row a target is left out; 0 means never.
    pub failures: u32,
    /// How long it is left out.
    pub failure_pause: Duration,
    /// The limit of one attempt to connect.
    pub connect_timeout: Duration,
    /// A connection without traffic for this long is reset.
    pub tcp_idle: Duration,
    /// A flow without traffic for this long is forgotten.
    pub udp_idle: Duration,
    /// The limit of TCP connections and UDP flows together.
    pub most_connections: usize,
    /// How many threads forward.
    pub threads: usize,
}

/// The counters of one target of a front. A UDP flow counts as a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Usage {
    pub address: SocketAddr,
    pub open: u64,
    /// How often it was chosen, failed attempts included.
    pub total: u64,
    /// Attempts that were refused, timed out or slow.
    pub failures: u64,
    /// Whether it is left out because of its failures.
    pub is_left_out: bool,
    /// The smoothed time to the first byte of a response.
    pub latency: Option<Duration>,
}

/// What all fronts have in common.
struct Shared {
    options: Options,
    open: AtomicUsize,
    refused: AtomicU64,
    pipes: Pipes,
    /// The fronts with another limit than [`Options::tcp_idle`].
    idle_timeouts: Mutex<BTreeMap<Front, Duration>>,
    tasks: TaskTracker,
}

/// The right to one of [`Options::most_connections`].
struct Permit(Arc<Shared>);

/// A front that is bound. Dropping it closes the socket.
struct Served {
    targets: Arc<[Target]>,
    pool: Arc<Pool>,
    close: Box<dyn Fn() + Send>,
}

/// The socket of a front. Any thread can close it, so that its port is free when `apply` returns.
struct Listener<S> {
    socket: Mutex<Option<S>>,
    closed: CancellationToken,
}

impl Proxy {
    /// Starts the threads, without any front.
    pub fn start(options: Options) -> io::Result<Self> {
        const NAME: &str = "vip-proxy";
        let mut builder = Builder::new_current_thread();
        if options.threads > 1 {
            builder = Builder::new_multi_thread();
            builder.worker_threads(options.threads);
        }
        builder.thread_name(NAME).enable_all();
        let tasks = TaskTracker::new();
        let running = tasks.clone();
        let (report, started) = std::sync::mpsc::channel();
        // Built on its own thread: a runtime must not be dropped inside another one.
        std::thread::Builder::new().name(NAME.into()).spawn(move || match builder.build() {
            Ok(runtime) => {
                let _ = report.send(Ok(runtime.handle().clone()));
                runtime.block_on(running.wait());
            }
            Err(error) => drop(report.send(Err(error))),
        })?;
        let runtime = started.recv().map_err(io::Error::other)??;
        let (open, refused, pipes, idle_timeouts) = Default::default();
        let shared = Arc::new(Shared { options, open, refused, pipes, idle_timeouts, tasks });
        Ok(Self { shared, runtime, fronts: Mutex::default() })
    }

    /// Serves `plan`, and resets the connections of the fronts and targets that it lacks.
    ///
    /// Returns the fronts that could not be bound. The next call tries them again.
    pub fn apply(&self, plan: &Plan) -> Vec<(Front, io::Error)> {
        let mut fronts = lock(&self.fronts);
        for (_, removed) in fronts.extract_if(.., |front, _| !plan.contains_key(front)) {
            removed.pool.update(&[]);
        }
        let mut failed = Vec::new();
        for (front, targets) in plan {
            match fronts.get_mut(front) {
                Some(served) => served.update(targets),
                None => match self.serve(*front, targets) {
                    Ok(served) => drop(fronts.insert(*front, served)),
                    Err(error) => failed.push((*front, error)),
                },
            }
        }
        failed
    }

    /// Replaces [`Options::tcp_idle`] for the new connections of these fronts.
    pub fn set_idle_timeouts(&self, timeouts: BTreeMap<Front, Duration>) {
        *lock(&self.shared.idle_timeouts) = timeouts;
    }

    /// The counters of each bound front, its targets in the order of their addresses.
    pub fn usage(&self) -> BTreeMap<Front, Vec<Usage>> {
        lock(&self.fronts).iter().map(|(front, served)| (*front, served.pool.usage())).collect()
    }

    /// How many connections and first datagrams [`Options::most_connections`] has turned away.
    pub fn refused(&self) -> u64 {
        self.shared.refused.load(Ordering::Relaxed)
    }

    fn serve(&self, front: Front, targets: &Arc<[Target]>) -> io::Result<Served> {
        let _entered = self.runtime.enter();
        let shared = self.shared.clone();
        let tasks = &self.shared.tasks;
        let task = Task::reported("vip-listener").may_finish();
        let pool = Arc::new(Pool::new(front.address, &shared.options));
        pool.update(targets);
        let close: Box<dyn Fn() + Send> = match front.protocol {
            Protocol::Tcp => {
                let listener = Listener::new(tcp::bind(front.address)?);
                tasks.spawn(task.supervise(tcp::serve(listener.clone(), pool.clone(), shared)));
                Box::new(move || listener.close())
            }
            Protocol::Udp => {
                let listener = Listener::new(udp::bind(front.address)?);
                tasks.spawn(task.supervise(udp::serve(listener.clone(), pool.clone(), shared)));
                Box::new(move || listener.close())
            }
        };
        Ok(Served { targets: targets.clone(), pool, close })
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        lock(&self.fronts).clear();
        self.shared.tasks.close();
    }
}

impl Shared {
    fn tcp_idle(&self, address: SocketAddr) -> Duration {
        let front = Front { address, protocol: Protocol::Tcp };

        lock(&self.idle_timeouts).get(&front).copied().unwrap_or(self.options.tcp_idle)
    }

    /// Counts a new connection, as refused if there are too many.
    fn admit(self: &Arc<Self>) -> Option<Permit> {
        let permit = Permit(self.clone());
        if self.open.fetch_add(1, Ordering::Relaxed) < self.options.most_connections {
            return Some(permit);
        }
        self.refused.fetch_add(1, Ordering::Relaxed);
        None
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Served {
    fn update(&mut self, targets: &Arc<[Target]>) {
        if !Arc::ptr_eq(&self.targets, targets) && self.targets != *targets {
            self.pool.update(targets);
        }
        self.targets = targets.clone();
    }
}

impl Drop for Served {
    fn drop(&mut self) {
        (self.close)();
    }
}

impl<S> Listener<S> {
    fn new(socket: S) -> Arc<Self> {
        Arc::new(Self { socket: Mutex::new(Some(socket)), closed: CancellationToken::new() })
    }

    /// Uses the socket, unless it is closed.
    fn with<T>(&self, operation: impl FnOnce(&S) -> T) -> Option<T> {
        lock(&self.socket).as_ref().map(operation)
    }

    fn close(&self) {
        lock(&self.socket).take();
        self.closed.cancel();
    }
}

/// A non-blocking socket of the family of `address`.
fn socket_for(address: SocketAddr, kind: Type) -> io::Result<Socket> {
    Socket::new(Domain::for_address(address), kind.nonblocking(), None)
}

/// A socket to be bound to the front `address`.
fn front_socket(address: SocketAddr, kind: Type) -> io::Result<Socket> {
    let socket = socket_for(address, kind)?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
        // An address that is local by a route only, or still tentative, cannot be bound otherwise.
        socket.set_freebind_v6(true)?;
    }
    Ok(socket)
}
