//! The other datacenters on a client agent, which is not in the WAN pool. Each response of the agent's server carries the
//! version of the pool, and the agent requests the members when that version changes.

use super::{Datacenters, order, own_servers};
use crate::client::OtherDatacenters;
use crate::client::remote::{Home, Way};
use crate::coordinates::convert;
use crate::local_state::LocalState;
use crate::protocol::federation::{Operation, Pool, Replicated};
use crate::tags;
use crate::tags::shown;
use gossip::Status;
use rutter_core::{BoxFuture, MembershipError, RemoteDatacenter, Replication, Wan, WanMember};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The pause after a failed request.
const PAUSE: Duration = Duration::from_secs(1);

/// The version of a pool without other datacenters.
const ALONE: u64 = 0;

/// Matches no pool, because any pool with other datacenters has an odd version.
const NO_VERSION: u64 = 2;

/// The other datacenters of a client agent.
pub(crate) struct Learning {
    remotes: Datacenters,
    home: Home,
    kept: Arc<LocalState>,
}

impl OtherDatacenters for Learning {
    fn new(
        options: crate::options::DatacenterOptions,
        node: &model::Node,
        home: Home,
        kept: Arc<LocalState>,
    ) -> Learning {
        let remotes = Datacenters::new(options, node.clone(), Way::Through(home.clone()));
        let members = kept.wan_members();
        // Only other datacenters were saved, so none is excluded. Without coordinates they are
        // sorted by name.
        remotes.update(&members, &order::by_distance(&members, "", None, &Default::default()));

        // A list from a server counts even if it is from an earlier run.
        remotes.set_known(!members.is_empty() || home.has_had_contact());
        Learning { remotes, home, kept }
    }

    fn run(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(self.follow())
    }

    fn stop(&self) {
        self.remotes.stop();
    }
}

impl Learning {
    /// Follows the pool for ever.
    async fn follow(self: Arc<Self>) {
        let mut known = NO_VERSION;

        // Most clusters have one datacenter, and their agents need not ask.
        let first = self.home.first_version().await;
        if first == ALONE && self.remotes.remotes().is_empty() {
            self.remotes.set_known(true);
            known = ALONE;
        }

        loop {
            let version = self.home.other_version(known).await;
            let Ok(pool) = self.home.request::<Pool>(Operation::Members(())).await else {
                tokio::time::sleep(PAUSE).await;
                continue;
            };

            let mut members: Vec<_> = pool.members.iter().filter_map(|it| it.member()).collect();
            self.remotes.update(&members, &pool.order);
            self.remotes.set_known(true);
            known = version;

            // Remember the servers of the other datacenters for the next start.
            let is_other = |name: &str| pool.order.iter().any(|other| *other == name);
            members.retain(|it| it.status != Status::Left && is_other(tags::datacenter(it)));
            let kept = Arc::clone(&self.kept);
            // An error means that the process ends.
            let _ = tokio::task::spawn_blocking(move || kept.set_wan_members(&members)).await;
        }
    }
}

/// The members of a pool, as clients see them.
pub(super) fn listed(pool: &Pool) -> Vec<WanMember> {
    pool.members
        .iter()
        .filter_map(|it| {
            let member = it.member().filter(|member| !own_servers::is_borrowed(member))?;
            Some((shown(&member), it.coordinate().map(convert)))
        })
        .collect()
}

impl Wan for Learning {
    fn remotes(&self) -> Arc<Vec<Arc<RemoteDatacenter>>> {
        self.remotes.remotes()
    }

    fn is_known(&self) -> bool {
        self.remotes.is_known()
    }

    fn known(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.remotes.known())
    }

    fn changed<'w>(&'w self, since: &'w Arc<Vec<Arc<RemoteDatacenter>>>) -> BoxFuture<'w, ()> {
        Box::pin(self.remotes.changed(since))
    }

    fn members(&self) -> BoxFuture<'_, Result<Vec<WanMember>, MembershipError>> {
        Box::pin(async move { Ok(listed(&self.home.request(Operation::Members(())).await?)) })
    }

    fn join(&self, _: SocketAddr) -> BoxFuture<'_, Result<(), MembershipError>> {
        let refused = MembershipError::Refused("Must be a server to join WAN cluster".to_owned());
        Box::pin(std::future::ready(Err(refused)))
    }

    fn force_leave(&self, _: &str, _: bool) -> bool {
        false
    }

    fn problems(&self) -> Vec<rutter_core::Finding> {
        self.remotes.problems()
    }

    fn replication(&self) -> BoxFuture<'_, Result<Replication, MembershipError>> {
        Box::pin(async move {
            // `false` says that the request has not been passed on to the leader yet.
            Ok(self.home.request::<Replicated>(Operation::Replication(false)).await?.into())
        })
    }
}
