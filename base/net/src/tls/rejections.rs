//! The nodes that have rejected this node's certificate from the cluster's authority.
//!
//! A client agent connects to such a node without a certificate, which is how it requests the next one. It keeps using
//! the certificate everywhere else, because a single node with a wrong clock must not cost it all its connections.

use algorithms::sync::lock;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// After this time the same certificate is presented again, because the fault may have been that of the other node.
const REMEMBERED: Duration = Duration::from_secs(60);

/// The most nodes that are remembered.
const MAX_NODES: usize = 1024;

/// The recent rejections.
#[derive(Debug, Default)]
pub(super) struct Rejections {
    by_node: Mutex<HashMap<SocketAddr, Rejection>>,
    added: Notify,
}

#[derive(Debug)]
struct Rejection {
    /// The hash of the certificate.
    certificate: u64,
    at: Instant,
}

impl Rejections {
    /// Notes that a node has rejected a certificate.
    pub fn add(&self, node: SocketAddr, certificate: u64) {
        let mut by_node = self.lock();
        by_node.retain(|_, rejection| rejection.at.elapsed() < REMEMBERED);
        if by_node.len() < MAX_NODES {
            by_node.insert(node, Rejection { certificate, at: Instant::now() });
        }

        self.added.notify_waiters();
    }

    /// Whether this node has recently rejected this certificate.
    pub fn has(&self, node: SocketAddr, certificate: u64) -> bool {
        self.lock().get(&node).is_some_and(|it| it.is_of(certificate))
    }

    /// Waits until any node has recently rejected the certificate that `present` returns.
    pub async fn wait(&self, present: impl Fn() -> Option<u64>) {
        loop {
            let added = self.added.notified();
            let is_rejected = |certificate| self.lock().values().any(|it| it.is_of(certificate));
            if present().is_some_and(is_rejected) {
                return;
            }

            added.await;
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<SocketAddr, Rejection>> {
        lock(&self.by_node)
    }
}

impl Rejection {
    fn is_of(&self, certificate: u64) -> bool {
        self.certificate == certificate && self.at.elapsed() < REMEMBERED
    }
}
