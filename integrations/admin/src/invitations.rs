//! `/v1/rutter/invitations`: creates, lists and revokes invitations. They are redeemed on the servers' port, not here.

use super::nodes::rights;
use super::secure::{must_manage, securing};
use api::{CreatedInvitation, InvitationRequest, InvitationRole, InvitationStatus};
use catalog::acl::{Change, InvitationChange};
use catalog::{Command, View};
use model::acl::{Grant, Invitation, InvitationState, InvitedRole, Kind, Object, Right};
use model::route::Group;
use model::{Nanos, Tenant, Text, Timestamp};
use rutter_core::{Consistency, JoinInstructions};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use rutter_http::read::time_text;

const TENANT: Tenant = Tenant::DEFAULT;

/// The most stored invitations. At the limit, an invalid one makes room; if all are valid, a new one is refused.
const MAX_INVITATIONS: usize = 4096;

/// The most bytes of a description.
const MAX_TEXT_BYTES: usize = 256;

const DEFAULT_TTL: &str = "1h";

/// `GET`: all stored invitations, the oldest first.
pub async fn list(call: Call) -> Result<Answer, Problem> {
    Problem::unless(call.authorizer().acl_read(), "acl:read", "")?;
    let view = call.here().reader.current(Consistency::Default).await?;
    let now = log_time(&call, &view);

    let mut all = Vec::from_iter(stored(&view));
    all.sort_by_key(|invitation| invitation.created);
    Ok(Answer::json(&Vec::from_iter(all.into_iter().map(|it| describe(&view, it, now)))))
}

/// `POST`. Every invitation yields tokens and most yield the gossip key, so all roles need the same permissions.
pub async fn create(mut call: Call) -> Result<Answer, Problem> {
    must_manage(&call)?;
    let body = call.body().await?;
    let request: InvitationRequest = if body.is_empty() {
        InvitationRequest::default()
    } else {
        serde_json::from_slice(&body).map_err(|error| Problem::Decode(error.to_string()))?
    };

    let view = call.here().reader.current(Consistency::Default).await?;
    let now = log_time(&call, &view);
    let terms = terms(&view, &request, now)?;
    let instructions = JoinInstructions {
        // A program of version 0.3 can join only if the text names no group.
        group: group(&request)?.filter(|group| group.as_str() != api::INVITED_GROUP),
        addresses: request.addresses,
        is_proxy: request.proxy,
    };
    let terms = Invitation { creator: call.authorizer().accessor(), ..terms };
    let draft = securing(&call)?.draft_invitation(&view, terms, instructions).await;
    let draft = draft.map_err(|error| Problem::Bad(error.to_string()))?;

    if let Some(removal) = make_room(&view, now)? {
        // If its condition fails, a concurrent request has removed the same invitation.
        write(&call, removal).await?;
    }

    let invitation = describe(&view, &draft.stored, now);
    if !write(&call, Change::Create(Object::Invitation(draft.stored.into()), None)).await? {
        return Err(Problem::invalid("another invitation has the same ID; try again"));
    }

    let text = draft.text.0.to_string();
    Ok(Answer::json(&CreatedInvitation { text, proxy: request.proxy, invitation }))
}

/// `DELETE :id`. The machines that have already joined keep their access.
pub async fn revoke(call: Call) -> Result<Answer, Problem> {
    Problem::unless(call.authorizer().acl_write(), "acl:write", "")?;
    let id = call.required_name("ID")?;
    let view = call.here().reader.current(Consistency::Default).await?;

    // The error does not repeat the ID, in case the caller has sent a whole invitation in its place.
    let row = view.acl(TENANT).get(Kind::Invitation.key(id));
    let invitation = row.and_then(|row| row.invitation()).ok_or_else(|| {
        Problem::Absent("no invitation has this ID; `rutter invite list` shows the IDs".to_owned())
    })?;

    write(&call, Change::Invitation(InvitationChange::Revoke(invitation.id))).await?;
    Ok(Answer::json(&true))
}

/// The time by which the log judges an expiry. After a wrong clock, it can be ahead of the time of day.
pub(crate) fn log_time(call: &Call, view: &View) -> Timestamp {
    call.here().reader.now().max(view.time())
}

fn stored(view: &View) -> impl Iterator<Item = &Invitation> {
    view.acl(TENANT).all(Kind::Invitation).filter_map(|row| row.invitation())
}

fn terms(view: &View, request: &InvitationRequest, now: Timestamp) -> Result<Invitation, Problem> {
    if request.description.len() > MAX_TEXT_BYTES {
        return Err(Problem::Bad(format!("a description has at most {MAX_TEXT_BYTES} bytes")));
    }

    let max_uses = match request.max_uses {
        Some(_) if request.unlimited_uses => {
            return Err(Problem::bad("give either MaxUses or UnlimitedUses"));
        }
        Some(0) => return Err(Problem::bad("an invitation needs at least one use")),
        None if request.unlimited_uses => None,
        given => Some(given.unwrap_or(1)),
    };

    let ttl = duration(request.ttl.as_deref().unwrap_or(DEFAULT_TTL), "the TTL")?;

    Ok(Invitation {
        description: request.description.as_str().into(),
        grant: grant(view, request)?,
        created: now,
        expires: ttl.map(|ttl| now.after(ttl)),
        max_uses,
        ..Invitation::default()
    })
}

/// A positive duration; `None` for `unlimited`.
fn duration(text: &str, what: &str) -> Result<Option<Nanos>, Problem> {
    match gocompat::duration::parse(text) {
        Ok(nanos) if nanos > 0 => Ok(Some(Nanos(nanos))),
        _ if text == "unlimited" => Ok(None),
        _ => Err(Problem::Bad(format!(
            "{what} must be a positive duration such as 30m or 720h, or `unlimited`"
        ))),
    }
}

fn grant(view: &View, request: &InvitationRequest) -> Result<Grant, Problem> {
    let role = match &request.role {
        InvitationRole::Agent => InvitedRole::Agent,
        InvitationRole::Server => InvitedRole::Server,
        InvitationRole::Operator => InvitedRole::Operator,
        InvitationRole::Datacenter => InvitedRole::Datacenter,
        InvitationRole::User => InvitedRole::User,
        InvitationRole::Other(word) if word.is_empty() => InvitedRole::Agent,
        InvitationRole::Other(_) => {
            return Err(Problem::bad(
                "the role must be agent, server, user, operator or datacenter",
            ));
        }
    };
    if role == InvitedRole::Operator && (request.load_balancer || !request.services.is_empty()) {
        return Err(Problem::bad(
            "an operator's machine runs no agent, and so no service or load balancer",
        ));
    }
    if role == InvitedRole::User && request.load_balancer {
        return Err(Problem::bad("a user's machine runs no agent, and so no load balancer"));
    }
    if request.proxy && !matches!(role, InvitedRole::Agent | InvitedRole::Server) {
        return Err(Problem::bad("only a client agent or a server can be invited with a proxy"));
    }
    if request.access_ttl.is_some() && !role.is_remote() {
        return Err(Problem::bad(
            "only the access of a user or an operator can be limited in time; a node keeps its tokens until you remove it",
        ));
    }

    let mut grant = Grant {
        role,
        is_load_balancer: request.load_balancer,
        datacenter: datacenter(request)?,
        access_ttl: duration(
            request.access_ttl.as_deref().unwrap_or("unlimited"),
            "the access TTL",
        )?,
        ..Grant::default()
    };
    for right in rights::parse(view, &request.services, &request.policies)? {
        grant.add(right);
    }
    if let Some(group) = group(request)? {
        grant.add(Right::Group(group));
    }
    Ok(grant)
}

/// The group of the invited load balancers; `None` for other machines.
fn group(request: &InvitationRequest) -> Result<Option<Group>, Problem> {
    match (&request.group, request.load_balancer) {
        (Some(name), true) => crate::routes::parse(name).map(Some),
        (None, true) => crate::routes::parse(api::INVITED_GROUP).map(Some),
        (Some(_), false) => {
            Err(Problem::bad("Group applies only to a load balancer; also set LoadBalancer"))
        }
        (None, false) => Ok(None),
    }
}

/// The datacenter that the invited machine founds; empty for the other roles.
fn datacenter(request: &InvitationRequest) -> Result<Text, Problem> {
    if (request.role == InvitationRole::Datacenter) != request.datacenter.is_some() {
        return Err(Problem::bad(
            "the role datacenter needs the field Datacenter, which no other role takes",
        ));
    }
    let Some(name) = &request.datacenter else { return Ok(Text::EMPTY) };

    let is_reusable = request.unlimited_uses || request.max_uses.is_some_and(|uses| uses > 1);
    if is_reusable || request.load_balancer || !request.services.is_empty() {
        return Err(Problem::bad(
            "an invitation for a datacenter admits only its first server, without services or a load balancer. To add \
             further machines, run `rutter invite` without -datacenter on that server",
        ));
    }

    if !request.policies.is_empty() {
        return Err(Problem::bad(
            "the first server of a datacenter gets a management token, and no policy. To give it one later, run \
             `rutter nodes grant` in that datacenter",
        ));
    }

    // As in the configuration, case does not matter.
    Ok(name.to_ascii_lowercase().into())
}

/// At the limit, the removal of the invitation that has been invalid for longest.
fn make_room(view: &View, now: Timestamp) -> Result<Option<Change>, Problem> {
    if stored(view).count() < MAX_INVITATIONS {
        return Ok(None);
    }

    let invalid = stored(view).filter(|it| it.state(now) != InvitationState::Valid);
    match invalid.min_by_key(|it| it.invalid_since(now)) {
        Some(oldest) => Ok(Some(Change::Remove(Kind::Invitation.key(oldest.id)))),
        None => Err(Problem::Bad(format!(
            "{MAX_INVITATIONS} invitations are valid, which is the limit; revoke some of them"
        ))),
    }
}

fn describe(view: &View, invitation: &Invitation, now: Timestamp) -> api::Invitation {
    api::Invitation {
        id: invitation.id.to_string(),
        status: match invitation.state(now) {
            InvitationState::Valid => InvitationStatus::Valid,
            InvitationState::Revoked => InvitationStatus::Revoked,
            InvitationState::UsedUp => InvitationStatus::UsedUp,
            InvitationState::Expired => InvitationStatus::Expired,
        },
        role: invitation.grant.role.as_str().into(),
        datacenter: Some(invitation.grant.datacenter.to_string()).filter(|name| !name.is_empty()),
        services: invitation.grant.services.iter().map(Text::to_string).collect(),
        policies: rights::policy_names(view, invitation.grant.rights()),
        access_ttl: invitation.grant.access_ttl.map(|ttl| gocompat::duration::format(ttl.0)),
        load_balancer: invitation.grant.is_load_balancer,
        groups: invitation.grant.groups.iter().map(Group::to_string).collect(),
        uses: invitation.uses,
        max_uses: invitation.max_uses,
        created: time_text(invitation.created),
        expires: invitation.expires.map(time_text),
        last_used_by: invitation.last_used_by.to_string(),
        description: invitation.description.to_string(),
    }
}

/// Returns whether the condition of the change has held.
async fn write(call: &Call, change: Change) -> Result<bool, Problem> {
    let commands = vec![Command::Acl(change.into())];
    call.write(call.here(), &call.authorizer(), commands, "").await
}
