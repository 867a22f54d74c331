//! Frees the names of nodes that are gone, so that other machines can get certificates for these
//! names. An *enrolment* is the row that reserves a name for one client agent.
//!
//! The same duty removes old invitations and the tokens of invited nodes that are gone, and creates the records that
//! older versions have not kept.

use super::{Runner, cleanup};
use crate::member_rows::SERVERS;
use catalog::acl::{Change, machines};
use catalog::{Command, NodeKey, ServiceKey, View};
use model::Tenant;
use model::acl::{Key, Kind, Object};
use std::collections::BTreeSet;
use std::time::Duration;
use tracing::debug;

/// A node is gone if it is not in the catalog twice in a row, with this time between. A living node that gossip has
/// wrongly reported as left returns within seconds.
const PERIOD: Duration = Duration::from_secs(1800);

/// The most names that one entry frees.
const AT_ONCE: usize = 256;

impl Runner {
    /// Removes the enrolments of nodes that are gone. Never returns.
    pub(super) async fn forget_enrolments(&self) {
        let mut before = BTreeSet::new();
        loop {
            self.create_missing_records().await;
            tokio::time::sleep(PERIOD).await;

            let now = without_node(&self.access.reader.view());
            let gone = now
                .intersection(&before)
                .map(|key| Change::Remove(key.clone()))
                .chain(cleanup::due(&self.access.reader.view(), self.clock.now()))
                .map(|change| Command::Acl(change.into()));
            for commands in gone.collect::<Vec<_>>().chunks(AT_ONCE) {
                // If this fails, the next run repeats it.
                let _ = self.write(commands.to_vec()).await;
            }

            before = now;
        }
    }

    async fn create_missing_records(&self) {
        let view = self.access.reader.view();
        let servers = view.stored_of(&ServiceKey::new(Tenant::DEFAULT, &SERVERS.into()));
        let mut names =
            Vec::from_iter(servers.unwrap_or_default().iter().map(|it| it.node.text().clone()));

        // A new leader may not have registered itself yet.
        let own = self.member_sync.own.node.name.text();
        if !names.contains(own) {
            names.push(own.clone());
        }

        let missing = machines::missing_records(&view, &names);
        drop(view);

        for records in missing.chunks(AT_ONCE) {
            let creations =
                records.iter().map(|it| Change::Create(Object::Admission(it.clone().into()), None));
            let written =
                self.write(creations.map(|change| Command::Acl(change.into())).collect()).await;
            debug!(
                count = records.len(),
                is_written = written.is_ok(),
                "records of earlier machines"
            );
        }
    }
}

/// The keys of the enrolments whose node is not in the catalog.
fn without_node(view: &View) -> BTreeSet<Key> {
    let is_absent =
        |node: &str| view.node_row(&NodeKey::new(Tenant::DEFAULT, &node.into())) == Ok(None);

    let all = view.acl(Tenant::DEFAULT).all(Kind::Enrolment);
    all.filter(|row| matches!(&row.claim, Object::Enrolment(it) if is_absent(&it.node)))
        .map(|row| row.key())
        .collect()
}
