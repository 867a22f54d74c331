//! What a server does for guests in the background. Each duty has a loop of its own, so a slow write delays no heartbeat.

use super::{Guests, command, portable, servers};
use catalog::why::is_agent_down;
use catalog::{Command, Guest, GuestChange, NodeKey, View, Watch};
use model::{Author, Folded, Index, InstanceId, NodeName, Origin, Tenant};
use rutter_core::{Credential, Membership};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::debug;

/// The pause between two readings of the heartbeats, so that a burst of them causes few.
const HEARTBEAT_PAUSE: Duration = Duration::from_millis(20);

/// The pause between two comparisons of the registrations with their rows, and the pause after a write that was refused.
const SHARE_PAUSE: Duration = Duration::from_millis(250);
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// How often the leader asks the hosts whether they are there. After two misses it takes their guests over, so that
/// their checks run again.
const ROLL_CALL_PERIOD: Duration = Duration::from_millis(500);

/// The most rows in one entry, and the most guests that move at a time.
const BATCH: usize = 64;

impl Guests {
    /// Runs until the future is dropped.
    pub async fn run(self: Arc<Self>, membership: Arc<dyn Membership>) {
        tokio::join!(
            self.take_heartbeats(),
            self.share_registrations(),
            self.replace_lost_hosts(&*membership)
        );
    }

    fn author(&self) -> Author {
        Author { actor: self.node.text().clone(), origin: Origin::Agent, ..Author::default() }
    }

    /// Gives this server's agent the heartbeats that have arrived at other servers.
    async fn take_heartbeats(&self) {
        let changes = self.access.reader.subscribe(&[Watch::Guests(Tenant::DEFAULT)]);
        // After a restart, the heartbeats that count are those since the host last wrote the statuses.
        let mut seen: Option<Index> = None;

        loop {
            let view = self.access.reader.view();
            for guest in view.guests().filter(|guest| self.is_host_of(guest)) {
                let known = seen.unwrap_or(guest.since);
                for report in guest.reports.iter().filter(|report| report.index > known) {
                    // The check may have been deregistered since.
                    let _ = self
                        .agent
                        .observe(
                            report.check.clone(),
                            report.status.clone(),
                            report.output.to_string(),
                        )
                        .await;
                }
            }
            seen = Some(view.index());
            drop(view);

            sleep(HEARTBEAT_PAUSE).await;
            changes.changed().await;
        }
    }

    /// Keeps this server's rows equal to its registrations, whose statuses change without any request.
    async fn share_registrations(&self) {
        let changes = self
            .access
            .reader
            .subscribe(&[Watch::Guests(Tenant::DEFAULT), Watch::Service(servers())]);

        loop {
            let local_change = self.agent.changed();
            if !self.share_once().await {
                sleep(RETRY_PAUSE).await;
                continue;
            }

            sleep(SHARE_PAUSE).await;
            tokio::select! {
                () = changes.changed() => {}
                () = local_change => {}
            }
        }
    }

    /// Returns whether all rows are right now.
    async fn share_once(&self) -> bool {
        let author = self.author();
        let waiting = self.unpublished().clone();

        let mut commands = Vec::new();
        for id in self.own_ids().values() {
            if let Err(error) = self.correct_mark(id, &author).await {
                debug!(instance = %id, %error, "mark of an agentless instance is not corrected yet");
            }
            if self.drop_if_released(id, &author).await.is_ok() {
                commands.extend(self.correction(id));
            }
        }

        let mut is_done = true;
        for batch in commands.chunks(BATCH) {
            match self.write(batch.to_vec(), &author).await {
                Ok(has_held) => is_done &= has_held,
                Err(error) => {
                    debug!(%error, "agentless instances are not shared yet");
                    return false;
                }
            }
        }

        if is_done {
            self.unpublished().retain(|id| !waiting.contains(id));
        }
        is_done
    }

    /// The ids for which this server has a row, or may need one.
    fn own_ids(&self) -> BTreeMap<Folded, InstanceId> {
        let view = self.access.reader.view();
        let rows = view.guests().filter(|guest| self.is_host_of(guest));
        let mut ids: BTreeMap<_, _> =
            rows.map(|guest| (guest.instance.id.fold(), guest.instance.id.clone())).collect();

        if self.has_other_servers() {
            ids.extend(
                self.local
                    .borrow()
                    .instances()
                    .map(|(id, instance)| (id.clone(), instance.id.clone())),
            );
        }
        ids
    }

    /// On the leader: takes over the guests of servers that have stopped.
    async fn replace_lost_hosts(self: &Arc<Self>, membership: &dyn Membership) {
        let reader = &self.access.reader;
        let guest_changes = reader.subscribe(&[Watch::Guests(Tenant::DEFAULT)]);
        let server_changes = reader.subscribe(&[Watch::Service(servers())]);
        let mut missed_before = BTreeSet::new();

        loop {
            if reader.view().guests().all(|guest| self.is_host_of(guest)) {
                tokio::select! {
                    () = guest_changes.changed() => {}
                    () = server_changes.changed() => {}
                }
            }
            let _ = timeout(ROLL_CALL_PERIOD, server_changes.changed()).await;
            if !reader.leadership().is_leader {
                missed_before.clear();
                continue;
            }

            let RollCall { responding, missed } = roll_call(membership).await;
            let view = reader.view();
            let has_lost_host = |guest: &&Arc<Guest>| {
                let host = guest.instance.node.fold();
                let is_silent = missed.contains(&host) && missed_before.contains(&host);
                !self.is_host_of(guest) && (is_silent || is_down(&view, &guest.instance.node))
            };

            let orphans = view.guests().filter(has_lost_host).cloned();
            let (movable, stranded): (Vec<_>, Vec<_>) = orphans
                .partition(|guest| portable::outlives_host(guest, view.acl(Tenant::DEFAULT)));

            self.take_over(&movable).await;
            self.withhold_stranded(&responding, &self.author()).await;
            self.make_room(&stranded).await;
            missed_before = missed;
        }
    }

    async fn take_over(self: &Arc<Self>, movable: &[Arc<Guest>]) {
        for batch in movable.chunks(BATCH) {
            let _turn = self.moving.lock().await;
            let mut moves = JoinSet::new();

            for guest in batch.iter().cloned() {
                let this = Arc::clone(self);
                moves.spawn(async move {
                    if let Err(error) = this.move_here(&guest, &this.author()).await {
                        debug!(instance = %guest.instance.id, %error, "agentless instance of a lost server is not taken over");
                    }
                });
            }
            moves.join_all().await;
        }
    }

    /// These rows wait for a host that may never return, so they go once their room is needed.
    async fn make_room(&self, stranded: &[Arc<Guest>]) {
        if stranded.is_empty()
            || self.access.reader.view().guests().count() <= catalog::MAX_GUESTS / 2
        {
            return;
        }

        let commands: Vec<Command> =
            stranded.iter().take(BATCH).map(|guest| command(guest, GuestChange::Forget)).collect();
        let _repeated_in_the_next_round = self.write(commands, &self.author()).await;
    }
}

/// The names of the servers, by whether they respond to the leader.
#[derive(Default)]
struct RollCall {
    responding: BTreeSet<Folded>,
    missed: BTreeSet<Folded>,
}

async fn roll_call(membership: &dyn Membership) -> RollCall {
    let mut result = RollCall::default();

    for health in membership.servers_at_leader(Credential::OWN).await.unwrap_or_default() {
        let name = health.server.name.as_deref().map(Folded::new);
        match health.last_contact {
            Some(_) => result.responding.extend(name),
            None => result.missed.extend(name),
        }
    }

    result
}

/// Whether a server has left or failed.
pub(super) fn is_down(view: &View, host: &NodeName) -> bool {
    let host = NodeKey::new(Tenant::DEFAULT, host);

    view.state().node(&host).is_none() || view.node_checks(&host).any(|check| is_agent_down(check))
}
