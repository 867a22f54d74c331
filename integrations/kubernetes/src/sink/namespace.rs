//! Makes the Kubernetes Service and the slices of one service match its export, which is their desired content.
//!
//! Pods keep a cluster IP in their environment and in caches, and a Service that is created again gets another one. So a
//! service that is absent from the catalog loses its endpoints, but keeps its Service for a long time.

use super::exports::{Export, Exports};
use super::known::Known;
use super::losses::Losses;
use super::objects::{MANAGER, MANAGER_LABEL, SERVICE_LABEL, Template};
use super::ownership::{Author, Claim, REFUSED_CLAIMS};
use super::schedule::Schedule;
use super::settings::Config;
use crate::client::ApiError;
use http::StatusCode;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::Client;
use kube::api::{Api, ResourceExt};
use rutter_core::Finding;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;
use tracing::debug;

/// The annotation with the time since which the catalog lacks the service. It outlives a change of the writer.
const ABSENT_SINCE: &str = "rutter/absent-since";

/// How long another rutter cluster has to refuse our claim to take over its Service (see `ownership`).
const CLAIM_WAIT: Duration = Duration::from_secs(5);

/// How long a new cluster leaves alone the Services that its catalog lacks. That is the time to restore a backup.
const RESTORE_WAIT: Duration = Duration::from_millis(catalog::MAX_HOLD);

/// The objects of a namespace, and what is left to do for them.
pub struct Namespace<'c> {
    config: &'c Config,
    template: Template,
    began: Instant,
    pub services: Known<Service>,
    pub slices: Known<EndpointSlice>,
    pub schedule: Schedule,
    /// Why Services do not match, by their names.
    pub obstacles: BTreeMap<String, Obstacle>,
    losses: Losses,
    /// When our unanswered claims were made.
    claims: BTreeMap<String, Instant>,
}

/// Why the objects of a service do not match its export.
pub enum Obstacle {
    /// Somebody else has written a Service with that name.
    Taken(Author),
    /// We have claimed the Service of another rutter cluster, which still has time to refuse.
    AwaitsAnswerToClaim,
    /// Another rutter cluster has written the Service, and a restore may still bring its instances to our catalog.
    AwaitsRestore,
    /// Its endpoints are held, because many have vanished at once.
    MassLoss,
    NotWritten(ApiError),
}

impl Obstacle {
    /// Whether the sink counts as behind the catalog meanwhile, so that `converge` and `drain` wait.
    pub fn delays_convergence(&self) -> bool {
        !matches!(self, Obstacle::Taken(_) | Obstacle::AwaitsRestore)
    }

    pub fn diagnostic(&self, name: &str) -> Finding {
        let of = |cause, why: &str| Finding::bad_input(cause, format!("Service {name}: {why}"));

        match self {
            Obstacle::Taken(Author::ConsulK8s) => of(
                "name is taken",
                "consul-k8s has written it; stop its sync, and set adopt_consul_k8s",
            ),
            Obstacle::Taken(Author::OtherCluster(_)) => of(
                "name is taken",
                &format!(
                    "another rutter cluster writes it; set prefix, or remove its annotation {REFUSED_CLAIMS} if that cluster is gone"
                ),
            ),
            Obstacle::Taken(_) => {
                of("name is taken", "it lacks this sink's labels; delete it, or set prefix")
            }
            Obstacle::AwaitsAnswerToClaim => of(
                "Service is being taken over",
                "another rutter cluster has written it, and may still object",
            ),
            Obstacle::AwaitsRestore => of(
                "endpoints are held",
                "another rutter cluster has written it, and this catalog lacks the service; if the servers were rebuilt, restore a backup",
            ),
            Obstacle::MassLoss => of(
                "endpoints are held",
                "many instances have vanished at once, so they stay for half a minute",
            ),
            Obstacle::NotWritten(failure) => of("object is not written", &failure.text),
        }
    }
}

impl From<ApiError> for Obstacle {
    fn from(failure: ApiError) -> Obstacle {
        Obstacle::NotWritten(failure)
    }
}

impl<'c> Namespace<'c> {
    /// No object is known yet.
    pub fn new(client: &Client, config: &'c Config, template: Template) -> Namespace<'c> {
        let name = config.namespace.as_deref().unwrap_or(client.default_namespace());
        let service_of =
            |slice: &EndpointSlice| slice.labels().get(SERVICE_LABEL).cloned().unwrap_or_default();

        Namespace {
            config,
            template,
            began: Instant::now(),
            services: Known::new(Api::namespaced(client.clone(), name), Service::name_any),
            slices: Known::new(Api::namespaced(client.clone(), name), service_of),
            schedule: Schedule::default(),
            obstacles: BTreeMap::new(),
            losses: Losses::default(),
            claims: BTreeMap::new(),
        }
    }

    /// Schedules the Services whose exports have changed. They are passed together, so that a mass loss is seen as one.
    pub fn on_changes(&mut self, names: BTreeSet<String>, exports: &Exports) {
        let mut vanished = BTreeMap::new();
        for name in &names {
            if exports.get(name).is_some_and(|export| export.has_instances || export.is_denied) {
                self.losses.forget(name);
            } else if self.config.service_behind(name).is_some() {
                vanished.insert(name.clone(), self.ready_endpoints(name));
            }
        }

        vanished.retain(|_, endpoints| *endpoints > 0);
        if !vanished.is_empty() {
            let ready = self.services.service_names().map(|name| self.ready_endpoints(name)).sum();
            self.losses.add(vanished, ready, Instant::now());
        }

        self.schedule.due.extend(names);
    }

    fn ready_endpoints(&self, name: &str) -> usize {
        let own = self.slices.of(name).filter(|slice| self.template.marks.are_on(*slice));
        let conditions =
            own.flat_map(|slice| &slice.endpoints).flat_map(|endpoint| &endpoint.conditions);

        conditions.filter(|conditions| conditions.ready == Some(true)).count()
    }

    /// Writes the next Service that is due. It fails only if the other Services would fail too.
    pub async fn write_next(&mut self, exports: &Exports) -> Result<(), ApiError> {
        let Some(name) = self.schedule.pop() else { return Ok(()) };

        let Err(obstacle) = self.write(&name, exports.get(&name).map(AsRef::as_ref)).await else {
            self.obstacles.remove(&name);
            return Ok(());
        };

        debug!(
            detail = obstacle.diagnostic(&name).detail,
            "Kubernetes sink cannot complete a Service"
        );
        if let Obstacle::NotWritten(failure) = &obstacle {
            let affects_all = failure.status.is_none()
                || failure.has_status(StatusCode::UNAUTHORIZED)
                || failure.has_status(StatusCode::TOO_MANY_REQUESTS);
            if affects_all {
                return Err(failure.clone());
            }
            self.schedule.postpone(&name);
        }

        self.obstacles.insert(name, obstacle);
        Ok(())
    }

    /// Makes the objects with this name match `export`, which is `None` if the service is not exported.
    async fn write(&mut self, name: &str, export: Option<&Export>) -> Result<(), Obstacle> {
        // The instances are hidden, not gone. The selection reports the missing permission.
        if export.is_some_and(|export| export.is_denied) {
            return Ok(());
        }

        let existing = self.services.of(name).next().cloned();
        if let Some(service) = &existing
            && !self.acquire(service, export).await?
        {
            // A Service that belongs to somebody else is an obstacle only if we need its name.
            return match export {
                Some(_) => Err(Obstacle::Taken(self.template.marks.author(service))),
                None => Ok(()),
            };
        }

        if let Some(end) = self.losses.held_until(name, Instant::now()) {
            self.schedule.revisit(name, end);
            return Err(Obstacle::MassLoss);
        }

        match (export, existing) {
            (Some(export), existing) => self.put(name, export, existing, None).await?,
            (None, Some(service)) => self.retire(name, service).await?,
            (None, None) => self.delete_slices(name).await?,
        }
        Ok(())
    }

    /// Returns whether the sink may write a Service. While a takeover from another rutter cluster is undecided, this
    /// takes its next step and returns the reason for waiting as an obstacle.
    async fn acquire(
        &mut self,
        service: &Service,
        export: Option<&Export>,
    ) -> Result<bool, Obstacle> {
        let name = service.name_any();
        let has_instances = export.is_some_and(|export| export.has_instances);
        let now = Instant::now();
        let claimed = self.claims.remove(&name).unwrap_or(now);

        match self.template.marks.author(service) {
            Author::ThisSink => Ok(true),
            Author::ConsulK8s => Ok(self.config.adopts_consul_k8s && has_instances),
            Author::Stranger => {
                // Somebody has replaced our Service. Its traffic must not go to our endpoints.
                self.delete_slices(&name).await?;
                Ok(false)
            }
            Author::OtherCluster(Claim::Refused) => Ok(false),
            Author::OtherCluster(_) if self.config.service_behind(&name).is_none() => Ok(false),
            Author::OtherCluster(_) if !has_instances && now < self.began + RESTORE_WAIT => {
                self.schedule.revisit(&name, self.began + RESTORE_WAIT);
                Err(Obstacle::AwaitsRestore)
            }
            Author::OtherCluster(Claim::NotMade) => {
                let mut service = service.clone();
                self.template.marks.claim(&mut service);
                self.services.put(service).await?;

                Err(self.await_answer(name, Instant::now()))
            }
            Author::OtherCluster(Claim::Unanswered) if now < claimed + CLAIM_WAIT => {
                Err(self.await_answer(name, claimed))
            }
            Author::OtherCluster(Claim::Unanswered) => Ok(true),
        }
    }

    fn await_answer(&mut self, name: String, claimed: Instant) -> Obstacle {
        self.schedule.revisit(&name, claimed + CLAIM_WAIT);
        self.claims.insert(name, claimed);

        Obstacle::AwaitsAnswerToClaim
    }

    /// Empties the Service of a service that the catalog lacks, and deletes it once `delete_after` has passed.
    async fn retire(&mut self, name: &str, existing: Service) -> Result<(), ApiError> {
        let now = Timestamp::now();
        let since = existing
            .annotations()
            .get(ABSENT_SINCE)
            .and_then(|time| time.parse().ok())
            .unwrap_or(now);
        let absence = Duration::try_from(now.duration_since(since)).unwrap_or_default();
        let time_left = self.config.delete_after.saturating_sub(absence);

        // A service that was removed from the sink's configuration will not come back, so it is deleted at once.
        if let Some(service) = self.config.service_behind(name)
            && !time_left.is_zero()
        {
            debug!(name, ?time_left, "Kubernetes sink keeps a Service without endpoints");
            self.schedule.revisit(name, Instant::now() + time_left);

            let empty = Export { service, ..Export::default() };
            return self.put(name, &empty, Some(existing), Some(since)).await;
        }

        self.services.delete(&existing).await?;
        self.delete_slices(name).await
    }

    /// Writes a Service and then its slices. A Service whose type cannot be changed in place is deleted first.
    async fn put(
        &mut self,
        name: &str,
        export: &Export,
        mut existing: Option<Service>,
        absent_since: Option<Timestamp>,
    ) -> Result<(), ApiError> {
        if let Some(old) = existing.take_if(|service| !self.template.can_convert(service)) {
            self.services.delete(&old).await?;
        }

        let mut service = self.template.service(name, export, existing);
        match absent_since {
            Some(time) => {
                service.annotations_mut().insert(ABSENT_SINCE.to_owned(), format!("{time:.0}"))
            }
            None => service.annotations_mut().remove(ABSENT_SINCE),
        };
        let service = self.services.put(service).await?;

        // A slice is ours if it carries either the sink's labels or our `managed-by` label. So it can be repaired if
        // somebody has edited one of the two.
        let own = self.slices.of(name).filter(|slice| {
            let manager = slice.labels().get(MANAGER_LABEL);
            self.template.marks.are_on(*slice) || manager.is_some_and(|manager| manager == MANAGER)
        });
        let plan = self.template.slices(&service, export, own.cloned().collect());

        // New endpoints are written first, so that the Service is not empty in between.
        for slice in plan.desired {
            self.slices.put(slice).await?;
        }
        for slice in plan.unneeded {
            self.slices.delete(&slice).await?;
        }
        Ok(())
    }

    async fn delete_slices(&mut self, name: &str) -> Result<(), ApiError> {
        let own = self.slices.of(name).filter(|slice| self.template.marks.are_on(*slice));

        for slice in Vec::from_iter(own.cloned()) {
            self.slices.delete(&slice).await?;
        }
        Ok(())
    }
}
