//! Decides whose tokens, policies and roles a cluster has after a restore.
//!
//! A backup from the cluster's own past must not undo a revocation. Nothing records what was revoked, and a token that
//! has replaced a revoked one must survive too, so the cluster keeps its access control as a whole. Any other backup
//! brings its own, or a lost cluster could not be rebuilt.

use crate::View;
use crate::acl::Stored;
use crate::state::State;
use crate::tables::Rows;
use crate::tables::acl::Objects;
use model::acl::{Kind, Object, Policy};
use model::{Index, Owner, Row, Tenant};
use std::collections::BTreeSet;
use std::sync::Arc;
use uuid::Uuid;

/// Whose access control a cluster has after a restore.
///
/// The sender decides that and the entry states it, so that the rule can change without changing what a log means.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum RestoredAccess {
    /// That of the backup, and its source is not recorded. Before format 22, every restore did this.
    #[default]
    Unrecorded,
    /// That of the backup, which has this index in its own cluster.
    OfBackup(Index),
    /// The one that the cluster has.
    OfCluster,
}

/// The last restore that has replaced the cluster's access control.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AccessImport {
    /// The cluster that wrote the backup.
    pub origin: Uuid,
    /// The index of the backup in that cluster.
    pub saved: Index,
    /// The index of the restore in this cluster.
    pub restored: Index,
}

impl View {
    /// Whether this cluster has tokens that descend from those of a backup, so that any difference is a later change.
    ///
    /// The cluster `origin` wrote the backup at `index`. `own` has this cluster's ID, and its ID before a recovery.
    pub fn has_later_access_than(&self, origin: Uuid, index: Index, own: &[Uuid]) -> bool {
        let state = self.state();
        if state.acl.tokens.is_empty() {
            return false;
        }

        let import = state.access_import().filter(|import| !own.contains(&import.origin));
        match import {
            None => own.contains(&origin),
            // An older backup of this cluster undoes the import, so it must bring back its own tokens.
            Some(import) if own.contains(&origin) => index >= import.restored,
            // A newer backup of the other cluster has tokens that this cluster has never seen.
            Some(import) => origin == import.origin && index <= import.saved,
        }
    }

    /// The ID of the cluster whose backup has given this cluster its tokens.
    pub fn access_restored_from(&self) -> Option<Uuid> {
        self.state().access_import().map(|import| import.origin)
    }
}

impl State {
    fn access_import(&self) -> Option<AccessImport> {
        if self.restores.access.is_some() {
            return self.restores.access;
        }

        // An unrecorded restore has left only its own index, which is above that of its backup.
        let restored = self.tables.restored;
        self.restores.origin.map(|origin| AccessImport { origin, saved: restored, restored })
    }
}

/// Gives a backup the access control that the cluster has after the restore `id`, and records where that is from.
pub(super) fn restore(
    running: &State,
    backup: &mut State,
    choice: RestoredAccess,
    id: Uuid,
    origin: Uuid,
) {
    backup.restores.access = match choice {
        RestoredAccess::Unrecorded => None,
        RestoredAccess::OfBackup(saved) => {
            Some(AccessImport { origin, saved, restored: backup.index })
        }
        RestoredAccess::OfCluster => running.access_import(),
    };

    if choice == RestoredAccess::OfCluster {
        let deleted = deleted_policies(running, backup);
        backup.acl = Arc::clone(&running.acl);

        for row in deleted {
            recover_policy(backup, &row, id);
        }
    }
}

/// The policies that users have written and since deleted, as far as their return would grant nothing.
fn deleted_policies(running: &State, backup: &State) -> Vec<Stored> {
    let tenant = Tenant::DEFAULT;

    // Such a rule finds a policy by its name.
    let binds_policies = running
        .acl
        .of_kind(tenant, Kind::BindingRule)
        .any(|row| matches!(&row.claim, Object::BindingRule(rule) if rule.bind_type == *"policy"));
    if binds_policies {
        return Vec::new();
    }

    let admissions = backup.acl.of_kind(tenant, Kind::Admission).filter_map(|row| row.admission());
    let of_machines = BTreeSet::from_iter(admissions.flat_map(|it| it.issued_objects()));

    let mut policies = Vec::from_iter(backup.acl.of_kind(tenant, Kind::Policy).cloned());
    policies.retain(|row| {
        row.owner == Owner::http()
            && !of_machines.contains(&row.key())
            && !running.acl.objects.contains_key(&(tenant, row.key()))
    });
    policies
}

/// Adds a deleted policy under a new ID, because the tokens that it was taken from still link the old ID.
fn recover_policy(state: &mut State, row: &Stored, restore: Uuid) {
    let tenant = Tenant::DEFAULT;
    let Object::Policy(policy) = &row.claim else { return };
    if state.acl.names.contains_key(&(tenant, Kind::Policy.key(&policy.name))) {
        return;
    }

    // All servers must choose the same ID, and the ID of the restore is the only random number that they share.
    let id = Uuid::from_u128(policy.id.as_u128() ^ restore.as_u128());
    let claim = Object::Policy(Policy { id, ..policy.clone() });

    let key = (tenant, claim.key());
    Objects::put(state, &key, Some(Arc::new(Row { claim, ..Row::clone(row) })));
}
