//! An index of the nodes on which each source has rows. It is derived from the rows and not in snapshots.
//!
//! It has one entry for each source and node, not for each row. Other owners need no index: the rows of
//! an agent are on its own node, and those of clients are not reconciled. So it costs their
//! registrations nothing.

use imbl::OrdMap;
use model::{Folded, Owner, Tenant};

/// The number of rows of an owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Owned {
    /// Nodes.
    pub nodes: usize,
    /// Instances.
    pub instances: usize,
    /// Checks.
    pub checks: usize,
}

/// The nodes of each source.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct BySource(OrdMap<(Tenant, Owner), OrdMap<Folded, Owned>>);

impl BySource {
    /// Updates the counts for a row whose owner changes; `None` if the row is created or removed.
    #[inline]
    pub fn count(
        &mut self,
        tenant: Tenant,
        node: &Folded,
        old: Option<&Owner>,
        new: Option<&Owner>,
        of: fn(&mut Owned) -> &mut usize,
    ) {
        let old = old.filter(|owner| owner.is_source());
        let new = new.filter(|owner| owner.is_source());
        if old != new {
            self.recount(tenant, node, old, new, of);
        }
    }

    fn recount(
        &mut self,
        tenant: Tenant,
        node: &Folded,
        old: Option<&Owner>,
        new: Option<&Owner>,
        of: fn(&mut Owned) -> &mut usize,
    ) {
        if let Some(owner) = new {
            let nodes = self.0.entry((tenant, owner.clone())).or_default();
            *of(nodes.entry(node.clone()).or_default()) += 1;
        }
        let Some(key) = old.map(|owner| (tenant, owner.clone())) else { return };
        let nodes = self.0.get_mut(&key).expect("the old row was counted");
        let owned = nodes.get_mut(node).expect("the old row was counted");
        *of(owned) -= 1;
        if *owned == Owned::default() {
            nodes.remove(node);
        }
        if nodes.is_empty() {
            self.0.remove(&key);
        }
    }

    /// The sources that own rows.
    pub fn owners(&self, tenant: Tenant) -> impl Iterator<Item = &Owner> {
        let owners = self.0.keys().skip_while(move |(of, _)| *of < tenant);
        owners.take_while(move |(of, _)| *of == tenant).map(|(_, owner)| owner)
    }

    /// The nodes on which a source has rows, with the number of these rows.
    pub fn nodes(&self, tenant: Tenant, owner: &Owner) -> impl Iterator<Item = (&Folded, &Owned)> {
        self.0.get(&(tenant, owner.clone())).into_iter().flatten()
    }
}
