//! `sink "haproxy"`: a HAProxy that routes to the instances of the catalog, as routes and labels say.
//!
//! | step | module | pure |
//! |---|---|---|
//! | settings of the block | `settings` | yes |
//! | settings → whether this machine can run them, for `join` | `review` | no |
//! | settings → the end of their HAProxy, for `reset` | `cleanup` | no |
//! | view → the routes of the catalog, with their backends | `routes` | yes |
//! | those, and the routes that `marathon_lb` reads from labels → backends and lookups | `plan` | yes |
//! | a plan and templates → configuration | `render` | yes |
//! | configuration → a valid file, a reload | `process` | no |
//! | the definitions that HAProxy refuses, and their next chance | `refusals` | no |
//! | configuration → changes of the running HAProxy | `runtime` | no |
//! | delivered certificates and challenges → files, and the running HAProxy | `sites` | no |
//! | all of it, for each view | `sink` | no |
//! | the same without a catalog, for the commands that replace Marathon-LB | `standalone` | no |
//! | `rutter haproxy` | `cli` | no |

mod cleanup;
mod cli;
mod configuration;
#[cfg(test)]
mod fixtures;
mod plan;
mod process;
mod refusals;
mod renaming;
mod render;
mod review;
mod routes;
mod runtime;
mod settings;
mod sink;
mod sites;
mod standalone;
mod traffic;
mod version;

use integration::{Command, ConfigError, Integration};
use sinks::SinkFactory;

/// What it adds to the program.
pub static INTEGRATION: Integration = Integration {
    sinks: &[FACTORY],
    check_machine: review::check_machine,
    label_needs_trust: marathon_lb::labels::needs_trust,
    clean_up: cleanup::clean_up,
    programs: &marathon_lb::commands::programs::<standalone::Standalone>(),
    commands: &[Command::of::<cli::Haproxy>(
        "haproxy",
        "Show or reload a HAProxy that the agent controls",
    )],
    add_entry_points: marathon_lb::apps::entry_points::add,
    ..Integration::new("haproxy")
};

/// `sink "haproxy"`.
const FACTORY: SinkFactory = SinkFactory {
    kind: "haproxy",
    about: "routes to the instances whose labels select it, by a HAProxy that is changed without reloads",
    holds: &[catalog::Interest::Registry(model::Tenant::DEFAULT)],
    is_for_cluster: false,
    keys: settings::KEYS,
    reader: rutter_core::Reader::Sink,
    exclusive: settings::exclusive,
    compares_paths: false,
    only_one: None,
    check: |settings| ConfigError::each(settings::check(settings)),
    open: sink::open,
};
