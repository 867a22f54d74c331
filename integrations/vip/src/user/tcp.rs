//! TCP fronts: accepts a client, connects to a target, and relays until both have closed.
//!
//! If it ends in any other way, both sides are reset, so that neither takes a part for the whole.

use rutter_core::{FindingKind, Reporter};
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::net::{Shutdown, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use socket2::{SockRef, TcpKeepalive, Type};
use tokio::io::Interest;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use super::pool::{Lease, MAX_ATTEMPTS, Pool};
use super::pump::Pump;
use super::{Listener, Permit, Shared, front_socket, socket_for};

/// Linux lowers it to `net.core.somaxconn`.
const BACKLOG: i32 = 65_535;
/// How long a front rests when the process lacks file descriptors or memory.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// A slower connect is a failure, although the connection is used. Source: minuteman 1.8.
const SLOW_CONNECT: Duration = Duration::from_millis(400);
/// Keepalive is switched on at this age, which saves short connections its system calls.
const KEEPALIVE_FROM: Duration = Duration::from_secs(10);
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(60))
    .with_interval(Duration::from_secs(10))
    .with_retries(6);

/// A connection to a target.
struct Upstream {
    stream: TcpStream,
    lease: Lease,
    connect_time: Duration,
}

/// Both directions of a connection.
struct Relay<'a> {
    client: &'a mut TcpStream,
    upstream: &'a mut Upstream,
    request: Pump<'a>,
    response: Pump<'a>,
    /// When the first byte was sent to the target, or before that, when it was connected.
    waiting_since: Instant,
    active_at: Instant,
}

pub(super) fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = front_socket(address, Type::STREAM)?;
    socket.set_reuse_address(true)?;
    // Accepted sockets inherit it.
    socket.set_tcp_nodelay(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

/// Accepts clients until the listener is closed.
pub(super) async fn serve(
    listener: Arc<Listener<TcpListener>>,
    pool: Arc<Pool>,
    shared: Arc<Shared>,
) {
    let accept =
        |cx: &mut Context<'_>| listener.with(|it| it.poll_accept(cx)).unwrap_or(Poll::Pending);
    let mut has_warned = false;
    let reporter = Reporter::new();

    let accepting = async {
        loop {
            match poll_fn(accept).await {
                Ok((client, _)) => match shared.admit() {
                    Some(permit) => drop(shared.tasks.spawn(forward(client, pool.clone(), permit))),
                    None => reset(&client),
                },
                Err(error) if error.kind() == ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    if !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!(front = %pool.front, %error, "cannot accept connections");
                    }

                    let detail = format!("a virtual IP cannot accept connections: {error}");
                    reporter
                        .repeat(FindingKind::PortUnavailable.finding(detail), ACCEPT_PAUSE * 50);
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    };
    listener.closed.run_until_cancelled(accepting).await;
}

async fn forward(mut client: TcpStream, pool: Arc<Pool>, permit: Permit) {
    let shared = &*permit.0;
    let Some(mut upstream) = connect(&pool, shared.options.connect_timeout).await else {
        return reset(&client);
    };
    let now = Instant::now();
    let mut relay = Relay {
        client: &mut client,
        upstream: &mut upstream,
        request: Pump::new(&shared.pipes),
        response: Pump::new(&shared.pipes),
        waiting_since: now,
        active_at: now,
    };
    if relay.run(shared.tcp_idle(pool.front)).await.is_err() {
        reset(relay.client);
        reset(&relay.upstream.stream);
    }
}

/// Tries one target after another.
async fn connect(pool: &Arc<Pool>, limit: Duration) -> Option<Upstream> {
    let mut tried = Vec::new();
    while tried.len() < MAX_ATTEMPTS {
        let started = Instant::now();
        let lease = pool.lease(&tried, started)?;
        let attempt = lease.removed.run_until_cancelled(timeout(limit, dial(lease.address))).await;
        match attempt.map(|result| result.unwrap_or_else(|elapsed| Err(elapsed.into()))) {
            Some(Ok(stream)) => {
                let connect_time = started.elapsed();
                if connect_time > SLOW_CONNECT {
                    lease.note_failure(&"slow to connect");
                } else {
                    lease.note_success();
                }
                return Some(Upstream { stream, lease, connect_time });
            }
            Some(Err(error)) if !is_local_shortage(&error) => lease.note_failure(&error),
            Some(Err(_)) | None => {}
        }
        tried.push(lease.address);
    }
    None
}

async fn dial(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = socket_for(address, Type::STREAM)?;
    socket.set_tcp_nodelay(true)?;
    // The request can carry the last ACK of the handshake, which saves a packet and a wake-up.
    socket.set_tcp_quickack(false)?;
    match socket.connect(&address.into()) {
        Err(error) if error.raw_os_error() != Some(Errno::EINPROGRESS as i32) => return Err(error),
        _ => {}
    }
    let stream = TcpStream::from_std(socket.into())?;
    // A connect that failed leaves the socket closed.
    let is_closed = stream.ready(Interest::WRITABLE).await?.is_write_closed();
    if is_closed {
        return Err(stream.take_error()?.unwrap_or_else(|| ErrorKind::ConnectionReset.into()));
    }
    Ok(stream)
}

impl Relay<'_> {
    /// Returns when both sides have closed. After an error, both are to be reset.
    async fn run(&mut self, idle: Duration) -> io::Result<()> {
        let removed = self.upstream.lease.removed.clone();
        let mut removed = pin!(removed.cancelled());
        let mut timer = pin!(sleep(idle.min(KEEPALIVE_FROM)));
        let mut is_first_poll = true;
        let mut has_keepalive = false;
        poll_fn(|cx| {
            if removed.as_mut().poll(cx).is_ready() {
                return Poll::Ready(Err(ErrorKind::ConnectionAborted.into()));
            }
            if self.advance(cx)? {
                return Poll::Ready(Ok(()));
            }
            if std::mem::take(&mut is_first_poll) && self.request.sent == 0 {
                // A target that sends first waits for the ACK that `dial` has held back.
                SockRef::from(&self.upstream.stream).set_tcp_quickack(true)?;
            }
            while timer.as_mut().poll(cx).is_ready() {
                let left = idle.checked_sub(self.active_at.elapsed()).ok_or(ErrorKind::TimedOut)?;
                timer.set(sleep(left));
                if !std::mem::replace(&mut has_keepalive, true) {
                    SockRef::from(&self.upstream.stream).set_tcp_keepalive(&KEEPALIVE)?;
                }
            }
            Poll::Pending
        })
        .await
    }

    /// Moves bytes both ways, and returns whether both sides have closed.
    fn advance(&mut self, cx: &mut Context<'_>) -> io::Result<bool> {
        let request_bytes = self.request.sent;
        let response_bytes = self.response.sent;
        let had_ended = self.request.has_ended || self.response.has_ended;
        // Both run before an error counts: a target may respond and then reset.
        let request = self.request.poll(cx, self.client, &self.upstream.stream);
        let response = self.response.poll(cx, &mut self.upstream.stream, self.client);
        self.note_progress(request_bytes, response_bytes);
        match (request?.is_ready(), response?.is_ready()) {
            (true, true) => return Ok(true),
            (true, false) if !had_ended => half_close(&self.upstream.stream)?,
            (false, true) if !had_ended => half_close(self.client)?,
            _ => {}
        }
        Ok(false)
    }

    /// Compares the counts of bytes with earlier ones.
    fn note_progress(&mut self, request: u64, response: u64) {
        if request == self.request.sent && response == self.response.sent {
            return;
        }
        self.active_at = Instant::now();
        if response == 0 && self.response.sent > 0 {
            let waited = self.active_at - self.waiting_since;
            self.upstream.lease.note_latency(self.upstream.connect_time + waited);
        } else if request == 0 {
            self.waiting_since = self.active_at;
        }
    }
}

/// Whether this node lacks descriptors, memory or ports, which is no fault of the target.
fn is_local_shortage(error: &io::Error) -> bool {
    use Errno::{EADDRNOTAVAIL, EMFILE, ENFILE, ENOBUFS, ENOMEM};
    let errno = error.raw_os_error().map(Errno::from_raw);
    matches!(errno, Some(EMFILE | ENFILE | ENOBUFS | ENOMEM | EADDRNOTAVAIL))
}

fn half_close(stream: &TcpStream) -> io::Result<()> {
    SockRef::from(stream).shutdown(Shutdown::Write)
}

/// Makes the closing of `stream` a reset.
fn reset(stream: &TcpStream) {
    let _ = SockRef::from(stream).set_linger(Some(Duration::ZERO));
}
