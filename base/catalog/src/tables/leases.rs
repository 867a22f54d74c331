//! Leases: which server runs a source that is read once for the whole cluster (invariant 8).
//!
//! A lease belongs to the owner of the source's rows. Its term is the index of the entry that took it,
//! so no two leases have the same. A reconciler writes rows of that owner only with this term as fence:
//! a server that has lost the lease without noticing cannot change them any more. The entries of a source
//! without a lease, such as one of a single node, have no fence.
//!
//! Renewals are not in the log. The leader keeps their timers, and marks a lease as vacant when they stop
//! (`cluster/leases`). Every change of a lease starts a new term, so the entries of the last holder stay fenced off.

use super::rows::{Needed, Rows, Visible, stored_in};
use crate::Interest;
use crate::Rejection;
use crate::entry::{Claim, Command, Entry, Reply, TakeLease};
use crate::state::{State, Tx};
use crate::view::View;
use crate::watch::Watch;
use model::{Index, Nanos, NodeName, Owner, Tenant, Timestamp};

/// The lease of a source, or of a sink that has one writer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lease {
    /// The node that has it, or that had it last if it is vacant; `None` if that node has removed the block.
    pub holder: Option<NodeName>,
    /// The index of the entry that changed the lease last. It increases with each change.
    pub term: Index,
    /// `None` if it was stored before format 16, and has not been taken since. Boxed,
    /// because each row of the history has the size of the largest row of any table.
    pub tenure: Option<Box<Tenure>>,
}

/// The state of a lease that its holder must renew.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Tenure {
    /// Whether the holder has stopped working, so that any node may take the lease at once.
    pub is_vacant: bool,
    /// When its work had succeeded last at the start of this term, if that is known.
    pub last_success: Option<Timestamp>,
    /// How long the source may stay unread before its instances are critical; 0 means for ever.
    pub stale_after: Nanos,
    /// A hash of the identity of the system that the holder reads or writes, if it is known. The owner's rows are from there.
    pub system: Option<u64>,
}

impl Lease {
    /// The system to which the lease belongs: see [`Tenure::system`].
    pub fn system(&self) -> Option<u64> {
        self.tenure.as_ref()?.system
    }

    /// Whether no node works under this lease, according to the catalog.
    pub fn is_vacant(&self) -> bool {
        self.holder.is_none() || self.tenure.as_ref().is_some_and(|tenure| tenure.is_vacant)
    }

    /// Whether this node is the holder, or was the last one.
    pub fn names(&self, node: &NodeName) -> bool {
        self.holder.as_ref().is_some_and(|holder| holder.fold() == node.fold())
    }
}

/// The leases by tenant and owner.
pub(crate) struct Leases;

impl Rows for Leases {
    stored_in!(plain leases: (Tenant, Owner) => Lease);
    const COUNTED: Option<&'static str> = Some("leases");
    const INTEREST: fn(Tenant) -> Interest = |_| Interest::Everything;
    // They are few, and decide whether a source may write.
    const NEEDED: Needed<Self> = |_, _, _, _| true;
    const WATCH: Option<fn(Tenant) -> Watch> = Some(Watch::Leases);
    const VISIBLE: Visible<Self> = |_, _, _| true;
    const KEEP: fn(&State, &mut State, u32) = |running, to, _| to.leases = running.leases.clone();
}

impl View {
    /// The lease of a source; `None` if it never had one.
    pub fn lease(&self, tenant: Tenant, owner: &Owner) -> Option<&Lease> {
        self.state().leases.get(&(tenant, owner.clone()))
    }

    /// All leases, each with its owner.
    pub fn leases(&self, tenant: Tenant) -> impl Iterator<Item = (&Owner, &Lease)> {
        let own = self.state().leases.iter().filter(move |((of, _), _)| *of == tenant);
        own.map(|((_, owner), lease)| (owner, lease))
    }

    /// Whether the lease of a source has a [`Tenure`].
    pub fn has_tenure(&self, tenant: Tenant, owner: &Owner) -> bool {
        self.state().has_tenure(tenant, owner)
    }
}

impl State {
    /// Whether the lease of a source has a [`Tenure`].
    pub(crate) fn has_tenure(&self, tenant: Tenant, owner: &Owner) -> bool {
        self.leases.get(&(tenant, owner.clone())).is_some_and(|lease| lease.tenure.is_some())
    }

    /// Refuses the entry of a source that does not have the term of its owner's lease.
    pub(crate) fn check_fence(&self, entry: &Entry) -> Result<(), Rejection> {
        let is_free = self.leases.is_empty() && entry.fence.is_none();
        if is_free || entry.claim == Claim::Explicit || !entry.owner.is_source() {
            return Ok(());
        }
        let takes = |command: &Command| matches!(command, Command::TakeLease(_));
        let lease = self.leases.get(&(entry.tenant, entry.owner.clone()));
        if entry.fence == lease.map(|lease| lease.term) || entry.commands.iter().all(takes) {
            return Ok(());
        }
        let holder = lease.and_then(|lease| lease.holder.clone());
        Err(Rejection::LeaseLost { owner: entry.owner.clone(), holder })
    }
}

impl Tx<'_> {
    /// Changes the lease of the entry's owner, if it still has the expected term.
    pub fn take_lease(&mut self, take: TakeLease) -> Reply {
        let key = (self.tenant, self.owner.clone());
        if self.state.leases.get(&key).map(|lease| lease.term) != take.expected {
            return Reply::ConditionFailed;
        }

        let tenure = take.tenure.map(Box::new);
        self.write::<Leases>(&key, Some(Lease { holder: take.holder, term: self.index, tenure }));
        self.touched.touch(Watch::Leases(self.tenant));

        Reply::Done
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::Outcome;
    use crate::tables::rig::{Rig, put_node};

    const SOURCE: &str = "source/marathon/main";

    fn take(holder: Option<&str>, expected: Option<Index>) -> Command {
        Command::TakeLease(TakeLease { holder: holder.map(Into::into), expected, tenure: None })
    }

    fn lease(rig: &Rig) -> Option<Lease> {
        rig.view.lease(Tenant::DEFAULT, &Owner::new(SOURCE)).cloned()
    }

    /// Takes the lease, as a server does; returns its new term.
    #[track_caller]
    fn taken(rig: &mut Rig, holder: Option<&str>) -> Option<Index> {
        let expected = lease(rig).map(|lease| lease.term);
        rig.reconciles(SOURCE, take(holder, expected));
        lease(rig).map(|lease| lease.term)
    }

    /// Writes as the source with this fence; returns whether that was refused.
    fn is_refused(rig: &mut Rig, owner: &str, fence: Option<Index>) -> bool {
        let outcome = rig.run_fenced(Owner::new(owner), fence, put_node("n9", 0, ""));
        matches!(outcome, Outcome::Refused(Rejection::LeaseLost { .. }))
    }

    #[test]
    fn only_the_holder_of_the_newest_lease_can_write() {
        let mut rig = Rig::new();
        assert!(!is_refused(&mut rig, SOURCE, None), "a single server needs no lease");
        assert!(is_refused(&mut rig, SOURCE, Some(Index(1))), "the lease does not exist");
        let first = taken(&mut rig, Some("n1"));
        assert!(is_refused(&mut rig, SOURCE, None));
        assert!(!is_refused(&mut rig, SOURCE, first));
        let second = taken(&mut rig, Some("n2"));
        assert!(is_refused(&mut rig, SOURCE, first));
        assert!(!is_refused(&mut rig, SOURCE, second));
        let free = taken(&mut rig, None);
        assert!(is_refused(&mut rig, SOURCE, second), "a freed lease still fences off others");
        assert!(!is_refused(&mut rig, SOURCE, free));
        assert!(!is_refused(&mut rig, "source/marathon/other", None));
        assert!(!is_refused(&mut rig, "agent/n1", None));
    }

    #[test]
    fn of_two_servers_that_take_the_same_lease_one_gets_it() {
        let mut rig = Rig::new();
        rig.reconciles(SOURCE, take(Some("n1"), None));
        let term = lease(&rig).map(|lease| lease.term);
        for expected in [None, Some(Index(99))] {
            let outcome = rig.run_fenced(Owner::new(SOURCE), None, take(Some("n2"), expected));
            assert_eq!(outcome, Outcome::Done(vec![Reply::ConditionFailed]));
        }
        assert_eq!(
            lease(&rig).map(|lease| (lease.holder, lease.term)),
            Some((Some("n1".into()), term.expect("taken")))
        );
    }
}
