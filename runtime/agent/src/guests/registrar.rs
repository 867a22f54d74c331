//! The requests of the agent API at a server, which may concern the guest of another server.

use super::check_ids::Arrival;
use super::{Guests, command, portable};
use crate::checks::cut_output;
use catalog::{Guest, GuestChange, GuestReport};
use model::acl::Secret;
use model::{Author, Check, CheckId, Folded, Index, Instance, InstanceId, Registration, Status};
use rutter_core::{BoxFuture, ExistingChecks, GuestId, RegisterError, Registrar};
use std::sync::Arc;
use tracing::debug;

/// The most bytes of a heartbeat's output that travel through the log.
const MAX_REPORTED_OUTPUT: usize = 4096;

type Change<'s> = BoxFuture<'s, Result<(), RegisterError>>;

impl Guests {
    /// The guest of another server that a request means. This agent's own ids come first, unless their guest has moved away.
    fn elsewhere(&self, id: GuestId<'_>) -> Option<Arc<Guest>> {
        let own = match id {
            GuestId::Instance(id) => self.agent.instance(&id.into()),
            GuestId::Check(id) => match self.agent.check(&id.into()) {
                Some(check) => Some(self.agent.instance(&check.instance)?),
                None => None,
            },
        };
        let Some(own) = own else { return self.find(id) };

        // The permissions were checked for this agent's copy, so only the same instance may stand in for it.
        self.own_row(&own.id).filter(|row| row.is_released)?;
        self.find(id).filter(|guest| portable::is_same(&guest.instance, &own))
    }

    fn belongs_to_this_machine(&self, id: &InstanceId) -> bool {
        self.agent.instance(id).is_some() && self.own_row(id).is_none()
    }

    /// Moves the guest of another server here, because only its host can change it.
    async fn fetch(&self, id: GuestId<'_>, author: &Author) -> Result<(), RegisterError> {
        if self.elsewhere(id).is_none() {
            return Ok(());
        }

        let _turn = self.moving.lock().await;
        match self.elsewhere(id) {
            Some(guest) => self.move_here(&guest, author).await,
            None => Ok(()),
        }
    }

    /// Fetches an earlier registration of the same instance, so that it keeps its statuses and is not listed twice.
    async fn fetch_predecessor(&self, instance: &Instance, author: &Author) {
        if self.machine.is(&instance.address) || !self.has_leader() {
            return;
        }
        self.catch_up().await;

        let id = GuestId::Instance(instance.id.as_str());
        let is_known =
            self.elsewhere(id).is_some_and(|guest| portable::is_same(&guest.instance, instance));
        if is_known && let Err(error) = self.fetch(id, author).await {
            debug!(instance = %instance.id, %error, "earlier registration stays at its server");
        }
    }

    /// Makes a change at this agent, and shares it if the instance is a guest.
    async fn change_here(
        &self,
        id: &InstanceId,
        change: Change<'_>,
        author: &Author,
    ) -> Result<(), RegisterError> {
        let _shared = self.changing.read().await;
        change.await?;

        self.publish(id, author).await;
        Ok(())
    }

    /// Sends a change to the host of a guest. Returns false if the guest has moved or gone meanwhile.
    async fn pass_on(
        &self,
        guest: &Guest,
        change: GuestChange,
        author: &Author,
    ) -> Result<bool, RegisterError> {
        self.write(vec![command(guest, change)], author).await.map_err(RegisterError::Elsewhere)
    }
}

/// How often a request follows a guest that moves while the request is under way.
const ATTEMPTS: usize = 3;

impl Registrar for Guests {
    fn register(
        &self,
        mut registration: Registration,
        existing: ExistingChecks,
        author: Author,
    ) -> Change<'_> {
        Box::pin(async move {
            let id = registration.instance.id.clone();
            self.fetch_predecessor(&registration.instance, &author).await;
            self.drop_if_released(&id, &author).await?;

            let is_guest = self.would_be_guest(&registration);
            registration.instance.set_agentless(is_guest && self.has_other_servers());

            let arrival = if is_guest { Arrival::NewGuest } else { Arrival::Local };
            let _naming = self.separate_check_ids(&id, &mut registration.checks, arrival).await?;

            self.change_here(
                &id,
                self.agent.register(registration, existing, author.clone()),
                &author,
            )
            .await
        })
    }

    fn deregister(&self, id: InstanceId, author: Author) -> Change<'_> {
        Box::pin(async move {
            for _ in 0..ATTEMPTS {
                let Some(guest) = self.elsewhere(GuestId::Instance(id.as_str())) else { break };
                if self.pass_on(&guest, GuestChange::Release, &author).await? {
                    return Ok(());
                }
            }

            self.change_here(&id, self.agent.deregister(id.clone(), author.clone()), &author).await
        })
    }

    fn register_check(
        &self,
        mut check: Check,
        token: Option<Secret>,
        author: Author,
    ) -> Change<'_> {
        Box::pin(async move {
            let id = check.instance.clone();
            self.fetch(GuestId::Instance(id.as_str()), &author).await?;

            let arrival =
                if self.own_guest(&id).is_some() { Arrival::NewGuest } else { Arrival::Local };
            let _naming =
                self.separate_check_ids(&id, std::slice::from_mut(&mut check), arrival).await?;

            self.change_here(&id, self.agent.register_check(check, token, author.clone()), &author)
                .await
        })
    }

    fn deregister_check(&self, id: CheckId, author: Author) -> Change<'_> {
        Box::pin(async move {
            self.fetch(GuestId::Check(id.as_str()), &author).await?;

            let instance = self.agent.check(&id).map(|check| check.instance).unwrap_or_default();
            self.change_here(&instance, self.agent.deregister_check(id, author.clone()), &author)
                .await
        })
    }

    fn observe(&self, id: CheckId, status: Status, output: String) -> Change<'_> {
        Box::pin(async move {
            for _ in 0..ATTEMPTS {
                let Some(guest) = self.elsewhere(GuestId::Check(id.as_str())) else { break };
                let report = GuestReport {
                    check: ttl_check(&guest, &id)?,
                    status: status.clone(),
                    output: cut_output(output.clone(), MAX_REPORTED_OUTPUT).as_str().into(),
                    index: Index::default(),
                };

                if self
                    .pass_on(&guest, GuestChange::Report(Box::new(report)), &Author::default())
                    .await?
                {
                    return Ok(());
                }
            }

            self.agent.observe(id.clone(), status, output).await?;

            // The next request may move the guest, and the new host takes the status from the shared row.
            if let Some(check) = self.agent.check(&id)
                && self.own_row(&check.instance).is_some_and(|row| !row.is_released)
                && let Some(correction) = self.correction(&check.instance)
            {
                self.try_write(correction, &Author::default()).await;
            }
            Ok(())
        })
    }

    fn guest<'s>(&'s self, id: GuestId<'s>) -> BoxFuture<'s, Option<Instance>> {
        Box::pin(async move {
            if let GuestId::Instance(id) = id
                && self.belongs_to_this_machine(&id.into())
            {
                return None;
            }

            self.catch_up().await;
            self.find(id).map(|guest| guest.instance.clone())
        })
    }

    fn fresh_result(&self, id: CheckId) -> BoxFuture<'_, Option<Status>> {
        self.agent.fresh_result(id)
    }

    fn instances(&self) -> Vec<Instance> {
        self.agent.instances()
    }

    fn instances_of(&self, service: &str) -> Vec<Instance> {
        self.agent.instances_of(service)
    }

    fn checks(&self) -> Vec<Check> {
        self.agent.checks()
    }

    fn instance(&self, id: &InstanceId) -> Option<Instance> {
        self.agent.instance(id).filter(|own| !self.is_outdated(&own.id))
    }

    fn check(&self, id: &CheckId) -> Option<Check> {
        self.agent.check(id).filter(|own| !self.is_outdated(&own.instance))
    }

    fn checks_of(&self, instance: &InstanceId) -> Vec<Check> {
        self.agent.checks_of(instance)
    }

    fn changed(&self) -> BoxFuture<'static, ()> {
        self.agent.changed()
    }
}

/// The id of a guest's check as it was registered, if that check accepts heartbeats.
fn ttl_check(guest: &Guest, id: &CheckId) -> Result<CheckId, RegisterError> {
    let check = guest.checks.iter().find(|check| Folded::same(check.id.as_str(), id.as_str()));

    match check {
        Some(check) if portable::has_ttl(check) => Ok(check.id.clone()),
        _ => Err(RegisterError::NotTtl(id.to_string())),
    }
}
