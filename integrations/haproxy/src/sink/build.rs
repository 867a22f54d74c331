//! Builds HAProxy's configuration: views yield apps, apps yield routes, and routes are rendered.
//!
//! Most views change only tasks, so [`Inputs::update`] is tried before a full [`Inputs::build`].

use super::misleading::Addresses;
use crate::configuration::Configuration;
use crate::plan::{Backend, Lookups, Plan};
use crate::render::{RefusedApp, Rendered, lookup, render, update};
use crate::routes::Stored;
use crate::settings::Options;
use marathon_lb::EdgeDiagnostic;
use marathon_lb::apps::{Apps, namesakes};
use marathon_lb::routes::{Memory, Routed, routes_on_machine};
use marathon_lb::templates::faults::{self, TemplateFault};
use model::{Index, Text};
use sinks::ports::Owners;
use std::sync::Arc;

/// How often the routes are determined again because an app cannot be rendered. The last good definition of an app may
/// be one that cannot be rendered any more.
const MAX_ROUNDS: usize = 3;

/// What a configuration is made of.
#[derive(Debug, Clone)]
pub struct Inputs {
    /// The index of the view of the own datacenter.
    pub index: Index,
    pub apps: Arc<Apps>,
    /// The routes of the catalog.
    pub stored: Arc<Stored>,
    pub options: Arc<Options>,
    /// The options with the last good templates, or the built-in ones, while HAProxy has not run with those of `options`.
    /// An app that works only with these is not at fault.
    pub fallback: Option<Arc<Options>>,
    pub memory: Arc<Memory>,
    pub owners: Arc<Owners>,
}

/// A configuration, with what is wrong with the apps.
#[derive(Debug, Clone)]
pub struct Built {
    pub inputs: Inputs,
    /// The labels without effect.
    unused: Vec<EdgeDiagnostic>,
    /// Whether an app is missing because it cannot be rendered.
    has_refused: bool,
    pub configuration: Arc<Configuration>,
    /// [`Configuration::structure`].
    pub structure: String,
    /// The routes; the servers in them may be older.
    pub routed: Arc<Routed>,
    pub diagnostics: Vec<EdgeDiagnostic>,
    /// The apps that are left out because something is wrong with them.
    pub left_out: Vec<Text>,
    /// Set if apps are missing because new templates cannot render them. Such a configuration must not be used.
    pub template_fault: Option<TemplateFault>,
}

impl Inputs {
    /// Joins the apps with the routes of the catalog.
    pub fn new(
        mut apps: Apps,
        mut stored: Stored,
        options: Arc<Options>,
        memory: Arc<Memory>,
        owners: Arc<Owners>,
    ) -> Inputs {
        namesakes::rename(&mut apps.apps, &options.router, &memory);
        stored.withhold(&apps.apps, &options.router);

        let apps = Arc::new(apps);
        let stored = Arc::new(stored);
        Inputs { index: Index(0), apps, stored, options, fallback: None, memory, owners }
    }

    /// Leaves out the instances whose addresses mean something else on this machine.
    pub fn without_misleading(mut self, addresses: &Addresses<'_>) -> Inputs {
        addresses.remove_from_apps(Arc::make_mut(&mut self.apps));
        addresses.remove_from_lanes(Arc::make_mut(&mut self.stored));
        self
    }

    /// The same as [`Inputs::build`] with less work, if only tasks and the routes of hosts have changed since `before` was built.
    /// `None` if more has changed, or HAProxy would need a reload.
    pub fn update(&self, before: &Built) -> Option<Built> {
        let Inputs { apps, options, memory, owners, .. } = &before.inputs;
        let has_same_settings =
            Arc::ptr_eq(options, &self.options) && Arc::ptr_eq(memory, &self.memory);
        let old = &apps.apps;
        let new = &self.apps.apps;
        if !has_same_settings || before.has_refused || old.len() != new.len() {
            return None;
        }

        if *owners != self.owners && before.routed.depends_on(&self.owners) {
            return None;
        }

        let lanes = self.stored.changed_lanes(&before.inputs.stored)?;
        let routed = self.routed_as(before)?;
        let mut routes = Vec::new();
        for (old, new) in old.iter().zip(new) {
            let is_same_app =
                old.id == new.id && old.source == new.source && old.is_defined == new.is_defined;
            let has_same_definition = || {
                old.definition == new.definition
                    && old.variants == new.variants
                    && old.is_suspended == new.is_suspended
            };
            if !is_same_app || !has_same_definition() {
                return None;
            }

            if old.since != new.since || old.tasks != new.tasks {
                routes.extend(routed.with_tasks(old, new, &options.router, memory)?);
            }
        }

        let of_lanes = lanes.iter().map(|(_, new)| Backend::from(*new));
        let changed = Vec::from_iter(routes.iter().map(Backend::from).chain(of_lanes));
        let mut rendered = update(&before.configuration, &changed, options)?;
        rendered.unused.clone_from(&before.unused);

        if self.stored.hosts != before.inputs.stored.hosts
            || self.stored.is_in_maintenance != before.inputs.stored.is_in_maintenance
            || lanes.iter().any(|(old, new)| old.entries != new.entries)
        {
            let lookups = Lookups::new(&routed.routes, &self.stored);
            rendered.configuration.route_map = lookup::map(&lookups, options);
            for map in lookup::other_maps(&lookups, options) {
                rendered.configuration.replace_map(map);
            }
        }
        Some(Built::new(self, routed, rendered, before.structure.clone()))
    }

    /// The routes of labels, if they are those of `before`. A route of the catalog can take a name from them.
    fn routed_as(&self, before: &Built) -> Option<Arc<Routed>> {
        let Inputs { apps, stored, options, memory, owners, .. } = self;
        if stored.names == before.inputs.stored.names {
            return Some(Arc::clone(&before.routed));
        }

        let routed = routes_on_machine(&apps.apps, &options.router, memory, owners, &stored.names);
        (routed.routes == before.routed.routes).then(|| Arc::new(routed))
    }

    /// Builds the whole configuration. Definitions that cannot be rendered are refused in the memory.
    pub fn build(&mut self) -> Built {
        let mut round = 1;
        loop {
            let Inputs { apps, stored, options, memory, owners, .. } = &*self;
            let routed =
                routes_on_machine(&apps.apps, &options.router, memory, owners, &stored.names);
            let rendered = render(&Plan::new(&routed.routes, stored), options);
            let template_fault = self.template_fault(&routed, &rendered);
            if rendered.refused.is_empty() || round == MAX_ROUNDS || template_fault.is_some() {
                let structure = rendered.configuration.structure();
                let built = Built::new(self, Arc::new(routed), rendered, structure);
                return Built { template_fault, ..built };
            }

            // In the next round, these apps fall back to their last good definition, if they have one.
            let memory = Arc::make_mut(&mut self.memory);
            for RefusedApp { app, reason } in &rendered.refused {
                memory.refuse(&routed, app, reason);
            }
            round += 1;
        }
    }

    /// The mistake of new templates that cannot render an app which the earlier ones can.
    fn template_fault(&self, routed: &Routed, rendered: &Rendered) -> Option<TemplateFault> {
        let fallback = self.fallback.as_ref()?;
        let works_otherwise =
            |app| render(&Plan::of_labels(routed.routes_of(app)), fallback).refused.is_empty();
        let RefusedApp { reason, .. } =
            rendered.refused.iter().find(|it| works_otherwise(&it.app))?;

        let suspects = faults::changed(&self.options.router.templates, &fallback.router.templates);
        Some(TemplateFault::rejected(
            &self.options.router,
            &suspects,
            &fallback.router.templates,
            reason,
            reason,
        ))
    }
}

impl Built {
    /// The backends of labels and routes that have a port of their own. The servers of the former may be older.
    pub fn backends_of_ports(&self) -> impl Iterator<Item = Backend<'_>> {
        let of_labels = self.routed.routes.iter().filter(|route| route.port > 0);
        let lanes = self.inputs.stored.backends.iter().filter(|lane| lane.pool.profile.port > 0);

        of_labels.map(Backend::from).chain(lanes.map(|lane| Backend::from(&**lane)))
    }

    fn new(inputs: &Inputs, routed: Arc<Routed>, rendered: Rendered, structure: String) -> Built {
        let mut left_out: Vec<_> =
            rendered.refused.iter().map(|refused| refused.app.clone()).collect();
        let has_refused = !left_out.is_empty();
        left_out.extend(routed.left_out.difference(&routed.variants).cloned());

        let mut diagnostics = inputs.apps.diagnostics.clone();
        // A service can have both labels and routes.
        let of_routes = inputs.stored.diagnostics.iter();
        diagnostics.extend(of_routes.filter(|it| !inputs.apps.diagnostics.contains(it)).cloned());
        diagnostics.extend_from_slice(&routed.diagnostics);
        diagnostics.extend_from_slice(&rendered.unused);
        diagnostics.extend(rendered.diagnostics);
        diagnostics.extend(rendered.refused.iter().map(RefusedApp::diagnostic));

        Built {
            inputs: inputs.clone(),
            unused: rendered.unused,
            has_refused,
            configuration: Arc::new(Configuration {
                index: inputs.index,
                ..rendered.configuration
            }),
            structure,
            diagnostics,
            left_out,
            template_fault: None,
            routed,
        }
    }
}

#[cfg(test)]
mod tests;
