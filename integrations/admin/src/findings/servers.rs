//! The findings about the servers of the log: their majority, their contact with the leader, and their disks.

use super::{Viewer, start_or_remove};
use catalog::View;
use consul_api::autopilot::{Server, judge, tolerance};
use consul_api::members::{self, is_server};
use model::Autopilot;
use rutter_core::{
    Consistency, DiskSpace, Finding, FindingKind, LogServer, Member, MemberStatus, ServerHealth,
};
use rutter_http::Context;
use std::time::Duration;

/// With less than this above its reserve, the space on a disk is low.
const LOW_DISK: u64 = 1 << 30;

/// The servers with their health; `None` if there is no leader.
pub(super) async fn examine(viewer: &Viewer<'_>, members: &[Member]) -> Option<Vec<Server>> {
    let reader = &viewer.context.datacenters.here().reader;
    reader.leadership().leader?;
    reader.current(Consistency::Default).await.ok()?;

    let Some(membership) = &viewer.context.membership else {
        let alone =
            |server| ServerHealth { last_contact: Some(Duration::ZERO), ..without_state(server) };
        let all = members::servers(viewer.context).into_iter().map(alone).collect();
        return Some(judge(all, members, &Autopilot::default()));
    };

    let all = membership.servers_at_leader(viewer.credential.clone()).await.ok()?;
    let (limits, _) = membership.autopilot(viewer.credential.clone(), true).await.ok()?;

    Some(judge(all, members, &limits))
}

/// The servers as far as gossip knows them.
pub(super) fn unexamined(context: &Context, members: &[Member]) -> Vec<Server> {
    let unexamined = |server: LogServer| {
        let member =
            members.iter().find(|member| Some(&member.name) == server.name.as_ref()).cloned();
        let known = without_state(LogServer { is_leader: false, ..server });

        Server { known, member, behind: 0, is_healthy: false }
    };

    members::servers(context).into_iter().map(unexamined).collect()
}

fn without_state(server: LogServer) -> ServerHealth {
    ServerHealth {
        server,
        last_index: 0,
        last_term: 0,
        last_contact: None,
        stable_since: None,
        disk: None,
    }
}

/// The name of a server, or its address if gossip does not know it.
pub(crate) fn name(server: &Server) -> &str {
    server.known.server.name.as_deref().unwrap_or(&server.known.server.address)
}

fn is_alive(server: &Server) -> bool {
    server.member.as_ref().is_some_and(|member| member.status == MemberStatus::Alive)
}

/// The findings about the servers, together with those of the faults `seen` by nodes that are not their cause.
pub(super) fn findings(
    view: &View,
    servers: &[Server],
    members: &[Member],
    has_leader: bool,
    mut seen: Vec<Finding>,
) -> Vec<Finding> {
    let mut findings = Vec::from_iter(match has_leader {
        true => of_tolerance(servers),
        false => Some(of_no_leader(servers, &seen)),
    });

    for server in servers {
        findings.extend(
            of_server(view, server, has_leader).map(|finding| with_cause(finding, &mut seen)),
        );
        findings.extend(of_disk(server));
    }

    if has_leader {
        findings.extend(members.iter().filter_map(|member| of_outsider(member, servers)));
    }

    findings.extend(seen);
    findings
}

fn of_tolerance(servers: &[Server]) -> Option<Finding> {
    let voters = servers.iter().filter(|one| one.known.server.has_vote).count();
    if voters == 1 || tolerance(servers) > 0 {
        return None;
    }

    let finding = FindingKind::NoTolerance
        .finding("one more failure of a server stops all writes".to_owned());
    Some(if voters == 2 { finding.with_remedy("add a third server") } else { finding })
}

fn of_no_leader(servers: &[Server], seen: &[Finding]) -> Finding {
    let finding = |cause: &str| {
        FindingKind::NoLeader.finding(format!("there is no leader, so writes fail{cause}"))
    };

    let voters = Vec::from_iter(servers.iter().filter(|one| one.known.server.has_vote));
    if voters.is_empty() {
        return finding(": this node knows no server of a cluster")
            .with_remedy("check -retry-join and -bootstrap-expect");
    }

    // A recovery would drop the data of servers that run.
    if seen.iter().any(|it| it.kind == FindingKind::Rejected) {
        return finding(": servers run, but reject each other's connections")
            .with_remedy(FindingKind::Rejected.advice());
    }

    let alive = voters.iter().filter(|one| is_alive(one)).count();
    let needed = voters.len() / 2 + 1;
    if alive < needed {
        let cause =
            format!(": {alive} of {} voters are alive, and {needed} are needed", voters.len());
        return finding(&cause)
            .with_remedy("start the others; if they are lost, see `rutter operator raft recover`");
    }

    if seen.iter().any(|it| it.kind == FindingKind::SlowDisk) {
        return finding(": the election waits for a slow disk")
            .with_remedy(FindingKind::SlowDisk.advice());
    }

    finding("")
}

fn of_server(view: &View, server: &Server, has_leader: bool) -> Option<Finding> {
    let name = name(server);
    let address = &server.known.server.address;
    let finding = |kind: FindingKind, what: &str| kind.about(name, format!("server {name} {what}"));

    if server.member.is_none() {
        let remedy =
            format!("start it, or run `rutter operator raft remove-peer -address={address}`");
        return Some(finding(FindingKind::ServerDown, "is no member").with_remedy(remedy));
    }

    if !is_alive(server) {
        let remedy = start_or_remove(view, name);
        return Some(finding(FindingKind::ServerDown, "is down").with_remedy(remedy));
    }

    // Without a leader, nothing more is known.
    if !has_leader || server.is_healthy && server.known.server.has_vote {
        return None;
    }

    Some(if server.is_healthy {
        finding(FindingKind::NoVote, "has no vote yet")
    } else if server.known.last_contact.is_some() && server.behind > 0 {
        finding(
            FindingKind::ServerBehind,
            &format!("lacks {} entries of the leader", server.behind),
        )
    } else {
        let remedy = format!("check that it runs, and that {address} is reachable");
        finding(FindingKind::ServerSilent, "has no contact with the leader").with_remedy(remedy)
    })
}

/// Adds to the finding about a server why others do not reach it.
fn with_cause(finding: Finding, seen: &mut Vec<Finding>) -> Finding {
    if finding.kind == FindingKind::NoVote {
        return finding;
    }

    let position = |kind| {
        seen.iter().position(|it| it.kind == kind && it.subject.node == finding.subject.node)
    };

    // Removing a server that only has a wrong certificate would do harm, so the usual remedy must not be printed.
    if position(FindingKind::Rejected).is_some() {
        let text =
            format!("server {} runs, but its connections are rejected", finding.subject.node);
        return Finding { detail: text, ..finding }.with_remedy(FindingKind::Rejected.advice());
    }

    match position(FindingKind::Unreachable) {
        Some(at) => Finding {
            detail: format!("{} ({})", finding.detail, seen.remove(at).detail),
            ..finding
        },
        // The usual remedy would send the operator to the network.
        None if finding.kind != FindingKind::ServerDown
            && position(FindingKind::SlowDisk).is_some() =>
        {
            finding.with_remedy(FindingKind::SlowDisk.advice())
        }
        None => finding,
    }
}

fn of_disk(server: &Server) -> Option<Finding> {
    let DiskSpace { free, reserve } = server.known.disk?;
    let kind = match free.checked_sub(reserve) {
        None => FindingKind::DiskFull,
        Some(left) if left < LOW_DISK => FindingKind::DiskLow,
        Some(_) => return None,
    };

    let name = name(server);
    let text = format!(
        "server {name} has {} MiB of disk left, and as the leader accepts only withdrawals below {} MiB",
        free >> 20,
        reserve >> 20
    );

    Some(
        kind.about(name, text)
            .with_remedy(format!("free space on the file system of the data directory of {name}")),
    )
}

/// A living server that the leader does not add to the log.
fn of_outsider(member: &Member, servers: &[Server]) -> Option<Finding> {
    let is_in_log = servers.iter().any(|one| name(one) == member.name);
    if is_in_log || !is_server(member) || member.status != MemberStatus::Alive {
        return None;
    }

    // The name of a server is no secret for an operator, so the finding is about no node whose name could be hidden.
    Some(
        FindingKind::NotInLog
            .finding(format!("server {} is a member, but not in the log", member.name)),
    )
}
