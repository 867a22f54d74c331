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

/// The published addresses by ID in the log, and whether the member there is alive.
#[derive(Debug, Default)]
pub(crate) struct Addresses(ArcSwap<BTreeMap<u64, (String, bool)>>);

impl Addresses {
    /// Takes over the addresses of the members. Of two with one ID, the living one counts, and then the one that did so far.
    pub fn update(&self, members: &[Member]) {
        let old = self.0.load();
        let mut all: Vec<_> = servers(members)
            .map(|(it, tags)| (tags.log, (server_address(it, &tags), it.status == Status::Alive)))
            .collect();
        all.sort_by_key(|(id, entry)| (entry.1, old.get(id) == Some(entry)));
        let new = BTreeMap::from_iter(all);
        if **old != new {
            self.0.store(Arc::new(new));
        }
    }

    /// The address of a server that is alive.
    pub fn living(&self, id: u64) -> Option<String> {
        self.0.load().get(&id).filter(|entry| entry.1).map(|entry| entry.0.clone())
    }
}

/// Sends requests to the published addresses.
#[derive(Debug)]
pub(crate) struct Located {
    pub inner: Arc<dyn Messenger>,
    pub addresses: Arc<Addresses>,
}

impl Messenger for Located {
    fn call(
        &self,
        mut to: Server,
        kind: Kind,
        request: Bytes,
    ) -> BoxFuture<'static, io::Result<Bytes>> {
        if let Some((address, _)) = self.addresses.0.load().get(&to.id) {
            to.address.clone_from(address);
        }
        self.inner.call(to, kind, request)
    }
}
