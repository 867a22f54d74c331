//! A number of bytes that all clients share, with a limit per client.
//!
//! Reserved bytes are released when the `Share` is dropped.

use crate::counts::Counts;
use algorithms::sync::lock;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};

/// The limits, and the bytes that are in use.
pub(super) struct Pool {
    all: usize,
    per_client: usize,
    in_use: Mutex<InUse>,
}

#[derive(Default)]
struct InUse {
    all: usize,
    by_client: Counts<IpAddr>,
}

/// The bytes reserved for one body; released when dropped.
pub(super) struct Share {
    pool: Arc<Pool>,
    client: IpAddr,
    bytes: usize,
}

impl Pool {
    pub fn new(all: usize, per_client: usize) -> Arc<Pool> {
        Arc::new(Pool { all, per_client, in_use: Mutex::default() })
    }

    /// An empty reservation.
    pub fn share(self: &Arc<Pool>, client: IpAddr) -> Share {
        Share { pool: Arc::clone(self), client, bytes: 0 }
    }

    /// The counts stay consistent after a panic elsewhere, because each change is one step.
    fn lock(&self) -> MutexGuard<'_, InUse> {
        lock(&self.in_use)
    }
}

impl Share {
    /// The number of reserved bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Reserves more bytes. Returns false if that exceeds a limit.
    #[must_use]
    pub fn grow(&mut self, bytes: usize) -> bool {
        let mut in_use = self.pool.lock();
        let of_client = in_use.by_client.of(&self.client);
        if of_client + bytes > self.pool.per_client || in_use.all + bytes > self.pool.all {
            return false;
        }
        if bytes > 0 {
            in_use.all += bytes;
            in_use.by_client.add(self.client, bytes);
            self.bytes += bytes;
        }
        true
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        if self.bytes == 0 {
            return;
        }
        let mut in_use = self.pool.lock();
        in_use.all -= self.bytes;
        in_use.by_client.subtract(&self.client, self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));
    const B: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2));

    #[test]
    fn one_client_cannot_use_all_space() {
        let pool = Pool::new(10, 6);
        let mut first = pool.share(A);
        assert!(first.grow(6) && !first.grow(1));
        assert!(!pool.share(A).grow(1), "however many requests it makes");
        let mut second = pool.share(B);
        assert!(second.grow(4) && !second.grow(1), "all together have a limit too");
        drop(first);
        assert!(second.grow(1), "released bytes can be used again");
    }
}
