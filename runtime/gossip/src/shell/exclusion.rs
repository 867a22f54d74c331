//! Nodes that are shut out count as left, and get no connection in either direction. So they receive no new key.

use super::Shell;
use crate::{Member, Status};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

impl Shell {
    /// Replaces the names, which are in lower case.
    pub(crate) fn exclude(&self, names: BTreeSet<String>) {
        if self.excluded.send_replace(names.clone()) != names {
            let protocol = self.lock();
            self.publish(protocol.members());
        }
    }

    /// Publishes the members. The caller holds the lock of the protocol.
    pub(super) fn publish(&self, mut members: Vec<Member>) {
        if !self.excluded.borrow().is_empty() {
            let excluded = members.iter_mut().filter(|it| self.admit(&it.name).is_err());
            excluded.for_each(|member| member.status = Status::Left);
        }
        self.members.send_replace(Arc::new(members));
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
