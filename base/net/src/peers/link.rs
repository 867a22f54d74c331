//! An established connection: reads and writes at the same time, and detects that the other end is silent.
//!
//! Signs of life twice a second from thousands of client agents would keep a server busy, and would be most of what idle
//! servers send each other. So a connection rests unless somebody waits for a prompt response: it sends nothing, and
//! expects nothing, for up to [`REST`].

use super::Identity;
use super::frames::{Frame, Incoming, Outgoing};
use crate::tls::Connection;
use std::io;
use std::pin::Pin;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};

/// How often the client requests a sign of life, and after how many periods without any bytes an end closes the
/// connection. A machine that lost power closes nothing itself.
pub(super) const PING_PERIOD: Duration = Duration::from_millis(500);
const MAX_SILENT_PERIODS: u32 = 3;

/// The longest time without a request for a sign of life on a connection that may rest.
pub const REST: Duration = Duration::from_millis(4500);

/// The most bytes that the kernel holds unsent. More would delay short messages, which cannot pass them there.
const UNSENT_BYTES: u32 = 128 << 10;

/// The room for a read, and for the one after a read that filled it.
const READ_BYTES: usize = 2 << 10;
const LONG_READ_BYTES: usize = 64 << 10;

/// Whether a connection may rest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rests {
    /// The connection leads from a server to another datacenter.
    Never,
    /// It may rest, and is closed after a rest without requests.
    AsAgent,
    /// It may rest, and stays open for the next election or forwarded request.
    AsServer,
}

impl Rests {
    /// The rule that both ends derive if this client has connected to a server of this datacenter.
    pub(super) fn of(client: &Identity, datacenter: &str) -> Rests {
        if client.log.is_none() {
            Rests::AsAgent
        } else if client.datacenter == datacenter {
            Rests::AsServer
        } else {
            Rests::Never
        }
    }
}

/// An established connection.
pub(super) struct Link {
    reader: ReadHalf<Connection>,
    writer: WriteHalf<Connection>,
    /// Whether TLS may still hold bytes that were written.
    needs_flush: bool,
    incoming: Incoming,
    pub(super) outgoing: Outgoing,
    read_bytes: usize,
    pub(super) rests: Rests,
    period: Duration,
    period_end: Pin<Box<Sleep>>,
    silent_periods: u32,
}

/// What happened on a connection.
pub(super) enum Event {
    Frame(Frame),
    /// Another period has passed.
    Period,
}

/// Configures a socket before the first byte.
pub(super) fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    socket2::SockRef::from(stream).set_tcp_notsent_lowat(UNSENT_BYTES)
}

impl Link {
    pub(super) fn new(stream: Connection, rests: Rests) -> Link {
        let (reader, writer) = tokio::io::split(stream);
        Link {
            reader,
            writer,
            needs_flush: false,
            incoming: Incoming::default(),
            outgoing: Outgoing::default(),
            read_bytes: READ_BYTES,
            rests,
            period: PING_PERIOD,
            period_end: Box::pin(sleep(PING_PERIOD)),
            silent_periods: 0,
        }
    }

    pub(super) fn may_rest(&self) -> bool {
        self.rests != Rests::Never
    }

    /// Begins periods of this length now.
    pub(super) fn begin_periods(&mut self, period: Duration) {
        self.period = period;
        self.period_end.as_mut().reset(Instant::now() + period);
    }

    /// Makes the periods those of [`PING_PERIOD`], unless they are already.
    pub(super) fn end_rest(&mut self) {
        if self.period != PING_PERIOD {
            self.begin_periods(PING_PERIOD);
        }
    }

    /// Whether any bytes have arrived in this period.
    pub(super) fn has_received(&self) -> bool {
        self.silent_periods == 0
    }

    /// Sends and receives until something has happened. `budget` is the most bytes of incomplete messages.
    ///
    /// Dropping the future loses nothing.
    pub(super) async fn next(&mut self, budget: usize) -> io::Result<Event> {
        loop {
            if let Some(frame) = self.incoming.next(budget).map_err(invalid)? {
                return Ok(Event::Frame(frame));
            }
            self.incoming.bytes.reserve(self.read_bytes);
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
                    let read = read?;
                    if read == 0 {
                        return Err(io::Error::new(io::ErrorKind::ConnectionReset, "connection closed"));
                    }
                    self.read_bytes = if read < READ_BYTES { READ_BYTES } else { LONG_READ_BYTES };
                    self.silent_periods = 0;
                }
                sent = send, if has_unsent || self.needs_flush => {
                    sent?;
                    self.needs_flush = has_unsent;
                }
                () = &mut self.period_end => {
                    // If this process was stopped for a minute, that is one period: the bytes of the other end wait.
                    self.begin_periods(self.period);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_connection_between_the_servers_of_two_datacenters_never_rests() {
        for (log, datacenter, expected) in [
            (None, "here", Rests::AsAgent),
            (Some(1), "here", Rests::AsServer),
            (Some(1), "there", Rests::Never),
        ] {
            let client = Identity { log, datacenter: "here".into(), ..Identity::default() };

            assert_eq!(Rests::of(&client, datacenter), expected);
        }
    }
}
