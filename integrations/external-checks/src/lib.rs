//! The block `external_checks`: the leader runs the HTTP and TCP checks that clients have written into the catalog.
//!
//! It replaces consul-esm. Whoever may register a check can make a server connect to its target, so the block must name
//! the networks in which that is allowed. `runner` has the loop. Decision 0000.

mod runner;

use gocompat::settings::{Diagnostic, Key};
use gocompat::tree::Tree;
use integration::{Block, ConfigError, Extension, Integration, Parts, Setup, block};
use net::Network;
use rutter_core::BoxFuture;
use std::sync::Arc;

const NAME: &str = "external_checks";

const ALLOWED_NETWORKS: Key = Key::texts(
    "allowed_networks",
    "the networks to which the checks may connect, such as 10.0.0.0/8",
);

const KEYS: &[Key] = &[ALLOWED_NETWORKS];

/// What it adds to the program.
pub static INTEGRATION: Integration = Integration {
    block: Some(Block {
        name: NAME,
        read,
        domain: |_| None,
        cluster_keys: KEYS,
        fixed: KEYS,
        holds: &[],
    }),
    extension: |setup| Some(Box::new(setup.blocks.get::<ExternalChecks>()?.clone())),
    ..Integration::new("external-checks")
};

#[derive(Clone)]
struct ExternalChecks {
    networks: Arc<[Network]>,
}

fn read(tree: Tree, blocks: &mut http::Extensions) -> Result<(), Vec<Diagnostic>> {
    let (_, networks) =
        block::read(NAME, block::members(NAME, tree)?, KEYS, |settings, errors| {
            errors.check(ALLOWED_NETWORKS, networks(settings.texts(&ALLOWED_NETWORKS)))
        })?;

    blocks.insert(ExternalChecks { networks: networks.into() });
    Ok(())
}

fn networks(texts: &[String]) -> Result<Vec<Network>, String> {
    if texts.is_empty() {
        return Err("it names no network, so no check could run".to_owned());
    }

    texts.iter().map(|text| text.parse::<Network>().map_err(|error| error.to_string())).collect()
}

impl Extension for ExternalChecks {
    fn check(&self, setup: &Setup) -> Result<(), ConfigError> {
        if !setup.server {
            return Err(ConfigError("only servers run external checks; put the block into the configuration of each server".to_owned()));
        }
        Ok(())
    }

    fn start(&self, _setup: &Setup, parts: Parts) -> Option<BoxFuture<'static, ()>> {
        let allowed_networks = Some(Arc::clone(&self.networks));
        let prober = agent::start_prober(&agent::Config {
            allowed_networks,
            resumes_statuses: true,
            ..parts.agent.clone()
        });

        Some(Box::pin(runner::Runner::new(parts.access.clone(), prober).run()))
    }
}
