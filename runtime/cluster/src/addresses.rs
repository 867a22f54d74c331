//! Where the servers are now.
//!
//! The log records the address of each server, but a server that was restarted with another one could not be
//! reached there, and without a majority the log cannot be corrected. So requests are sent to the address that the
//! server publishes by gossip, if it is known.

use crate::network::{Kind, Messenger};
use crate::tags::{server_address, servers};
use arc_swap::ArcSwap;
use bytes::Bytes;
use consensus::Server;
use gossip::{Member, Status};
use rutter_core::BoxFuture;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

/// The addresses that the servers publish, by their ID in the log.
#[derive(Debug, Default)]
pub(crate) struct Addresses(ArcSwap<BTreeMap<u64, PublishedAddress>>);

#[derive(Debug, PartialEq, Eq)]
struct PublishedAddress {
    address: String,
    is_alive: bool,
}

impl Addresses {
    /// Replaces the addresses with those of these members.
    ///
    /// If two members have the same ID, a living member is preferred, and then the address that is in use already.
    pub fn update(&self, members: &[Member]) {
        let old = self.0.load();

        let mut all = Vec::new();
        for (member, tags) in servers(members) {
            let address = server_address(member, &tags);
            let is_alive = member.status == Status::Alive;
            all.push((tags.log, PublishedAddress { address, is_alive }));
        }

        // The map keeps the last entry for each ID, so the preferred entries are sorted to the end.
        all.sort_by_key(|(id, entry)| (entry.is_alive, old.get(id) == Some(entry)));
        let new = BTreeMap::from_iter(all);

        if **old != new {
            self.0.store(Arc::new(new));
        }
    }

    /// The address of a server that is alive.
    pub fn living(&self, id: u64) -> Option<String> {
        self.0.load().get(&id).filter(|entry| entry.is_alive).map(|entry| entry.address.clone())
    }
}

/// Sends requests to the published addresses.
#[derive(Debug)]
pub(crate) struct Located {
    pub inner: Arc<dyn Messenger>,
    pub addresses: Arc<Addresses>,
}

impl Located {
    fn locate(&self, mut server: Server) -> Server {
        if let Some(published) = self.addresses.0.load().get(&server.id) {
            server.address.clone_from(&published.address);
        }
        server
    }
}

impl Messenger for Located {
    fn call(
        &self,
        to: Server,
        kind: Kind,
        request: Bytes,
    ) -> BoxFuture<'static, io::Result<Bytes>> {
        self.inner.call(self.locate(to), kind, request)
    }

    fn notify_log(&self, to: Server, request: Bytes) {
        self.inner.notify_log(self.locate(to), request);
    }
}
