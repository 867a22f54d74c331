//! Accepts connections by TCP or on a unix socket.

use socket2::Socket;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;
use tokio::net::{TcpListener, TcpStream, UnixListener};

/// A listening socket.
pub(super) enum Listener {
    Tcp(TcpListener),
    Unix(UnixListener),
}

impl Listener {
    /// Takes a socket over, and returns its address if that is one of TCP.
    pub fn new(socket: OwnedFd) -> io::Result<(Listener, Option<SocketAddr>)> {
        let socket = Socket::from(socket);
        socket.set_nonblocking(true)?;
        let address = socket.local_addr()?.as_socket();
        let listener = match address {
            Some(_) => Listener::Tcp(TcpListener::from_std(socket.into())?),
            None => Listener::Unix(UnixListener::from_std(OwnedFd::from(socket).into())?),
        };
        Ok((listener, address))
    }

    /// The next connection. A client of a unix socket counts as one from loopback. Its stream has the same type, because the
    /// server needs only the system calls that both kinds have.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        match self {
            Listener::Tcp(listener) => listener.accept().await,
            Listener::Unix(listener) => {
                let stream = OwnedFd::from(listener.accept().await?.0.into_std()?);
                Ok((TcpStream::from_std(stream.into())?, (Ipv4Addr::LOCALHOST, 0).into()))
            }
        }
    }
}
