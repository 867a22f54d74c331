//! An established connection: reads and writes at the same time, and detects that the other end is silent.

use super::frames::{Frame, Incoming, Outgoing};
use crate::tls::Connection;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

/// How often the client requests a sign of life, and after how many periods without any bytes an end closes the
/// connection. A machine that lost power closes nothing itself.
pub(super) const PING_PERIOD: Duration = Duration::from_millis(500);
const MAX_SILENT_PERIODS: u32 = 3;

/// The most bytes that the kernel holds unsent. More would delay short messages, which cannot pass them there.
const UNSENT_BYTES: u32 = 128 << 10;

const READ_BYTES: usize = 64 << 10;

/// An established connection.
pub(super) struct Link {
    reader: ReadHalf<Connection>,
    writer: WriteHalf<Connection>,
    /// Whether TLS may still hold bytes that were written.
    needs_flush: bool,
    incoming: Incoming,
    pub(super) outgoing: Outgoing,
    periods: Interval,
    silent_periods: u32,
}

/// What happened on a connection.
pub(super) enum Event {
    Frame(Frame),
    /// Another [`PING_PERIOD`] has passed.
    Period,
}

/// Configures a socket before the first byte.
pub(super) fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    socket2::SockRef::from(stream).set_tcp_notsent_lowat(UNSENT_BYTES)
}

impl Link {
    pub(super) fn new(stream: Connection) -> Link {
        let (reader, writer) = tokio::io::split(stream);
        let mut periods = interval_at(Instant::now() + PING_PERIOD, PING_PERIOD);
        // If this process was stopped for a minute, that counts as one period: the bytes of the other end wait.
        periods.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Link {
            reader,
            writer,
            needs_flush: false,
            incoming: Incoming::default(),
            outgoing: Outgoing::default(),
            periods,
            silent_periods: 0,
        }
    }

    /// Sends and receives until something has happened. `budget` is the most bytes of incomplete messages.
    ///
    /// Dropping the future loses nothing.
    pub(super) async fn next(&mut self, budget: usize) -> io::Result<Event> {
        loop {
            if let Some(frame) = self.incoming.next(budget).map_err(invalid)? {
                return Ok(Event::Frame(frame));
            }
            self.incoming.bytes.reserve(READ_BYTES);
            let unsent = self.outgoing.next_bytes();
            let has_unsent = !unsent.is_empty();
            let send = async {
                match has_unsent {
                    true if self.writer.write_buf(unsent).await? == 0 => {
                        Err(io::ErrorKind::WriteZero.into())
                    }
                    true => Ok(()),
                    false => self.writer.flush().await,
                }
            };
            tokio::select! {
                read = self.reader.read_buf(&mut self.incoming.bytes) => {
                    if read? == 0 {
                        return Err(io::Error::new(io::ErrorKind::ConnectionReset, "connection closed"));
                    }
                    self.silent_periods = 0;
                }
                sent = send, if has_unsent || self.needs_flush => {
                    sent?;
                    self.needs_flush = has_unsent;
                }
                _ = self.periods.tick() => {
                    self.silent_periods += 1;
                    if self.silent_periods > MAX_SILENT_PERIODS {
                        return Err(io::Error::new(io::ErrorKind::TimedOut, "no sign of life"));
                    }
                    return Ok(Event::Period);
                }
            }
        }
    }
}

fn invalid(violation: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, violation)
}
