//! Builds HAProxy's configuration: views yield apps, apps yield routes, and routes are rendered.
//!
//! Most views change only tasks, so [`Inputs::update`] is tried before a full [`Inputs::build`].

use crate::apps::datacenters::{self, Place};
use crate::apps::{Apps, namesakes};
use crate::configuration::Configuration;
use crate::diagnostic::EdgeDiagnostic;
use crate::render::{RefusedApp, Rendered, lookup, render, update};
use crate::routes::stored::Stored;
use crate::routes::{Memory, Routed, routes_on_machine};
use crate::settings::Options;
use crate::templates::faults::{self, TemplateFault};
use catalog::IfCached;
use model::Text;
use sinks::ports::Owners;
use std::sync::Arc;

/// How often the routes are determined again because an app cannot be rendered. The last good definition of an app may
/// be one that cannot be rendered any more.
const MAX_ROUNDS: usize = 3;

/// What a configuration is made of.
#[derive(Debug, Clone)]
pub struct Inputs {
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
    /// Reads the apps of these datacenters, beside the routes of the catalog.
    pub fn read(
        views: &[Place],
        mut stored: Stored,
        options: Arc<Options>,
        memory: Arc<Memory>,
        owners: Arc<Owners>,
    ) -> IfCached<Inputs> {
        let mut apps = datacenters::apps(views, &options)?;
        namesakes::rename(&mut apps.apps, &options, &memory);
        stored.withhold(&apps.apps, &options);

        let (apps, stored) = (Arc::new(apps), Arc::new(stored));
        Ok(Inputs { apps, stored, options, fallback: None, memory, owners })
    }

    /// The same as [`Inputs::build`] with less work, if only tasks and the tags of hosts have changed since `before` was built.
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

        let lanes = self.stored.changed_backends(&before.inputs.stored)?;
        let mut routes = lanes.clone();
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
                let routed = &before.routed;
                routes.extend(routed.with_tasks(old, new, options, memory)?);
            }
        }

        let mut rendered = Rendered {
            unused: before.unused.clone(),
            ..update(&before.configuration, &routes, options)?
        };

        let mut routed = Arc::clone(&before.routed);
        if let Some(switched) = routed.switched_to(&lanes) {
            rendered.configuration.route_map = lookup::map(&switched.routes, options).map(Arc::new);
            routed = Arc::new(switched);
        }
        Some(Built::new(self, routed, rendered, before.structure.clone()))
    }

    /// Builds the whole configuration. Definitions that cannot be rendered are refused in the memory.
    pub fn build(&mut self) -> Built {
        let mut round = 1;
        loop {
            let mut routed = routes_on_machine(
                &self.apps.apps,
                &self.options,
                &self.memory,
                &self.owners,
                &self.stored.domains,
            );
            routed.add_stored(&self.stored, &self.owners);

            let rendered = render(&routed.routes, &self.options);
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
        let works_otherwise = |app| render(routed.routes_of(app), fallback).refused.is_empty();
        let RefusedApp { reason, .. } =
            rendered.refused.iter().find(|it| works_otherwise(&it.app))?;

        let suspects = faults::changed(&self.options.templates, &fallback.templates);
        Some(TemplateFault::rejected(&self.options, &suspects, &fallback.templates, reason, reason))
    }
}

impl Built {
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
            configuration: Arc::new(rendered.configuration),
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
