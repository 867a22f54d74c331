//! `sink "haproxy"`: a HAProxy that routes to the instances of the catalog, configured by labels as Marathon-LB's.
//!
//! | step | module | pure |
//! |---|---|---|
//! | settings of the block | `settings` | yes |
//! | view → apps with their tasks | `apps` | yes |
//! | apps and labels → routes | `routes` | yes |
//! | routes and templates → configuration | `render` | yes |
//! | configuration → a valid file, a reload | `process` | no |
//! | the definitions that HAProxy refuses, and their next chance | `refusals` | no |
//! | configuration → changes of the running HAProxy | `runtime` | no |
//! | all of it, for each view | `sink` | no |
//! | the same without a catalog, for the commands that replace Marathon-LB | `standalone` | no |

mod app;
mod apps;
mod configuration;
#[cfg(test)]
mod fixtures;
mod labels;
mod process;
mod refusals;
mod render;
mod route;
mod routes;
#[cfg(test)]
mod rows;
mod runtime;
mod settings;
mod sink;
pub mod standalone;
mod templates;

use crate::Plug;

/// `sink "haproxy"`.
pub const PLUG: Plug = Plug {
    kind: "haproxy",
    about: "routes to the instances whose labels select it, by a HAProxy that is changed without reloads",
    keys: settings::KEYS,
    exclusive: settings::exclusive,
    check: settings::check,
    open: sink::open,
};
