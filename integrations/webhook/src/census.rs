//! Counts the healthy instances of a service with the judge of `rutter why`: pure.

use catalog::ending::Ending;
use catalog::why::{Cause, Judge, Terms};
use catalog::{Authorizer, ServiceKey, View};
use model::{Index, Instance, Phase};

/// The most characters of a check's output in a cause.
const MAX_OUTPUT: usize = 300;

/// The instances of a service that the sink's token may read.
#[derive(Default)]
pub struct Census {
    pub registered: u32,
    pub healthy: u32,
    /// The number of instances that an operator or an orchestrator has taken out of use.
    pub withdrawn: u32,
    /// When the oldest of the healthy instances was registered.
    pub oldest_healthy: Option<Index>,
    /// The first instance that is withheld, and why.
    pub first_cause: Option<String>,
}

impl Census {
    pub fn take(view: &View, permissions: &Authorizer, key: &ServiceKey) -> Census {
        let judge = Judge::new(Terms::dns(false), view, key.tenant);
        let mut census = Census::default();

        for offer in view.service(key).unwrap_or_default() {
            let row = offer.instance;
            if !permissions.instance_read(row) {
                continue;
            }
            census.registered += 1;

            let Err(cause) = judge.judge(row) else {
                let oldest = census.oldest_healthy.unwrap_or(row.created);
                census.oldest_healthy = Some(oldest.min(row.created));
                census.healthy += 1;
                continue;
            };

            if is_planned(row, &cause) {
                census.withdrawn += 1;
            }
            census.first_cause.get_or_insert_with(|| describe(row, &cause));
        }

        census
    }

    /// Why the service is down or below its minimum; `None` if it is neither.
    pub fn shortage(&self, min_healthy: u32) -> Option<String> {
        if self.healthy == 0 {
            return Some(match (&self.first_cause, self.registered) {
                (None, _) => "no instance is registered".to_owned(),
                (Some(cause), 1) => cause.clone(),
                (Some(cause), all) => format!("{cause} (all {all} instances are withheld)"),
            });
        }
        if self.healthy >= min_healthy {
            return None;
        }

        let count = format!("it needs {min_healthy} healthy instances and has {}", self.healthy);
        Some(match &self.first_cause {
            Some(cause) => format!("{count}; {cause}"),
            None => count,
        })
    }
}

fn is_planned(instance: &Instance, cause: &Cause) -> bool {
    matches!(cause, Cause::Draining(_) | Cause::Maintenance(_) | Cause::NodeMaintenance(_))
        || matches!(instance.phase, Phase::Draining | Phase::Killing)
}

fn describe(instance: &Instance, cause: &Cause) -> String {
    let mut text = format!("{} on {}: {cause}", instance.id, instance.node);

    // The cause of an ending says everything already.
    let check = cause.check().filter(|check| Ending::of(check).is_none());
    if let Some(output) = check.and_then(|check| check.output.lines().next()) {
        text += ": ";
        text.extend(output.chars().take(MAX_OUTPUT));
    }

    text
}
