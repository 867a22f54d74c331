//! `source "kubernetes"`: Services and their EndpointSlices as instances, under the names of consul-k8s.
//!
//! | file | does |
//! |---|---|
//! | `settings` | reads the block |
//! | `follow` | lists and watches each namespace, and the Nodes |
//! | `convert`, `objects`, `endpoints` | keep only what is needed of an object |
//! | `annotations`, `instances` | convert a Service with its slices |
//! | `claims` | decides which namespace may use a name |
//! | `known` | keeps the objects, and makes the set of all instances |

mod annotations;
mod claims;
#[cfg(feature = "kubernetes")]
mod convert;
mod endpoints;
#[cfg(feature = "kubernetes")]
mod follow;
mod instances;
mod known;
mod objects;
mod settings;

use sources::{Scope, SourceFactory};

/// Declares `source "kubernetes"`.
pub const FACTORY: SourceFactory = SourceFactory {
    kind: "kubernetes",
    about: "the Services of a Kubernetes cluster",
    scope: Scope::Cluster,
    stale_after: Some(settings::STALE_AFTER),
    holds: &[],
    keys: settings::KEYS,
    check: |settings| crate::refusals(settings::Config::read("", settings).1),
    #[cfg(feature = "kubernetes")]
    open: |settings, tools| {
        let (config, _errors) = settings::Config::read(&tools.name, settings);
        Box::new(follow::Follower(config))
    },
    #[cfg(not(feature = "kubernetes"))]
    open: |_, _| unreachable!("`check` refuses each block"),
};

#[cfg(test)]
mod tests;
