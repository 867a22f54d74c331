//! `sink "haproxy"`: a HAProxy that routes to the instances of the catalog, configured by labels as Marathon-LB's.
//!
//! | step | module | pure |
//! |---|---|---|
//! | settings of the block | `settings` | yes |
//! | settings → whether this machine can run them, for `join` | `review` | no |
//! | settings → the end of their HAProxy, for `reset` | `cleanup` | no |
//! | view → apps with their tasks | `apps` | yes |
//! | apps, labels and the routes of the catalog → routes | `routes` | yes |
//! | routes and templates → configuration | `render` | yes |
//! | configuration → a valid file, a reload | `process` | no |
//! | the definitions that HAProxy refuses, and their next chance | `refusals` | no |
//! | configuration → changes of the running HAProxy | `runtime` | no |
//! | delivered certificates and challenges → files, and the running HAProxy | `sites` | no |
//! | all of it, for each view | `sink` | no |
//! | the same without a catalog, for the commands that replace Marathon-LB | `standalone` | no |
//! | those commands, and `rutter haproxy` | `drop_in`, `cli` | no |

mod app;
mod apps;
mod cleanup;
mod cli;
mod configuration;
mod diagnostic;
mod drop_in;
#[cfg(test)]
mod fixtures;
mod labels;
mod process;
mod refusals;
mod renaming;
mod render;
mod review;
mod route;
mod routes;
#[cfg(test)]
mod rows;
mod runtime;
mod served;
mod settings;
mod sink;
mod sites;
mod standalone;
mod templates;
mod version;

#[doc(hidden)] // For the tests of sources.
pub use served::{ready_servers, ready_servers_of};

use integration::{Command, ConfigError, Integration};
use sinks::SinkFactory;

/// What it adds to the program.
pub static INTEGRATION: Integration = Integration {
    sinks: &[FACTORY],
    check_machine: review::check_machine,
    label_needs_trust: labels::needs_trust,
    clean_up: cleanup::clean_up,
    programs: drop_in::PROGRAMS,
    commands: &[Command::of::<cli::Haproxy>(
        "haproxy",
        "Show or reload a HAProxy that the agent controls",
    )],
    add_entry_points: apps::entry_points::add,
    ..Integration::new("haproxy")
};

/// `sink "haproxy"`.
const FACTORY: SinkFactory = SinkFactory {
    kind: "haproxy",
    about: "routes to the instances whose labels select it, by a HAProxy that is changed without reloads",
    holds: &[catalog::Interest::Registry(model::Tenant::DEFAULT)],
    keys: settings::KEYS,
    reader: rutter_core::Reader::Sink,
    exclusive: settings::exclusive,
    compares_paths: false,
    only_one: None,
    check: |settings| ConfigError::each(settings::check(settings)),
    open: sink::open,
};
