//! Keeps the mark by which every reader of the catalog knows that a guest does not share the health of its host.
//!
//! The mark is part of the registration, so it reaches the catalog in the same write as the instance.

use super::duties::is_down;
use super::{Guests, portable, servers};
use catalog::{Command, Condition, Expectation, NodeKey, Operation, RowName};
use model::{Author, Folded, Instance, InstanceId, Registration, Row, Tenant};
use rutter_core::{Consistency, ExistingChecks, Proposal, RegisterError};
use std::collections::BTreeSet;
use tracing::{debug, warn};

impl Guests {
    /// Whether an instance with these checks would be a guest here.
    pub(super) fn would_be_guest(&self, registration: &Registration) -> bool {
        portable::is_portable(registration, &self.machine)
            && self.has_other_address(&registration.instance)
    }

    /// Corrects the mark of a registration that is older than the second server, or whose checks have changed.
    pub(super) async fn correct_mark(
        &self,
        id: &InstanceId,
        author: &Author,
    ) -> Result<(), RegisterError> {
        if self.with_corrected_mark(id).is_none() {
            return Ok(());
        }

        // After a restart, this server may not know yet that the guest has moved. A changed registration would revive it.
        if self.access.reader.current(Consistency::Default).await.is_err() {
            return Ok(());
        }

        let _alone = self.changing.write().await;
        match self.with_corrected_mark(id) {
            Some(registration) => {
                self.agent.register(registration, ExistingChecks::Keep, author.clone()).await
            }
            None => Ok(()),
        }
    }

    /// The registration that changes nothing but the mark; `None` if the mark is right.
    fn with_corrected_mark(&self, id: &InstanceId) -> Option<Registration> {
        let row = self.own_row(id);
        if row.as_ref().is_some_and(|row| row.is_released) {
            return None;
        }
        let is_agentless =
            self.own_guest(id).is_some() && (row.is_some() || self.has_other_servers());

        let local = self.local.borrow();
        let (is_from_a_file, token) = local.origin(&id.fold());
        let stored = local.instance(&id.fold())?;
        if is_from_a_file || stored.is_agentless() == is_agentless {
            return None;
        }

        let mut instance = Instance::clone(stored);
        instance.set_agentless(is_agentless);
        Some(Registration { instance, checks: Vec::new(), token: token.cloned() })
    }

    /// On the leader: removes the mark of the guests that are still on a failed server after the takeover.
    ///
    /// Nobody runs their checks, so they must be withheld with that server. It restores the marks when it returns.
    pub(super) async fn withhold_stranded(&self, responding: &BTreeSet<Folded>, author: &Author) {
        let view = self.access.reader.view();
        let mut hosts = BTreeSet::from_iter(view.guests().map(|guest| &guest.instance.node));
        hosts.extend(
            view.service(&servers())
                .unwrap_or_default()
                .into_iter()
                .map(|server| &server.node.name),
        );
        hosts.retain(|host| !responding.contains(&host.fold()) && is_down(&view, host));

        for host in hosts {
            let mut rows =
                view.instances_on(&NodeKey::new(Tenant::DEFAULT, host)).unwrap_or_default();
            rows.retain(|row| row.is_agentless());

            for row in rows {
                let proposal =
                    Proposal::explicit(author.clone(), row.owner.clone(), vec![remove_mark(row)]);
                if let Err(error) = self.access.writer.propose(proposal).await {
                    debug!(%error, "stranded agentless instances are not withheld yet");
                    return;
                }
                warn!(instance = %row.id, node = %host, "an instance without an agent cannot leave its failed server");
            }
        }
    }
}

/// The command has a condition, so that it cannot bring back an instance that has moved meanwhile.
fn remove_mark(row: &Row<Instance>) -> Command {
    let expectation = Expectation {
        row: RowName::Instance(row.node.clone(), row.id.clone()),
        is: Condition::ChangedAt(row.modified),
    };
    let command = Command::PutInstance(Box::new(unmarked(row)));

    Command::Transact(vec![Operation {
        expects: Some(expectation),
        does: Some(Box::new(command)),
        shows: None,
    }])
}

/// An instance as its client has registered it.
pub(super) fn unmarked(instance: &Instance) -> Instance {
    let mut instance = instance.clone();
    instance.set_agentless(false);
    instance
}
