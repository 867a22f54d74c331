//! The leader's long polls for the rosters of all servers. A server that holds such a request thereby reports too.

use super::Liveness;
use super::roll_call::Rosters;
use super::roster::POLL_LIMIT;
use crate::log::all;
use crate::network::Kind;
use crate::protocol::roster::{RosterList, RosterRequest};
use crate::tags::{server_address, servers};
use consensus::Server;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use gossip::{Member, Status};
use model::Index;
use prost::Message;
use rutter_core::BoxFuture;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The delay before the next request to a server that has not responded.
const RETRY: Duration = Duration::from_secs(1);

/// The timeout of a request. A silent server is noticed much sooner, by the pings on its connection.
const TIMEOUT: Duration = POLL_LIMIT.saturating_add(Duration::from_secs(5));

/// The requests of one term. Servers are named by their IDs in the log.
pub(super) struct Polls {
    liveness: Arc<Liveness>,
    requests: FuturesUnordered<BoxFuture<'static, Polled>>,
    /// The servers that have a request.
    asked: BTreeSet<u64>,
    latest: BTreeMap<u64, io::Result<RosterList>>,
}

struct Polled {
    server: u64,
    result: io::Result<RosterList>,
}

impl Polls {
    pub fn new(liveness: Arc<Liveness>) -> Polls {
        Polls {
            liveness,
            requests: FuturesUnordered::new(),
            asked: BTreeSet::new(),
            latest: BTreeMap::new(),
        }
    }

    /// Waits for the next result of any request.
    pub async fn changed(&mut self) {
        match self.requests.next().await {
            Some(polled) => self.record(polled),
            None => std::future::pending().await,
        }
    }

    /// Gives each server a request, and returns what the servers have said last.
    pub fn update(&mut self, listed: &[Member]) -> Rosters {
        while let Some(Some(polled)) = self.requests.next().now_or_never() {
            self.record(polled);
        }

        let status = self.liveness.members.consensus.status();
        let living = living_servers(listed, status.cluster_id);
        let mut targets: BTreeMap<_, _> = all(&status).map(|it| (it.id, it.clone())).collect();
        for server in &living {
            targets.entry(server.id).or_insert_with(|| server.clone());
        }

        self.latest.retain(|id, _| targets.contains_key(id));
        let mut rosters = self.merge();
        rosters.responding.insert(status.node_id);
        rosters.asked = targets.keys().copied().collect();

        let votes = status.voters.iter().filter(|it| rosters.responding.contains(&it.id)).count();
        rosters.has_majority = votes * 2 > status.voters.len();

        let mut serving = all(&status).filter(|it| living.iter().any(|alive| alive.id == it.id));
        rosters.is_complete = serving.all(|it| matches!(self.latest.get(&it.id), Some(Ok(_))));

        for server in targets.into_values() {
            if self.asked.insert(server.id) {
                self.ask(server);
            }
        }

        rosters
    }

    fn record(&mut self, Polled { server, result }: Polled) {
        self.asked.remove(&server);
        self.latest.insert(server, result);
    }

    fn merge(&self) -> Rosters {
        let mut rosters = Rosters::default();

        for (id, result) in &self.latest {
            let Ok(list) = result else { continue };

            rosters.responding.insert(*id);
            rosters.has_agents |= !list.agents.is_empty();
            rosters.nodes.extend(list.server.map(|key| (key, None)));

            // An agent that has just moved is in two rosters.
            for agent in &list.agents {
                let vouched = rosters.nodes.entry(agent.key).or_default();
                *vouched = agent.vouched.map(Index).max(*vouched);
            }
        }

        rosters
    }

    fn ask(&mut self, server: Server) {
        let latest = self.latest.get(&server.id);
        let known = latest.and_then(|result| result.as_ref().ok()).map_or(0, |list| list.version);
        let is_retry = latest.is_some_and(Result::is_err);
        let liveness = Arc::clone(&self.liveness);

        self.requests.push(Box::pin(async move {
            if is_retry {
                sleep(RETRY).await;
            }
            Polled { server: server.id, result: poll(&liveness, server, known).await }
        }));
    }
}

/// The servers that gossip lists as alive, and that are in this cluster or may join it.
fn living_servers(listed: &[Member], cluster: Option<u128>) -> Vec<Server> {
    servers(listed)
        .filter(|(member, tags)| member.status == Status::Alive && !tags.is_removed)
        .filter(|(_, tags)| tags.cluster.is_none() || tags.cluster == cluster)
        .map(|(member, tags)| Server { id: tags.log, address: server_address(member, &tags) })
        .collect()
}

async fn poll(liveness: &Liveness, server: Server, known: u64) -> io::Result<RosterList> {
    let members = &liveness.members;
    if server.id == members.consensus.status().node_id {
        return Ok(liveness.roster.list_after(known).await);
    }

    let messenger = members.messenger.as_ref().ok_or(ErrorKind::NotConnected)?;
    let request = RosterRequest { known }.encode_to_vec().into();
    let response = timeout(TIMEOUT, messenger.call(server, Kind::Followers, request)).await??;

    RosterList::decode(response).map_err(io::Error::other)
}
