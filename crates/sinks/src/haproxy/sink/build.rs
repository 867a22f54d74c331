//! View → apps → routes → configuration.

use crate::haproxy::apps::{Apps, apps};
use crate::haproxy::configuration::Configuration;
use crate::haproxy::process::{Build, Deployed};
use crate::haproxy::render::{Rendered, render, update};
use crate::haproxy::routes::{Memory, Routed, routes};
use crate::haproxy::settings::Options;
use crate::mutex::lock;
use catalog::{Held, View};
use model::Text;
use seams::Complaint;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

/// How often the routes are determined again because an app cannot be rendered. The last good definition of an app may
/// be one that cannot be rendered any more.
const MAX_ROUNDS: usize = 3;

/// The most attempts of a deploy that are kept; it looks for the apps at fault by halves.
const MAX_ATTEMPTS: usize = 64;

/// What a configuration is made of.
#[derive(Debug, Clone)]
pub struct Inputs {
    pub apps: Arc<Apps>,
    pub options: Arc<Options>,
    pub memory: Arc<Memory>,
}

/// A configuration, with what is wrong with the apps.
#[derive(Debug, Clone)]
pub struct Built {
    inputs: Inputs,
    /// Whether an app is missing because it cannot be rendered.
    has_refused: bool,
    pub configuration: Arc<Configuration>,
    /// [`Configuration::structure`].
    pub structure: String,
    /// The routes; the servers in them may be older.
    pub routed: Arc<Routed>,
    pub complaints: Vec<Complaint>,
    /// The apps that are left out because something is wrong with them.
    pub left_out: Vec<Text>,
}

impl Inputs {
    /// With the apps of this view.
    pub fn read(view: &View, options: Arc<Options>, memory: Arc<Memory>) -> Held<Inputs> {
        Ok(Inputs { apps: Arc::new(apps(view, &options)?), options, memory })
    }

    /// The same as [`Inputs::build`] with less work, if only the tasks of apps have changed since this was built. `None`
    /// if more has changed, or HAProxy would need a reload.
    pub fn update(&self, before: &Built) -> Option<Built> {
        let Inputs { apps, options, memory } = &before.inputs;
        let is_same = Arc::ptr_eq(options, &self.options) && Arc::ptr_eq(memory, &self.memory);
        let (old, new) = (&apps.apps, &self.apps.apps);
        if !is_same || before.has_refused || old.len() != new.len() {
            return None;
        }
        let mut routes = Vec::new();
        for (old, new) in old.iter().zip(new) {
            if old.id != new.id || old.definition != new.definition {
                return None;
            }
            if (old.since, &old.tasks) != (new.since, &new.tasks) {
                let routed = &before.routed;
                routes.extend(routed.with_tasks(old, new, options, memory)?);
            }
        }
        let rendered = update(&before.configuration, &routes, options)?;
        let routed = Arc::clone(&before.routed);
        Some(Built::new(self, routed, rendered, before.structure.clone()))
    }

    /// The configuration. Definitions that cannot be rendered are refused in the memory.
    pub fn build(&mut self) -> Built {
        let mut round = 1;
        loop {
            let routed = routes(&self.apps.apps, &self.options, &self.memory);
            let rendered = render(&routed.routes, &self.options);
            if rendered.refused.is_empty() || round == MAX_ROUNDS {
                let structure = rendered.configuration.structure();
                return Built::new(self, Arc::new(routed), rendered, structure);
            }
            let memory = Arc::make_mut(&mut self.memory);
            for (app, complaint) in &rendered.refused {
                let app_itself = format!("app {}: ", app.escape_debug());
                let reason = complaint.detail.strip_prefix(&app_itself);
                memory.refuse(&routed, app, reason.unwrap_or(&complaint.detail));
            }
            round += 1;
        }
    }
}

impl Built {
    fn new(inputs: &Inputs, routed: Arc<Routed>, rendered: Rendered, structure: String) -> Built {
        let (mut left_out, refused): (Vec<_>, Vec<_>) = rendered.refused.into_iter().unzip();
        let has_refused = !left_out.is_empty();
        left_out.extend(routed.left_out.iter().cloned());
        let others = routed.complaints.iter().cloned().chain(rendered.complaints).chain(refused);
        Built {
            inputs: inputs.clone(),
            has_refused,
            configuration: Arc::new(rendered.configuration),
            structure,
            complaints: inputs.apps.complaints.iter().cloned().chain(others).collect(),
            left_out,
            routed,
        }
    }
}

/// The newest inputs, which a deploy reads when HAProxy may be reloaded.
#[derive(Debug, Default)]
pub struct Newest(Mutex<Option<Inputs>>);

impl Newest {
    pub fn set(&self, inputs: Inputs) {
        *lock(&self.0) = Some(inputs);
    }
}

/// What a deploy has built.
#[derive(Debug, Default)]
pub struct Attempts(Mutex<Vec<Attempt>>);

#[derive(Debug)]
struct Attempt {
    refused: BTreeSet<Text>,
    /// The routes before the apps were refused.
    first: Arc<Routed>,
    routed: Arc<Routed>,
}

impl Attempts {
    /// Builds the newest configuration for a deploy.
    pub fn builder(self: &Arc<Attempts>, newest: Arc<Newest>) -> Arc<Build> {
        let attempts = Arc::clone(self);
        Arc::new(move |refused| {
            let Some(mut inputs) = lock(&newest.0).clone() else { return Configuration::default() };
            let first = inputs.build();
            let built = if refused.is_empty() {
                first.clone()
            } else {
                let memory = Arc::make_mut(&mut inputs.memory);
                for app in refused {
                    memory.refuse(&first.routed, app, "HAProxy rejects it");
                }
                inputs.build()
            };
            let attempt =
                Attempt { refused: refused.clone(), first: first.routed, routed: built.routed };
            let mut attempts = lock(&attempts.0);
            if attempts.len() == MAX_ATTEMPTS {
                attempts.remove(0);
            }
            attempts.push(attempt);
            Configuration::clone(&built.configuration)
        })
    }

    /// Remembers what HAProxy has loaded and what it has rejected.
    pub fn remember(&self, deployed: &Deployed, memory: &mut Memory) {
        let attempts = lock(&self.0);
        let is_it = |attempt: &&Attempt| attempt.refused.iter().eq(deployed.refused.keys());
        let Some(attempt) = attempts.iter().rev().find(is_it) else { return };
        for (app, reason) in &deployed.refused {
            memory.refuse(&attempt.first, app, &format!("HAProxy refuses it: {reason}"));
        }
        memory.accept(&attempt.routed);
    }
}

#[cfg(test)]
mod tests;
