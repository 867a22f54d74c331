//! Starts and stops the DNS server: addresses, threads, tasks.

use crate::config::{Config, Limits};
use crate::live::{Live, Settings};
use crate::metrics::{Metrics, Path, Snapshot, Transport};
use crate::options::Options;
use crate::other::Other;
use crate::recurse::Recursion;
use crate::responder::Responder;
use crate::serve::Worker;
use crate::slow::{BufferPool, Job, Lanes, Slow};
use crate::staleness;
use crate::table::Table;
use crate::tcp::Acceptor;
use crate::zone::{BadDomain, Reach};
use net::Handover;
use net::connections::Connections;
use net::tls::Tls;
use net::udp::{BindError, Bound, Socket};
use rutter_core::CatalogReader;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use supervisor::Task;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};

/// Accepts the connections of one port, with or without TLS.
const TCP_LISTENER: Task = Task::fatal("dns-tcp");

/// Why the DNS server did not start. Nothing keeps running.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The domain or its second name is invalid.
    #[error("cannot serve DNS")]
    Domain(#[from] BadDomain),
    /// An address cannot be bound.
    #[error("cannot serve DNS")]
    Bind(#[from] BindError),
    /// A thread or a listener cannot be created.
    #[error("cannot start DNS")]
    System(#[from] io::Error),
}

/// A running DNS server. Dropping it stops it.
#[derive(Debug)]
pub struct Server {
    addresses: Vec<SocketAddr>,
    threads: Vec<JoinHandle<()>>,
    stop: Arc<AtomicBool>,
    stop_tasks: watch::Sender<bool>,
    /// Tells the tasks to finish. Each task that still owes a response holds a receiver.
    draining: watch::Sender<bool>,
    metrics: Metrics,
    live: Live,
}

/// The most threads if the configuration sets no number, to leave CPUs for everything else.
const MAX_THREADS: usize = 4;

/// Addresses that are bound but not served yet.
#[derive(Debug)]
pub struct Sockets {
    internal: Listeners,
    public: Listeners,
}

/// The sockets that serve the same names.
#[derive(Debug, Default)]
struct Listeners {
    plain: Vec<Bound>,
    with_tls: Vec<(std::net::TcpListener, Tls)>,
}

impl Listeners {
    fn bind(
        listen: &[SocketAddr],
        config: &Config,
        handover: &mut Handover,
    ) -> Result<Listeners, BindError> {
        let threads = threads(config);
        let plain = listen.iter().map(|address| handover.bind_with_udp(*address, threads));
        Ok(Listeners { plain: plain.collect::<Result<_, _>>()?, with_tls: Vec::new() })
    }

    fn addresses(&self) -> Vec<SocketAddr> {
        self.plain.iter().map(|bound| bound.address).collect()
    }
}

impl Sockets {
    /// The addresses that are bound for UDP and TCP, without those of [`Sockets::bind_public`].
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.internal.addresses()
    }

    /// The addresses that serve only the public zones.
    pub fn public_addresses(&self) -> Vec<SocketAddr> {
        self.public.addresses()
    }

    /// Adds a port for DNS over TLS.
    pub fn add_tls(&mut self, listener: std::net::TcpListener, tls: Tls) {
        self.internal.with_tls.push((listener, tls));
    }

    /// Binds the addresses that serve only the public hosted zones, and refuse all other names.
    pub fn bind_public(
        &mut self,
        listen: &[SocketAddr],
        config: &Config,
        handover: &mut Handover,
    ) -> Result<(), StartError> {
        self.public = Listeners::bind(listen, config, handover)?;
        Ok(())
    }
}

/// Binds these addresses for UDP and TCP. Port 0 selects a free port, the same for both.
///
/// Separate from [`start`], so that a process can detect a port in use before it changes anything.
pub fn bind(
    listen: &[SocketAddr],
    config: &Config,
    handover: &mut Handover,
) -> Result<Sockets, StartError> {
    let internal = Listeners::bind(listen, config, handover)?;
    Ok(Sockets { internal, public: Listeners::default() })
}

fn threads(config: &Config) -> usize {
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    if config.threads == 0 { cpus.min(MAX_THREADS) } else { config.threads }
}

/// Serves DNS on bound addresses.
///
/// TCP and the slow path run on the current tokio runtime.
///
/// `datacenters` are the other datacenters that the node already knows. Queries have been waiting in the sockets since
/// they were bound, and would be denied if those datacenters were added a moment later. With `None`, names in any other
/// datacenter fail until [`Live::set_datacenters`] is called.
///
/// # Panics
/// Outside a tokio runtime.
pub fn start(
    sockets: Sockets,
    config: &Config,
    table: &Arc<Table>,
    reader: Arc<dyn CatalogReader>,
    datacenters: Option<Vec<(String, Arc<dyn CatalogReader>)>>,
    metrics: &Metrics,
) -> Result<Server, StartError> {
    let own = sockets.addresses();
    let has_public_listener = !sockets.public.plain.is_empty();
    let mut options = Options::new(config, Vec::new(), &own)?;
    options.awaits_others = datacenters.is_none();

    let recursion = Arc::new(Recursion::new(&config.limits, metrics.recursion()));
    let name = String::from_utf8_lossy(&options.datacenter).into_owned();
    let live = Live {
        settings: Arc::new(Settings::new(options)),
        table: Arc::clone(table),
        changing: Arc::default(),
        elsewhere: None,
        own_datacenter: Some(Other { name, table: Arc::clone(table), reader: Arc::clone(&reader) }),
        own: own.clone(),
        has_public_listener,
        recursion: Some(Arc::clone(&recursion)),
    };
    if let Some(datacenters) = datacenters
        && !datacenters.is_empty()
    {
        // An invalid name must not stop DNS. The caller reports it when it next sets the datacenters.
        let _ = live.set_datacenters(datacenters);
    }

    let (stop_tasks, stopped) = watch::channel(false);
    let mut server = Server {
        addresses: own,
        threads: Vec::new(),
        stop: Arc::new(AtomicBool::new(false)),
        stop_tasks,
        draining: watch::Sender::new(false),
        metrics: metrics.clone(),
        live: live.clone(),
    };
    let staleness = staleness::follow(Arc::clone(&live.settings), Arc::clone(&reader));
    spawn_until(stopped, staleness);

    // Each kind of listener has its own queue and connections, so that a flood from outside cannot take the others'.
    let mut limits = config.limits;
    if has_public_listener {
        limits.tcp_connections = limits.tcp_connections.div_ceil(2);

        let slow = slow(config, &live, Arc::clone(&reader), Arc::clone(&recursion), Reach::Public);
        server.serve(sockets.public, slow, limits)?;
    }

    let slow = slow(config, &live, reader, recursion, Reach::Internal);
    server.serve(sockets.internal, slow, limits)?;
    Ok(server)
}

fn slow(
    config: &Config,
    live: &Live,
    own: Arc<dyn CatalogReader>,
    recursion: Arc<Recursion>,
    reach: Reach,
) -> Slow {
    let settings = Arc::clone(&live.settings);
    let table = Arc::clone(&live.table);
    Slow {
        settings,
        table,
        own,
        hold: config.limits.hold,
        pool: BufferPool::default(),
        recursion,
        lanes: Lanes::default(),
        reach,
    }
}

fn spawn_until(mut stop: watch::Receiver<bool>, work: impl Future<Output = ()> + Send + 'static) {
    tokio::spawn(async move {
        tokio::select! {
            () = work => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
    });
}

impl Server {
    /// Starts the threads and tasks for one kind of listener.
    fn serve(
        &mut self,
        listeners: Listeners,
        slow: Slow,
        limits: Limits,
    ) -> Result<(), StartError> {
        let reach = slow.reach;
        let slow = Arc::new(slow);

        let (jobs, taken) = mpsc::channel(limits.slow_questions);
        let tally = self.metrics.tally(Transport::Udp, Path::Slow);
        let run =
            Arc::clone(&slow).run(taken, limits.slow_questions, tally, self.draining.subscribe());
        let run = Task::fatal("dns-slow-path").may_finish().supervise(run);
        spawn_until(self.stop_tasks.subscribe(), run);

        let acceptor = Arc::new(Acceptor {
            slow,
            connections: Connections::new(
                limits.tcp_connections_per_client,
                limits.tcp_connections,
            ),
            idle: limits.tcp_idle,
            tally: self.metrics.tally(Transport::Tcp, Path::Hot),
            slow_tally: self.metrics.tally(Transport::Tcp, Path::Slow),
            stop: self.stop_tasks.subscribe(),
            draining: self.draining.subscribe(),
        });
        for (listener, tls) in listeners.with_tls {
            listener.set_nonblocking(true)?;
            TCP_LISTENER
                .spawn(Arc::clone(&acceptor).run(TcpListener::from_std(listener)?, Some(tls)));
        }

        for Bound { address, tcp, udp } in listeners.plain {
            TCP_LISTENER.spawn(Arc::clone(&acceptor).run(TcpListener::from_std(tcp)?, None));

            let threads = udp.len();
            for (nth, socket) in udp.into_iter().enumerate() {
                let Live { settings, table, .. } = &self.live;
                let responder = Responder::with(Arc::clone(settings), Arc::clone(table), reach);
                self.spawn(nth, socket, responder, &jobs)?;
            }

            match reach {
                Reach::Internal => tracing::info!(%address, threads, "dns listens"),
                Reach::Public => tracing::info!(%address, threads, "dns listens for public zones"),
            }
        }
        Ok(())
    }

    fn spawn(
        &mut self,
        nth: usize,
        socket: Socket,
        responder: Responder,
        slow: &mpsc::Sender<Job>,
    ) -> Result<(), StartError> {
        let worker = Worker {
            responder,
            socket: Arc::new(socket),
            nth,
            slow: slow.clone(),
            tally: self.metrics.tally(Transport::Udp, Path::Hot),
            stop: Arc::clone(&self.stop),
        };
        let name = format!("dns-{nth}");
        let serve = || Task::fatal("dns-udp").run(|| worker.run());
        self.threads.push(std::thread::Builder::new().name(name).spawn(serve)?);
        Ok(())
    }

    /// The bound addresses, with their ports.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// A handle to change the settings.
    pub fn live(&self) -> Live {
        self.live.clone()
    }

    /// The metrics so far.
    pub fn counters(&self) -> Snapshot {
        self.metrics.snapshot()
    }

    /// Stops the server. All threads have ended when this returns; connections end shortly after.
    pub fn shutdown(mut self) {
        self.end();
    }

    /// Leaves new queries in the sockets' queues for the next process, and waits until all others are answered.
    pub async fn drain(&mut self) {
        self.draining.send_replace(true);
        self.end_threads();

        self.draining.closed().await;
    }

    fn end(&mut self) {
        self.stop_tasks.send_replace(true);
        self.end_threads();
    }

    fn end_threads(&mut self) {
        self.stop.store(true, Ordering::Relaxed);

        for thread in self.threads.drain(..) {
            if net::udp::interrupt_and_join(thread).is_err() {
                tracing::error!("a dns thread panicked");
            }
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.end();
    }
}
