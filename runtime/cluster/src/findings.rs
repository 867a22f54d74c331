//! The findings that servers and client agents both derive from gossip and from their own process.

use futures_util::future::join_all;
use gossip::{Expected, Gossip, JoinError, MEMBERS_MAX, Notice, NoticeKind};
use net::peers::Obstacle;
use rutter_core::{Finding, FindingKind};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::timeout;

/// The timeout of a round trip to another server.
pub(crate) const LINK_TIMEOUT: Duration = Duration::from_millis(1500);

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
pub(crate) fn of_agent_clocks(listed: &[gossip::Member]) -> impl Iterator<Item = Finding> {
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
pub(crate) fn of_agent_tasks(listed: &[gossip::Member]) -> impl Iterator<Item = Finding> {
    let alive = listed.iter().filter(|member| member.status == gossip::Status::Alive);

    alive.filter_map(|member| Some(of_tasks(&member.name, crate::tags::failed_task(member)?)))
}

fn of_tasks(node: &str, tasks: &str) -> Finding {
    let text = format!("a bug in rutter has ended a background task of {node} ({tasks})");
    FindingKind::TaskFailed.about(node, text)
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
            NoticeKind::Outdated(version) => {
                (FindingKind::Outdated, format!("runs rutter {version}, which is older than 0.3"))
            }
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
