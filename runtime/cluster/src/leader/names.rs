//! Records which labels hold hosts and ports, so that every load balancer agrees and no restart moves a name.

use super::{RETRY, Runner};
use catalog::routes::Change;
use catalog::{Command, Watch, names};
use model::{Author, Origin, Owner, Tenant};
use rutter_core::Proposal;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tracing::debug;

/// The least time between two rounds, so that a burst of registrations causes few.
const PAUSE: Duration = Duration::from_millis(100);

/// A round reads all hosts, so the pause after it is this many times as long as the round.
const REST_FACTOR: u32 = 50;

/// How often holds without an instance are checked for their expiry, and members for their versions.
const PERIOD: Duration = Duration::from_secs(5);

/// The most hosts that one entry changes.
const AT_ONCE: usize = 64;

impl Runner {
    /// Follows the registrations and the routes. Never returns.
    pub(super) async fn follow_names(&self) {
        let changes = self.access.reader.subscribe(&[Watch::Services(Tenant::DEFAULT)]);

        loop {
            let began = Instant::now();
            let view = self.access.reader.view();
            let mut commands = names::changes(&view, self.access.reader.now());
            if view.has_unmoved_service_ports() && !self.has_member_of_0_3() {
                commands.push(Change::MoveServicePorts.by_operator());
            }
            let is_waiting = view.has_expiring_holds() || view.has_unmoved_service_ports();
            let rest = PAUSE.max(began.elapsed() * REST_FACTOR);
            drop(view);

            if !self.record(&commands).await {
                sleep(rest.max(RETRY)).await;
                continue;
            }

            sleep(rest).await;
            if is_waiting {
                let _ = timeout(PERIOD, changes.changed()).await;
            } else {
                changes.changed().await;
            }
        }
    }

    /// A member that has failed or left counts too, because it can return as it was.
    fn has_member_of_0_3(&self) -> bool {
        let members = self.member_sync.members.borrow();
        let mut versions = members.iter().filter_map(|member| member.tags.get(gossip::VERSION_TAG));

        versions.any(|version| version.starts_with("0.3."))
    }

    /// Writes the commands in their order, and returns whether all are committed.
    ///
    /// A failure is no warning. It is usual for as long as a server of 0.3 runs, or `max_format` keeps the way back.
    async fn record(&self, commands: &[Command]) -> bool {
        let author = Author { actor: "leader".into(), origin: Origin::Leader, ..Author::default() };

        for batch in commands.chunks(AT_ONCE) {
            let proposal = Proposal::reconcile(author.clone(), Owner::leader(), batch.to_vec());

            if let Err(error) = self.access.writer.propose(proposal).await {
                debug!(%error, "the holders of names are not recorded");
                return false;
            }
        }
        true
    }
}
