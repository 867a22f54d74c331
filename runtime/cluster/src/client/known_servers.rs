//! Remembers the servers, so that an agent whose gossip port is closed can go on reporting to them.
//!
//! Gossip forgets failed members after `reconnect_timeout`, and knows none after a restart.

use super::ClientState;
use super::follower::servers_among;
use crate::local_state::LocalState;
use algorithms::sync::lock;
use gossip::{Member, Status};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// How long a starting agent gives gossip to find the present servers, before it tries those of its last run.
const JOINING_TIME: Duration = Duration::from_secs(2);

type MemberList = Arc<Vec<Member>>;

impl ClientState {
    /// The members among which this agent chooses its server.
    pub(super) fn with_forgotten_servers(&self, members: &MemberList) -> MemberList {
        let forgotten = lock(&self.forgotten_servers);
        if forgotten.is_empty() {
            return Arc::clone(members);
        }

        Arc::new([servers_among(members), forgotten.clone()].concat())
    }
}

/// While gossip lists no living server, offers the last known servers to the replicator. Runs until gossip ends.
pub(super) async fn follow(
    shared: Arc<ClientState>,
    mut listed: watch::Receiver<MemberList>,
    kept: Arc<LocalState>,
) {
    // A copy of the data directory on another machine must pass gossip's check for clones.
    let owner = format!("{} {}", shared.node.name, shared.node.address);
    let mut known = kept.servers(&owner);

    let has_server = |members: &MemberList| !servers_among(members).is_empty();
    let _ = timeout(JOINING_TIME, listed.wait_for(has_server)).await;

    loop {
        let servers = servers_among(&listed.borrow_and_update());

        if servers.iter().any(|server| server.status == Status::Alive) {
            lock(&shared.forgotten_servers).clear();
            remember(&mut known, servers, &kept, &owner).await;
        } else {
            let forgotten =
                known.iter().filter(|it| servers.iter().all(|server| server.id != it.id));
            *lock(&shared.forgotten_servers) = forgotten.cloned().collect();
        }

        if listed.changed().await.is_err() {
            return;
        }
    }
}

async fn remember(
    known: &mut Vec<Member>,
    mut servers: Vec<Member>,
    kept: &Arc<LocalState>,
    owner: &str,
) {
    servers.retain(|server| server.status != Status::Left);
    for server in &mut servers {
        server.status = Status::Failed;
    }
    if *known == servers {
        return;
    }

    known.clone_from(&servers);
    let kept = Arc::clone(kept);
    let owner = owner.to_owned();
    // An error means that the process ends.
    let _ = tokio::task::spawn_blocking(move || kept.set_servers(&owner, &servers)).await;
}
