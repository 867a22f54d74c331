//! What the feeds need to know about the Raft log. It is a trait so that the simulation of agents can replace it.

use crate::protocol::agents::Server;
use consensus::{Consensus, Leadership, Log};
use std::time::Duration;
use tokio::sync::watch;

/// The log, as one server sees it.
pub(crate) trait LogState: Send + Sync {
    /// `None` while the server waits for a cluster.
    fn cluster_id(&self) -> Option<u128>;

    fn leadership(&self) -> watch::Receiver<Leadership>;

    /// The interval of the leader's heartbeats, which grows with the distance between the servers.
    fn heartbeat(&self) -> Duration;

    /// The address and the vote of each server.
    fn servers(&self) -> Vec<Server>;
}

impl LogState for Consensus {
    fn cluster_id(&self) -> Option<u128> {
        self.status().cluster_id
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        Log::leadership(&**self)
    }

    fn heartbeat(&self) -> Duration {
        Log::heartbeat(&**self)
    }

    fn servers(&self) -> Vec<Server> {
        let status = self.status();
        let listed = |server: consensus::Server, has_vote| Server {
            address: server.address,
            has_vote,
            ..Server::default()
        };

        let voters = status.voters.into_iter().map(|server| listed(server, true));
        let learners = status.learners.into_iter().map(|server| listed(server, false));
        voters.chain(learners).collect()
    }
}
