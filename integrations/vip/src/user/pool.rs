//! The balancer of a front as its connections share it, and the signal of a target's removal.

use algorithms::sync::lock;
use std::collections::BTreeMap;
use std::net::{SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use socket2::Type;
use tokio_util::sync::CancellationToken;

use super::balance::Balancer;
use super::{Options, Usage, socket_for};
use crate::plan::Target;

/// How many targets are tried for one connection.
pub(super) const MAX_ATTEMPTS: usize = 3;

/// The targets of one front.
pub(super) struct Pool {
    pub(super) front: SocketAddr,
    targets: Mutex<Targets>,
}

struct Targets {
    balancer: Balancer,
    removals: BTreeMap<SocketAddr, CancellationToken>,
}

/// One connection's use of a target. It counts as open until it is dropped.
pub(super) struct Lease {
    pool: Arc<Pool>,
    pub(super) address: SocketAddr,
    /// Cancelled when the target leaves the plan.
    pub(super) removed: CancellationToken,
}

impl Pool {
    pub(super) fn new(front: SocketAddr, options: &Options) -> Self {
        let balancer = Balancer::new(options, fastrand::Rng::new());
        Self { front, targets: Mutex::new(Targets { balancer, removals: BTreeMap::new() }) }
    }

    /// Replaces the targets, and ends the connections of those that are gone.
    pub(super) fn update(&self, targets: &[Target]) {
        let mut targets = targets.to_vec();
        targets.retain(|target| !leads_back(self.front, target.address));
        let Targets { balancer, removals } = &mut *lock(&self.targets);
        balancer.update(&targets);
        let mut gone = std::mem::take(removals);
        for Target { address, .. } in targets {
            removals.insert(address, gone.remove(&address).unwrap_or_default());
        }
        gone.values().for_each(CancellationToken::cancel);
    }

    /// Chooses a target that is not in `tried`.
    pub(super) fn lease(self: &Arc<Self>, tried: &[SocketAddr], now: Instant) -> Option<Lease> {
        let mut targets = lock(&self.targets);
        let address = targets.balancer.choose(tried, now)?;
        let removed = targets.removals.get(&address)?.clone();
        Some(Lease { pool: self.clone(), address, removed })
    }

    pub(super) fn usage(&self) -> Vec<Usage> {
        lock(&self.targets).balancer.usage(Instant::now())
    }
}

impl Lease {
    pub(super) fn note_latency(&self, sample: Duration) {
        self.note(|balancer| balancer.note_latency(self.address, sample));
    }

    pub(super) fn note_success(&self) {
        self.note(|balancer| balancer.note_success(self.address));
    }

    pub(super) fn note_failure(&self, cause: &dyn std::fmt::Display) {
        if self.note(|balancer| balancer.note_failure(self.address, Instant::now())) == Some(true) {
            let front = self.pool.front;
            let endpoint = self.address;
            tracing::warn!(%front, %endpoint, %cause, "an endpoint is left out after failures");
        }
    }

    /// Does nothing after the removal: a target that returns at the same address starts anew.
    fn note<T>(&self, change: impl FnOnce(&mut Balancer) -> T) -> Option<T> {
        let mut targets = lock(&self.pool.targets);
        (!self.removed.is_cancelled()).then(|| change(&mut targets.balancer))
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.note(|balancer| balancer.release(self.address));
    }
}

/// Whether the front itself would accept a connection to `target`, again and again.
fn leads_back(front: SocketAddr, target: SocketAddr) -> bool {
    let is_covered = front.ip().is_unspecified()
        && front.port() == target.port()
        && front.is_ipv4() == target.is_ipv4();
    front == target || (is_covered && is_local(target))
}

/// Looks up the route, and sends nothing. A local address is the source of packets to itself.
fn is_local(address: SocketAddr) -> bool {
    let source = || {
        let socket = UdpSocket::from(socket_for(address, Type::DGRAM)?);
        socket.connect(address)?;
        socket.local_addr()
    };
    let ip = address.ip();
    ip.is_loopback() || ip.is_unspecified() || source().is_ok_and(|source| source.ip() == ip)
}
