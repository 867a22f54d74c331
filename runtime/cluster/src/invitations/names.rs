//! Decides whether an invited machine gets the node name that it asks for. This module does no I/O.
//!
//! | the name, in any case | goes to |
//! |---|---|
//! | is shut out | nobody |
//! | belonged to a removed node | any machine with a later invitation, which `reception` checks |
//! | belongs to a server, even a failed one | no client agent |
//! | belongs to a living node, or to a machine that is about to start | only the machine with that node's secret |
//! | belongs to a node that has failed or left | a machine whose invitation grants what that node has; it replaces the node |

use crate::member_rows::{is_alive_in_catalog, is_server};
use crate::tags::ServerTags;
use catalog::acl::machines::Machine;
use catalog::{NodeKey, View};
use gossip::{Member, Status};
use model::acl::{Admission, InvitedRole};
use model::{Folded, Nanos, Tenant};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use uuid::Uuid;

/// How long a name stays reserved for a machine that has redeemed an invitation, but has not started yet.
pub(super) const RESERVED_MINUTES: i64 = 5;

/// Why a machine does not get a name.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Obstacle {
    #[error(
        "a name has 1 to {} bytes, without spaces, quotes, `\\`, `/`, `$` or `*`; choose another with -node",
        gossip::NAME_MAX
    )]
    Invalid,
    #[error("an operator has shut it out; `rutter operator shut-out -undo` admits it again")]
    ShutOut,
    #[error(
        "it is in use by a server, and this invitation is for client agents; choose another with -node"
    )]
    OfServer,
    #[error("it is in use by a living node at {}; stop that node, or choose another name with -node", .0.ip())]
    Living(SocketAddr),
    #[error("it is in use by a node that the cluster has not yet declared failed")]
    NotYetFailed,
    #[error(
        "it is in use by another machine that has just joined. Choose another name with -node; if that machine never \
         starts, the name is free after {RESERVED_MINUTES} minutes"
    )]
    Reserved,
    #[error(
        "it belongs to a machine that is down, and has rights that this invitation lacks. Choose another name with -node; \
         if that machine is gone for good, an operator can free the name with `rutter nodes remove`"
    )]
    OfAnotherTeam,
}

/// The name becomes a part of a policy's rules, of keys and of log lines, so it must need no escaping.
pub(super) fn check_syntax(name: &str) -> Result<(), Obstacle> {
    let has_special =
        name.contains(|it: char| it.is_control() || it.is_whitespace() || "\"'\\/$*".contains(it));

    if has_special || name.is_empty() || name.len() > gossip::NAME_MAX {
        return Err(Obstacle::Invalid);
    }
    Ok(())
}

/// The ID of the member with exactly this name, or else of the node in the catalog.
pub(super) fn holder(view: &View, members: &[Member], name: &str) -> Option<Uuid> {
    match members.iter().find(|member| member.name == name) {
        Some(member) => Some(Uuid::from_u128(member.id)),
        None => view.node_row(&NodeKey::new(Tenant::DEFAULT, &name.into())).ok()??.id,
    }
}

/// Checks that a machine may have the name in its new admission.
pub(super) fn check(view: &View, members: &[Member], new: &Admission) -> Result<(), Obstacle> {
    let name = new.name.as_str();
    let objects = view.acl(Tenant::DEFAULT);
    let is_of_removed = Machine::node(view, name).is_some_and(Machine::is_excluded_by_removal);
    if !is_of_removed && objects.exclusion(name).is_some_and(|it| it.lifted.is_none()) {
        return Err(Obstacle::ShutOut);
    }

    let namesakes = Vec::from_iter(
        members.iter().filter(|it| it.status != Status::Left && Folded::same(&it.name, name)),
    );
    let former = objects.admission(name).filter(|it| it.end.is_none());
    let is_of_server = is_server(&name.into(), view) != Ok(false)
        || namesakes.iter().any(|it| ServerTags::of(it).is_some());
    if is_of_server && new.grant.role != InvitedRole::Server {
        // The leader takes a moment to remove the rows of a server that has left or was removed.
        let is_gone = objects.admission(name).is_some_and(|it| it.end.is_some());
        return Err(if is_gone { Obstacle::NotYetFailed } else { Obstacle::OfServer });
    }

    // The enrolment is the newer of the two if a machine has taken the name over without an invitation.
    let owner = objects.enrolment(name).map(|it| it.digest).or(former.map(|it| it.digest));
    if owner == Some(new.digest) {
        return Ok(());
    }

    if let Some(living) = namesakes.iter().find(|member| member.status != Status::Failed) {
        return Err(Obstacle::Living(living.address));
    }

    // This server's gossip may be cut off from the node, or may just have started, so the leader must agree. But a
    // cluster that was rebuilt from a backup still lists its lost servers as alive.
    let row = view.node_row(&NodeKey::new(Tenant::DEFAULT, &name.into())).ok().flatten();
    let is_restored_server =
        is_of_server && row.is_some_and(|row| row.modified <= view.tables().restored);
    if is_alive_in_catalog(view, name) && !is_restored_server {
        return Err(Obstacle::NotYetFailed);
    }

    if let Some(former) = former {
        let is_recent = new.created < former.created.after(Nanos::seconds(60 * RESERVED_MINUTES));
        let last_holder = holder(view, members, &former.name);
        let has_started = last_holder.is_some_and(|id| Some(id) != former.predecessor);
        // Leaving and `force-leave` remove the enrolment of an agent.
        let is_released =
            former.grant.role == InvitedRole::Agent && objects.enrolment(name).is_none();

        if is_recent && !has_started && !is_released {
            return Err(Obstacle::Reserved);
        }
        if !may_replace(Machine::new(view, former), new) {
            return Err(Obstacle::OfAnotherTeam);
        }
    }
    Ok(())
}

/// A machine that is down may only be rebooting, and would lose its access to a namesake.
fn may_replace(former: Machine<'_>, new: &Admission) -> bool {
    let record = former.record;

    // The machines of an autoscaling group never return, and clouds give their names to those of any other group.
    // A reinstalled machine uses its invitation again, which lacks what an operator has granted since.
    if record.is_ephemeral
        || record.invitation == new.invitation
        || new.grant.role == InvitedRole::Server
    {
        return true;
    }

    let granted = BTreeSet::from_iter(new.grant.rights());
    former.rights().is_subset(&granted)
        && (new.grant.is_load_balancer || !record.grant.is_load_balancer)
}
