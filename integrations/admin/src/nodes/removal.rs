//! `DELETE /v1/rutter/nodes/NAME`: ends all access of a machine.
//!
//! One entry deletes the tokens and shuts the node out. Gossip then counts the node as left, and the leader removes its
//! vote and its rows. So an interrupted request has either changed nothing, or completes by itself. Only the instances that
//! the machine has registered elsewhere need the request to be repeated.

use super::instances::Instances;
use super::list::Roster;
use super::{Amended, amend, leftovers};
use crate::invitations::log_time;
use crate::secure::must_manage;
use api::MachineChange;
use catalog::acl::machines::Machine;
use catalog::{NodeKey, View};
use consul_api::{majority, members};
use model::acl::{Admission, Invitation, InvitationState, InvitedRole, Kind};
use model::{Folded, Tenant};
use rutter_core::{Consistency, LogServer, MemberStatus};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tracing::info;
use uuid::Uuid;

/// How long the response waits until the node's vote and rows are gone, and how often that is checked.
const DEPARTURE_LIMIT: Duration = Duration::from_secs(5);
const OWN_DEPARTURE_LIMIT: Duration = Duration::from_secs(1);
const DEPARTURE_POLL: Duration = Duration::from_millis(50);

/// How long a server that has removed itself keeps running at most. It usually stops sooner, when it applies its removal.
const OWN_STOP_LIMIT: Duration = Duration::from_secs(10);

/// `DELETE :name`. A node that is alive is only removed with `?force`.
pub async fn remove(call: Call) -> Result<Answer, Problem> {
    Problem::unless(call.authorizer().acl_write(), "acl:write", "")?;
    let name = call.required_name("machine")?;
    let is_forced = crate::agents::flag(&call, "force")?;

    let view = call.here().reader.current(Consistency::Default).await?;
    let record = removable(&call, &Roster::of(&call, &view), &name, is_forced)?;
    if record.removed().is_none() && log_server(&call, &record).is_some() {
        majority::may_remove(&call, &record.name).await?;
    }
    hand_over_leadership(&call, &record).await?;

    let amended = end_access(&call, &name, is_forced).await?;
    info!(machine = %record.name, "machine removed");
    stop_if_own(&call, &record);

    let mut warnings = Vec::new();
    if record.grant.role.is_member()
        && timeout(DEPARTURE_LIMIT, departure(&call, &record)).await.is_err()
    {
        warnings.push(format!(
            "The leader is still removing {name}; `rutter members` shows when that is done."
        ));
    }

    let view = &amended.after;
    warnings.extend(valid_invitations(&call, view, &record).into_iter().map(|invitation| {
        format!(
            "Its invitation is still valid, so it could join again under another name. To prevent that, run \
             `rutter invite revoke {}`.",
            invitation.id
        )
    }));

    let roster = Roster::of(&call, view);
    if Roster::of(&call, &amended.before).stored(&record).is_none() {
        warnings.push(format!("{name} was set up by hand, so delete its tokens yourself with `rutter acl token delete`."));
    }

    let ended = roster.stored(&record).unwrap_or(&record);
    let mut result = MachineChange {
        machine: roster.describe(ended),
        changed: record.removed().is_none(),
        warnings,
        ..MachineChange::default()
    };

    Instances::of(view, ended).without_own_node(ended).withdraw(&call, view, &mut result).await?;
    leftovers::report_all(view, ended, log_time(&call, view), &mut result);
    Ok(Answer::json(&result))
}

/// Stops this server if it has removed itself. The leader may drop it before it has learnt that its removal is committed.
fn stop_if_own(call: &Call, record: &Admission) {
    let is_own = Folded::same(&record.name, call.context.identity.node_name.as_str());
    let servers = members::servers(&call.context);

    // The leader cannot take the vote of one of two servers alone, so that server must stay until it has lost its vote.
    let is_needed = servers.iter().filter(|server| server.has_vote).count() <= 2;
    if !is_own || !call.context.identity.server || is_needed {
        return;
    }

    let lifecycle = Arc::clone(&call.context.lifecycle);
    tokio::spawn(async move {
        sleep(OWN_STOP_LIMIT).await;

        info!("this server was removed from its cluster, so it stops");
        lifecycle.leave();
    });
}

async fn end_access(call: &Call, name: &str, is_forced: bool) -> Result<Amended, Problem> {
    let amended = amend(call, |view, now| {
        let roster = Roster::of(call, view);
        let record = removable(call, &roster, name, is_forced)?;
        let machine = Machine::new(view, &record);

        // A restore during an upgrade can bring back the token of a removed laptop.
        if record.removed().is_some() && machine.tokens().next().is_none() {
            return Ok(None);
        }

        let removal = machine.remove(node_id(view, &roster, &record), now);
        removal.map(Some).map_err(|error| Problem::Invalid(format!("{error}; nothing changed")))
    });
    amended.await
}

/// The record of the named machine, if it may be removed now.
fn removable(
    call: &Call,
    roster: &Roster<'_>,
    name: &str,
    is_forced: bool,
) -> Result<Admission, Problem> {
    let record = roster.find(name)?;
    if record.removed().is_some() {
        return Ok(record);
    }

    if log_server(call, &record).is_some() {
        must_manage(call)?;

        if is_last_voter(call, &record) {
            return Err(Problem::Bad(format!(
                "{name} is the only server, and the cluster would end with it; nothing changed. Add another server \
                 first, or run `rutter reset` on it"
            )));
        }
    }

    let is_alive = roster.member(&record).is_some_and(|it| it.status == MemberStatus::Alive);
    if is_alive && !is_forced {
        return Err(Problem::Bad(format!(
            "{name} is alive; nothing changed. Run `rutter reset` on it first, or use -force to cut it off now"
        )));
    }
    Ok(record)
}

fn log_server(call: &Call, record: &Admission) -> Option<LogServer> {
    let is_named =
        |server: &LogServer| server.name.as_ref().is_some_and(|it| Folded::same(it, &record.name));

    if record.grant.role != InvitedRole::Server {
        return None;
    }
    members::servers(&call.context).into_iter().find(is_named)
}

/// Whether this machine is a server, and no other server has a vote.
pub(super) fn is_last_voter(call: &Call, record: &Admission) -> bool {
    let Some(own) = log_server(call, record) else { return false };

    members::servers(&call.context).iter().all(|server| server.id == own.id || !server.has_vote)
}

/// The other servers refuse a removed server. If it still led then, the cluster would have to wait for an election.
async fn hand_over_leadership(call: &Call, record: &Admission) -> Result<(), Problem> {
    if let Some(membership) = call.membership()
        && log_server(call, record).is_some_and(|server| server.is_leader)
    {
        membership.transfer_leadership(call.credential(), None).await?;
    }
    Ok(())
}

/// The ID of the node that is removed. A machine that was reset has another ID by now, and needs no bar.
fn node_id(view: &View, roster: &Roster<'_>, record: &Admission) -> Option<Uuid> {
    if let Some(member) = roster.member(record) {
        return member.tags.get("id")?.parse().ok();
    }

    view.node_row(&NodeKey::new(Tenant::DEFAULT, &record.name.as_str().into())).ok()??.id
}

/// Waits until the leader has removed the node's vote and its rows.
async fn departure(call: &Call, record: &Admission) {
    // A server that removes itself may get no further entries, and so never sees the end.
    if Folded::same(&record.name, call.context.identity.node_name.as_str()) {
        let _ = timeout(OWN_DEPARTURE_LIMIT, rows_and_vote_gone(call, record)).await;
    } else {
        rows_and_vote_gone(call, record).await;
    }
}

async fn rows_and_vote_gone(call: &Call, record: &Admission) {
    let key = NodeKey::new(Tenant::DEFAULT, &record.name.as_str().into());
    while log_server(call, record).is_some() || call.here().reader.view().node_row(&key) != Ok(None)
    {
        sleep(DEPARTURE_POLL).await;
    }
}

/// The invitations that a machine is known to have redeemed, and that further machines can still redeem.
pub(super) fn valid_invitations<'v>(
    call: &Call,
    view: &'v View,
    record: &Admission,
) -> Vec<&'v Invitation> {
    let now = log_time(call, view);
    let all = view.acl(Tenant::DEFAULT).all(Kind::Invitation).filter_map(|row| row.invitation());

    let redeemed =
        all.filter(|it| it.id == record.invitation || Folded::same(&it.last_used_by, &record.name));
    redeemed.filter(|it| it.state(now) == InvitationState::Valid).collect()
}
