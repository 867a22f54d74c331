//! A relay between clients and a server. It counts connections, and can simulate a host that is cut off: connections
//! stay open, no data passes, and new connections are accepted but get no response.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex};

use algorithms::sync::lock;
use anyhow::Result;

/// A relay on a port of its own.
#[derive(Debug)]
pub struct Relay {
    /// Where it listens.
    pub addr: SocketAddr,
    state: Arc<State>,
}

#[derive(Debug, Default)]
struct State {
    taken: AtomicUsize,
    is_silent: Mutex<bool>,
    resumed: Condvar,
}

impl Relay {
    /// Forwards everything to this server. The relay listens at the server's IP address, so the server's certificate is
    /// valid for the relay too.
    pub fn start(to: SocketAddr) -> Result<Relay> {
        let listener = TcpListener::bind((to.ip(), 0))?;
        let relay = Relay { addr: listener.local_addr()?, state: Arc::default() };
        let state = relay.state.clone();
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                state.taken.fetch_add(1, Ordering::SeqCst);
                let state = state.clone();
                std::thread::spawn(move || pass_on(client, to, &state));
            }
        });
        Ok(relay)
    }

    /// The number of connections accepted so far.
    pub fn taken(&self) -> usize {
        self.state.taken.load(Ordering::SeqCst)
    }

    /// Stops forwarding.
    pub fn fall_silent(&self) {
        self.state.set_silent(true);
    }

    /// Forwards again, beginning with the data and the ends of connections that it has held back.
    pub fn resume(&self) {
        self.state.set_silent(false);
    }
}

fn pass_on(client: TcpStream, to: SocketAddr, state: &Arc<State>) {
    state.hold();
    let Ok(server) = TcpStream::connect(to) else { return };
    let (Ok(from_client), Ok(from_server)) = (client.try_clone(), server.try_clone()) else {
        return;
    };
    let answers = state.clone();
    std::thread::spawn(move || pump(from_server, client, &answers));
    pump(from_client, server, state);
}

fn pump(mut from: TcpStream, mut to: TcpStream, state: &State) {
    let mut bytes = vec![0; 64 << 10];
    while let Ok(length @ 1..) = from.read(&mut bytes) {
        state.hold();
        if to.write_all(&bytes[..length]).is_err() {
            break;
        }
    }
    state.hold();
    let _ = to.shutdown(Shutdown::Both);
}

impl State {
    fn set_silent(&self, is_silent: bool) {
        *lock(&self.is_silent) = is_silent;
        self.resumed.notify_all();
    }

    /// Waits for as long as the relay is silent.
    fn hold(&self) {
        let is_silent = lock(&self.is_silent);
        drop(self.resumed.wait_while(is_silent, |is_silent| *is_silent));
    }
}
