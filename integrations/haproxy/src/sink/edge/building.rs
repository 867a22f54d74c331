//! Turns a view into a configuration, and keeps what the next view can reuse.

use super::{Edge, LastBuild};
use crate::routes::{Context, Reader, Stored, Surroundings};
use crate::sink::build::{Built, Inputs};
use crate::sink::failed_nodes::FailedNodes;
use crate::sink::misleading::Addresses;
use crate::sink::timers::{Check, Retry};
use algorithms::sync::lock;
use catalog::View;
use rutter_core::Finding;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::time::Instant;

/// Why a view has no configuration.
pub(super) enum NotBuilt {
    Failed(Finding),
    /// See [`Grace`](crate::sites::Grace).
    AwaitsPasswords,
}

struct Rendering {
    inputs: Inputs,
    built: Built,
    failed_nodes: FailedNodes,
    reader: Reader,
}

impl Edge {
    /// The configuration for a view, with the last good templates if the newest cannot render it.
    pub(super) async fn build_with_good_templates(
        &mut self,
        view: &Arc<View>,
    ) -> Result<Built, NotBuilt> {
        let built = self.build(view).await?;
        let Some(fault) = built.template_fault.clone() else { return Ok(built) };

        self.templates.reject(&built.inputs.options, fault);
        self.build(view).await
    }

    /// The configuration for a view. It reuses as much of the last build as it can.
    async fn build(&mut self, view: &Arc<View>) -> Result<Built, NotBuilt> {
        if self.has_local_change() {
            self.forget_index();
        }
        if let Some(LastBuild { index, built }) = &self.last_build
            && *index == view.index()
            && Arc::ptr_eq(&built.inputs.options, self.templates.options())
        {
            return Ok(built.clone());
        }

        let Rendering { inputs, mut built, failed_nodes, reader } = self.render(view).await?;
        self.routing.reader = reader;

        let none = BTreeSet::new();
        let expects_passwords = self.access.key_store.may_have_keys();
        let missing = if expects_passwords { &inputs.stored.missing_passwords } else { &none };
        if self.grace.holds_back(missing, Instant::now()) {
            self.forget_index();
            return Err(NotBuilt::AwaitsPasswords);
        }

        self.routing.note_built(&built);
        self.probes.watch(&failed_nodes.addresses(self.live.running()));
        self.memory = Arc::clone(&inputs.memory);
        if built.template_fault.is_none() {
            *lock(&self.newest) = Some(inputs);
        }

        if let Some(LastBuild { built: before, .. }) = &self.last_build {
            if before.structure != built.structure {
                // A new structure need not wait because an earlier one has failed.
                self.process.changed();
                self.retry = Retry::new();
                self.check = Check::new();
            } else if before.configuration.has_content_of(&built.configuration) {
                built.configuration = Arc::clone(&before.configuration);
            }
        }

        self.last_build = Some(LastBuild { index: view.index(), built: built.clone() });
        Ok(built)
    }

    /// Whether an input of the last build has changed that is no part of a view.
    pub(super) fn has_local_change(&self) -> bool {
        self.passwords.has_changed().unwrap_or(false)
            || self.maintenance.has_changed().unwrap_or(false)
            || self.traffic.ejected.has_changed().unwrap_or(false)
    }

    /// Reads and renders a view on another thread.
    async fn render(&mut self, view: &Arc<View>) -> Result<Rendering, NotBuilt> {
        let options = Arc::clone(self.templates.options());
        let fallback = self.templates.fallback();
        let memory = Arc::clone(&self.memory);
        let owners = Arc::new(self.block.ports.owners(view));
        let reach = self.block.ports.reach();
        let views = self.datacenters.views(view).await.map_err(NotBuilt::Failed)?;
        let before = self.last_build.as_ref().map(|last| last.built.clone());
        let own = Arc::clone(view);
        let lanes = Arc::clone(&self.routing.lanes);
        let reachability = self.probes.results();
        let mut reader = std::mem::take(&mut self.routing.reader);
        let surroundings = Surroundings {
            options: Arc::clone(&options),
            owners: Arc::clone(&owners),
            passwords: Arc::clone(&self.passwords.borrow_and_update()),
            sibling_groups: self.access.sibling_groups(),
        };
        let is_in_maintenance = *self.maintenance.borrow_and_update();
        let ejected = self.traffic.ejected.borrow_and_update().clone();
        let build = move || {
            let context = Context {
                view: &own,
                places: &views,
                surroundings: &surroundings,
                lanes: &lanes,
                now: Instant::now().into(),
            };
            let stored = Stored { is_in_maintenance, ..reader.read(&context)? };
            let apps = reader.apps(&context)?;

            let addresses =
                reach.as_ref().map(|reach| Addresses::new(reach, &own, &options.router));
            let mut read = Inputs::new(apps, stored, options, memory, owners);
            if let Some(addresses) = &addresses {
                read = read.without_misleading(addresses);
            }

            let mut failed = FailedNodes::read(&views)?;
            failed.remove_unreachable(&mut read, &reachability);
            ejected.withdraw_from(&mut read.stored);

            let mut inputs = Inputs { index: own.index(), fallback, ..read };
            let updated = before.and_then(|before| inputs.update(&before));
            let built = updated.unwrap_or_else(|| inputs.build());
            Ok(Rendering { inputs, built, failed_nodes: failed, reader })
        };
        let failed = |detail: String| {
            NotBuilt::Failed(Finding::failure("configuration not rendered", detail))
        };
        tokio::task::spawn_blocking(build)
            .await
            .map_err(|error| failed(error.to_string()))?
            .map_err(|catalog::NotCached(interest)| {
                failed(format!("this agent does not hold {interest:?}"))
            })
    }
}
