//! On a server: instances without an agent of their own, which reach any of the servers through one address.
//!
//! Such a guest stays an ordinary registration of one server's agent, its host. The catalog has a copy, by which the other
//! servers act for it (decision 0000):
//!
//! | at another server | what happens |
//! |---|---|
//! | a heartbeat | it travels through the log, and the host takes it from there |
//! | a deregistration | the guest is released, and the host drops it when it learns of that |
//! | any other change, or the loss of the host | the guest moves to that server |
//!
//! `portable` decides what a guest is, `registrar` handles the requests, and `duties` has the work in the background.
//! `marks` and `check_ids` keep a guest independent of its host's health and of the other checks there.

mod check_ids;
mod duties;
mod marks;
mod portable;
mod registrar;

use crate::local::Local;
use algorithms::sync::lock;
use catalog::{Command, Guest, GuestChange, NodeKey, Outcome, Reply, ServiceKey};
use check_ids::Arrival;
use marks::unmarked;
use model::{Author, Folded, Instance, InstanceId, NodeName, Owner, Registration, Tenant};
use portable::Machine;
use rutter_core::{
    CatalogAccess, Consistency, ExistingChecks, GuestId, Proposal, RegisterError, Registrar,
    WriteError,
};
use std::collections::BTreeSet;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use tokio::sync::{Mutex, RwLock, watch};
use tokio::time::timeout;
use tracing::{debug, info};

/// How long a request waits for a step that the work in the background would repeat.
const OPTIONAL_STEP_LIMIT: Duration = Duration::from_secs(1);

/// The registrar of a server. It passes everything to the server's own agent, and shares the guests with the other servers.
pub struct Guests {
    agent: Arc<dyn Registrar>,
    local: watch::Receiver<Local>,
    access: CatalogAccess,
    node: NodeName,
    machine: Machine,
    /// The ids that have registered here while the log could not be written. An older release must not end them.
    unpublished: std::sync::Mutex<BTreeSet<Folded>>,
    /// Requests share this lock. Dropping a released guest excludes them, or it could drop a new registration instead.
    changing: RwLock<()>,
    /// Two requests for one guest must not both move it, because the loser would undo the move.
    moving: Mutex<()>,
    /// Two registrations must not both find the id of a check free. It is locked before `changing`.
    naming: Mutex<()>,
}

impl Guests {
    pub(crate) fn new(
        agent: Arc<dyn Registrar>,
        local: watch::Receiver<Local>,
        access: CatalogAccess,
    ) -> Guests {
        let node = local.borrow().node().clone();

        Guests {
            agent,
            local,
            access,
            machine: Machine::this(&node),
            node,
            unpublished: std::sync::Mutex::default(),
            changing: RwLock::default(),
            moving: Mutex::default(),
            naming: Mutex::default(),
        }
    }

    /// A single server has nobody to share its guests with, and saves the writes.
    fn has_other_servers(&self) -> bool {
        self.access.reader.view().service_mark(&servers()).is_ok_and(|mark| mark.count > 1)
    }

    fn is_host_of(&self, guest: &Guest) -> bool {
        Folded::same(guest.instance.node.as_str(), self.node.as_str())
    }

    /// This server's row for an id.
    fn own_row(&self, id: &InstanceId) -> Option<Arc<Guest>> {
        self.access
            .reader
            .view()
            .guest(&NodeKey::new(Tenant::DEFAULT, &self.node).instance(id))
            .cloned()
    }

    /// This agent's registration with an id, if it is a guest.
    fn own_guest(&self, id: &InstanceId) -> Option<Guest> {
        let guest = portable::guest(&self.local.borrow(), &id.fold(), &self.machine)?;

        self.has_other_address(&guest.instance).then_some(guest)
    }

    /// Whether an instance has another address than this node advertises. Behind NAT, no interface has that address.
    fn has_other_address(&self, instance: &Instance) -> bool {
        let view = self.access.reader.view();
        let node = view.state().node(&NodeKey::new(Tenant::DEFAULT, &self.node));

        node.is_some_and(|node| instance.address != node.address)
    }

    /// Whether this agent's copy only waits to be dropped, because the guest has moved or was deregistered elsewhere.
    fn is_outdated(&self, id: &InstanceId) -> bool {
        let Some(row) = self.own_row(id).filter(|row| row.is_released) else { return false };
        let is_newer = self.unpublished().contains(&id.fold());

        !is_newer
            && self
                .own_guest(id)
                .is_some_and(|own| unmarked(&own.instance) == unmarked(&row.instance))
    }

    fn unpublished(&self) -> MutexGuard<'_, BTreeSet<Folded>> {
        lock(&self.unpublished)
    }

    /// The guest of another server, unless the id is ambiguous.
    fn find(&self, id: GuestId<'_>) -> Option<Arc<Guest>> {
        let has_id = |guest: &Guest| match id {
            GuestId::Instance(id) => Folded::same(guest.instance.id.as_str(), id),
            GuestId::Check(id) => {
                guest.checks.iter().any(|check| Folded::same(check.id.as_str(), id))
            }
        };

        let (GuestId::Instance(text) | GuestId::Check(text)) = id;
        let view = self.access.reader.view();
        let mut found = view
            .guests_with_id(text)
            .filter(|guest| has_id(guest) && !guest.is_released && !self.is_host_of(guest));
        let first = found.next()?;

        found
            .all(|other| portable::is_same(&first.instance, &other.instance))
            .then(|| Arc::clone(first))
    }

    /// Waits for the entries that the leader has committed, because a client may have used another server a moment ago.
    async fn catch_up(&self) {
        if self.has_other_servers() && self.has_leader() {
            let _ = timeout(OPTIONAL_STEP_LIMIT, self.access.reader.current(Consistency::Default))
                .await;
        }
    }

    fn has_leader(&self) -> bool {
        self.access.reader.contact().has_leader
    }

    /// Returns whether the conditions of all commands held.
    async fn write(&self, commands: Vec<Command>, author: &Author) -> Result<bool, WriteError> {
        let proposal = Proposal::explicit(author.clone(), Owner::http(), commands);

        match self.access.writer.propose(proposal).await?.outcome {
            Outcome::Done(replies) => Ok(!replies.contains(&Reply::ConditionFailed)),
            Outcome::Refused(_) => Ok(false),
        }
    }

    /// The command that makes this server's row equal to its registration, if they differ.
    fn correction(&self, id: &InstanceId) -> Option<Command> {
        let change = match (self.own_guest(id), self.own_row(id)) {
            (None, None) => return None,
            (None, Some(_)) => GuestChange::Forget,
            (Some(_), None) if !self.has_other_servers() => return None,
            (Some(own), Some(row)) if own.instance == row.instance && own.checks == row.checks => {
                return None;
            }
            (Some(own), _) => GuestChange::Host(Box::new(own)),
        };

        Some(Command::Guest(self.node.clone(), id.clone(), change))
    }

    /// Shares a change before its client gets the response, so that the next request may go to any server.
    async fn publish(&self, id: &InstanceId, author: &Author) {
        let Some(command) = self.correction(id) else { return };

        if !self.try_write(command, author).await {
            debug!(instance = %id, "agentless instance is not shared yet");
            self.unpublished().insert(id.fold());
        }
    }

    async fn try_write(&self, command: Command, author: &Author) -> bool {
        self.has_leader()
            && timeout(OPTIONAL_STEP_LIMIT, self.write(vec![command], author)).await == Ok(Ok(true))
    }

    /// Drops this agent's copy of a guest that another server has released, and then its row.
    async fn drop_if_released(
        &self,
        id: &InstanceId,
        author: &Author,
    ) -> Result<(), RegisterError> {
        let released = || self.own_row(id).filter(|row| row.is_released);
        if released().is_none() {
            return Ok(());
        }

        let _alone = self.changing.write().await;
        let Some(row) = released() else { return Ok(()) };

        if self.is_outdated(id) {
            debug!(instance = %id, "dropping an agentless instance that another server has released");
            self.agent.deregister(id.clone(), author.clone()).await?;
        }

        self.try_write(command(&row, GuestChange::Forget), author).await;
        Ok(())
    }

    /// Makes this server the host. The new row is written before the old one goes, so no answer lacks the instance.
    async fn move_here(&self, guest: &Guest, author: &Author) -> Result<(), RegisterError> {
        let id = &guest.instance.id;
        self.drop_if_released(id, author).await?;
        if !self.has_room_for(guest) {
            return Err(RegisterError::UnknownInstance(id.to_string()));
        }

        let mut registration = Registration {
            instance: guest.instance.clone(),
            checks: portable::newest_checks(guest),
            token: None,
        };
        let is_agentless = self.would_be_guest(&registration);
        registration.instance.set_agentless(is_agentless);
        let naming =
            self.separate_check_ids(id, &mut registration.checks, Arrival::MovedGuest).await?;

        let _shared = self.changing.read().await;
        let is_new_here = self.agent.instance(id).is_none();
        if is_new_here {
            self.copy_settings(&guest.instance, author).await.map_err(RegisterError::Elsewhere)?;

            self.agent.register(registration, ExistingChecks::Keep, author.clone()).await?;
            self.store_heartbeats(guest).await;
        }
        drop(naming);

        let commands =
            self.correction(id).into_iter().chain([command(guest, GuestChange::Release)]);
        if self.write(commands.collect(), author).await.map_err(RegisterError::Elsewhere)? {
            info!(instance = %id, from = %guest.instance.node, "took over an instance without an agent");
        } else if is_new_here {
            // It was deregistered meanwhile, or another server was faster.
            self.agent.deregister(id.clone(), author.clone()).await?;
        }
        Ok(())
    }

    /// Repeats the last heartbeats of a guest that has moved here. A restart keeps a heartbeat, but not an initial status.
    async fn store_heartbeats(&self, guest: &Guest) {
        for check in portable::newest_checks(guest).into_iter().filter(portable::has_ttl) {
            let output = check.output.to_string();
            if let Err(error) = self.agent.observe(check.id, check.status, output).await {
                debug!(instance = %guest.instance.id, %error, "heartbeat of a moved agentless instance is not stored");
            }
        }
    }

    /// Whether a guest would replace no instance on this node but an earlier copy of itself.
    fn has_room_for(&self, guest: &Guest) -> bool {
        let view = self.access.reader.view();
        let node = NodeKey::new(Tenant::DEFAULT, &self.node);
        let id = &guest.instance.id;

        match self.agent.instance(id) {
            Some(own) => portable::is_same(&own, &guest.instance),
            None => view.state().instance(&node.instance(id)).is_none(),
        }
    }

    /// Moves the drain of a guest, and a weight that names its old host, to this node before the guest arrives.
    async fn copy_settings(&self, instance: &Instance, author: &Author) -> Result<(), WriteError> {
        let view = self.access.reader.view();
        let Ok(Some(steering)) =
            view.steering(&ServiceKey::new(Tenant::DEFAULT, &instance.service))
        else {
            return Ok(());
        };

        let commands = steering.move_instance(instance, &self.node);
        if !commands.is_empty() {
            self.write(commands, author).await?;
        }
        Ok(())
    }
}

fn command(guest: &Guest, change: GuestChange) -> Command {
    Command::Guest(guest.instance.node.clone(), guest.instance.id.clone(), change)
}

/// The service that lists the servers.
fn servers() -> ServiceKey {
    ServiceKey::new(Tenant::DEFAULT, &"consul".into())
}
