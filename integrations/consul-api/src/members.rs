//! `/v1/agent/self` and the members of the cluster.
//!
//! Many clients begin with this request. Patroni, Vault, Prometheus and Nomad each use different fields.
//! Source: Consul, "Agent HTTP API"

use super::coordinate::coordinate_shape;
use super::filter::{self, MemberRow};
use super::types::Pairs;
use gocompat::duration;
use rutter_core::{Leadership, LogPosition, LogServer, Member, MemberStatus, PoolStats};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::context::{Context, Identity};
use rutter_http::problem::Problem;
use serde_json::{Value, json};
use std::net::SocketAddr;

/// `GET self`.
pub async fn own(call: Call) -> Result<Answer, Problem> {
    call.must_read_agent()?;
    let is = &call.context.identity;
    let min = call.context.settings.session_ttl_min;
    let tcp = |port| format!("tcp://{}", SocketAddr::new(is.address, port)); // as Consul writes it
    let members = of_datacenter(&call.context);
    let own = members.iter().find(|member| member.name == is.node_name.as_str()).cloned();
    let own = own.unwrap_or_else(|| own_member(is));
    let wan = if is.server { of_wan(&call.context).await? } else { Vec::new() };
    let wan: Vec<_> = wan.into_iter().map(|(member, _)| member).collect();
    let mut shown = json!({
        "Config": {
            "Datacenter": is.datacenter,
            "PrimaryDatacenter": is.primary_datacenter,
            "NodeName": is.node_name.as_str(),
            "NodeID": is.node_id.to_string(),
            "Revision": is.revision,
            "Server": is.server,
            "Version": is.version,
            "BuildDate": is.build_date,
        },
        "DebugConfig": {
            "ACLsEnabled": call.authorizer().is_enforced(),
            "Bootstrap": is.bootstrap,
            "ConnectEnabled": !call.context.settings.mesh.lacks_authority,
            "DataDir": is.data_dir,
            "DevMode": is.dev_mode,
            "DNSAddrs": dns_addresses(&call.context),
            "DNSPort": is.dns_port,
            "GRPCPort": -1,
            "GRPCTLSPort": -1,
            "HTTPPort": is.http_port,
            "SerfAdvertiseAddrLAN": tcp(is.serf_lan_port),
            "SerfAdvertiseAddrWAN": tcp(is.serf_wan_port),
            "ServerMode": is.server,
            "ServerPort": is.server_address.port(),
            "SessionTTLMin": duration::format(min.0),
            "UIConfig": { "Enabled": false },
        },
        "Coord": call.context.settings.coordinates.then(|| coordinate(&call.context)),
        "Member": shape(&own),
        "Stats": stats(&call, &members, &wan),
        "Meta": Pairs(&call.context.node_meta()),
    });
    if call.context.settings.xds {
        shown["xDS"] = no_proxies();
    }
    Ok(Answer::json(&shown))
}

fn dns_addresses(context: &Context) -> Vec<String> {
    let with =
        |scheme| context.settings.dns_addresses.iter().map(move |at| format!("{scheme}://{at}"));
    with("tcp").chain(with("udp")).collect()
}

/// The value of a Consul that supports no proxies: no port and no versions.
fn no_proxies() -> Value {
    let ports = json!({ "Plaintext": -1, "TLS": -1 });
    json!({ "SupportedProxies": {}, "Port": -1, "Ports": ports })
}

/// The coordinate of this node, which is newer than its row in the catalog.
pub fn coordinate(context: &Context) -> Value {
    coordinate_shape(&context.pool.as_ref().map(|pool| pool.coordinate()).unwrap_or_default())
}

/// This node, as it is listed without gossip.
fn own_member(is: &Identity) -> Member {
    Member {
        name: is.node_name.to_string(),
        address: is.address,
        port: is.serf_lan_port,
        tags: is.tags(),
        status: MemberStatus::Alive,
        version: None,
        last_backup: None,
    }
}

/// This server in the pool between datacenters, as it is listed without a port for that.
fn wan_member(is: &Identity) -> Member {
    let name = format!("{}.{}", is.node_name, is.datacenter);
    let mut member = Member { name, port: is.serf_wan_port, ..own_member(is) };
    member.tags.remove("wan_join_port");
    member
}

/// The members of this node's datacenter.
pub fn of_datacenter(context: &Context) -> Vec<Member> {
    match &context.membership {
        Some(membership) => membership.members(),
        None => vec![own_member(&context.identity)],
    }
}

/// The servers of the log, as this server knows them.
pub fn servers(context: &Context) -> Vec<LogServer> {
    let is = &context.identity;
    match &context.membership {
        Some(membership) => membership.servers(),
        None => vec![LogServer {
            id: is.node_id.to_string(),
            name: Some(is.node_name.to_string()),
            address: is.server_address.to_string(),
            is_leader: context.datacenters.here().reader.leadership().is_leader,
            has_vote: true,
        }],
    }
}

/// The same for the datacenter that a request is for.
pub fn servers_for(call: &Call) -> Vec<LogServer> {
    call.remote
        .as_ref()
        .map_or_else(|| servers(&call.context), |remote| remote.membership.servers())
}

/// The servers of all datacenters with their coordinates; without a pool for them only this node.
pub async fn of_wan(context: &Context) -> Result<Vec<rutter_core::WanMember>, Problem> {
    let members = match context.datacenters.wan() {
        Some(wan) => wan.members().await?,
        None => Vec::new(),
    };
    Ok(if members.is_empty() {
        vec![(wan_member(&context.identity), Some(Default::default()))]
    } else {
        members
    })
}

/// The name of a node that is named `NODE.DATACENTER` between datacenters.
pub fn node_of(member: &Member) -> &str {
    let node =
        member.tags.get("dc").and_then(|name| member.name.strip_suffix(name)?.strip_suffix('.'));
    node.unwrap_or(&member.name)
}

/// Whether a member is a server.
pub fn is_server(member: &Member) -> bool {
    member.tags.get("role").is_some_and(|role| role == "consul")
}

fn shape(member: &Member) -> Value {
    let status = match member.status {
        MemberStatus::Alive => 1,
        MemberStatus::Leaving => 2,
        MemberStatus::Left => 3,
        MemberStatus::Failed => 4,
    };
    json!({
        "Name": member.name,
        "Addr": member.address.to_string(),
        "Port": member.port,
        "Tags": member.tags,
        "Status": status,
        "ProtocolMin": 1,
        "ProtocolMax": 5,
        "ProtocolCur": 2,
        "DelegateMin": 2,
        "DelegateMax": 5,
        "DelegateCur": 4,
    })
}

/// `GET members`; with `?wan` those of the pool between datacenters.
pub async fn members(call: Call) -> Result<Answer, Problem> {
    let is_wan = call.query.given("wan").is_some();
    let wan = if is_wan && call.context.identity.server {
        of_wan(&call.context).await?
    } else {
        Vec::new()
    };
    let search = filter::of(&call, &filter::MEMBER)?;
    if call.query.given("segment").is_some_and(|segment| segment != "_all") {
        return Err(match is_wan {
            true => Problem::bad("Cannot provide a segment with wan=true"),
            false => {
                Problem::invalid("Network segments are not supported in this version of Consul")
            }
        });
    }
    let authorizer = call.authorizer();
    let mut members = match is_wan {
        true => wan.into_iter().map(|(member, _)| member).collect(),
        false => of_datacenter(&call.context),
    };
    members
        .retain(|member| authorizer.node_read(if is_wan { node_of(member) } else { &member.name }));
    let mut members: Vec<_> = members.iter().map(|one| (shape(one), one.address)).collect();
    filter::retain(&mut members, search.as_ref(), |search, (shown, address)| {
        search.keeps(&MemberRow::new(shown, *address))
    })?;
    let members: Vec<Value> = members.into_iter().map(|(shown, _)| shown).collect();
    Ok(Answer::json(&members))
}

/// `GET version`.
pub async fn version(call: Call) -> Result<Answer, Problem> {
    call.must_read_agent()?;
    let is = &call.context.identity;
    Ok(Answer::json(&json!({
        "SHA": is.revision,
        "BuildDate": is.build_date,
        "HumanVersion": is.version,
        "FIPS": "",
    })))
}

/// Statistics. All values are text, as in Consul, and unknown ones are 0.
fn stats(call: &Call, members: &[Member], wan: &[Member]) -> Value {
    let is = &call.context.identity;
    let reader = &call.context.datacenters.here().reader;
    let leadership = reader.leadership();
    let registrar = &call.context.registrar;
    let checks = registrar.checks();
    let of_ttl = checks.iter().filter(|check| check.kind == "ttl").count();
    let pool = call.context.pool.as_ref().map(|pool| pool.stats());
    let acl = if call.authorizer().is_enforced() { "enabled" } else { "disabled" };
    let cpus = std::thread::available_parallelism().map_or(1, usize::from).to_string();
    let mut stats = json!({
        "agent": {
            "check_monitors": (checks.len() - of_ttl).to_string(),
            "check_ttls": of_ttl.to_string(),
            "checks": checks.len().to_string(),
            "services": registrar.instances().len().to_string(),
        },
        "build": {
            "prerelease": "",
            "revision": is.revision,
            "version": is.version,
            "version_metadata": "",
        },
        "consul": {
            "acl": acl,
            "bootstrap": is.bootstrap.to_string(),
            "known_datacenters": call.context.datacenters.names().len().to_string(),
            "leader": leadership.is_leader.to_string(),
            "leader_addr": leadership.leader.clone().unwrap_or_default(),
            "server": is.server.to_string(),
        },
        "raft": raft_stats(&servers(&call.context), reader.log_position(), &leadership),
        "runtime": {
            "arch": std::env::consts::ARCH,
            "cpu_count": cpus,
            "goroutines": "0",
            "max_procs": cpus,
            "os": std::env::consts::OS,
            "version": "rust",
        },
        "serf_lan": serf_stats(members, is.encrypted, pool.unwrap_or_default()),
        "serf_wan": serf_stats(wan, is.encrypted, PoolStats::default()),
    });
    if !is.server
        && let Value::Object(stats) = &mut stats
    {
        // A client agent has no log and is not in the pool between datacenters.
        let known = members.iter().filter(|it| it.status == MemberStatus::Alive && is_server(it));
        let known = known.count().to_string();
        stats.retain(|name, _| !["raft", "serf_wan"].contains(&name.as_str()));
        stats["consul"] = json!({ "acl": acl, "known_servers": known, "server": "false" });
    }
    stats
}

/// The servers as Consul prints them: a slice of Go's structures.
fn configuration(servers: &[LogServer]) -> String {
    let shown = servers.iter().map(|server| {
        let suffrage = if server.has_vote { "Voter" } else { "Nonvoter" };
        format!("{{Suffrage:{suffrage} ID:{} Address:{}}}", server.id, server.address)
    });
    format!("[{}]", shown.collect::<Vec<_>>().join(" "))
}

fn raft_stats(servers: &[LogServer], log: LogPosition, leadership: &Leadership) -> Value {
    let contact = leadership.last_contact.as_nanos();
    let contact = match (&leadership.leader, leadership.is_leader) {
        (None, false) => "never".to_owned(),
        _ => duration::format(contact.try_into().unwrap_or(i64::MAX)),
    };

    json!({
        // Committed entries are applied immediately, and there is only one snapshot version.
        "fsm_pending": "0",
        "snapshot_version_max": "0",
        "snapshot_version_min": "0",
        "term": log.term.to_string(),
        "last_log_index": log.last_index.to_string(),
        "last_log_term": log.last_term.to_string(),
        "commit_index": log.commit_index.to_string(),
        "applied_index": log.applied_index.to_string(),
        "last_snapshot_index": log.snapshot_index.to_string(),
        "last_snapshot_term": log.snapshot_term.to_string(),
        "latest_configuration_index": "0",
        "num_peers": log.peers.to_string(),
        "protocol_version": "3",
        "protocol_version_max": "3",
        "protocol_version_min": "3",
        "last_contact": contact,
        "latest_configuration": configuration(servers),
        "state": if leadership.is_leader { "Leader" } else { "Follower" },
    })
}

fn serf_stats(members: &[Member], is_encrypted: bool, pool: PoolStats) -> Value {
    let count = |status| members.iter().filter(|member| member.status == status).count();
    json!({
        "intent_queue": "0",
        "member_time": "0",
        "query_queue": "0",
        "query_time": "0",
        "coordinate_resets": pool.coordinate_resets.to_string(),
        "event_queue": pool.unsent_events.to_string(),
        "event_time": pool.event_time.to_string(),
        "health_score": pool.health_score.to_string(),
        "encrypted": (is_encrypted || pool.has_key).to_string(),
        "failed": count(MemberStatus::Failed).to_string(),
        "left": count(MemberStatus::Left).to_string(),
        "members": members.len().to_string(),
    })
}
