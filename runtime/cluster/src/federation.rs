//! Access to other datacenters. A node follows the catalog of another datacenter in the way that a
//! client agent follows its own, from the first request until nobody has needed it for a while.
//! Servers connect directly, and client agents go through their server.
//!
//! | to find | look in |
//! |---|---|
//! | which datacenters there are, and how near | `order`, `awaited` |
//! | a server's gossip with the servers of all datacenters, and what it does for agents | `pool` |
//! | how a server finds lost ones again | `search`, `forgotten` |
//! | how the servers of one datacenter bring each other into that gossip | `own_servers` |
//! | whether all agree on the primary datacenter | `primaries` |
//! | how a client agent learns of them | `learning` |
//! | how one of them is followed | `client/remote` |
//! | the copy of the primary's ACLs | `replication` |
//! | the roots and tokens of datacenters that were invited | `trust` |
//!
//! Decision 0076.

mod awaited;
mod forgotten;
pub(crate) mod learning;
mod order;
mod own_servers;
pub(crate) mod pool;
mod primaries;
mod replication;
pub(crate) mod search;
pub(crate) mod trust;

use crate::client::remote::{Followed, Way};
use crate::options::DatacenterOptions;
use crate::tags;
use algorithms::sync::lock;
use gossip::Member;
use model::Node;
use rutter_core::RemoteDatacenter;
use rutter_core::{Finding, FindingKind};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tracing::info;

/// A difference between the clocks of two datacenters is reported if it is at least this large.
const CLOCKS_APART: Duration = Duration::from_secs(60);

/// Another datacenter that this node follows.
struct Known {
    datacenter: Arc<Followed>,
    /// The cluster whose servers are used. Several clusters may claim the same name.
    cluster: Option<u128>,
    /// Whether the pool lists any of its servers; see `awaited`.
    is_joined: bool,
}

/// The other datacenters of one node.
pub(crate) struct Datacenters {
    options: DatacenterOptions,
    node: Node,
    way: Way,
    followed: Mutex<BTreeMap<String, Known>>,
    /// The datacenters as clients see them, the nearest first.
    list: watch::Sender<Arc<Vec<Arc<RemoteDatacenter>>>>,
    /// Whether that list is complete. It is not while a new node has yet to ask a server which datacenters exist.
    is_known: watch::Sender<bool>,
    /// A message for each name that several clusters share.
    twins: Mutex<Vec<String>>,
    /// The finding while servers disagree about the primary datacenter.
    primaries: Mutex<Option<Finding>>,
}

impl Datacenters {
    pub fn new(options: DatacenterOptions, node: Node, way: Way) -> Datacenters {
        Datacenters {
            options,
            node,
            way,
            followed: Mutex::default(),
            list: watch::Sender::default(),
            is_known: watch::Sender::new(true),
            twins: Mutex::default(),
            primaries: Mutex::default(),
        }
    }

    /// Follows exactly the datacenters in `order`, and gives each its servers from the members of the pool.
    fn update(&self, members: &[Member], order: &[String]) {
        let mut followed = lock(&self.followed);
        followed.retain(|name, _| {
            let is_listed = order.contains(name);
            if !is_listed {
                info!(datacenter = name, "datacenter left");
            }
            is_listed
        });

        let mut list = Vec::new();
        for name in order {
            let known = followed.entry(name.clone()).or_insert_with(|| {
                let datacenter = Followed::start(name, &self.node, &self.way, &self.options);
                Known { datacenter: Arc::new(datacenter), cluster: None, is_joined: false }
            });

            let is_joined = members.iter().any(|it| tags::datacenter(it) == name.as_str());
            if is_joined && !known.is_joined {
                info!(datacenter = name, "datacenter joined");
            }
            known.is_joined = is_joined;

            let former = known.cluster;
            known.datacenter.set_servers(order::servers_of(members, name, &mut known.cluster));
            if former.is_some() && former != known.cluster {
                tracing::warn!(
                    datacenter = name,
                    "the datacenter is another cluster now, which has joined in place of the former one"
                );
            }

            list.push(Arc::clone(&known.datacenter.remote));
        }

        self.list.send_if_modified(|old| {
            let is_new = !old.iter().map(Arc::as_ptr).eq(list.iter().map(Arc::as_ptr));
            if is_new {
                *old = Arc::new(list);
            }
            is_new
        });

        self.report_twins(members);
        *lock(&self.primaries) = primaries::disagreement(members);
    }

    /// Logs each new conflict between clusters that have the same name.
    fn report_twins(&self, members: &[Member]) {
        let mut known = lock(&self.twins);
        let twins = order::twins(members);
        for problem in twins.iter().filter(|it| !known.contains(it)) {
            tracing::error!(problem, remedy = TWINS_REMEDY, "datacenters of one name");
        }
        *known = twins;
    }

    /// The datacenter with this name, if it is joined.
    fn get(&self, name: &str) -> Option<Arc<Followed>> {
        lock(&self.followed)
            .get(name)
            .filter(|known| known.is_joined)
            .map(|known| Arc::clone(&known.datacenter))
    }

    fn remotes(&self) -> Arc<Vec<Arc<RemoteDatacenter>>> {
        Arc::clone(&self.list.borrow())
    }

    fn is_known(&self) -> bool {
        *self.is_known.borrow()
    }

    fn set_known(&self, is_known: bool) {
        self.is_known.send_replace(is_known);
    }

    /// Waits until the list is complete.
    async fn known(&self) {
        // This cannot fail, because `self` owns the sender.
        let _ = self.is_known.subscribe().wait_for(|is_known| *is_known).await;
    }

    async fn changed(&self, since: &Arc<Vec<Arc<RemoteDatacenter>>>) {
        // This cannot fail, because `self` owns the sender.
        let _ = self.list.subscribe().wait_for(|now| !Arc::ptr_eq(now, since)).await;
    }

    /// The findings for an operator: shared names, unreachable datacenters, differing clocks, and a
    /// missing or disputed primary.
    fn problems(&self) -> Vec<Finding> {
        let twins = lock(&self.twins).clone();
        let mut problems =
            Vec::from_iter(twins.into_iter().map(|text| problem(text, TWINS_REMEDY)));
        problems.extend(lock(&self.primaries).clone());

        for (name, Known { datacenter, is_joined, .. }) in lock(&self.followed).iter() {
            let is_lost =
                datacenter.remote.access.reader.following() == rutter_core::Following::Lost;
            if is_lost && *is_joined {
                let failure = datacenter.failure();
                let cause =
                    if failure.is_empty() { String::new() } else { format!(" ({failure})") };
                let text = format!("no server of the datacenter {name} responds{cause}");
                problems.push(problem(text, "check the link to its ports 8300 and 8302"));
            } else if is_lost && self.options.primary.as_ref() != Some(name) {
                let remedy = format!(
                    "run `rutter join -wan ADDRESS` on a server, or if it is gone for good run \
                     `rutter operator shut-out datacenter:{name}` in the primary"
                );
                problems.push(problem(format!("the datacenter {name} is not joined"), &remedy));
            }

            if let Some(apart) = datacenter.clocks_apart()
                && apart >= CLOCKS_APART
            {
                let text = format!(
                    "the clock of the datacenter {name} differs by {} s, so tokens expire at different times",
                    apart.as_secs()
                );
                problems.push(problem(text, "set the clocks"));
            }
        }

        if let Some(name) = self.options.primary.as_ref().filter(|name| self.get(name).is_none()) {
            let text = format!("the primary datacenter {name} is not joined");
            problems.push(problem(text, "run `rutter join -wan ADDRESS` on a server"));
        }

        problems
    }

    /// Stops following all datacenters.
    pub fn stop(&self) {
        lock(&self.followed).clear();
    }
}

/// What an operator does about two clusters with one name.
const TWINS_REMEDY: &str = "after a rebuild, wait about a minute until the former servers count as failed; \
                            if one of them has data from before a recovery, stop it, move its data directory away and \
                            start it; otherwise give the others another -datacenter";

/// A finding about other datacenters.
fn problem(text: String, remedy: &str) -> Finding {
    FindingKind::Datacenter.finding(text).with_remedy(remedy)
}

/// A member of the pool whose name has the form `NODE.DATACENTER`.
#[cfg(test)]
fn test_member(name: &str, status: gossip::Status) -> Member {
    let (_, datacenter) = name.split_once('.').unwrap();
    let tags = [("dc".to_owned(), datacenter.to_owned())].into();
    Member { name: name.to_owned(), id: 1, address: ([127, 0, 0, 1], 8302).into(), tags, status }
}
