//! `GET /v1/rutter/health`: the servers and members of the cluster, and what needs an operator's attention.
//!
//! Unlike autopilot's health, it also responds without a leader, with what this node knows.

use super::leases;
use consul_api::autopilot::{Server, examine, tolerance};
use consul_api::members::{self, is_server};
use rutter_core::{
    Condition, ConditionKind, DiskSpace, HolderState, LeaseReport, LogServer, Member, MemberStatus,
    ServerHealth,
};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// With less than this above its reserve, the space on a disk is low.
const LOW_DISK: u64 = 1 << 30;

/// The most nodes that one finding names; the others are counted.
const NAMED_MAX: usize = 5;

/// Stands for the names that the caller may not read.
const HIDDEN_NODE: &str = "at least one node that the token may not read";

/// What can need attention, the worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    NoLeader,
    DiskFull,
    Unprotected,
    NoTolerance,
    ServerDown,
    ServerSilent,
    Condition(ConditionKind),
    ServerBehind,
    DiskLow,
    NoVote,
    NotInLog,
    MembersFailed,
    Failing,
    Abandoned,
    Datacenter,
}

/// A finding with its advice.
type Finding = (Kind, String);

/// The state of the cluster.
pub(super) struct Report {
    members: Vec<Member>,
    servers: Vec<Server>,
    pub findings: Vec<Finding>,
    /// What the nodes have seen, as far as no finding has it as its cause.
    pub conditions: Vec<Condition>,
}

impl Kind {
    /// Its word for programs.
    pub fn word(self) -> &'static str {
        match self {
            Kind::NoLeader => "no-leader",
            Kind::DiskFull => "disk-full",
            Kind::Unprotected => "unprotected",
            Kind::NoTolerance => "no-tolerance",
            Kind::ServerDown => "server-down",
            Kind::ServerSilent => "server-silent",
            Kind::Condition(kind) => kind.word(),
            Kind::ServerBehind => "server-behind",
            Kind::DiskLow => "disk-low",
            Kind::NoVote => "no-vote",
            Kind::NotInLog => "not-in-log",
            Kind::MembersFailed => "members-failed",
            Kind::Failing => "failing",
            Kind::Abandoned => "abandoned",
            Kind::Datacenter => "datacenter",
        }
    }
}

/// Examines the servers, and collects what they see.
pub(super) async fn report(call: &Call) -> Report {
    let members = members::of_datacenter(&call.context);
    let has_leader = call.here().reader.leadership().leader.is_some();
    let examined = async { if has_leader { examine(call).await.ok() } else { None } };
    let conditions =
        async { Some(call.context.membership.as_ref()?.conditions(call.credential()).await) };
    let (examined, conditions) = tokio::join!(examined, conditions);
    let (has_leader, mut conditions) = (examined.is_some(), conditions.unwrap_or_default());
    conditions.retain(|it| it.kind != ConditionKind::AgentWithoutToken);
    // Several nodes see the same. The sort is stable, so the words of the nearest one stay.
    conditions.sort_by(|one, other| (one.kind, &one.node).cmp(&(other.kind, &other.node)));
    let mut seen = BTreeSet::new();
    // An agent can be refused several things.
    conditions.retain(|it| {
        seen.insert((
            it.kind,
            it.node.clone(),
            (it.kind == ConditionKind::AgentRefused).then(|| it.text.clone()),
        ))
    });
    let servers = examined.unwrap_or_else(|| {
        let known = members::servers(&call.context).into_iter();
        known.map(|server| unexamined(server, &members)).collect()
    });
    let mut findings = Vec::from_iter(of_majority(&servers, has_leader, &conditions));
    for server in &servers {
        let finding = of_server(server, has_leader);
        findings.extend(finding.map(|it| with_cause(it, name(server), &mut conditions)));
    }
    findings.extend(servers.iter().filter_map(of_disk));
    let rights = call.authorizer();
    findings.extend(of_members(&members, &servers, has_leader, &rights));
    // `operator:read` includes the names of servers, but not those of other nodes.
    for it in conditions.iter_mut().filter(|it| !it.node.is_empty() && !rights.node_read(&it.node))
    {
        if servers.iter().all(|server| name(server) != it.node) {
            it.text = format!("{}: {HIDDEN_NODE}", it.kind.word());
        }
    }
    findings.extend(of_restore(&call.here().reader.view()));
    let of_wan = call.context.datacenters.wan().map(|wan| wan.problems()).unwrap_or_default();
    findings.extend(of_wan.into_iter().map(|text| (Kind::Datacenter, text)));
    Report { members, servers, findings, conditions }
}

/// The finding about a source or sink that runs once for the whole cluster, if it does not work.
fn of_lease(lease: &LeaseReport) -> Option<Finding> {
    let name = leases::name(&lease.owner);

    match &lease.state {
        HolderState::Vacant => {
            Some((Kind::Abandoned, format!("No node runs {name}: {}.", leases::vacancy(lease))))
        }
        HolderState::Working(status) if status.is_failing || lease.has_aged => {
            let (kind, command) =
                if lease.sink().is_some() { ("sink", "sinks") } else { ("source", "sources") };
            let cause = leases::complaints(lease).into_iter().next()?.detail;

            Some((
                Kind::Failing,
                format!("The {kind} {name} fails. See `rutter {command}`. Cause: {cause}."),
            ))
        }
        // A silent holder loses its lease within seconds.
        HolderState::Working(_) | HolderState::Silent | HolderState::Unreported => None,
    }
}

/// Returns the state of the cluster; 200 whatever it is.
pub async fn health(call: Call) -> Result<Answer, Problem> {
    Problem::unless(call.authorizer().operator_read(), "operator:read", "")?;
    let Report { members, servers, mut findings, conditions } = report(&call).await;
    for of_kind in conditions.chunk_by(|one, other| one.kind == other.kind) {
        let (kind, texts) = (of_kind[0].kind, of_kind.iter().map(|it| it.text.as_str()).collect());
        findings.push((
            Kind::Condition(kind),
            format!("{}. Remedy: {}.", first_of(texts, "; "), kind.advice()),
        ));
    }

    findings.extend(leases::reports(&call).await.iter().filter_map(of_lease));

    findings.sort();
    let count = |status| members.iter().filter(|member| member.status == status).count();
    let finding = |(kind, text): &Finding| json!({ "Kind": kind.word(), "Text": text });
    Ok(Answer::json(&json!({
        "Leader": servers.iter().find(|one| one.known.server.is_leader).map(name),
        "FailureTolerance": tolerance(&servers),
        "Servers": servers.iter().map(shape).collect::<Value>(),
        "Members": {
            "Alive": count(MemberStatus::Alive),
            "Failed": count(MemberStatus::Failed),
            "Left": count(MemberStatus::Left),
        },
        "Findings": findings.iter().map(finding).collect::<Value>(),
    })))
}

/// A server of which only gossip knows something.
fn unexamined(server: LogServer, members: &[Member]) -> Server {
    let member = members.iter().find(|member| Some(&member.name) == server.name.as_ref()).cloned();
    let known = ServerHealth {
        server: LogServer { is_leader: false, ..server },
        last_index: 0,
        last_term: 0,
        last_contact: None,
        stable_since: None,
        disk: None,
    };
    Server { known, member, behind: 0, is_healthy: false }
}

fn name(server: &Server) -> &str {
    server.known.server.name.as_deref().unwrap_or(&server.known.server.address)
}

fn is_alive(server: &Server) -> bool {
    server.member.as_ref().is_some_and(|member| member.status == MemberStatus::Alive)
}

fn shape(server: &Server) -> Value {
    let known = &server.known;
    json!({
        "Name": name(server),
        "Address": known.server.address,
        "Status": server.role(),
        "NodeStatus": server.serf_status(),
        "Healthy": server.is_healthy,
        "LastContactSeconds": known.last_contact.map(|age| age.as_secs_f64()),
        "EntriesBehind": known.last_contact.map(|_| server.behind),
        "DiskFreeBytes": known.disk.map(|disk| disk.free),
    })
}

fn of_majority(servers: &[Server], has_leader: bool, conditions: &[Condition]) -> Option<Finding> {
    let voters = servers.iter().filter(|one| one.known.server.has_vote);
    let (all, alive) = (voters.clone().count(), voters.filter(|one| is_alive(one)).count());
    let needed = all / 2 + 1;
    let advice = match has_leader {
        true if all == 1 || tolerance(servers) > 0 => return None,
        true => {
            let advice = if all == 2 {
                "Add a third server"
            } else {
                "Stop no server until all are healthy"
            };
            return Some((
                Kind::NoTolerance,
                format!("One more failure of a server stops all writes. {advice}."),
            ));
        }
        false if all == 0 => {
            "This node knows no server of a cluster. Check -retry-join and -bootstrap-expect".into()
        }
        // A recovery would drop the data of servers that run.
        false if conditions.iter().any(|it| it.kind == ConditionKind::Rejected) => {
            "Servers run, but reject each other's connections".to_owned()
        }
        false if alive < needed => format!(
            "{alive} of {all} voters are alive, and {needed} are needed. Start the others; if they are lost, see \
             `rutter operator raft recover`"
        ),
        false => "If that lasts, check that the servers reach each other's server port".to_owned(),
    };
    Some((Kind::NoLeader, format!("There is no leader, so writes fail. {advice}.")))
}

fn of_server(server: &Server, has_leader: bool) -> Option<Finding> {
    let (name, address) = (name(server), &server.known.server.address);
    let (kind, text) = match () {
        () if server.member.is_none() => (
            Kind::ServerDown,
            format!(
                "is no member. Start it, or run `rutter operator raft remove-peer -address={address}`"
            ),
        ),
        () if !is_alive(server) => (
            Kind::ServerDown,
            format!("is down. Start it, or if it is gone for good run `rutter force-leave {name}`"),
        ),
        () if !has_leader => return None,
        () if server.is_healthy && server.known.server.has_vote => return None,
        () if server.is_healthy => (
            Kind::NoVote,
            "has no vote yet. It gets one when it has been healthy for the stable time".to_owned(),
        ),
        () if server.known.last_contact.is_some() && server.behind > 0 => (
            Kind::ServerBehind,
            format!(
                "lacks {} entries of the leader. If that lasts, check its disk and network",
                server.behind
            ),
        ),
        () => (
            Kind::ServerSilent,
            format!(
                "has no contact with the leader. Check that it runs, and that {address} is reachable"
            ),
        ),
    };
    Some((kind, format!("Server {name} {text}.")))
}

/// Adds to the finding about a server why others do not reach it.
fn with_cause((kind, text): Finding, name: &str, conditions: &mut Vec<Condition>) -> Finding {
    let position = |kind| conditions.iter().position(|it| it.kind == kind && it.node == name);
    match (position(ConditionKind::Rejected), position(ConditionKind::Unreachable)) {
        _ if kind == Kind::NoVote => (kind, text),
        (Some(_), _) => (kind, format!("Server {name} runs, but its connections are rejected.")),
        (None, Some(at)) => (kind, format!("{text} Cause: {}.", conditions.remove(at).text)),
        (None, None) => (kind, text),
    }
}

/// What a forced restore has left open.
fn of_restore(view: &catalog::View) -> Option<Finding> {
    let protection = view.protection();
    let text = match (protection.settings, protection.is_bootstrapped) {
        _ if view.tables().restored.0 == 0 => return None,
        (None, true) => {
            "The restored data has tokens, but ACLs are disabled, so anyone can read and change it. Run `rutter \
             operator secure` with its management token, or set acl.enabled on the servers."
        }
        (Some(_), false) => {
            "The restored data has no management token, so anyone can obtain one. Run `rutter acl bootstrap`."
        }
        _ => return None,
    };
    Some((Kind::Unprotected, text.to_owned()))
}

fn of_disk(server: &Server) -> Option<Finding> {
    let DiskSpace { free, reserve } = server.known.disk?;
    let kind = match free.checked_sub(reserve) {
        None => Kind::DiskFull,
        Some(left) if left < LOW_DISK => Kind::DiskLow,
        Some(_) => return None,
    };
    let (name, free, reserve) = (name(server), free >> 20, reserve >> 20);
    Some((
        kind,
        format!(
            "Server {name} has {free} MiB of disk left, and takes no writes below {reserve} MiB. Free space."
        ),
    ))
}

fn of_members(
    members: &[Member],
    servers: &[Server],
    has_leader: bool,
    rights: &catalog::Authorizer,
) -> Vec<Finding> {
    let others = members.iter().filter(|member| servers.iter().all(|one| name(one) != member.name));
    let outside = others
        .clone()
        .filter(|one| has_leader && is_server(one) && one.status == MemberStatus::Alive);
    let outside = outside.map(|Member { name, .. }| {
        (
            Kind::NotInLog,
            format!(
                "Server {name} is a member, but not in the log. The leader's messages say why."
            ),
        )
    });
    let mut findings: Vec<Finding> = outside.collect();
    let failed = others.filter(|member| member.status == MemberStatus::Failed);
    let (mut failed, hidden): (Vec<&str>, _) =
        failed.map(|member| member.name.as_str()).partition(|name| rights.node_read(name));
    failed.extend(hidden.first().map(|_| HIDDEN_NODE));
    if !failed.is_empty() {
        let named = first_of(failed, ", ");
        let text = format!(
            "Failed members: {named}. Start them, or remove them with `rutter force-leave`."
        );
        findings.push((Kind::MembersFailed, text));
    }
    findings
}

/// The first few texts, and the number of the others.
fn first_of(texts: Vec<&str>, separator: &str) -> String {
    let (named, rest) = texts.split_at(texts.len().min(NAMED_MAX));
    let more = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
    named.join(separator) + &more
}
