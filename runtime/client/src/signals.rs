//! The signals that end the process, and the one that reloads its configuration.

use std::io;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Receives INT and TERM from its creation on, so that none is missed during the start.
pub struct Stop {
    interrupt: Signal,
    terminate: Signal,
}

impl Stop {
    /// Installs the handlers; the signals no longer end the process by themselves.
    pub fn listen() -> io::Result<Stop> {
        Ok(Stop {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
        })
    }

    /// Waits for the next signal and returns its name.
    pub async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.interrupt.recv() => "INT",
            _ = self.terminate.recv() => "TERM",
        }
    }
}

/// Receives HUP from its creation on; the signal no longer ends the process.
pub struct Reload(Signal);

impl Reload {
    /// Installs the handler.
    pub fn listen() -> io::Result<Reload> {
        Ok(Reload(signal(SignalKind::hangup())?))
    }

    /// Waits for the next signal; several that arrived meanwhile count as one.
    pub async fn next(&mut self) {
        self.0.recv().await;
    }
}

/// From now on, the signals that a program in Go ignores do not end the process. Children still get their defaults.
pub fn survive_others() -> io::Result<()> {
    use nix::sys::signal::Signal::{
        SIGALRM, SIGIO, SIGPWR, SIGUSR1, SIGUSR2, SIGVTALRM, SIGXCPU, SIGXFSZ,
    };
    // A handler stays installed after its receiver is dropped.
    [SIGUSR1, SIGUSR2, SIGALRM, SIGVTALRM, SIGXCPU, SIGXFSZ, SIGIO, SIGPWR]
        .into_iter()
        .try_for_each(|it| signal(SignalKind::from_raw(it as i32)).map(drop))
}
