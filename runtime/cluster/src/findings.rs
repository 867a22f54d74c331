//! The faults that each server sees, for `operator health` and `doctor`. No leader is needed for them.
//!
//! Each request makes a server test its connections to the other servers anew, so no finding
//! outlives its cause.

use crate::log::all;
use crate::members::Members;
use crate::network::{Kind, Messenger};
use crate::protocol::findings::decode;
use bytes::Bytes;
use consensus::Server;
use futures_util::future::join_all;
use gossip::{Expected, Gossip, JoinError, MEMBERS_MAX, Notice, NoticeKind};
use net::peers::Obstacle;
use rutter_core::{Finding, FindingKind};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The timeout of a round trip to another server.
const LINK_TIMEOUT: Duration = Duration::from_millis(1500);

/// The timeout of a request for another server's findings.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// How many round trips in a row must be slow. The first may have to connect, and the machine may be busy.
const SLOW_ROUND_TRIPS: usize = 3;

/// The findings of this server, followed by those of the other servers that respond.
pub(crate) async fn of_all(members: &Members) -> Vec<Finding> {
    let status = members.consensus.status();
    let others = all(&status).filter(|server| server.id != status.node_id).map(async |server| {
        let call = members.messenger.as_ref()?.call(server.clone(), Kind::Findings, Bytes::new());
        Some(decode(timeout(REPORT_TIMEOUT, call).await.ok()?.ok()?))
    });

    let (mut own, others) = tokio::join!(of_this(members), join_all(others));
    own.extend(members.agents.of_departures(&members.now()));

    own.into_iter().chain(others.into_iter().flatten().flatten()).collect()
}

/// What this server sees.
pub(crate) async fn of_this(members: &Members) -> Vec<Finding> {
    let status = members.consensus.status();
    let own = members.own.name.as_str();

    let mut links = Vec::new();
    for (server, shown) in all(&status).zip(members.list(&status)) {
        if server.id != status.node_id
            && let Some(messenger) = members.messenger.as_deref()
        {
            let name = shown.name.unwrap_or(shown.address);
            links.push(of_link(members, messenger, server, name));
        }
    }

    let pools =
        Vec::from_iter(members.gossip.iter().chain(&members.wan).map(|it| of_gossip(it, own)));
    let (of_links, of_root, of_pools) =
        tokio::join!(join_all(links), members.signer.finding(), join_all(pools));
    let mut findings: Vec<_> = of_links.into_iter().flatten().chain(of_root).collect();
    findings.extend(members.clock.findings(own, status.is_leader));
    findings.extend(status.slow_sync.map(|sync| of_slow_disk(own, sync)));
    findings.extend(status.snapshot_error.as_deref().map(|error| of_failed_snapshot(own, error)));
    if members.kept.is_removed() {
        findings.push(of_removal(own));
    }

    let listed = members.watch().borrow().clone();
    findings.extend(members.agents.findings());
    findings.extend(members.agents.of_own_tokens(own));
    findings.extend(crate::liveness::findings(members));
    findings.extend(of_disks(&listed));
    findings.extend(of_agent_clocks(&listed));
    findings.extend(of_own_tasks(own));
    findings.extend(of_own_parts(own));
    findings.extend(members.agents.reported());
    findings.extend(of_agent_tasks(&listed));

    findings.extend(of_tls(members));
    findings.extend(members.clones.as_ref().and_then(|clones| clones.finding()));
    findings.extend(of_pools.into_iter().flatten());
    if members.consensus.leadership().borrow().leader.is_none() {
        findings.extend(members.search.finding(own));
    }

    findings
}

/// Tests the connection to another server. Returns a finding if it fails, or is too slow for heartbeats.
async fn of_link(
    members: &Members,
    messenger: &dyn Messenger,
    to: &Server,
    name: String,
) -> Option<Finding> {
    let own = &members.own.name;
    let mut fastest = Duration::MAX;

    for _ in 0..SLOW_ROUND_TRIPS {
        let sent = Instant::now();
        let response =
            timeout(LINK_TIMEOUT, messenger.call(to.clone(), Kind::Clock, Bytes::new())).await;
        let response = response.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()));

        if let Err(error) = response {
            let text = format!("{own} cannot connect to {name}: {error}");
            return Some(kind_of(&error).about(&name, text));
        }

        fastest = fastest.min(sent.elapsed());
        if fastest < members.consensus.heartbeat() {
            return None;
        }
    }

    let took = fastest.as_millis();
    let allowed = members.consensus.heartbeat().as_millis();
    let text = format!(
        "a round trip from {own} to {name} takes {took} ms, and a heartbeat has {allowed} ms"
    );
    Some(FindingKind::SlowLink.about(&name, text))
}

fn of_slow_disk(own: &str, sync: Duration) -> Finding {
    let text =
        format!("server {own} has a slow disk: a write to its log takes {} ms", sync.as_millis());
    FindingKind::SlowDisk.about(own, text)
}

fn of_failed_snapshot(own: &str, error: &str) -> Finding {
    let text = format!("server {own} cannot take a snapshot, so its log keeps growing: {error}");
    FindingKind::StorageFailing.about(own, text)
}

fn of_removal(own: &str) -> Finding {
    FindingKind::NotJoined
        .about(own, format!("server {own} was removed from its cluster by an operator"))
        .with_remedy("stop it; to add it again, move its data directory away and start it")
}

/// The client agents that have published a fault of their disk.
pub(crate) fn of_disks(listed: &[gossip::Member]) -> impl Iterator<Item = Finding> {
    let alive = listed.iter().filter(|member| member.status == gossip::Status::Alive);

    alive.filter_map(|member| {
        let fault = crate::tags::disk_fault(member)?;
        let text = format!(
            "{} cannot write its data directory ({fault}), so it refuses new registrations, and withdrawn ones may \
             return if it restarts",
            member.name
        );
        Some(FindingKind::AgentDisk.about(&member.name, text))
    })
}

/// The client agents that have published that their clock is wrong.
fn of_agent_clocks(listed: &[gossip::Member]) -> impl Iterator<Item = Finding> {
    let alive = listed.iter().filter(|member| member.status == gossip::Status::Alive);

    alive.filter(|member| crate::tags::has_wrong_clock(member)).map(|member| {
        let name = &member.name;
        let text = format!(
            "the clock of {name} is wrong; it uses the time of the servers until it restarts"
        );
        FindingKind::Clock.about(name, text)
    })
}

/// What the parts of this process have published.
pub(crate) fn of_own_parts(own: &str) -> impl Iterator<Item = Finding> {
    rutter_core::published_findings().into_iter().map(move |finding| finding.published_by(own))
}

/// Reports the failed tasks of this process.
pub(crate) fn of_own_tasks(own: &str) -> Option<Finding> {
    let failed = Vec::from_iter(supervisor::failed_tasks().borrow().iter().copied());
    (!failed.is_empty()).then(|| of_tasks(own, &failed.join(", ")))
}

/// The client agents that have published a failed task.
fn of_agent_tasks(listed: &[gossip::Member]) -> impl Iterator<Item = Finding> {
    let alive = listed.iter().filter(|member| member.status == gossip::Status::Alive);

    alive.filter_map(|member| Some(of_tasks(&member.name, crate::tags::failed_task(member)?)))
}

fn of_tasks(node: &str, tasks: &str) -> Finding {
    let text = format!("a bug in rutter has ended a background task of {node} ({tasks})");
    FindingKind::TaskFailed.about(node, text)
}

/// Reports a reachable server that uses ACLs without verifying the certificates of other servers.
/// ACLs protect nothing from a machine that can pass for a server.
fn of_tls(members: &Members) -> Option<Finding> {
    let tls = members.tls.as_ref()?;
    let is_reachable = members.gossip.is_some() && !members.own.address.ip().is_loopback();
    if !is_reachable || !members.agents.has_acls() || tls.verifies_servers() {
        return None;
    }

    let own = &members.own.name;
    let text = format!(
        "the cluster has ACLs, but {own} does not verify the certificates of servers, so any machine that may gossip can \
         join as a server and read all secrets"
    );
    let finding = FindingKind::UnverifiedTls.about(own, text);

    let uses_tls = tls.outgoing().is_enabled;
    if !uses_tls {
        return Some(finding);
    }

    // The usual remedy, `operator secure`, does not change TLS that is set up with configured
    // files.
    Some(finding.with_remedy(
        "set verify_incoming and verify_server_hostname in tls.internal_rpc on all servers, and run `rutter reload` \
         on each",
    ))
}

/// The kind of a failed request to a server.
pub(crate) fn kind_of(error: &std::io::Error) -> FindingKind {
    match Obstacle::of(error) {
        Obstacle::Unreachable => FindingKind::Unreachable,
        Obstacle::OtherNode => FindingKind::AddressReused,
        Obstacle::Rejected => FindingKind::Rejected,
    }
}

/// What the gossip of the node `own` has noticed.
pub(crate) async fn of_gossip(gossip: &Gossip, own: &str) -> Vec<Finding> {
    let finding = |Notice { kind, node, address }: Notice| {
        let (kind, what) = match kind {
            NoticeKind::NoUdp => {
                (FindingKind::NoUdp, format!("responds to {own} over TCP but not over UDP"))
            }
            NoticeKind::OneWay => {
                (FindingKind::NoGossip, format!("is alive, but responds to no probe of {own}"))
            }
            NoticeKind::DuplicateId => (
                FindingKind::Clone,
                "was rejected as a clone: a living member has its ID".to_owned(),
            ),
            NoticeKind::Loopback => (
                FindingKind::Loopback,
                "advertises a loopback address to other machines".to_owned(),
            ),
            NoticeKind::Refused(reason) => {
                let text = format!("{own} keeps refusing the node at {}: {reason}", address.ip());
                return FindingKind::JoinRefused.about(own, text);
            }
            NoticeKind::NoRoom => {
                let text = format!(
                    "{own} knows {MEMBERS_MAX} living members, which is the limit of a datacenter, and has rejected the \
                     node at {address}; stop nodes that are not needed, or use another datacenter"
                );
                return FindingKind::NotJoined
                    .about(if node.is_empty() { own } else { &node }, text);
            }
        };

        kind.about(&node, format!("{node} at {address} {what}"))
    };

    let mut notices = gossip.notices();
    let checks = Vec::from_iter(notices.iter().map(|notice| moved_to(notice, gossip)));
    let moved = join_all(checks).await;
    notices.retain(|notice| {
        let is_rejection = matches!(notice.kind, NoticeKind::DuplicateId | NoticeKind::Refused(_));
        !(is_rejection && moved.contains(&Some(notice.address)))
    });

    notices.into_iter().map(finding).collect()
}

/// The new address of a node that was rejected as a clone although no other copy responds.
///
/// A node that returns with another address is rejected until gossip has declared its earlier run failed, which takes up to
/// a minute in the WAN pool. The remedy for a clone would destroy its data.
async fn moved_to(notice: &Notice, gossip: &Gossip) -> Option<SocketAddr> {
    if notice.kind != NoticeKind::DuplicateId {
        return None;
    }

    let listed = gossip.members().borrow().iter().find(|it| it.name == notice.node).cloned()?;
    if listed.address == notice.address {
        return (listed.status == gossip::Status::Alive).then_some(notice.address);
    }

    let original = Expected::Exactly(listed.id);
    match timeout(LINK_TIMEOUT, gossip.join_expecting(listed.address, &original)).await {
        Ok(
            Ok(()) | Err(JoinError::Itself | JoinError::Refused(_) | JoinError::OtherCluster(..)),
        ) => None,
        Ok(Err(JoinError::Io(_) | JoinError::OtherNode(_))) | Err(_) => Some(notice.address),
    }
}
