//! A connection that detects slow and disconnected clients.
//!
//! The HTTP engine reads from the connection only when it expects more. While a request waits and bytes of the
//! next one were read already, it would not notice that the client disconnected. So the socket is shared with a
//! [`Watch`], which checks it directly.

use super::{Limit, Limits, Traffic};
use bytes::BufMut;
use socket2::SockRef;
use std::io::{Error, ErrorKind, IoSlice, Result};
use std::net::Shutdown;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep, sleep_until, timeout};

/// A connection that fails if the client reads too slowly.
pub(super) struct Socket {
    shared: Arc<SharedSocket>,
    grace: Duration,
    rate: usize,
    behind: Option<SlowClient>,
    traffic: Traffic,
}

struct SharedSocket {
    socket: TcpStream,
    /// Whether written bytes are waiting for the client to read.
    is_behind: AtomicBool,
    /// Whether the last request that the engine has parsed has a body.
    has_body: AtomicBool,
}

impl SharedSocket {
    /// Waits until there is a byte to read, without reading it. Returns false at the end of the stream.
    ///
    /// The runtime may report a socket as readable although it is not, until a read fails. Peeking queries the
    /// kernel, which also corrects the runtime's state.
    async fn wait_readable(&self) -> Result<bool> {
        Ok(self.socket.peek(&mut [0]).await? > 0)
    }

    /// Whether the client has closed its sending side, even if there are unread bytes. Waits for a byte or the
    /// end.
    async fn is_ended(&self) -> Result<bool> {
        Ok(self.socket.ready(Interest::READABLE).await?.is_read_closed())
    }
}

/// A client that reads more slowly than the response is written.
struct SlowClient {
    since: Instant,
    taken: u64,
    timer: Pin<Box<Sleep>>,
}

/// Detects whether the client of a connection has disconnected.
#[derive(Clone)]
pub(super) struct Watch(Arc<SharedSocket>);

/// How long a request may take before its client is watched.
pub(super) const WATCH_DELAY: Duration = Duration::from_secs(1);

/// The engine doubles its buffer when a read fills it, and never shrinks it. Smaller reads keep it at its
/// initial size.
const MAX_READ: usize = (16 << 10) - 1;

/// The longest silence, and the longest time in total, for which the rest of a refused request is read.
const LINGER_SILENCE: Duration = Duration::from_millis(500);
pub(super) const LINGER_LIMIT: Duration = Duration::from_secs(10);

impl Socket {
    pub fn new(socket: TcpStream, limits: &Limits, traffic: Traffic) -> (Socket, Watch) {
        let shared =
            Arc::new(SharedSocket { socket, is_behind: false.into(), has_body: false.into() });
        let watch = Watch(Arc::clone(&shared));
        let grace = limits.write_timeout;
        let rate = limits.write_rate.max(1);
        (Socket { shared, grace, rate, behind: None, traffic }, watch)
    }

    /// Waits until there is a byte to read, and returns it without reading it; `None` at the end of the stream.
    pub async fn peek(&self) -> Result<Option<u8>> {
        let mut first = [0];
        Ok((self.shared.socket.peek(&mut first).await? > 0).then_some(first[0]))
    }

    /// Whether the next bytes may be those of a body.
    pub fn has_body(&self) -> bool {
        self.shared.has_body.load(Ordering::Relaxed)
    }

    /// Sends a short response to a client that speaks the wrong protocol.
    pub async fn send_last(&self, response: &[u8]) {
        if self.shared.socket.writable().await.is_ok()
            && self.shared.socket.try_write(response).is_ok()
        {
            let _closed = SockRef::from(&self.shared.socket).shutdown(Shutdown::Write);
            crate::tls::drain(&self.shared.socket).await;
        }
    }

    /// Writes as much as the socket accepts. Fails if the client reads too slowly.
    fn poll_send(
        &mut self,
        context: &mut Context<'_>,
        send: impl Fn(&TcpStream) -> Result<usize>,
    ) -> Poll<Result<usize>> {
        loop {
            if self.shared.socket.poll_write_ready(context)?.is_pending() {
                return self.poll_slow_client(context);
            }
            match send(&self.shared.socket) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                sent => {
                    if let (Some(behind), Ok(bytes)) = (&mut self.behind, &sent) {
                        behind.taken += *bytes as u64;
                    }
                    return Poll::Ready(sent);
                }
            }
        }
    }

    fn poll_slow_client(&mut self, context: &mut Context<'_>) -> Poll<Result<usize>> {
        let grace = self.grace;
        let rate = self.rate;
        let shared = &self.shared;
        let behind = self.behind.get_or_insert_with(|| {
            shared.is_behind.store(true, Ordering::Relaxed);
            let since = Instant::now();
            SlowClient { since, taken: 0, timer: Box::pin(sleep_until(since + grace)) }
        });
        let earned = Duration::from_millis(behind.taken.saturating_mul(1000) / rate as u64);
        let deadline = behind.since + grace + earned;
        if behind.timer.deadline() != deadline {
            behind.timer.as_mut().reset(deadline);
        }
        ready!(behind.timer.as_mut().poll(context));
        self.traffic.refuse(Limit::WriteTime);
        Poll::Ready(Err(Error::new(ErrorKind::TimedOut, "the client does not read the response")))
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        let socket = &self.shared.socket;
        let most = buffer.remaining().min(MAX_READ);
        loop {
            ready!(socket.poll_read_ready(context))?;
            let mut read = Err(ErrorKind::WouldBlock.into());
            // A short read has emptied the socket. `WouldBlock` makes the runtime forget that it was readable, unless
            // more has arrived meanwhile, which saves a read that finds nothing. tokio's own `poll_read` does the same.
            let _emptied = socket.try_io(Interest::READABLE, || {
                read = socket.try_read_buf(&mut (&mut *buffer).limit(most));
                let is_short = read.as_ref().is_ok_and(|bytes| (1..most).contains(bytes));
                if is_short { Err(ErrorKind::WouldBlock.into()) } else { Ok(()) }
            });
            match read {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                read => return Poll::Ready(read.map(|_| ())),
            }
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<Result<usize>> {
        self.get_mut().poll_send(context, |socket| socket.try_write(bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<Result<usize>> {
        // Unlike `writev`, `sendmsg` does not pass through the kernel's checks for files.
        let send = |socket: &TcpStream| {
            SockRef::from(socket).send_vectored_with_flags(parts, libc::MSG_NOSIGNAL)
        };
        self.get_mut()
            .poll_send(context, |socket| socket.try_io(Interest::WRITABLE, || send(socket)))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// The engine flushes when all is written, so the client has caught up.
    fn poll_flush(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<()>> {
        if self.behind.take().is_some() {
            self.shared.is_behind.store(false, Ordering::Relaxed);
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<()>> {
        Poll::Ready(SockRef::from(&self.shared.socket).shutdown(Shutdown::Write))
    }
}

impl Watch {
    /// Whether written bytes are waiting for the client to read.
    pub fn is_behind(&self) -> bool {
        self.0.is_behind.load(Ordering::Relaxed)
    }

    /// Whether the last request has a body.
    pub fn has_body(&self) -> bool {
        self.0.has_body.load(Ordering::Relaxed)
    }

    pub fn set_has_body(&self, has_body: bool) {
        self.0.has_body.store(has_body, Ordering::Relaxed);
    }

    /// Whether the client is known to have disconnected; does not wait.
    pub fn has_gone(&self) -> bool {
        let state = tokio::task::unconstrained(self.0.socket.ready(Interest::READABLE));
        let known = pin!(state).poll(&mut Context::from_waker(Waker::noop()));
        matches!(known, Poll::Ready(Ok(state)) if state.is_read_closed())
    }

    /// Ends after the time that a request may take before its client is watched.
    pub fn delay(&self) -> Sleep {
        sleep(WATCH_DELAY)
    }

    /// Waits until the client disconnects, and returns the reason.
    pub async fn gone(&self) -> Error {
        loop {
            match self.is_connected().await {
                Ok(true) => {}
                Ok(false) => {
                    return Error::new(ErrorKind::UnexpectedEof, "the client has disconnected");
                }
                Err(error) => return error,
            }
            // The client has sent more, which stays unread.
            sleep(WATCH_DELAY).await;
        }
    }

    /// Ends the sending side, and discards what the client still sends.
    ///
    /// Closing a socket with unread bytes resets the connection. A client that is still writing its request would then
    /// report that reset, and never read the response that tells it what was wrong.
    pub async fn linger(&self) {
        let socket = &self.0.socket;
        if SockRef::from(socket).shutdown(Shutdown::Write).is_err() {
            return;
        }

        let end = Instant::now() + LINGER_LIMIT;
        let mut discarded = vec![0; MAX_READ];
        while Instant::now() < end {
            let read = socket.async_io(Interest::READABLE, || socket.try_read(&mut discarded));
            let Ok(Ok(1..)) = timeout(LINGER_SILENCE, read).await else { return };
        }
    }

    /// Waits until the client sends something or disconnects. Returns whether it is still connected.
    async fn is_connected(&self) -> Result<bool> {
        Ok(self.0.wait_readable().await? && !self.0.is_ended().await?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    const HOUR: Duration = Duration::from_secs(3600);

    async fn pair() -> (TcpStream, Socket, Watch) {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (socket, _) = listener.accept().await.unwrap();
        let (stream, watch) = Socket::new(socket, &Limits::default(), Traffic::default());
        (client, stream, watch)
    }

    /// How often a future is polled in an hour in which it stays pending.
    async fn looks<F: Future>(waiting: F) -> usize {
        let mut looks = 0;
        let mut waiting = Box::pin(waiting);
        let looked = poll_fn(|context| {
            looks += 1;
            waiting.as_mut().poll(context)
        });
        assert!(timeout(HOUR, looked).await.is_err(), "it came");
        looks
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_connection_is_not_polled() {
        let (mut client, mut stream, watch) = pair().await;
        assert!(looks(stream.peek()).await <= 3, "a new one");
        assert!(looks(watch.gone()).await <= 3, "a new one");
        client.write_all(b"x").await.unwrap();
        assert!(stream.peek().await.unwrap().is_some());
        assert_eq!(stream.read(&mut [0; 8]).await.unwrap(), 1);
        assert!(looks(watch.gone()).await <= 3, "one that spoke before");
        assert!(looks(stream.peek()).await <= 3, "one that spoke before");
        assert!(!watch.has_gone());
        drop(client);
        assert!(stream.peek().await.unwrap().is_none());
        watch.gone().await;
        assert!(watch.has_gone());
    }

    #[tokio::test]
    async fn one_read_does_not_make_the_engine_double_its_buffer_twice() {
        let (mut client, mut stream, _) = pair().await;
        let much = vec![b'x'; 8 * MAX_READ];
        let reading = async {
            let mut all = 0;
            let mut buffer = much.clone();
            while all < much.len() {
                let read = stream.read(&mut buffer).await.unwrap();
                assert!((1..=MAX_READ).contains(&read), "{read}");
                all += read;
            }
        };
        let (written, ()) = tokio::join!(client.write_all(&much), reading);
        written.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_disconnect_is_detected_behind_unread_bytes() {
        let (mut client, stream, watch) = pair().await;
        client.write_all(b"x").await.unwrap();
        assert!(stream.peek().await.unwrap().is_some());
        assert!(timeout(HOUR, watch.gone()).await.is_err(), "it sent more and is connected");
        client.shutdown().await.unwrap();
        assert_eq!(watch.gone().await.kind(), ErrorKind::UnexpectedEof);
        assert!(stream.peek().await.unwrap().is_some(), "the unread bytes are kept");
    }
}
