//! Finds out whether a proxy still reaches the instances of failed nodes.
//!
//! A failed node may have lost only its agent, and then its programs must keep their connections. But a machine without
//! power closes nothing, and its clients would wait for many minutes. Only a connection attempt tells the two apart.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};
use tracing::info;

/// How long an attempt may take. Linux sends its third SYN after three seconds, so two lost packets close nothing.
const CONNECT_LIMIT: Duration = Duration::from_millis(3500);

/// The time between two attempts. A node stays failed for days, and every proxy tries each of its instances.
const INTERVAL: Duration = Duration::from_secs(3);

/// The most connections that are attempted at once.
const MAX_CONNECTING: usize = 256;

/// How an attempt to connect has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reachability {
    /// The program runs.
    Accepts,
    /// The machine runs, and closes the connections of a program that has ended by itself.
    Refuses,
    /// Nothing answers at that address.
    Silent,
}

/// The addresses that are tried again and again.
pub struct Probes {
    watched: BTreeMap<SocketAddr, Watched>,
    attempts: JoinSet<(SocketAddr, Option<Reachability>)>,
    turns: Arc<Semaphore>,
}

struct Watched {
    /// An address counts as reachable until the first attempt has ended.
    last: Reachability,
    attempt: AbortHandle,
}

impl Default for Probes {
    fn default() -> Probes {
        let turns = Arc::new(Semaphore::new(MAX_CONNECTING));

        Probes { watched: BTreeMap::new(), attempts: JoinSet::new(), turns }
    }
}

impl Probes {
    /// Tries these addresses from now on, and forgets all others.
    pub fn watch(&mut self, addresses: &BTreeSet<SocketAddr>) {
        for (_, forgotten) in self.watched.extract_if(.., |address, _| !addresses.contains(address))
        {
            forgotten.attempt.abort();
        }

        for address in addresses {
            if !self.watched.contains_key(address) {
                self.schedule(*address, Reachability::Accepts, Duration::ZERO);
            }
        }
    }

    /// The watched addresses, each with the result of its last attempt.
    pub fn results(&self) -> BTreeMap<SocketAddr, Reachability> {
        self.watched.iter().map(|(address, watched)| (*address, watched.last)).collect()
    }

    /// The addresses whose connections are to be closed.
    pub fn silent(&self) -> BTreeSet<SocketAddr> {
        let silent = self.watched.iter().filter(|(_, it)| it.last == Reachability::Silent);

        silent.map(|(address, _)| *address).collect()
    }

    /// Resolves when an address has another result. Can be dropped at any time.
    pub async fn changed(&mut self) {
        while let Some(ended) = self.attempts.join_next_with_id().await {
            let Ok((id, (address, found))) = ended else { continue };
            let watched = self.watched.get(&address).filter(|watched| watched.attempt.id() == id);
            let Some(before) = watched.map(|watched| watched.last) else { continue };

            let now = found.unwrap_or(before);
            self.schedule(address, now, INTERVAL);
            if now != before {
                info!(%address, result = ?now, "tried to connect to an instance of a failed node");
                return;
            }
        }
        std::future::pending().await
    }

    fn schedule(&mut self, address: SocketAddr, last: Reachability, delay: Duration) {
        let turns = Arc::clone(&self.turns);
        let attempt = self.attempts.spawn(async move {
            sleep(delay).await;
            let _turn = turns.acquire().await;

            (address, connect(address).await)
        });

        self.watched.insert(address, Watched { last, attempt });
    }
}

/// `None` if this machine is at fault, for example because it has no file descriptor left.
async fn connect(address: SocketAddr) -> Option<Reachability> {
    let Ok(result) = timeout(CONNECT_LIMIT, TcpStream::connect(address)).await else {
        return Some(Reachability::Silent);
    };

    match result.map_err(|error| error.kind()) {
        Ok(_) => Some(Reachability::Accepts),
        Err(ErrorKind::ConnectionRefused) => Some(Reachability::Refuses),
        // In the machine's own network, it is ARP that times out.
        Err(ErrorKind::HostUnreachable | ErrorKind::TimedOut) => Some(Reachability::Silent),
        Err(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use socket2::{Domain, Socket, Type};

    #[tokio::test]
    async fn only_an_address_that_does_not_answer_at_all_is_silent() {
        let bound = || {
            let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
            socket.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
            let address = socket.local_addr().unwrap().as_socket().unwrap();
            (socket, address)
        };
        let ((open, accepting), (_closed, refusing), (full, silent)) = (bound(), bound(), bound());
        open.listen(16).unwrap();
        // Linux drops the SYNs for a socket whose queue is full.
        full.listen(0).unwrap();
        let _queued = TcpStream::connect(silent).await.unwrap();

        let mut probes = Probes::default();
        probes.watch(&[accepting, refusing, silent].into());
        probes.changed().await;
        probes.changed().await;

        let expected = [
            (accepting, Reachability::Accepts),
            (refusing, Reachability::Refuses),
            (silent, Reachability::Silent),
        ];
        assert_eq!(probes.results(), expected.into());

        probes.watch(&[accepting].into());
        assert_eq!(probes.silent(), BTreeSet::new());
    }
}
