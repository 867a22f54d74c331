//! Notifies the service manager of this process's state: systemd's notification protocol.
//!
//! systemd considers a unit with `Type=notify` started, and one with `Type=notify-reload` reloaded, once it receives
//! the notification; without one it ends the process after a time limit. If the service manager cannot be reached, the
//! agent continues.
//!
//! Source: systemd, `sd_notify(3)`.

use algorithms::sync::lock;
use nix::sys::socket::{ControlMessage, MsgFlags, sendmsg};
use nix::time::{ClockId, clock_gettime};
use std::ffi::OsStr;
use std::io::{self, IoSlice, Read};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram, UnixStream};
use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;
use tracing::warn;

/// How long the service manager may block a message before it is dropped.
const SEND_LIMIT: Duration = Duration::from_secs(1);

/// How long the service manager may take to close the sockets in its store.
const RELEASE_LIMIT: Duration = Duration::from_secs(5);

/// The most descriptors in one message, which is Linux's `SCM_MAX_FD`.
const MAX_DESCRIPTORS: usize = 253;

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

    /// Whether the service manager has a file descriptor store. systemd sets this variable from version 254 on, and the
    /// packaged unit does so for older versions.
    pub fn holds_sockets(&self) -> bool {
        self.socket.is_some() && std::env::var("FDSTORE").is_ok_and(|size| size != "0")
    }

    /// Has the service manager keep these sockets open over a restart or a crash. It closes them when the unit is stopped.
    pub fn store_sockets(&self, sockets: &[OwnedFd]) {
        let Some(manager) = &self.socket else { return };
        if !self.holds_sockets() {
            return;
        }

        for sockets in sockets.chunks(MAX_DESCRIPTORS) {
            // Without FDPOLL=0, systemd would drop a socket at its first error.
            if let Err(error) = send(manager, "FDSTORE=1\nFDNAME=listener\nFDPOLL=0", sockets) {
                warn!(%error, "sockets not stored, so clients will be refused during a restart");
            }
        }
    }

    /// Empties the store, and waits for that: a stored socket could block an address of a changed configuration.
    pub fn release_sockets(&self) {
        let Some(manager) = &self.socket else { return };
        if !self.holds_sockets() {
            return;
        }

        let sent = send(manager, "FDSTOREREMOVE=1\nFDNAME=listener", &[]);
        if let Err(error) = sent.and_then(|()| wait_until_processed(manager)) {
            warn!(%error, "the service manager may still hold the previous sockets");
        }
    }

    /// Whether the whole machine shuts down. systemd tells that only to root, so the packaged unit leaves a marker.
    pub fn take_shutdown_notice(&self) -> bool {
        let marker = std::env::var_os("RUTTER_SHUTDOWN_MARKER");
        marker.is_some_and(|marker| std::fs::remove_dir(Path::new(&marker)).is_ok())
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
        if let Err(error) = send(socket, message, &[]) {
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

fn send(socket: &SocketAddr, message: &str, descriptors: &[OwnedFd]) -> io::Result<()> {
    let own = UnixDatagram::unbound()?;
    own.set_write_timeout(Some(SEND_LIMIT))?;
    own.connect_addr(socket)?;

    let numbers = Vec::from_iter(descriptors.iter().map(AsRawFd::as_raw_fd));
    let rights = (!numbers.is_empty()).then_some(ControlMessage::ScmRights(&numbers));
    let text = [IoSlice::new(message.as_bytes())];
    sendmsg::<()>(own.as_raw_fd(), &text, rights.as_slice(), MsgFlags::empty(), None)?;
    Ok(())
}

/// Waits until the service manager has processed all earlier messages, which it shows by closing a descriptor.
fn wait_until_processed(manager: &SocketAddr) -> io::Result<()> {
    let (mut ours, theirs) = UnixStream::pair()?;
    send(manager, "BARRIER=1", &[theirs.into()])?;

    ours.set_read_timeout(Some(RELEASE_LIMIT))?;
    ours.read_to_end(&mut Vec::new()).map(drop)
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
