//! Removes the rows of a server's former node names, after a start under another name, and of a server that
//! has left.
//!
//! The node's id is stored in the data directory, but its name may change at each start, such as a
//! container's host name. The agent registers its services again under the new name. The rows under the
//! former name would stay passing for ever, because no agent runs their checks any more.
//!
//! | rows under the former name | what happens to them |
//! |---|---|
//! | the server's own rows, instances and checks of its agent, all sessions | removed |
//! | rows of sources that this server reads on its own, on any node | removed; the source registers them again |
//! | rows of other sources and of `http` | kept, with the node, which loses its id and liveness check |
//!
//! A former name is found by the server's own instance of service `consul`, which only the leader
//! writes. It is removed last, so that an interrupted removal is resumed.
//!
//! Source: Consul, `ensureNodeTxn`: the same id under another name renames the node. Decision 0000.

use crate::member_rows::{SERVERS, ServerRow};
use catalog::why::LIVENESS;
use catalog::{Command, IfCached, NodeKey, ServiceKey, View};
use model::{CheckId, InstanceId, Node, NodeName, Owner, Row, ServiceName, Tenant};
use reconcile::{Desired, reconcile};

/// A node name that a server no longer has, because it was renamed or has left.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FormerName(pub NodeName);

impl FormerName {
    /// The names of all registered servers for which `is_former` returns true.
    pub fn all(
        view: &View,
        mut is_former: impl FnMut(&Row<Node>) -> bool,
    ) -> IfCached<Vec<FormerName>> {
        let servers = ServiceKey::new(Tenant::DEFAULT, &ServiceName::from(SERVERS));
        let offers = view.service(&servers)?.into_iter();
        let former =
            offers.filter(|offer| offer.instance.owner == Owner::leader() && is_former(offer.node));
        Ok(former.map(|offer| FormerName(offer.node.name.clone())).collect())
    }

    pub fn as_name(&self) -> &NodeName {
        &self.0
    }

    /// The owner of the rows that this name's agent has registered. Their removal must be written as this owner.
    pub fn agent(&self) -> Owner {
        Owner::agent(&self.0.fold())
    }

    /// The commands that remove what was registered under this name, grouped by the owner that must write them.
    ///
    /// The owners are the agent, and the sources that the server read on its own under this name.
    pub fn registrations(&self, view: &View) -> IfCached<Vec<(Owner, Vec<Command>)>> {
        let sources =
            view.sources(Tenant::DEFAULT).filter(|owner| self.is_local_source(owner)).cloned();
        let removed = |owner: Owner| {
            // Reconciling against an empty desired state yields a removal for each row of the owner.
            let found = reconcile(view, Tenant::DEFAULT, &owner, &Desired::default())?;
            Ok((owner, found.removals))
        };

        [self.agent()].into_iter().chain(sources).map(removed).collect()
    }

    /// Whether an owner is a source that the server read on its own under this name.
    fn is_local_source(&self, owner: &Owner) -> bool {
        owner.as_source().is_some_and(|source| source.node == Some(self.0.fold()))
    }

    /// The commands that end the sessions of this name.
    pub fn sessions(&self, view: &View) -> IfCached<Vec<Command>> {
        let name = self.0.fold();
        let sessions = view.sessions(Tenant::DEFAULT)?.value.into_iter();
        let ended = sessions.filter(|row| row.node.fold() == name);
        Ok(ended.map(|row| Command::ExpireSession(row.id)).collect())
    }

    /// The commands that remove the server's own rows. They come before the rename of the node,
    /// because the name of a node that is alive is reserved.
    pub fn own_rows(&self) -> [Command; 2] {
        let name = || self.0.clone();
        [
            Command::RemoveCheck(name(), CheckId::from(LIVENESS)),
            Command::RemoveInstance(name(), InstanceId::from(SERVERS)),
        ]
    }

    /// The commands that remove the node itself, if it has no other rows. A node that still has the id of
    /// the renamed server is renamed instead.
    pub fn node(&self, renamed: Option<&ServerRow>, view: &View) -> IfCached<Vec<Command>> {
        let key = NodeKey::new(Tenant::DEFAULT, &self.0);
        let Some(row) = view.node(&key)?.value else { return Ok(Vec::new()) };

        let is_removed = |owner: &Owner| {
            [Owner::leader(), self.agent()].contains(owner) || self.is_local_source(owner)
        };
        let is_empty = view.stored_on(&key)?.iter().all(|row| is_removed(&row.owner))
            && view.checks_on(&key)?.value.iter().all(|row| is_removed(&row.owner));
        let is_ours = [Owner::leader(), Owner::nobody()].contains(&row.owner);
        let is_renamed = renamed.is_some_and(|server| server.node.id == row.id);
        if is_renamed || !is_empty || !is_ours {
            return Ok(Vec::new());
        }

        // Writing it unchanged makes the leader its owner, which may then remove it.
        Ok(vec![Command::PutNode(row.claim.clone()), Command::RemoveNode(self.0.clone())])
    }
}

#[cfg(test)]
mod tests;
