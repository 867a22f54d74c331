//! Decides which invitations and admissions the leader removes. This module does no I/O.
//!
//! A machine that is switched off leaves the catalog just as one that is gone for good. So its tokens end only after a
//! long absence, whose beginning is stored in order to survive a change of the leader.

use catalog::acl::{Change, InvitationChange, Stored};
use catalog::{NodeKey, View};
use model::acl::Kind;
use model::{Nanos, Tenant, Timestamp};

/// How long an invalid invitation is kept, so that a machine which brings it learns the exact cause.
pub(super) const INVITATION_DAYS: i64 = 30;

/// How long a machine can repeat its redemption for free.
pub(super) const RETRY_TIME: Nanos = days(1);

/// The absence after which the tokens of a node end: in an autoscaling group, and otherwise.
const EPHEMERAL_ABSENCE: Nanos = days(3);
const ABSENCE: Nanos = days(90);

const fn days(count: i64) -> Nanos {
    Nanos::seconds(count * 24 * 3600)
}

/// The changes that are due at this time.
pub(crate) fn due(view: &View, now: Timestamp) -> Vec<Change> {
    let objects = view.acl(Tenant::DEFAULT);
    let invitations = objects.all(Kind::Invitation).filter_map(|row| of_invitation(row, now));
    let admissions = objects.all(Kind::Admission).filter_map(|row| of_admission(view, row, now));

    invitations.chain(admissions).map(Change::Invitation).collect()
}

fn of_invitation(row: &Stored, now: Timestamp) -> Option<InvitationChange> {
    let since = row.invitation()?.invalid_since(now)?;
    forget_at(row, since.after(days(INVITATION_DAYS)), now)
}

fn of_admission(view: &View, row: &Stored, now: Timestamp) -> Option<InvitationChange> {
    let admission = row.admission()?;
    if !admission.grant.role.is_member() {
        return forget_at(row, admission.created.after(RETRY_TIME), now);
    }

    let node = NodeKey::new(Tenant::DEFAULT, &admission.name.as_str().into());
    let is_present = view.node_row(&node) != Ok(None);

    match admission.absent_since {
        None if is_present => None,
        None => Some(set_absent(row, Some(now))),
        Some(_) if is_present => Some(set_absent(row, None)),
        Some(since) if admission.is_ephemeral => {
            forget_at(row, since.after(EPHEMERAL_ABSENCE), now)
        }
        Some(since) => forget_at(row, since.after(ABSENCE), now),
    }
}

fn set_absent(row: &Stored, since: Option<Timestamp>) -> InvitationChange {
    InvitationChange::SetAbsent { key: row.key(), unchanged: row.modified, since }
}

fn forget_at(row: &Stored, end: Timestamp, now: Timestamp) -> Option<InvitationChange> {
    (end <= now).then(|| InvitationChange::Forget { key: row.key(), unchanged: row.modified })
}
