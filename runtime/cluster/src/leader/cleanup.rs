//! Decides which invitations and records of machines the leader removes. This module does no I/O.
//!
//! A machine that is switched off leaves the catalog just as one that is gone for good. So its tokens end only after a
//! long absence, whose beginning is stored in order to survive a change of the leader.
//!
//! A record outlives its tokens for as long as a backup or an invitation could undo an operator's decision.

use catalog::acl::machines::Machine;
use catalog::acl::{Change, InvitationChange, Stored};
use catalog::{NodeKey, View};
use model::acl::{AccessEnd, EndCause, InvitationState, InvitedRole, Kind};
use model::{Nanos, Tenant, Timestamp};

/// How long an invalid invitation is kept, so that a machine which brings it learns the exact cause.
pub(crate) const INVITATION_DAYS: i64 = 30;

/// How long a machine can repeat its redemption for free.
pub(crate) const RETRY_TIME: Nanos = days(1);

/// The absence after which the tokens of a node end: in an autoscaling group, and otherwise.
const EPHEMERAL_ABSENCE: Nanos = days(3);
const ABSENCE: Nanos = days(90);

/// How long a record outlives its machine's access. The restore of an even older backup brings the tokens back.
const REMEMBERED: Nanos = days(400);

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
    let machine = Machine::new(view, row.admission()?);
    let record = machine.record;

    match (record.end, record.grant.role) {
        (Some(end), _) => of_ended(view, row, end, now),
        (None, InvitedRole::Datacenter) => forget_at(row, record.created.after(RETRY_TIME), now),
        (None, InvitedRole::Operator | InvitedRole::User) => of_laptop(row, machine, now),
        (None, InvitedRole::Agent | InvitedRole::Server) => of_node(view, row, machine, now),
    }
}

fn of_node(
    view: &View,
    row: &Stored,
    machine: Machine<'_>,
    now: Timestamp,
) -> Option<InvitationChange> {
    let record = machine.record;
    let node = NodeKey::new(Tenant::DEFAULT, &record.name.as_str().into());
    let is_present = view.node_row(&node) != Ok(None);

    let since = match record.absent_since {
        None if is_present => return None,
        None => return Some(set_absent(row, Some(now))),
        Some(_) if is_present => return Some(set_absent(row, None)),
        Some(since) => since,
    };

    let end = since.after(if record.is_ephemeral { EPHEMERAL_ABSENCE } else { ABSENCE });
    if end <= now && machine.has_lost_rights() {
        return Some(InvitationChange::Amend(machine.end(EndCause::Absent, now).into()));
    }
    forget_at(row, end, now)
}

fn of_laptop(row: &Stored, machine: Machine<'_>, now: Timestamp) -> Option<InvitationChange> {
    let record = machine.record;
    if machine.tokens().next().is_some() {
        return None;
    }

    let Some(since) = record.absent_since else { return Some(set_absent(row, Some(now))) };

    // No restore revives a token that has expired, and jobs may leave thousands of such records.
    let has_expired = record.grant.access_ttl.is_some_and(|ttl| record.created.after(ttl) <= now);
    let is_needless = has_expired && !machine.has_lost_rights();
    forget_at(row, since.after(if is_needless { Nanos(0) } else { REMEMBERED }), now)
}

fn of_ended(view: &View, row: &Stored, end: AccessEnd, now: Timestamp) -> Option<InvitationChange> {
    let record = row.admission()?;
    let objects = view.acl(Tenant::DEFAULT);

    // Only the record tells a later invitation that it may use the name.
    if record.grant.role.is_member()
        && objects.exclusion(&record.name).is_some_and(|it| it.lifted.is_none())
    {
        return None;
    }

    let overrules_invitations = end.cause == EndCause::Removed || !record.revocations.is_empty();
    let mut invitations = objects.all(Kind::Invitation).filter_map(|row| row.invitation());
    if overrules_invitations
        && invitations.any(|it| it.created <= end.time && it.state(now) == InvitationState::Valid)
    {
        return None;
    }

    let is_routine = record.is_ephemeral && end.cause != EndCause::Removed;
    forget_at(row, end.time.after(if is_routine { EPHEMERAL_ABSENCE } else { REMEMBERED }), now)
}

fn set_absent(row: &Stored, since: Option<Timestamp>) -> InvitationChange {
    InvitationChange::SetAbsent { key: row.key(), unchanged: row.modified, since }
}

fn forget_at(row: &Stored, end: Timestamp, now: Timestamp) -> Option<InvitationChange> {
    (end <= now).then(|| InvitationChange::Forget { key: row.key(), unchanged: row.modified })
}
