//! Flap damping: an instance that keeps failing and recovering is withheld until it is stable.
//!
//! The leader withholds it with a critical check, so DNS, the HTTP APIs and the sinks of all nodes agree, and nothing
//! changes in how entries are applied or stored. Failures are read from the history afterwards, so writes pay nothing.
//!
//! | to find | look in |
//! |---|---|
//! | what counts as a failure | `events` |
//! | when a suppression begins and ends | `rule` |
//! | how many instances of a service may be withheld | `share` |
//! | the check, and what a new leader reads from it | `mark` |
//! | the state of the leader, and what it writes | `damper` |
//!
//! Decision 0034.

mod damper;
mod events;
mod mark;
mod rule;
mod share;

pub use damper::{Action, Change, Damper, MAX_TRACKED, Plan, Release};
pub use mark::CHECK_NAME;
pub(crate) use mark::{PREFIX, is_damping, summary};

use model::Instance;
use std::time::Duration;

/// The key of an instance's metadata that switches damping `on` or `off` for it.
pub const META_KEY: &str = "rutter_flap_damping";

/// When instances are withheld, and for how long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settings {
    /// Whether instances without [`META_KEY`] are damped.
    pub is_enabled: bool,
    /// So many failures within `window` begin a suppression.
    pub failures: u32,
    /// For how long a failure counts.
    pub window: Duration,
    /// A suppression ends when the instance has been up for this time.
    pub stable_time: Duration,
    /// A suppression ends after this time in any case.
    pub max_time: Duration,
    /// The largest share of withheld instances among those and the stable passing ones of a service; below 100.
    pub max_percent: u32,
}

impl Settings {
    /// Those of a server without the block `flap_damping`.
    pub const OFF: Settings = Settings {
        is_enabled: false,
        failures: 3,
        window: Duration::from_secs(5 * 60),
        stable_time: Duration::from_secs(2 * 60),
        max_time: Duration::from_secs(30 * 60),
        max_percent: 50,
    };

    /// Whether an instance is damped. A value of its metadata that is no switch is ignored.
    fn applies_to(&self, instance: &Instance) -> bool {
        let given = instance.meta.as_ref().and_then(|meta| meta.get(META_KEY));
        let is_one_of = |words: [&str; 3]| {
            given.is_some_and(|given| words.iter().any(|word| word.eq_ignore_ascii_case(given)))
        };
        is_one_of(["on", "true", "1"]) || self.is_enabled && !is_one_of(["off", "false", "0"])
    }
}

impl Default for Settings {
    fn default() -> Settings {
        Settings::OFF
    }
}

#[cfg(test)]
mod tests;
