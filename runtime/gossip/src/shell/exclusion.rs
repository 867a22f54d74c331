//! Nodes that are shut out count as left, and get no connection in either direction. So they receive no new key.

use super::Shell;
use crate::Status;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

/// The nodes that are shut out.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Excluded {
    /// Their names, in lower case.
    pub names: BTreeSet<String>,
    /// The IDs of nodes that stay out under any name.
    pub ids: BTreeSet<u128>,
}

impl Shell {
    /// Replaces the nodes that are shut out.
    pub(crate) fn exclude(&self, new: &Excluded) {
        let old = self.excluded.send_replace(new.clone());

        let mut protocol = self.lock();
        protocol.republish(old.names.symmetric_difference(&new.names).cloned());
        protocol.bar(&new.ids);
        drop(protocol);

        self.publish();
    }

    /// Checks that the node with this name and this ID is not shut out.
    pub(super) fn admit(&self, name: &str, id: u128) -> Result<(), String> {
        let excluded = self.excluded.borrow();

        if excluded.ids.contains(&id) {
            Err(format!("an operator has removed {name}; run `rutter reset` on that machine"))
        } else if excluded.names.contains(&name.to_lowercase()) {
            Err(format!("an operator has shut {name} out"))
        } else {
            Ok(())
        }
    }

    /// Checks that the member at an address is not shut out, unless another node has that address now.
    pub(super) fn admit_address(&self, address: SocketAddr) -> Result<(), String> {
        if *self.excluded.borrow() == Excluded::default() {
            return Ok(());
        }
        let members = Arc::clone(&self.members.borrow());
        let there = members.iter().filter(|member| member.address == address);
        there
            .max_by_key(|member| member.status == Status::Alive)
            .map_or(Ok(()), |member| self.admit(&member.name, member.id))
    }
}
