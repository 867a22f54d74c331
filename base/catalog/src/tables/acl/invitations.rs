//! Writes invitations and admissions. A use is counted in the same step that creates the machine's tokens.

use super::{Objects, Secrets};
use crate::Restore;
use crate::acl::{Amendment, InvitationChange, NewObject, Redemption, Stored};
use crate::state::{State, Tx};
use crate::tables::Rows;
use model::acl::{Admission, Enrolment, InvitationState, InvitedRole, Key, Kind, Object};
use model::{Index, Tenant, Text};

/// The most certificates in an invitation's lineage. After further rotations, it no longer verifies the cluster.
const MAX_LINEAGE: usize = 64;

impl Tx<'_> {
    /// Applies a change; `None` if its condition fails.
    pub(super) fn change_invitation(&mut self, change: InvitationChange) -> Option<()> {
        match change {
            InvitationChange::Redeem(redemption) => self.atomically(|tx| tx.redeem(*redemption)),
            InvitationChange::Amend(amendment) => self.atomically(|tx| tx.amend(*amendment)),
            InvitationChange::Revoke(id) => {
                let mut invitation = self.object(Kind::Invitation.key(id))?.invitation()?.clone();
                if invitation.revoked.is_some() {
                    return Some(());
                }

                invitation.revoked = Some(self.time);
                self.update_object(Object::Invitation(invitation.into()))
            }
            InvitationChange::SetAbsent { key, unchanged, since } => {
                let mut admission = self.unchanged_object(key, unchanged)?.admission()?.clone();

                admission.absent_since = since;
                self.update_object(Object::Admission(admission.into()))
            }
            InvitationChange::Forget { key, unchanged } => {
                self.unchanged_object(key.clone(), unchanged)?;
                self.remove_object(key)
            }
        }
    }

    /// Undoes the writes of a change whose condition fails halfway.
    fn atomically(&mut self, change: impl FnOnce(&mut Self) -> Option<()>) -> Option<()> {
        let written = self.before.len();
        let tables = self.state.tables;

        let done = change(self);
        if done.is_none() {
            self.roll_back(written, tables);
        }
        done
    }

    fn unchanged_object(&self, key: Key, modified: Index) -> Option<Stored> {
        self.object(key).filter(|row| row.modified == modified)
    }

    fn redeem(&mut self, redemption: Redemption) -> Option<()> {
        let Redemption { admission, objects, checked_at } = redemption;

        let stored = self.object(Kind::Invitation.key(admission.invitation))?;
        let mut invitation = stored.invitation()?.clone();
        if invitation.state(self.time) != InvitationState::Valid
            || invitation.grant.role != admission.grant.role
            || self.is_claimed_after(&admission, checked_at)
        {
            return None;
        }

        invitation.uses = invitation.uses.saturating_add(1);
        invitation.last_used = Some(self.time);
        invitation.last_used_by = admission.name.clone();
        self.update_object(Object::Invitation(invitation.into()))?;

        // If another machine had this name, its tokens and its right to certificates end here.
        self.remove_object(admission.key());
        if admission.grant.role.is_member() {
            self.remove_object(Kind::Enrolment.key(&admission.name));
        }

        if admission.grant.role == InvitedRole::Agent {
            let enrolment = Enrolment { node: admission.name.clone(), digest: admission.digest };
            self.create_object(Object::Enrolment(enrolment), None)?;
        }
        for NewObject { object, secret } in objects {
            match object {
                Object::Exclusion(_) => self.update_object(object)?,
                _ => self.create_object(object, secret)?,
            }
        }
        self.create_object(Object::Admission(admission.into()), None)
    }

    fn amend(&mut self, amendment: Amendment) -> Option<()> {
        let Amendment { admission, objects, removals, checked_at } = amendment;

        let keys = objects.iter().map(|new| new.object.key()).chain([admission.key()]);
        if keys.filter_map(|key| self.object(key)).any(|row| row.modified > checked_at) {
            return None;
        }

        for key in removals {
            self.remove_object(key);
        }
        for NewObject { object, secret } in objects {
            if secret.is_none() && self.object(object.key()).is_some() {
                self.update_object(object)?;
            } else {
                self.create_object(object, secret)?;
            }
        }

        self.write_object(admission.key(), Some(Object::Admission(admission.into())));
        Some(())
    }

    fn is_claimed_after(&self, admission: &Admission, index: Index) -> bool {
        let name = &admission.name;
        let keys = [admission.key(), Kind::Enrolment.key(name), Kind::Exclusion.key(name)];

        keys.into_iter().filter_map(|key| self.object(key)).any(|row| row.modified > index)
    }

    /// Adds a new root, signed by its predecessor, to the lineage of each valid invitation.
    pub(in crate::tables) fn extend_lineages(&mut self, cross_signed: &Text) {
        let rows = self.state.acl.of_kind(self.tenant, Kind::Invitation);
        let valid: Vec<_> = rows
            .filter_map(|row| row.invitation())
            .filter(|it| {
                it.state(self.time) == InvitationState::Valid && it.lineage.len() < MAX_LINEAGE
            })
            .cloned()
            .collect();

        for mut invitation in valid {
            invitation.lineage.push(cross_signed.clone());
            self.update_object(Object::Invitation(invitation.into()));
        }
    }
}

/// Gives a backup the present tokens of all recorded machines. Otherwise its restore would cut off the machines that have
/// joined since, and revive the rights and the tokens that were taken away.
///
/// Must be called while the backup still has its own admissions. `format` is that of the restore.
pub(super) fn keep_tokens_of_machines(running: &State, backup: &mut State, format: u32) {
    let tenant = Tenant::DEFAULT;
    let keeps_laptops = format >= Restore::KEEPS_LAPTOPS;

    for present in running.acl.of_kind(tenant, Kind::Admission) {
        let former = Objects::get(backup, &(tenant, present.key()));
        let both = former.iter().chain([present]).filter_map(|row| row.admission());

        for admission in both.filter(|it| keeps_laptops || it.grant.role.is_member()) {
            for key in admission.issued_objects() {
                let key = (tenant, key);
                Objects::put(backup, &key, Objects::get(running, &key));
            }
            for token in &admission.tokens {
                let key = (tenant, token.accessor);
                Secrets::put(backup, &key, Secrets::get(running, &key));
            }
        }

        // The enrolment would let a machine whose access has ended get certificates again.
        if let Some(ended) =
            present.admission().filter(|it| it.end.is_some() && it.grant.role.is_member())
        {
            Objects::put(backup, &(tenant, Kind::Enrolment.key(&ended.name)), None);
        }
    }
}
