//! Notifies the service manager of this process's state: systemd's notification protocol.
//!
//! systemd considers a unit with `Type=notify` started, and one with `Type=notify-reload` reloaded, once it receives
//! the notification; without one it ends the process after a time limit. If the service manager cannot be reached, the
//! agent continues.
//!
//! Source: systemd, `sd_notify(3)`.

use algorithms::sync::lock;
use nix::time::{ClockId, clock_gettime};
use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Mutex;
use std::time::Duration;
use tracing::warn;

/// How long the service manager may block a message before it is dropped.
const SEND_LIMIT: Duration = Duration::from_secs(1);

/// The service manager of this process, if it has one that listens.
pub struct Manager {
    socket: Option<SocketAddr>,
    /// Nothing is sent after the end has begun: the unit would seem to run again.
    is_stopping: Mutex<bool>,
}

impl Manager {
    /// The service manager that the environment names.
    pub fn from_environment() -> Manager {
        Manager::at(std::env::var_os(os::child::NOTIFY_SOCKET).as_deref())
    }

    fn at(name: Option<&OsStr>) -> Manager {
        let socket = name.filter(|name| !name.is_empty()).and_then(|name| {
            let found = address(name);
            found.map_err(|error| warn!(%error, socket = ?name, "service manager unknown")).ok()
        });
        Manager { socket, is_stopping: Mutex::new(false) }
    }

    /// Reports that requests are served.
    pub fn ready(&self) {
        self.send_state("READY=1", false);
    }

    /// Reports a reload until the returned value is dropped.
    pub fn reloading(&self) -> Reloading<'_> {
        if self.socket.is_some() {
            // Without the time, a reload that the service manager requested would never end.
            let began = clock_gettime(ClockId::CLOCK_MONOTONIC).map(Duration::from);
            let began = began.map_or(0, |time| time.as_micros());
            self.send_state(&format!("RELOADING=1\nMONOTONIC_USEC={began}"), false);
        }
        Reloading(self)
    }

    /// Reports that the process is ending; nothing is sent after that.
    pub fn stopping(&self) {
        self.send_state("STOPPING=1", true);
    }

    fn send_state(&self, message: &str, is_last: bool) {
        let Some(socket) = &self.socket else { return };
        let mut is_stopping = lock(&self.is_stopping);
        if *is_stopping {
            return;
        }
        *is_stopping = is_last;
        if let Err(error) = send(socket, message) {
            warn!(%error, state = message, "service manager not notified");
        }
    }
}

/// A reload in progress.
pub struct Reloading<'m>(&'m Manager);

impl Drop for Reloading<'_> {
    fn drop(&mut self) {
        // Whether the reload succeeded or not, the process serves requests.
        self.0.ready();
    }
}

fn address(name: &OsStr) -> io::Result<SocketAddr> {
    match name.as_bytes() {
        [b'/', ..] => SocketAddr::from_pathname(name),
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name),
        _ => Err(io::Error::new(io::ErrorKind::Unsupported, "neither a path nor an abstract name")),
    }
}

fn send(socket: &SocketAddr, message: &str) -> io::Result<()> {
    let own = UnixDatagram::unbound()?;
    own.set_write_timeout(Some(SEND_LIMIT))?;
    own.send_to_addr(message.as_bytes(), socket).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ffi::OsString;

    fn received(socket: &UnixDatagram) -> String {
        let mut message = [0; 256];
        let length = socket.recv(&mut message).expect("a message");
        String::from_utf8_lossy(&message[..length]).into_owned()
    }

    fn notifies_of_everything(socket: &UnixDatagram, manager: &Manager) {
        socket.set_nonblocking(true).expect("it is a socket");
        manager.ready();
        assert_eq!(received(socket), "READY=1");
        let reloading = manager.reloading();
        let message = received(socket);
        let time = message.strip_prefix("RELOADING=1\nMONOTONIC_USEC=").expect("with its time");
        assert!(time.parse::<u64>().is_ok_and(|time| time > 0), "{message}");
        drop(reloading);
        assert_eq!(received(socket), "READY=1");
        let reloading = manager.reloading();
        received(socket);
        manager.stopping();
        drop(reloading);
        manager.ready();
        assert_eq!(received(socket), "STOPPING=1");
        let more = socket.recv(&mut [0]).expect_err("it is the last");
        assert_eq!(more.kind(), io::ErrorKind::WouldBlock);
    }

    #[test]
    fn a_service_manager_is_notified_at_a_path_or_an_abstract_name() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("notify");
        let socket = UnixDatagram::bind(&path).expect("a free path");
        notifies_of_everything(&socket, &Manager::at(Some(path.as_os_str())));
        let name = format!("rutter-notify-{}", std::process::id());
        let free = SocketAddr::from_abstract_name(&name).expect("a short name");
        let socket = UnixDatagram::bind_addr(&free).expect("a free name");
        notifies_of_everything(&socket, &Manager::at(Some(&OsString::from(format!("@{name}")))));
    }

    #[test]
    fn an_unreachable_service_manager_is_no_error() {
        for name in ["", "/nowhere/notify", "@nobody-listens-here", "relative", "vsock:2:1234"] {
            let manager = Manager::at(Some(OsStr::new(name)));
            drop(manager.reloading());
            manager.stopping();
        }
        Manager::at(None).ready();
    }
}
