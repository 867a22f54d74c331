//! `/v1/operator/`: the servers of the log, and usage numbers.
//!
//! Source: Consul, "Operator HTTP API"; story 33.

use super::catalog::datacenter;
use super::members;
use super::mesh::is_native;
use super::params::{consistency_name, read_options};
use catalog::Watch;
use gocompat::quote;
use rutter_core::{LogServer, MembershipError, ServerHealth, ServerRef};
use rutter_http::answer::{Answer, json as compact};
use rutter_http::call::Call;
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{Body, ReadInput, ReadOutput};
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Duration;

/// Rejects the request unless its datacenter is known, and the token may read as an operator there.
pub(super) fn must_read(call: &Call) -> Result<(), Problem> {
    call.requested_datacenter()?;
    Problem::unless(call.authorizer().operator_read(), "operator:read", "")
}

/// The same for writing.
pub(super) fn must_write(call: &Call) -> Result<(), Problem> {
    call.requested_datacenter()?;
    Problem::unless(call.authorizer().operator_write(), "operator:write", "")
}

/// The servers of the log as the leader knows them; with `?stale` as this server knows them.
pub(super) async fn servers(call: &Call) -> Result<Vec<ServerHealth>, Problem> {
    let access = call.access()?;
    let here = |server: LogServer| {
        let log = access.reader.log_position();
        let is_own = server.id == call.context.identity.node_id.to_string();
        ServerHealth {
            last_contact: server.is_leader.then_some(Duration::ZERO),
            last_index: if is_own { log.last_index } else { 0 },
            last_term: if is_own { log.last_term } else { 0 },
            stable_since: None,
            disk: None,
            server,
        }
    };
    match call.membership() {
        Some(membership) if !call.query.has("stale") => {
            Ok(membership.servers_at_leader(call.credential()).await?)
        }
        _ => Ok(members::servers_for(call).into_iter().map(here).collect()),
    }
}

/// `GET raft/configuration`: the servers of the log.
pub async fn raft_configuration(call: Call) -> Result<Answer, Problem> {
    must_read(&call)?;
    let servers = servers(&call).await?.into_iter().map(|health| {
        let LogServer { id, name, address, is_leader, has_vote } = health.server;
        json!({
            "ID": id,
            "Node": name.unwrap_or_else(|| "(unknown)".to_owned()),
            "Address": address,
            "Leader": is_leader,
            "ProtocolVersion": "3",
            "Voter": has_vote,
            "LastIndex": health.last_index,
        })
    });
    Ok(Answer::json(&json!({ "Servers": servers.collect::<Vec<_>>(), "Index": 0 })))
}

/// `DELETE raft/peer`: removes a server from the log.
pub async fn remove_peer(call: Call) -> Result<Answer, Problem> {
    let id = call.query.given("id");
    let address = call.query.given("address");
    let (what, given, server) = match (id, address) {
        (None, None) => {
            return Err(Problem::bad(
                "Must specify either ?id with the server's ID or ?address with IP:port of peer to \
                 remove",
            ));
        }
        (Some(_), Some(_)) => return Err(Problem::bad("Must specify only one of ?id or ?address")),
        (Some(id), None) => ("id", id, ServerRef::Id(id.to_owned())),
        (None, Some(address)) => ("address", address, ServerRef::Address(address.to_owned())),
    };
    must_write(&call)?;
    let all = members::servers_for(&call);
    let is_given =
        |one: &LogServer| [&one.id, &one.address].iter().any(|it| it.eq_ignore_ascii_case(given));
    let removed = match call.membership() {
        _ if all.len() == 1 && all.iter().any(is_given) => {
            let why =
                format!("{what} {} is the only server, which cannot be removed", quote(given));
            return Err(Problem::Invalid(why));
        }
        Some(membership) => membership.remove_server(call.credential(), server).await,
        None => Err(MembershipError::NotFound(given.to_owned())),
    };
    match removed {
        Ok(()) => Ok(Answer::empty()),
        Err(MembershipError::NotFound(_)) => Err(Problem::Invalid(format!(
            "{what} {} was not found in the Raft configuration",
            quote(given)
        ))),
        Err(error) => Err(error.into()),
    }
}

/// `POST raft/transfer-leader`: makes another server the leader, by default the one that has caught up best.
pub async fn transfer_leader(call: Call) -> Result<Answer, Problem> {
    must_write(&call)?;
    let all = members::servers_for(&call);
    let to = match call.query.given("id") {
        None if all.len() < 2 => return Err(Problem::invalid("cannot find peer")),
        None => None,
        Some(id) => match all.iter().find(|server| server.id.eq_ignore_ascii_case(id)) {
            Some(server) if server.is_leader => {
                return Err(Problem::invalid("cannot transfer leadership to itself"));
            }
            Some(server) => Some(ServerRef::Id(server.id.clone())),
            None => {
                let why = format!("Could not find address for server id {id}");
                return Err(Problem::Invalid(why));
            }
        },
    };
    let Some(membership) = call.membership() else {
        return Err(Problem::invalid("cannot find peer"));
    };
    membership.transfer_leadership(call.credential(), to).await?;
    Ok(Answer::json(&json!({ "Success": true })))
}

/// Consul's kinds of mesh instances.
const MESH_KINDS: [&str; 5] =
    ["api-gateway", "connect-proxy", "ingress-gateway", "mesh-gateway", "terminating-gateway"];

/// `GET usage`: the numbers of nodes, services and instances.
pub fn usage(input: &ReadInput) -> Result<ReadOutput, Stop> {
    Problem::unless(input.auth.operator_read(), "operator:read", "")?;
    let tenant = input.tenant();
    let nodes = input.view.nodes(tenant)?;
    let instances = input.view.services(tenant)?;
    let services = input.view.service_keys(tenant)?.count();
    let mut mesh: BTreeMap<&str, u64> = MESH_KINDS.iter().map(|kind| (*kind, 0)).collect();
    mesh.insert("connect-native", 0); // of any kind, and counted beside it
    let mut billable = 0;
    for row in &instances.value {
        match mesh.get_mut(row.kind.as_str()) {
            Some(count) => *count += 1,
            None if row.service.as_str() != "consul" => billable += 1,
            None => {}
        }
        if is_native(row) {
            *mesh.entry("connect-native").or_default() += 1;
        }
    }
    let index = nodes.index.max(instances.index);
    let leadership = input.call.access()?.reader.leadership();
    let shape = json!({
        "Usage": { datacenter(input): {
            "Nodes": nodes.value.len(),
            "Services": services,
            "ServiceInstances": instances.value.len(),
            "ConnectServiceInstances": mesh,
            "BillableServiceInstances": billable,
        }},
        "Index": index.0,
        "LastContact": leadership.last_contact.as_nanos().try_into().unwrap_or(u64::MAX),
        "KnownLeader": leadership.leader.is_some(),
        "ConsistencyLevel": consistency_name(&read_options(input.call)?),
        "NotModified": false,
        "Backend": 0,
        "ResultsFilteredByACLs": false,
    });
    let watches = vec![Watch::Nodes(tenant), Watch::Services(tenant)];
    Ok(ReadOutput { body: Body::Json(compact(&shape)), index, watches, filtered: false })
}
