//! Delays ("holds") the removal of endpoints when many of them vanish from the catalog at once. The thresholds are the
//! same as for sources. This module does no IO.
//!
//! Such a loss is more often a mistake than real, for example a policy that hides the services from the sink.

use reconcile::guard::{MIN_LOST, MIN_PERCENT, WINDOW};
use std::collections::BTreeMap;
use tokio::time::Instant;

/// The services that have vanished recently, by the names of their Services.
#[derive(Default)]
pub struct Losses(BTreeMap<String, Loss>);

struct Loss {
    endpoints: usize,
    at: Instant,
    is_held: bool,
}

impl Losses {
    /// Notes the services that have just vanished, each with the number of its ready endpoints. `ready` is the number
    /// of ready endpoints in the whole namespace, still including the vanished services.
    pub fn add(&mut self, vanished: BTreeMap<String, usize>, ready: usize, now: Instant) {
        self.0.retain(|name, loss| now < loss.at + WINDOW && !vanished.contains_key(name));

        // The share is measured against the namespace as it was before the recent losses were written.
        let recent = self.0.values();
        let removed: usize =
            recent.clone().filter(|loss| !loss.is_held).map(|loss| loss.endpoints).sum();
        let lost: usize = recent.map(|loss| &loss.endpoints).chain(vanished.values()).sum();
        let is_held = lost >= MIN_LOST && lost * 100 >= (ready + removed) * MIN_PERCENT;

        for (name, endpoints) in vanished {
            self.0.insert(name, Loss { endpoints, at: now, is_held });
        }
    }

    /// Notes that a service has instances again.
    pub fn forget(&mut self, name: &str) {
        self.0.remove(name);
    }

    /// When the hold of a Service ends, if it is held now.
    pub fn held_until(&self, name: &str, now: Instant) -> Option<Instant> {
        let loss = self.0.get(name).filter(|loss| loss.is_held)?;

        Some(loss.at + WINDOW).filter(|end| now < *end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_is_held_once_it_is_large_both_in_number_and_in_share() {
        let cases: [(usize, &[usize], bool); 6] = [
            (9, &[9], false),
            (10, &[10], true),
            (100, &[29], false),
            (100, &[30], true),
            (100, &[20, 9], false),
            (100, &[20, 10], true),
        ];

        for (mut ready, steps, is_last_held) in cases {
            let now = Instant::now();
            let mut losses = Losses::default();
            for endpoints in steps {
                losses.add([(endpoints.to_string(), *endpoints)].into(), ready, now);
                ready -= endpoints;
            }

            let last = steps[steps.len() - 1].to_string();
            assert_eq!(losses.held_until(&last, now).is_some(), is_last_held, "{steps:?}");
            assert_eq!(losses.held_until(&last, now + WINDOW), None);
        }
    }
}
