//! Sends log lines to the syslog of this host. A daemon that is absent or slow never delays the agent.
//!
//! Source: RFC 3164, 4.1.

use rutter_core::{FindingKind, Reporter};
use std::io::{self, Write};
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use supervisor::Task;
use tracing::Level;

const SOCKET: &str = "/dev/log";
/// The most lines that wait for the daemon; further ones are dropped.
const MAX_WAITING: usize = 4096;
/// The most bytes of a line.
const MAX_LINE: usize = 8192;

/// The destination.
pub struct Syslog {
    facility: usize,
    program: &'static str,
    lines: SyncSender<String>,
}

impl Syslog {
    /// Starts the thread that sends.
    pub fn start(facility: usize, program: &'static str) -> io::Result<Syslog> {
        let (lines, waiting) = sync_channel(MAX_WAITING);
        let socket = UnixDatagram::unbound()?;
        std::thread::Builder::new()
            .name("syslog".to_owned())
            .spawn(move || Task::reported("syslog").run(|| send_all(&socket, waiting)))?;
        Ok(Syslog { facility, program, lines })
    }

    /// Sends a line, with the severity that Consul gives its level.
    pub fn write(&self, level: Level, line: &str) {
        let severity = match level {
            Level::ERROR => 3,
            Level::WARN => 4,
            Level::INFO => 5,
            Level::DEBUG => 6,
            Level::TRACE => 7,
        };
        let priority = self.facility * 8 + severity;
        let time = jiff::ZonedDateTime::now();
        let line = line[..line.floor_char_boundary(MAX_LINE)].trim_end();
        let _dropped = self.lines.try_send(format!(
            "<{priority}>{} {}[{}]: {line}\n",
            time.strftime("%b %e %T"),
            self.program,
            std::process::id()
        ));
    }
}

/// Each line is addressed anew, so the daemon may be restarted.
fn send_all(socket: &UnixDatagram, lines: Receiver<String>) {
    let reporter = Reporter::new();
    let mut has_failed = false;

    for line in lines {
        let as_stream = |_| UnixStream::connect(SOCKET)?.write_all(line.as_bytes());
        let sent = socket.send_to(line.as_bytes(), SOCKET).map(drop).or_else(as_stream);

        if !has_failed && let Err(error) = &sent {
            tracing::warn!(%error, socket = SOCKET, "syslog gets no lines until its daemon listens");
        }
        has_failed = sent.is_err();

        reporter.set(sent.err().map(|error| {
            let detail = format!("the last log line did not reach syslog at {SOCKET}: {error}");
            let remedy =
                "start the syslog daemon, and run `rutter reload` on that node to log a line";
            FindingKind::LogFailing.finding(detail).with_remedy(remedy)
        }));
    }
}
