//! The faults that each server sees, for `operator health` and `doctor`. No leader is needed for them.
//!
//! Each request makes a server test its connections to the other servers anew, so no finding
//! outlives its cause.

use super::membership::Operator;
use crate::agents::Findings;
use crate::findings::{
    LINK_TIMEOUT, kind_of, of_agent_clocks, of_agent_tasks, of_disks, of_gossip, of_own_parts,
    of_own_tasks,
};
use crate::log::all;
use crate::members::Members;
use crate::network::{Kind, Messenger};
use crate::protocol::findings::decode;
use bytes::Bytes;
use consensus::Server;
use futures_util::future::join_all;
use rutter_core::{Finding, FindingKind};
use std::io::ErrorKind;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The timeout of a request for another server's findings.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// How many round trips in a row must be slow. The first may have to connect, and the machine may be busy.
const SLOW_ROUND_TRIPS: usize = 3;

/// The findings of this server, followed by those of the other servers that respond.
pub(super) async fn of_all(operator: &Operator) -> Vec<Finding> {
    let Operator { members, agents, .. } = operator;
    let status = members.consensus.status();
    let others = all(&status).filter(|server| server.id != status.node_id).map(async |server| {
        let call = members.messenger.as_ref()?.call(server.clone(), Kind::Findings, Bytes::new());
        Some(decode(timeout(REPORT_TIMEOUT, call).await.ok()?.ok()?))
    });

    let (mut own, others) = tokio::join!(of_this(operator), join_all(others));
    own.extend(agents.of_departures(&members.now()));

    own.into_iter().chain(others.into_iter().flatten().flatten()).collect()
}

/// What this server sees.
pub(super) async fn of_this(operator: &Operator) -> Vec<Finding> {
    let Operator { members, liveness, agents, signer } = operator;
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
        tokio::join!(join_all(links), signer.finding(), join_all(pools));
    let mut findings: Vec<_> = of_links.into_iter().flatten().chain(of_root).collect();
    findings.extend(members.clock.findings(own, status.is_leader));
    findings.extend(status.slow_sync.map(|sync| of_slow_disk(own, sync)));
    findings.extend(status.snapshot_error.as_deref().map(|error| of_failed_snapshot(own, error)));
    if members.kept.is_removed() {
        findings.push(of_removal(own));
    }

    let listed = members.watch().borrow().clone();
    findings.extend(agents.findings());
    findings.extend(agents.of_own_tokens(own));
    findings.extend(crate::liveness::findings(liveness));
    findings.extend(of_disks(&listed));
    findings.extend(of_agent_clocks(&listed));
    findings.extend(of_own_tasks(own));
    findings.extend(of_own_parts(own));
    findings.extend(agents.reported());
    findings.extend(of_agent_tasks(&listed));

    findings.extend(of_tls(members, agents));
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

/// Reports a reachable server that uses ACLs without verifying the certificates of other servers.
/// ACLs protect nothing from a machine that can pass for a server.
fn of_tls(members: &Members, agents: &Findings) -> Option<Finding> {
    let tls = members.tls.as_ref()?;
    let is_reachable = members.gossip.is_some() && !members.own.address.ip().is_loopback();
    if !is_reachable || !agents.has_acls() || tls.verifies_servers() {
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
