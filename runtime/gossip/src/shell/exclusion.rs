//! Nodes that are shut out count as left, and get no connection in either direction. So they receive no new key.

use super::Shell;
use crate::Status;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

impl Shell {
    /// Replaces the names, which are in lower case.
    pub(crate) fn exclude(&self, names: BTreeSet<String>) {
        let old = self.excluded.send_replace(names.clone());
        self.lock().republish(old.symmetric_difference(&names).cloned());
        self.publish();
    }

    /// Checks that the node with this name is not shut out.
    pub(super) fn admit(&self, name: &str) -> Result<(), String> {
        match self.excluded.borrow().contains(&name.to_lowercase()) {
            true => Err(format!("an operator has shut {name} out")),
            false => Ok(()),
        }
    }

    /// The same for the member at an address, unless another one has it now.
    pub(super) fn admit_address(&self, address: SocketAddr) -> Result<(), String> {
        if self.excluded.borrow().is_empty() {
            return Ok(());
        }
        let members = Arc::clone(&self.members.borrow());
        let there = members.iter().filter(|member| member.address == address);
        there
            .max_by_key(|member| member.status == Status::Alive)
            .map_or(Ok(()), |member| self.admit(&member.name))
    }
}
