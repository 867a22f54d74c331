//! `GET /v1/rutter/status`: the summary that `rutter status` and the web UI show.
//!
//! It needs neither a leader nor a permission. Each part shows what the token could read at other endpoints, and a part
//! that fails or is hidden is listed as unseen instead of failing the request. Only a machine's token learns more: which
//! findings there are, without the details that it may not read.

mod forwarded;
mod own_findings;
mod security;
mod services;

use crate::findings::{self, Viewer};
use crate::health;
use api::{
    ClusterStatus, DnsSummary, Health, LastBackup, Liveness, MemberRole, MemberSummary,
    StatusLeader, StatusMember, StatusPart, UnseenReason,
};
use catalog::Authorizer;
use catalog::acl::{Access, Resource};
use consul_api::members::{self, is_server};
use forwarded::{ForwardedStatus, Server};
use jiff::Timestamp;
use rutter_core::{Member, MemberStatus};
use rutter_http::answer::Answer;
use rutter_http::blocked::Data;
use rutter_http::call::Call;
use rutter_http::problem::{Problem, Unverified};

const LACKS_OPERATOR_READ: &str = "the token lacks operator:read";
const BLOCKED: &str = "http_config.block_endpoints hides them at this agent";

/// The most zones that the summary lists. systemd-resolved accepts 256 domains for an interface.
const MAX_ZONES: usize = 250;

/// Returns the summary; 200 whatever the state of the cluster is.
pub async fn status(mut call: Call) -> Result<Answer, Problem> {
    let datacenter = call.context.identity.datacenter.clone();
    let mut status = ClusterStatus { datacenter, ..ClusterStatus::default() };

    rutter_core::await_election(&*call.here().reader).await;

    // The route is open, so that a token which cannot be confirmed still learns that there is no leader.
    match call.act_as(None).await {
        Ok(()) => {}
        Err(Problem::Unverified(Unverified::NoLeader)) => return Ok(unconfirmed(status)),
        Err(problem) => return Err(problem),
    }

    let mut server = Server::default();
    services::add(&mut status, &mut call, &mut server).await;
    // A client agent asks its server only for the services, and for what a token without `operator:read` needs.
    if call.is_forwarded() {
        return Ok(Answer::json(&ForwardedStatus::new(status, &call).await));
    }

    let permissions = call.authorizer();
    let members = members::of_datacenter(&call.context);
    let own = call.context.identity.node_name.as_str();
    if permissions.agent_read(own) || may_name(&permissions, own, call.context.identity.server) {
        status.node = Some(own.to_owned());
        status.dns = dns(&call).await;
    }

    status.leader = leader(&call, &permissions);
    add_findings(&mut status, &mut call, &mut server).await;
    add_members(&mut status, &call, &permissions, &members);
    security::add(&mut status, &call, &permissions);
    add_backup(&mut status, &call, &permissions, &members);

    Ok(Answer::json(&status))
}

async fn dns(call: &Call) -> Option<DnsSummary> {
    let names = call.names()?;
    let address = names.local_address()?;

    // `join -dns` asks at once, and must forward the servers' zones too.
    if call.here().reader.contact().has_leader {
        names.zones_settled().await;
    }

    let mut zones = names.zones_for(address.ip());
    let omitted_zones = zones.len().saturating_sub(MAX_ZONES);
    zones.truncate(MAX_ZONES);

    Some(DnsSummary { address: address.to_string(), zones, omitted_zones })
}

fn unconfirmed(mut status: ClusterStatus) -> Answer {
    use StatusPart::{Backup, Findings, Members, Security, Services};

    for part in [Services, Findings, Members, Security, Backup] {
        let text = "this agent cannot confirm the token without a leader; try a server";
        status.add_unseen(part, UnseenReason::NoLeader, text);
    }
    Answer::json(&status)
}

/// `operator:read` includes the names of servers, but not the names of other nodes.
fn may_name(permissions: &Authorizer, node: &str, is_server: bool) -> bool {
    permissions.node_read(node) || is_server && permissions.operator_read()
}

/// The leader's address needs no permission, as in `/v1/status/leader`.
fn leader(call: &Call, permissions: &Authorizer) -> Option<StatusLeader> {
    let address = call.here().reader.leadership().leader?;

    let server = members::servers(&call.context).into_iter().find(|it| it.address == address);
    let name = server.and_then(|it| it.name).filter(|name| may_name(permissions, name, true));

    Some(StatusLeader { name, address })
}

async fn add_findings(status: &mut ClusterStatus, call: &mut Call, server: &mut Server) {
    let part = StatusPart::Findings;
    if call.context.settings.blocks(b"/v1/rutter/health") {
        return status.add_unseen(part, UnseenReason::Unavailable, BLOCKED);
    }

    let permissions = call.authorizer();
    if permissions.operator_read() {
        add_report(status, call, &permissions).await;
    } else {
        own_findings::add(status, call, server).await;
    }
}

async fn add_report(status: &mut ClusterStatus, call: &Call, permissions: &Authorizer) {
    let health: Health = health::summary(&findings::report(&Viewer::of(call)).await);
    status.findings = health.findings;
    status.silenced = health.silences.iter().map(|silence| silence.findings.len()).sum();

    // The report has tried to reach the leader, whereas this node may only remember a leader.
    if health.leader.is_some() {
        status.leader = leader(call, permissions);
        status.failure_tolerance = Some(health.failure_tolerance);
    } else {
        status.leader = None;
    }
}

fn add_members(
    status: &mut ClusterStatus,
    call: &Call,
    permissions: &Authorizer,
    members: &[Member],
) {
    let part = StatusPart::Members;
    let settings = &call.context.settings;
    if settings.blocks(b"/v1/agent/members") || settings.blocks_any(&[Data::Nodes]) {
        return status.add_unseen(part, UnseenReason::Unavailable, BLOCKED);
    }
    if !permissions.allows_all(Resource::Node, "", Access::Read) {
        status.add_unseen(
            part,
            UnseenReason::Permission,
            "the token lacks node:read for all nodes",
        );
    }

    // An operator may count all members, as in `/v1/rutter/health`.
    let leader = status.leader.as_ref().and_then(|leader| leader.name.as_deref());
    let counted =
        members.iter().filter(|it| permissions.operator_read() || permissions.node_read(&it.name));
    let counted = Vec::from_iter(counted.map(|member| describe(member, leader)));

    if !counted.is_empty() {
        status.members = Some(MemberSummary::of(counted, |member| {
            may_name(permissions, &member.name, member.role != MemberRole::Client)
        }));
    }
}

fn describe(member: &Member, leader: Option<&str>) -> StatusMember {
    let role = if leader == Some(&member.name) {
        MemberRole::Leader
    } else if is_server(member) {
        MemberRole::Server
    } else {
        MemberRole::Client
    };

    StatusMember {
        name: member.name.clone(),
        address: member.address.to_string(),
        role,
        status: match member.status {
            MemberStatus::Alive => Liveness::Alive,
            MemberStatus::Failed => Liveness::Failed,
            MemberStatus::Leaving | MemberStatus::Left => Liveness::Left,
        },
        version: member.version.clone(),
    }
}

fn add_backup(
    status: &mut ClusterStatus,
    call: &Call,
    permissions: &Authorizer,
    members: &[Member],
) {
    let part = StatusPart::Backup;
    if !permissions.operator_read() {
        return status.add_unseen(part, UnseenReason::Permission, LACKS_OPERATOR_READ);
    }

    let backups = members.iter().filter_map(|member| {
        // This node's own announcement may be a few seconds behind.
        let is_own = member.name == call.context.identity.node_name.as_str();
        let backup = if is_own { call.context.lifecycle.last_backup() } else { member.last_backup };
        Some((backup?, member))
    });
    let Some((backup, member)) = backups.max_by_key(|(backup, _)| *backup) else { return };
    let Ok(time) = Timestamp::from_second(backup.time_s) else { return };

    status.last_backup = Some(LastBackup {
        time: time.to_string(),
        age_seconds: u64::try_from(call.now().as_second() - backup.time_s).unwrap_or(0),
        node: may_name(permissions, &member.name, is_server(member)).then(|| member.name.clone()),
        scheduled: backup.is_scheduled,
    });
}
