//! The certificate authority: one row for the whole cluster, without private keys.
//!
//! The row exists only after the authority was first used, so that a cluster without it keeps its format.

use super::rows::{Name, Rows, Visible, stored_in};
use crate::entry::Reply;
use crate::replica::Readable;
use crate::state::{State, Tx};
use crate::{IfCached, Interest, RestoredAuthority, View, Watch};
use model::authority::{Authority, Root};
use model::{Index, Row, Tenant};
use std::sync::Arc;

/// The table.
pub(crate) struct Table;

impl Rows for Table {
    stored_in!(plain authority: () => Arc<Row<Authority>>);
    const INTEREST: fn(Tenant) -> Interest = |_| Interest::Authority;
    const WATCH: Option<fn(Tenant) -> Watch> = Some(|_| Watch::Authority);
    // The roots are public.
    const VISIBLE: Visible<Self> = |_, _, _| true;
    const REDACT: fn(Readable, &mut Self::Row) = |by, row| {
        if !by.any(|it| it.operator_write()) {
            Arc::make_mut(row).claim.settings.shown = "{}".into();
        }
    };
    const NAME: Name<Self> = |_| Some("certificate-authority".to_owned());

    fn weight((): &(), row: Option<&Self::Row>) -> u64 {
        row.map_or(0, |row| {
            let roots =
                row.roots.iter().map(|root| root.certificate.len() + root.cross_signed.len());
            let peers = row.peers.iter().map(|peer| peer.roots.len());
            let bridges = row.bridges.iter().map(|link| link.len());
            (row.settings.shown.len() + roots.chain(peers).chain(bridges).sum::<usize>()) as u64
        })
    }
}

/// Gives a backup the authority that the cluster has after its restore.
pub(crate) fn restore(running: &State, backup: &mut State, choice: RestoredAuthority) {
    let Some(own) = Table::get(running, &()) else { return };

    let row = match (choice, Table::get(backup, &())) {
        (RestoredAuthority::OfBackup, _) => return,
        (RestoredAuthority::OfCluster, _) | (RestoredAuthority::OfBoth, None) => own,
        (RestoredAuthority::OfBoth, Some(saved)) => {
            let now = (running.time.0 / 1000).cast_signed();
            let former = |root: &Root| {
                let listed_until = root.listed_until.unwrap_or(now + 2 * root.longest_leaf);
                Root { listed_until: Some(listed_until), ..root.clone() }
            };

            let only_own =
                own.roots.iter().filter(|root| saved.roots.iter().all(|it| it.id != root.id));
            let roots = only_own.map(former).chain(saved.roots.iter().cloned()).collect();

            // The other datacenters are not restored, so what the cluster knows of them still holds.
            let peers = if own.peers.is_empty() { &saved.peers } else { &own.peers };

            Arc::new(Row {
                claim: Authority { roots, peers: peers.clone(), ..saved.claim.clone() },
                ..Row::clone(&saved)
            })
        }
    };

    Table::put(backup, &(), Some(row));
}

impl View {
    /// The certificate authority; `None` before its first use.
    pub fn authority(&self) -> IfCached<Option<&Arc<Row<Authority>>>> {
        self.holds(|| Interest::Authority)?;
        Ok(self.state().authority.get(&()))
    }
}

impl Tx<'_> {
    /// Replaces the authority if it was last modified at `unchanged`, or creates it if that is 0.
    pub fn put_authority(&mut self, mut claim: Authority, unchanged: Index) -> Reply {
        let old = Table::get(self.state, &());
        if old.as_ref().map_or(Index(0), |row| row.modified) != unchanged {
            return Reply::ConditionFailed;
        }

        if let Some(root) = claim.active()
            && root.created == Index(0)
            && !root.cross_signed.is_empty()
        {
            self.extend_lineages(&root.cross_signed);
        }

        let new = claim.roots.iter_mut().filter(|root| root.created == Index(0));
        new.for_each(|root| root.created = self.index);
        let row = self.row(claim, old.as_deref());
        self.write::<Table>(&(), Some(Arc::new(row)));
        self.touched.touch(Watch::Authority);
        Reply::Done
    }
}
