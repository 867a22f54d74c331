//! Keeps an agent's rows up to date: performs what the `follower` decides.
//!
//! A request waits at the server until a row changes. It is cancelled when a reader needs new rows
//! or a confirmation, or when a writer needs to see its own write. The next request, or *round*,
//! then combines all these needs.

mod request;

use super::ClientState;
use super::exchange::Feed;
use super::follower::{Action, Demand, Effect, Follower, Input, Known, PAUSE, servers_among};
use super::link::{Reached, Round};
use super::transfer::Transfer;
use crate::protocol::agents::RpcFailure;
use algorithms::backoff::jittered;
use catalog::Interest;
use gossip::Member;
use net::peers::Target;
use rutter_core::{FindingKind, Following, Reporter};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, warn};
use uuid::Uuid;

/// The minimum time between two warnings that no server responds, or that the cache is full.
const WARNING_PERIOD: Duration = Duration::from_secs(60);

/// How long an agent that has just started may be without a server before it warns. Joining takes a moment.
const JOINING_TIME: Duration = Duration::from_secs(5);

/// The task that follows a server.
pub(super) struct Replicator {
    shared: Arc<ClientState>,
    members: watch::Receiver<Arc<Vec<Member>>>,
    follower: Follower,
    /// What clients want from the present round.
    round: Round,
    feed: Feed,
    /// The background fetch of a large interest (a set of rows to follow). At most one runs at a
    /// time.
    transfers: JoinSet<Transferred>,
    /// A completed transfer, whose rows the next round takes over.
    fetched: Option<(Interest, Transfer)>,
    /// Interests that the agent has dropped, of which the server must still be told.
    released: Vec<Interest>,
    idle_time: Duration,
    /// When unused rows are next released.
    sweep_at: Instant,
    /// The earliest time for the next warning that no server responds.
    warn_at: Instant,
    warned_of_room: Option<Instant>,
    lack_of_room: Reporter,
}

/// The end of the transfer of a large interest.
struct Transferred {
    interest: Interest,
    /// `None` if there is no room for its rows.
    result: Result<Option<Transfer>, RpcFailure>,
}

/// A random number. Each half of a UUID has a few fixed bits, which the other half covers.
pub(super) fn random() -> u64 {
    let (high, low) = Uuid::new_v4().as_u64_pair();
    high ^ low
}

impl Replicator {
    /// Rows are released between `idle_time` and twice that after their last use.
    pub fn new(
        shared: Arc<ClientState>,
        members: watch::Receiver<Arc<Vec<Member>>>,
        idle_time: Duration,
    ) -> Replicator {
        Replicator::seeded(shared, members, idle_time, random())
    }

    /// Like `new`, with a seed that decides the order of the servers and all random delays.
    pub fn seeded(
        shared: Arc<ClientState>,
        members: watch::Receiver<Arc<Vec<Member>>>,
        idle_time: Duration,
        seed: u64,
    ) -> Replicator {
        let now = Instant::now();
        Replicator {
            shared,
            members,
            follower: Follower::new(seed, idle_time, now),
            round: Round::default(),
            feed: Feed::new(),
            transfers: JoinSet::new(),
            fetched: None,
            released: Vec::new(),
            idle_time,
            sweep_at: now + idle_time,
            warn_at: now + JOINING_TIME,
            warned_of_room: None,
            lack_of_room: Reporter::new(),
        }
    }

    /// Follows for ever.
    pub async fn run(self) {
        let shared = Arc::clone(&self.shared);
        // The tokens are polled first, so that the very first request already carries them.
        tokio::select! {
            biased;
            () = shared.link.tokens.follow_agent(|| shared.link.wake()) => {}
            () = self.follow() => {}
        }
    }

    async fn follow(mut self) {
        let mut input = Input::Started;
        loop {
            let members = self.shared.with_forgotten_servers(&self.members.borrow());
            let known = Known { members: &members, cluster: self.shared.cluster() };
            let step = self.follower.step(input, known, Instant::now());
            drop(members);

            for effect in step.effects {
                self.publish(effect);
            }
            input = self.perform(step.action).await;
        }
    }

    fn publish(&mut self, effect: Effect) {
        match effect {
            Effect::LoseServer => self.lose_server(),
            Effect::ReportOutage(reason) => self.report_outage(&reason),
            Effect::EndRound(Reached::Nobody) => {
                self.set_following(Following::Lost);
                std::mem::take(&mut self.round).end(Reached::Nobody);
                self.shared.large.end_all();
            }
            Effect::EndRound(reached) => {
                self.set_following(Following::Active);
                std::mem::take(&mut self.round).end(reached);
            }
        }
    }

    async fn perform(&mut self, action: Action) -> Input {
        match action {
            Action::BeginRound => Input::RoundBegun(self.begin_round().await),
            Action::Send(attempt) => Input::Exchanged(self.exchange(&attempt).await),
            Action::AwaitTurn(time) => match timeout(time, self.shared.link.requested()).await {
                Ok(()) => Input::ClientWaits,
                Err(_elapsed) => Input::Waited,
            },
            Action::Pause { time, tried } => {
                debug!(datacenter = self.shared.remote_datacenter, pause = ?time, "all servers tried; pausing");
                let differ = |members: &Arc<Vec<Member>>| {
                    servers_among(&self.shared.with_forgotten_servers(members)) != tried
                };
                let changed = async { self.members.wait_for(differ).await.is_ok() };
                tokio::select! {
                    biased;
                    () = self.shared.link.woken() => Input::Waited,
                    true = changed => Input::ServersChanged,
                    () = sleep(time) => Input::Waited,
                }
            }
            Action::Rest => {
                debug!(datacenter = self.shared.remote_datacenter, "no rows in use; feed rests");
                self.set_following(Following::Idle);
                self.shared.link.woken().await;
                Input::Waited
            }
        }
    }

    async fn begin_round(&mut self) -> Demand {
        if let Some(Ok(ended)) = self.transfers.try_join_next() {
            self.on_transferred(ended);
        }
        if let Some(server) = self.follower.server().cloned() {
            self.finish_transfer(&server).await;
            self.begin_transfer(server);
        }

        self.round = self.shared.link.take_round();
        Demand {
            is_requested: self.round.is_requested(),
            has_transfer: !self.transfers.is_empty(),
            may_rest: self.shared.remote_datacenter.is_some() && self.holds_nothing().await,
        }
    }

    async fn holds_nothing(&self) -> bool {
        let cache = self.shared.cache.lock().await;
        let mut interests = cache.replica.interests().iter().chain(cache.missing());
        interests.next().is_none() && self.shared.large.next().is_none()
    }

    /// Takes over the rows of a transfer that has ended, and its feed.
    async fn finish_transfer(&mut self, server: &Target) {
        let Some((interest, transfer)) = self.fetched.take() else { return };

        match Box::pin(transfer.finish(server)).await {
            Ok(feed) => {
                debug!(%interest, "large rows taken over");
                self.feed = feed;
                self.released.clear();
            }
            Err(failure) => debug!(error = failure.text, %interest, "large rows not taken over"),
        }
        self.shared.large.end(&interest);
    }

    fn begin_transfer(&mut self, server: Target) {
        if !self.transfers.is_empty() {
            return;
        }
        let Some(interest) = self.shared.large.next() else { return };

        debug!(peer = server.address, %interest, "fetching large rows");
        let shared = Arc::clone(&self.shared);
        self.transfers.spawn(async move {
            let result = Transfer::fetch(shared, server, interest.clone()).await;
            if result.is_err() {
                // Readers try again as soon as they learn of the failure, so delay it to avoid a
                // busy loop.
                sleep(jittered(PAUSE)).await;
            }
            Transferred { interest, result }
        });
    }

    fn on_transferred(&mut self, Transferred { interest, result }: Transferred) {
        match result {
            Ok(Some(transfer)) => self.fetched = Some((interest, transfer)),
            Ok(None) => {
                self.warn_of_room(&interest);
                self.shared.large.end_without_room(interest);
            }
            Err(failure) => {
                debug!(error = failure.text, %interest, "large rows not fetched");
                self.shared.large.end(&interest);
            }
        }
    }

    fn warn_of_room(&mut self, rows: &Interest) {
        let finding = FindingKind::LimitReached
            .finding("its cache has no room for all that its clients read")
            .with_remedy("raise replica_max_bytes on that node");
        self.lack_of_room.repeat(finding, WARNING_PERIOD * 2);

        if self.warned_of_room.is_none_or(|at| at.elapsed() >= WARNING_PERIOD) {
            self.warned_of_room = Some(Instant::now());
            let advice = "raise replica_max_bytes";
            warn!(datacenter = self.shared.remote_datacenter, %rows, advice, "no room for rows; only servers have them");
        }
    }

    fn report_outage(&mut self, reason: &str) {
        // No task waits for a change of this text, so it is stored without a notification.
        self.shared.link.contact.send_if_modified(|contact| {
            reason.clone_into(&mut contact.failure);
            false
        });

        if Instant::now() >= self.warn_at {
            self.warn_at = Instant::now() + WARNING_PERIOD;
            warn!(
                datacenter = self.shared.remote_datacenter,
                reason, "no server responds; serving cached data"
            );
        }
    }

    fn set_following(&self, now: Following) {
        self.shared
            .link
            .contact
            .send_if_modified(|contact| std::mem::replace(&mut contact.following, now) != now);
    }

    fn lose_server(&self) {
        self.shared.link.contact.send_if_modified(|contact| {
            contact.leader = None;

            let had_server = contact.server.take().is_some();
            if had_server {
                contact.lost_at = Instant::now();
            }
            had_server
        });
    }
}
