//! Makes the summary from the endpoints that an agent without `/v1/rutter/status` has.
//!
//! During an upgrade, the new program is installed while the old agent still runs.

use crate::output::{items, text};
use api::{
    AclMode, ClusterStatus, Health, Liveness, MemberRole, MemberSummary, ServiceCounts,
    ServiceSummary, StatusLeader, StatusMember, StatusPart, UnseenReason,
};
use client::{Client, ClientError, Query, Response};
use serde_json::Value;

const TOO_OLD: &str = "the agent runs an older version, which reports less; upgrade it";

/// The numbers by which `/v1/agent/members` gives a member's status.
const ALIVE: u64 = 1;
const FAILED: u64 = 4;

pub(super) async fn status(client: &Client) -> Result<ClusterStatus, ClientError> {
    let query = Query::new();
    let (leader, identity, health, members, services) = tokio::join!(
        client.get_json("/v1/status/leader", &query),
        client.identity(),
        client.get("/v1/rutter/health", &query),
        client.get("/v1/agent/members", &query),
        client.get("/v1/rutter/overview/services", &query),
    );

    let mut status = ClusterStatus::default();
    match leader {
        Ok(Value::String(address)) if !address.is_empty() => {
            status.leader = Some(StatusLeader { name: None, address });
        }
        // A client agent without a server responds with an error.
        Ok(_) | Err(ClientError::ErrorStatus { code: 500, .. }) => {}
        Err(error) => return Err(error),
    }
    if let Ok([node, datacenter]) = identity {
        status.node = Some(node);
        status.datacenter = datacenter;
    }

    if let Err(error) = health.and_then(|it| add_health(&mut status, &it)) {
        add_failure(&mut status, StatusPart::Findings, &error);
    }
    if let Err(error) = members.and_then(|it| add_members(&mut status, &it)) {
        add_failure(&mut status, StatusPart::Members, &error);
    }
    if let Err(error) = services.and_then(|it| add_services(&mut status, &it)) {
        add_failure(&mut status, StatusPart::Services, &error);
    }

    for part in
        [StatusPart::Findings, StatusPart::Members, StatusPart::Security, StatusPart::Backup]
    {
        status.add_unseen(part, UnseenReason::Unavailable, TOO_OLD);
    }
    Ok(status)
}

fn add_failure(status: &mut ClusterStatus, part: StatusPart, error: &ClientError) {
    let reason = match error {
        ClientError::ErrorStatus { code: 403, .. } => UnseenReason::Permission,
        _ => UnseenReason::Unavailable,
    };
    status.add_unseen(part, reason, error.to_string());
}

fn add_health(status: &mut ClusterStatus, response: &Response) -> Result<(), ClientError> {
    let health: Health = response.parse()?;
    status.findings = health.findings;

    match &mut status.leader {
        Some(leader) if health.leader.is_some() => {
            leader.name = health.leader;
            status.failure_tolerance = Some(health.failure_tolerance);
        }
        _ => status.leader = None,
    }
    Ok(())
}

fn add_members(status: &mut ClusterStatus, response: &Response) -> Result<(), ClientError> {
    // The header also says `allow` if ACLs are disabled.
    if response.header("x-consul-default-acl-policy") == Some("deny") {
        status.security.acls = Some(AclMode::Deny);
    }

    let leader = status.leader.as_ref().and_then(|leader| leader.name.as_deref());
    let members = Vec::from_iter(items(&response.json()?).iter().map(|it| member(it, leader)));
    if !members.is_empty() {
        status.members = Some(MemberSummary::of(members, |_| true));
    }
    Ok(())
}

fn member(member: &Value, leader: Option<&str>) -> StatusMember {
    let name = text(&member["Name"]);

    StatusMember {
        name: name.to_owned(),
        address: text(&member["Addr"]).to_owned(),
        role: match text(&member["Tags"]["role"]) {
            "consul" if leader == Some(name) => MemberRole::Leader,
            "consul" => MemberRole::Server,
            _ => MemberRole::Client,
        },
        status: match member["Status"].as_u64() {
            Some(ALIVE) => Liveness::Alive,
            Some(FAILED) => Liveness::Failed,
            _ => Liveness::Left,
        },
        version: None,
    }
}

fn add_services(status: &mut ClusterStatus, response: &Response) -> Result<(), ClientError> {
    let overview = response.json()?;
    let services = items(&overview["Rows"]).iter().map(|row| {
        let [passing, warning, critical] = [1, 2, 3].map(|at| row[at].as_u64().unwrap_or(0));
        ServiceCounts { name: text(&row[0]).to_owned(), passing, warning, critical, min_healthy: 0 }
    });
    status.services = Some(ServiceSummary::of(services));

    if response.may_hide_results() {
        let text = "the token may not read all of them";
        status.add_unseen(StatusPart::Services, UnseenReason::Permission, text);
    }
    if status.leader.is_none() {
        let text = "without a leader, their health is the last known";
        status.add_unseen(StatusPart::Services, UnseenReason::NoLeader, text);
    }
    Ok(())
}
