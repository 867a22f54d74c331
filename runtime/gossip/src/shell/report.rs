//! What is logged about members, and kept for the operator.

use super::refusals::Refusals;
use crate::introduction::Expected;
use crate::notice::Notice;
use crate::protocol::Report;
use crate::wire::Identity;
use algorithms::sync::lock;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};
use tracing::{error, info, warn};

/// How many nodes are remembered that were rejected or have rejected this one.
const REJECTIONS_MAX: usize = 1000;

/// How long a fault of a rejected node is kept. Such a node tries again every 30 s by default.
const NOTICE_TIME: Duration = Duration::from_secs(65);

/// The faults of the nodes that were rejected recently, by name.
#[derive(Debug, Default)]
pub(super) struct Notices(Mutex<BTreeMap<String, Noticed>>);

#[derive(Debug)]
struct Noticed {
    notice: Notice,
    at: Instant,
    /// The run of another member that had the rejected node's ID.
    holder: Option<Identity>,
}

impl Notices {
    pub(super) fn add(&self, notice: Notice, holder: Option<Identity>) {
        let mut all = self.lock();
        if all.len() < REJECTIONS_MAX {
            all.insert(notice.node.clone(), Noticed { notice, at: Instant::now(), holder });
        }
    }

    /// Forgets the fault of a node that has joined.
    pub(super) fn end(&self, name: &str, address: SocketAddr) {
        let is_it =
            |it: &Notice| it.address == address || it.node == name && it.address.ip().is_loopback();
        self.lock().retain(|_, noticed| !is_it(&noticed.notice));
    }

    /// The faults that still hold. A conflict ends with the holder of the ID, which may have been the same node at its
    /// former address.
    pub(super) fn recent(&self, is_living: impl Fn(Identity) -> bool) -> Vec<Notice> {
        let all = self.lock();
        let lasting = all.values().filter(|noticed| noticed.holder.is_none_or(&is_living));

        lasting.map(|noticed| noticed.notice.clone()).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Noticed>> {
        let mut all = lock(&self.0);
        all.retain(|_, noticed| noticed.at.elapsed() < NOTICE_TIME);
        all
    }
}

/// The nodes that were rejected, or have rejected this one.
#[derive(Debug, Default)]
pub(super) struct Rejections {
    /// The last reason that was logged for each address. Such nodes try again for ever, and one line is enough.
    logged: Mutex<BTreeMap<SocketAddr, String>>,
    pub(super) refusals: Refusals,
}

impl Rejections {
    /// Whether this reason is to be logged.
    pub(super) fn is_new(&self, address: SocketAddr, reason: &str) -> bool {
        let mut logged = lock(&self.logged);
        if logged.get(&address).is_some_and(|last| last == reason) {
            return false;
        }
        if logged.len() >= REJECTIONS_MAX {
            logged.clear();
        }
        logged.insert(address, reason.to_owned());
        true
    }

    fn forget(&self, address: SocketAddr) {
        lock(&self.logged).remove(&address);
        self.refusals.end(address);
    }

    /// Another node has rejected this one.
    pub(super) fn rejected_by(&self, address: SocketAddr, reason: &str) {
        if self.is_new(address, reason) {
            error!(%address, reason, "another node rejects this one");
        }
    }

    /// One end of a connection with this address was not the node that the other expected.
    pub(super) fn mismatched(&self, address: SocketAddr, expected: &Expected, reason: &str) {
        if expected.is_given() {
            self.log(Report::Rejected { address, reason: reason.to_owned() });
        } else if self.is_new(address, reason) {
            warn!(%address, reason, "the address of a member was reused; the nodes stay apart");
        }
    }

    /// Logs a report of the protocol.
    pub(super) fn log(&self, report: Report) {
        match report {
            Report::Joined(node, address) => {
                self.forget(address);
                info!(node, %address, "member joined");
            }
            Report::Left(node, address) => info!(node, %address, "member left"),
            Report::Failed(node, address) => warn!(node, %address, "member failed"),
            Report::NoUdp(node, address) => warn!(
                node,
                %address,
                "member responds over TCP but not over UDP; allow UDP to its gossip port in both directions"
            ),
            Report::Returned => {
                warn!("other nodes had declared this one failed; it is a member again");
            }
            Report::Rejected { address, reason } => {
                self.refusals.add(address, &reason, Instant::now());
                if self.is_new(address, &reason) {
                    error!(%address, reason, "a node was not allowed to join");
                }
            }
            Report::Full(limit) => error!(
                limit,
                "the limit of members is reached, and further nodes are rejected; stop nodes that are not needed, or use \
                 another datacenter"
            ),
            Report::NameLost { address } => error!(
                %address,
                "most members know another node by the name of this one, which leaves; choose another name"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_is_logged_once_until_it_changes() {
        let rejections = Rejections::default();
        let one = ([127, 0, 0, 1], 1).into();
        let other = ([127, 0, 0, 1], 2).into();
        let logged = [(one, "a"), (one, "a"), (other, "a"), (one, "b"), (one, "b"), (one, "a")]
            .map(|(address, reason)| rejections.is_new(address, reason));
        assert_eq!(logged, [true, false, true, true, false, true]);
        rejections.log(Report::Joined("n1".into(), one));
        assert!(rejections.is_new(one, "a"), "it was a member in between");
    }
}
