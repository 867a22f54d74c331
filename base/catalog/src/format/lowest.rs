//! The lowest format that can represent a value.
//!
//! Every entry, outcome and snapshot is written in it. So an older program can open the data directory
//! until the first entry that it cannot read, and snapshots of the same state are the same bytes on all
//! servers. `docs/durability.md` lists what each format added.

use crate::acl::{self, InvitationChange};
use crate::legacy::Encoding;
use crate::restore::Restores;
use crate::routes;
use crate::state::State;
use crate::steering::{Change, Steering};
use crate::tables::Before;
use crate::tables::history::PastRow;
use crate::{
    AnyRow, Cause, Command, Entry, Outcome, Rejection, Reply, RestoredAccess, RestoredAuthority,
};
use model::acl::{Admission, Grant, InvitedRole, Key, Kind, Object, Right};
use model::route::Route;
use model::{Check, Index, Instance, Mesos};

/// The format since which there are named ports.
const PORTS: u32 = 2;
/// The format since which there are held instances.
const HOLDS: u32 = 3;
/// The format since which there are roles in a Mesos cluster.
const MESOS: u32 = 4;
/// The format since which tasks have apps.
const APPS: u32 = 5;
/// The format since which several servers write: with leases, fences and forwarded requests.
const SERVERS: u32 = 6;
/// The format since which there are the resources of AWS Cloud Map.
const CLOUD_MAP: u32 = 7;
/// The format since which there are prepared queries, config entries and coordinates.
const QUERIES: u32 = 8;
/// The format since which virtual IPs have addresses.
const VIPS: u32 = 9;
/// The format since which the configuration of autopilot is stored.
const AUTOPILOT: u32 = 10;
/// The format since which there are tokens and policies.
const ACL: u32 = 11;
/// The format since which backups are restored.
const RESTORES: u32 = 12;
/// The format since which there is a certificate authority.
const AUTHORITY: u32 = 13;
/// The format since which the time of the log can be set back.
const SET_TIME: u32 = 14;

/// The format since which access control has objects about nodes.
const NODE_ACCESS: u32 = 15;

/// The format since which leases are renewed, apps have rows, and the end of a task counts for both its rows.
const TENURES: u32 = 16;

/// The format since which a restore can keep the roots of the certificate authority.
const KEPT_AUTHORITY: u32 = 16;

/// The format since which sessions set the status of checks.
const SESSION_CHECKS: u32 = 16;

/// The format since which operators set weights and service ports, and drains are kept.
const STEERING: u32 = 16;

/// The format since which servers share their guests.
const GUESTS: u32 = 16;

/// The format since which a service port can carry HTTP.
const HTTP_PORTS: u32 = 17;

/// The format since which there are invitations, admissions and invited datacenters.
const INVITATIONS: u32 = 17;

/// The format since which facts of checks, selections of drains, minimums and silences can be stored as what they are.
pub const TYPED: u32 = 18;

/// The format since which the records of machines are amended, and remember revocations and removals.
pub(crate) const RECORDS: u32 = 19;

/// The format since which there are routes other than plain service ports.
const ROUTES: u32 = 20;

/// The format since which there are certificates of sites, grants of groups, and routes with HTTPS or a named port.
const SITES: u32 = 21;

/// The format since which a restore can keep the tokens of the running cluster, and records when it replaces them.
const KEPT_ACCESS: u32 = 22;

/// The lowest format that can represent an entry, given its commands as they are encoded.
pub(super) fn of_entry(entry: &Entry, commands: &[Command]) -> u32 {
    let header = if entry.encoding == Encoding::Typed {
        TYPED
    } else if entry.first_tried.is_some() || entry.fence.is_some() {
        SERVERS
    } else {
        1
    };

    header.max(highest(commands.iter().map(of_command)))
}

fn of_command(command: &Command) -> u32 {
    match command {
        Command::PutInstance(instance) => of_instance(instance),
        Command::PutCheck(check) => of_check(check),
        Command::HoldInstance(..) | Command::EndHolds(_) => HOLDS,
        Command::TakeLease(take) if take.tenure.is_some() => TENURES,
        Command::TakeLease(_) => SERVERS,
        Command::PutApp(_) | Command::RemoveApp(_) | Command::EndTask(..) => TENURES,
        Command::Steer(steer) => of_change(&steer.change),
        Command::Route(request) => match &request.change {
            routes::Change::Set(route, _) if needs_sites(route) => SITES,
            _ => ROUTES,
        },
        Command::Site(_) => SITES,
        Command::Acl(change) if changes_groups(change) => SITES,
        Command::Guest(..) => GUESTS,
        Command::CloudMap(_) => CLOUD_MAP,
        Command::Acl(change) if changes_records(change) => RECORDS,
        Command::Acl(change) if matches!(**change, acl::Change::Invitation(_)) => INVITATIONS,
        Command::Acl(change) if is_of_invitations(&change.key()) => INVITATIONS,
        Command::Acl(change) if writes_token_with_home(change) => INVITATIONS,
        Command::Acl(change) if change.key().is_of_nodes() => NODE_ACCESS,
        Command::Acl(_) => ACL,
        Command::CreateQuery(_)
        | Command::UpdateQuery(_)
        | Command::RemoveQuery(_)
        | Command::PutConfigEntry(..)
        | Command::RemoveConfigEntry { .. }
        | Command::PutCoordinates(_) => QUERIES,
        Command::SetMinimum(_) | Command::PutSilence(_) | Command::RemoveSilence(_) => TYPED,
        Command::PutVipRange(..) => VIPS,
        Command::SetTime(_) => SET_TIME,
        Command::PutAuthority(authority, _) if !authority.peers.is_empty() => INVITATIONS,
        Command::PutAuthority(..) => AUTHORITY,
        Command::PutAutopilot(..) => AUTOPILOT,
        Command::Restore(restore) if restore.access != RestoredAccess::Unrecorded => {
            KEPT_ACCESS.max(restore.format)
        }
        Command::Restore(restore) if restore.authority != RestoredAuthority::OfBackup => {
            KEPT_AUTHORITY.max(restore.format)
        }
        Command::Restore(restore) => RESTORES.max(restore.format),
        Command::Transact(operations) => {
            highest(operations.iter().filter_map(|one| one.does.as_deref()).map(of_command))
        }
        Command::PutNode(_)
        | Command::EnsureNode(_)
        | Command::RemoveNode(_)
        | Command::RemoveInstance(..)
        | Command::RemoveCheck(..)
        | Command::KvPut(_)
        | Command::KvDelete(..)
        | Command::KvDeleteTree(_)
        | Command::CreateSession(_)
        | Command::DestroySession(_)
        | Command::ExpireSession(_)
        | Command::ReapTombstones(_)
        | Command::SetHistoryLimits(_) => 1,
    }
}

fn of_change(change: &Change) -> u32 {
    match change {
        Change::ForgetTagDrain(_) => TYPED,
        Change::SetHttpPort(_) => HTTP_PORTS,
        Change::SetWeight(_)
        | Change::RemoveWeight(_)
        | Change::SetPort(_)
        | Change::KeepDrain(_)
        | Change::ForgetDrains(_) => STEERING,
    }
}

fn of_steering(steering: &Steering) -> u32 {
    if steering.is_http { HTTP_PORTS } else { STEERING }
}

fn of_check(check: &Check) -> u32 {
    match &check.definition {
        Some(definition) if !definition.session_name.is_empty() => SESSION_CHECKS,
        _ => 1,
    }
}

fn of_instance(instance: &Instance) -> u32 {
    let names = instance.cloud_map.as_deref();
    match instance.mesos.as_deref() {
        _ if instance.steered.is_http => HTTP_PORTS,
        _ if instance.steered != model::Steered::NONE => STEERING,
        _ if names.is_some_and(|of| !(of.instance.is_empty() && of.request.is_empty())) => {
            CLOUD_MAP
        }
        Some(Mesos::Task(task)) if task.app.is_some() => APPS,
        Some(_) => MESOS,
        None if !instance.ports.is_empty() => PORTS,
        None => 1,
    }
}

/// The lowest format that can represent an outcome.
pub(super) fn of_outcome(outcome: &Outcome) -> u32 {
    match outcome {
        Outcome::Done(replies) => highest(replies.iter().map(|reply| match reply {
            Reply::Done | Reply::ConditionFailed => 1,
            Reply::Id(_) => CLOUD_MAP,
            Reply::Shown(shown) => highest(shown.iter().map(|shown| match &shown.row {
                AnyRow::Instance(row) => of_instance(row),
                AnyRow::Check(row) => of_check(row),
                AnyRow::Node(_) | AnyRow::Kv(..) => 1,
            })),
        })),
        Outcome::Refused(refusal) => of_refusal(refusal),
    }
}

fn of_refusal(refusal: &Rejection) -> u32 {
    match refusal {
        Rejection::LeaseLost { .. } => SERVERS,
        Rejection::CloudMap(_) => CLOUD_MAP,
        Rejection::NotRestored(_) => RESTORES,
        Rejection::QueryNameTaken(_) | Rejection::QueryNameIsId(_) => QUERIES,
        Rejection::Failed(failures) => {
            highest(failures.iter().map(|failure| match &failure.cause {
                Cause::Refused(refusal) => of_refusal(refusal),
                _ => 1,
            }))
        }
        _ => 1,
    }
}

/// The lowest format that can represent a state. It depends on nothing else, so it is equal on all
/// servers, also on those that loaded a snapshot instead of replaying the log.
pub(super) fn of_state(state: &State) -> u32 {
    if state.restores.access.is_some() {
        return KEPT_ACCESS;
    }
    // These indexes stay when the last row and its history are gone.
    if state.tables.sites > Index(0) || has_object(state, names_group) {
        return SITES;
    }
    if state.tables.routes > Index(0) {
        return ROUTES;
    }
    if has_object(state, needs_records) {
        return RECORDS;
    }
    if state.encoding == Encoding::Typed {
        return TYPED;
    }
    if has_invitations(state) {
        return INVITATIONS;
    }
    if let Some(format) = of_all_steering(state) {
        return format;
    }
    if has_tenures(state) {
        return TENURES;
    }
    if has_session_checks(state) {
        return SESSION_CHECKS;
    }
    if !state.guests.is_empty() {
        return GUESTS;
    }

    let mut past = state.history.entries.values().flat_map(|entry| &entry.rows);
    if state.acl.objects.keys().any(|(_, key)| key.is_of_nodes())
        || past
            .any(|row| matches!(row, PastRow::Row(Before::Acl((_, key), _)) if key.is_of_nodes()))
    {
        return NODE_ACCESS;
    }
    if !state.authority.is_empty() {
        return AUTHORITY;
    }
    let is_refused =
        |outcome: &Outcome| matches!(outcome, Outcome::Refused(Rejection::NotRestored(_)));
    if state.restores != Restores::default()
        || state.requests.iter().any(|(_, _, outcome)| is_refused(outcome))
    {
        return RESTORES;
    }
    if state.tables.acl > Index(0) {
        return ACL;
    }
    if !state.autopilot.is_empty() {
        return AUTOPILOT;
    }
    if !state.vips.ranges.is_empty() {
        return VIPS;
    }
    // The index of a table stays when its rows and their history are gone.
    let tables = &state.tables;
    if tables.queries.max(tables.config_entries).max(tables.coordinates) > Index(0) {
        return QUERIES;
    }
    if !state.cloud_map.is_empty() {
        return CLOUD_MAP;
    }

    of_single_rows(state)
}

/// The format that leases, holds, instances, outcomes and the history need, in a state without any newer table.
fn of_single_rows(state: &State) -> u32 {
    let leases = if state.leases.is_empty() { 1 } else { SERVERS };
    let holds = if state.holds.is_empty() { 1 } else { HOLDS };
    let instances = state.instances.iter().map(|(_, row)| of_instance(row));
    let outcomes = state.requests.iter().map(|(_, _, outcome)| of_outcome(outcome));
    let past = state.history.entries.values().flat_map(|entry| &entry.rows).map(|row| match row {
        PastRow::Row(Before::Instance(_, Some(row))) => of_instance(row),
        PastRow::Row(Before::Hold(..)) => HOLDS,
        PastRow::Row(Before::Lease(..)) => SERVERS,
        PastRow::Row(
            Before::Namespace(..)
            | Before::CloudMapService(..)
            | Before::Revision(..)
            | Before::Operation(..)
            | Before::PendingHealth(..),
        ) => CLOUD_MAP,
        PastRow::Row(_) | PastRow::Kv(..) => 1,
    });
    leases.max(holds).max(highest(instances.chain(outcomes).chain(past)))
}

/// Whether a state or its history has a row that needs [`TENURES`].
fn has_tenures(state: &State) -> bool {
    let mut past = state.history.entries.values().flat_map(|entry| &entry.rows);
    let is_new = |row: &PastRow| match row {
        PastRow::Row(Before::App(..) | Before::TaskEnd(..)) => true,
        PastRow::Row(Before::Lease(_, Some(lease))) => lease.tenure.is_some(),
        _ => false,
    };

    !state.apps.is_empty()
        || !state.task_ends.is_empty()
        || state.leases.values().any(|lease| lease.tenure.is_some())
        || past.any(is_new)
}

/// The format that the settings of services need, in a state and its history; `None` if there are none.
///
/// No instance is steered without such a row.
fn of_all_steering(state: &State) -> Option<u32> {
    let present = state.steering.values().map(|row| of_steering(row));
    let past =
        state.history.entries.values().flat_map(|entry| &entry.rows).filter_map(|row| match row {
            PastRow::Row(Before::Steering(_, Some(row))) => Some(of_steering(row)),
            PastRow::Row(Before::Steering(_, None)) => Some(STEERING),
            _ => None,
        });

    present.chain(past).max()
}

/// Whether a state, its history or a remembered outcome has a check that needs [`SESSION_CHECKS`].
fn has_session_checks(state: &State) -> bool {
    let is_new = |check: &Check| of_check(check) == SESSION_CHECKS;
    let mut past = state.history.entries.values().flat_map(|entry| &entry.rows);

    state.checks.iter().any(|(_, row)| is_new(row))
        || past.any(|row| matches!(row, PastRow::Row(Before::Check(_, Some(row))) if is_new(row)))
        || state.requests.iter().any(|(_, _, outcome)| of_outcome(outcome) == SESSION_CHECKS)
}

/// Whether a state or its history has a row that needs [`INVITATIONS`].
fn has_invitations(state: &State) -> bool {
    let mut past = state.history.entries.values().flat_map(|entry| &entry.rows);

    // Only a datacenter with peers has tokens with a home, and it never loses its peers.
    state.authority.values().any(|row| !row.peers.is_empty())
        || state.acl.objects.keys().any(|(_, key)| is_of_invitations(key))
        || past.any(
            |row| matches!(row, PastRow::Row(Before::Acl((_, key), _)) if is_of_invitations(key)),
        )
}

/// Whether a state or its history has such an object of access control.
fn has_object(state: &State, is_such: fn(&Object) -> bool) -> bool {
    let mut past = state.history.entries.values().flat_map(|entry| &entry.rows);

    state.acl.objects.values().any(|row| is_such(row))
        || past.any(|row| matches!(row, PastRow::Row(Before::Acl(_, Some(row))) if is_such(row)))
}

/// Whether a route has an option that needs [`SITES`].
pub(crate) fn needs_sites(route: &Route) -> bool {
    route.options.is_https || route.options.target_port.is_some()
}

fn changes_groups(change: &acl::Change) -> bool {
    match change {
        acl::Change::Create(object, _) | acl::Change::Update(object) => names_group(object),
        acl::Change::Invitation(InvitationChange::Amend(it)) => has_groups(&it.admission),
        acl::Change::Invitation(InvitationChange::Redeem(it)) => has_groups(&it.admission),
        acl::Change::Invitation(_) | acl::Change::Remove(_) | acl::Change::Bootstrap { .. } => {
            false
        }
    }
}

/// Whether an object needs [`SITES`].
fn names_group(object: &Object) -> bool {
    match object {
        Object::Invitation(invitation) => !invitation.grant.groups.is_empty(),
        Object::Admission(admission) => has_groups(admission),
        _ => false,
    }
}

fn has_groups(admission: &Admission) -> bool {
    !admission.grant.groups.is_empty()
        || admission.revocations.iter().any(|it| matches!(it.right, Right::Group(_)))
}

fn changes_records(change: &acl::Change) -> bool {
    match change {
        acl::Change::Create(object, _) | acl::Change::Update(object) => needs_records(object),
        acl::Change::Invitation(InvitationChange::Amend(_)) => true,
        acl::Change::Invitation(InvitationChange::Redeem(redemption)) => {
            let lifts_exclusion =
                redemption.objects.iter().any(|new| new.object.kind() == Kind::Exclusion);
            lifts_exclusion || is_amended(&redemption.admission)
        }
        acl::Change::Invitation(_) | acl::Change::Remove(_) | acl::Change::Bootstrap { .. } => {
            false
        }
    }
}

/// Whether an object needs [`RECORDS`].
fn needs_records(object: &Object) -> bool {
    match object {
        Object::Invitation(invitation) => has_new_terms(&invitation.grant),
        Object::Admission(admission) => is_amended(admission),
        Object::Exclusion(exclusion) => !exclusion.barred.is_empty(),
        _ => false,
    }
}

fn is_amended(admission: &Admission) -> bool {
    has_new_terms(&admission.grant)
        || !admission.revocations.is_empty()
        || admission.end.is_some()
        || admission.contact.is_some()
}

fn has_new_terms(grant: &Grant) -> bool {
    grant.role == InvitedRole::User || !grant.policies.is_empty() || grant.access_ttl.is_some()
}

fn writes_token_with_home(change: &acl::Change) -> bool {
    let (acl::Change::Create(object, _) | acl::Change::Update(object)) = change else {
        return false;
    };

    object.token().is_some_and(|token| !token.home.is_empty())
}

fn is_of_invitations(key: &Key) -> bool {
    key.is_of(Kind::Invitation) || key.is_of(Kind::Admission)
}

fn highest(formats: impl Iterator<Item = u32>) -> u32 {
    formats.max().unwrap_or(1)
}
