//! `source "ecs"`: the tasks of Amazon ECS, as instances of Cloud Map.
//!
//! Polls are the truth, and events make changes known earlier. `aws` calls AWS, `follow` drives it, `queue` and `inbox`
//! receive events. Only these need the cargo feature `ecs`.
//!
//! The rest is pure: `documents` and `events` are the input, `cluster` and `lookups` keep it, `task`, `labels`, `ports`
//! and `mapping` interpret it, `instances` and `known` make the set, `cloud_map` turns it into commands and rows,
//! `namesakes` keeps the services of different clusters apart, and `schedule` decides what is read when.
//!
//! Decision 0021.

#![cfg_attr(
    not(feature = "ecs"),
    allow(dead_code, reason = "the core is compiled and tested without its only caller")
)]

mod api;
#[allow(missing_docs, reason = "it is public only for `judged`")]
#[cfg(feature = "ecs")]
mod aws;
mod cloud_map;
mod cluster;
#[allow(missing_docs, reason = "it is public only for `judged`")]
mod documents;
#[doc(hidden)] // For the fuzzer.
pub mod events;
#[cfg(feature = "ecs")]
mod follow;
#[cfg(feature = "ecs")]
mod inbox;
mod instances;
#[cfg(feature = "ecs")]
mod join;
mod known;
mod labels;
mod lookups;
mod mapping;
mod namesakes;
mod ports;
#[cfg(feature = "ecs")]
mod queue;
#[cfg(feature = "ecs")]
mod read;
mod register;
mod schedule;
#[allow(missing_docs, reason = "it is public only for `judged`")]
mod settings;
mod task;

use gocompat::settings::{ConfigError, Settings};
use integration::{Command, Integration};
#[cfg(feature = "ecs")]
use join::PROVIDER;
use rutter_core::Source;
use settings::Config;
use sources::{Scope, SourceFactory, Tools};

/// The client and its results, which `testing/judges` compares with the official SDK.
#[cfg(feature = "ecs")]
#[doc(hidden)]
pub mod judged {
    pub use crate::aws::{Aws, AwsError, EndpointError, Endpoints, FailureKind, Variant};
    pub use crate::documents::*;
    pub use crate::settings::{Access, Login};
}

/// What it adds to the program.
pub static INTEGRATION: Integration = Integration {
    sources: &[FACTORY],
    commands: &[Command::of::<register::RegisterEcsTask>(
        "register-ecs-task",
        "Register the ECS task that this runs in, in a service of Cloud Map",
    )],
    routes: api::ROUTES,
    join_providers: &[PROVIDER],
    ..Integration::new("ecs")
};

/// The source.
const FACTORY: SourceFactory = SourceFactory {
    kind: "ecs",
    about: "the tasks of Amazon ECS",
    scope: Scope::Cluster,
    stale_after: Some(settings::STALE_AFTER),
    holds: &[catalog::Interest::CloudMap(model::Tenant::DEFAULT)],
    keys: settings::KEYS,
    check,
    open,
};

const NOT_BUILT: &str = "this program was built without the client of ECS; \
    `cargo install --locked --path .` builds it in, and so does `cargo build --features ecs`";

#[cfg(not(feature = "ecs"))]
const PROVIDER: integration::join::Provider = integration::join::Provider {
    name: "aws",
    check: |_| Err(ConfigError(NOT_BUILT.to_owned())),
    find: |_| unreachable!("`check` refuses each entry"),
};

fn check(settings: &Settings) -> Vec<ConfigError> {
    let (_, mut wrong) = Config::read(settings);
    if cfg!(not(feature = "ecs")) {
        wrong.push(NOT_BUILT.to_owned());
    }
    ConfigError::each(wrong)
}

#[cfg(feature = "ecs")]
fn open(settings: &Settings, tools: Tools) -> Box<dyn Source> {
    // `check` has reported what is wrong.
    let (mut config, _) = Config::read(settings);
    config.rules.consul_name =
        tools.blocks.get().map_or("{service}".into(), |it: &rutter_core::ConsulName| it.0.clone());
    Box::new(follow::Ecs { config, catalog: tools.catalog })
}

#[cfg(not(feature = "ecs"))]
fn open(_: &Settings, _: Tools) -> Box<dyn Source> {
    unreachable!("`check` refuses each block")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_is_refused_unless_the_client_is_built() {
        let wrong = check(&Settings::defaults(settings::KEYS));
        assert_eq!(wrong.is_empty(), cfg!(feature = "ecs"));
        assert!(wrong.iter().all(|why| why.0.contains("--features ecs")), "{wrong:?}");
    }

    #[test]
    fn joining_by_tags_names_the_feature_unless_it_is_built() {
        let checked =
            (INTEGRATION.join_providers[0].check)(&[("tag_key".into(), "a".into())].into());
        let why = checked.err().map(|error| error.0);
        assert_eq!(why.as_deref(), cfg!(not(feature = "ecs")).then_some(NOT_BUILT));
    }
}
