//! Decides what an application means for a machine that the servers already know. This module does no I/O.

use crate::leader::cleanup::RETRY_TIME;
use catalog::View;
use catalog::acl::machines::Machine;
use model::acl::{Admission, Invitation, InvitationState, TokenPurpose};
use model::{Folded, Tenant, Timestamp};

/// The stored record of the machine that sends this admission, while it is admitted in the same role.
pub(super) fn of_same_machine<'v>(view: &'v View, new: &Admission) -> Option<Machine<'v>> {
    let stored = view.acl(Tenant::DEFAULT).get(new.key())?.admission()?;
    let is_same = stored.digest == new.digest && stored.grant.role == new.grant.role;

    (is_same && stored.end.is_none()).then(|| Machine::new(view, stored))
}

/// Whether the machine only gets again what this invitation has given it, which takes no use and writes nothing.
pub(super) fn is_retry(view: &View, new: &Admission, invitation: &Invitation) -> bool {
    let Some(machine) = of_same_machine(view, new) else { return false };
    if machine.record.invitation != new.invitation || !machine.is_intact() {
        return false;
    }

    let now = new.created;
    let is_valid = invitation.state(now) == InvitationState::Valid;

    if let Some(expires) = machine.token(TokenPurpose::User).and_then(|it| it.token.expires) {
        // Each run of a job gets its whole time, unless that would cost one of a limited number of uses.
        let is_renewable = is_valid && invitation.max_uses.is_none();
        if is_renewable || expires <= now {
            return false;
        }
    }

    // The machine's own use may have been the last one.
    is_valid || invitation.revoked.is_none() && now < machine.record.created.after(RETRY_TIME)
}

/// When an operator last removed a machine with this name, or a laptop with this secret, if no machine has been
/// admitted in its place since.
pub(super) fn removal(view: &View, new: &Admission) -> Option<Timestamp> {
    let objects = view.acl(Tenant::DEFAULT);
    if !new.grant.role.is_remote() {
        return objects.get(new.key())?.admission()?.removed();
    }

    // `rutter reset` gives a laptop another secret, but not another host name.
    let is_meant = |it: &&Admission| it.digest == new.digest || Folded::same(&it.name, &new.name);
    objects.remote_admissions().filter(is_meant).filter_map(Admission::removed).max()
}
