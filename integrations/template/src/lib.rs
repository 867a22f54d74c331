//! `sink "template"`: a file that is rendered from the catalog, validated, replaced, and followed by a command.
//!
//! | step | module |
//! |---|---|
//! | settings of the block | `settings` |
//! | file → parsed template → text | `source`, `jinja`, `gocompat::template` |
//! | what a template reads, which decides when it is rendered again | `reading` |
//! | rows → the data of consul-template, and of nixy and bamboo | `consul`, `certificates`, `marathon` |
//! | text → a valid file, a reload | `install`, `command` |
//! | all of it, for each change | `sink`, `pages` |
//! | all of it once, outside of an agent | `once` |
//!
//! Decision 0025.

mod api;
mod certificates;
mod cli;
mod command;
mod consul;
mod error;
mod install;
mod jinja;
mod marathon;
mod once;
mod pages;
mod reading;
mod settings;
mod shared;
mod sink;
mod source;

use api::ForTemplate;
use gocompat::template::Dialect;
use integration::{ConfigError, Extension, Parts, Port, Setup};
use once::Once;
use settings::Api;
use shared::{Agent, Identity, SinkContext};
use std::sync::Arc;

use integration::{Command, Integration};
use sinks::SinkFactory;

/// What it adds to the program.
pub static INTEGRATION: Integration = Integration {
    sinks: &[FACTORY],
    commands: &[Command::of::<cli::Template>(
        "template",
        "Render a template once, into its file or to the standard output",
    )],
    tls_name: Some("templates"),
    extension: |_| Some(Box::new(Templates)),
    ..Integration::new("template")
};

/// `sink "template"`.
pub const FACTORY: SinkFactory = SinkFactory {
    kind: "template",
    about: "renders a file from the catalog, and runs a command when it changes",
    holds: &[],
    is_for_cluster: false,
    keys: settings::KEYS,
    reader: rutter_core::Reader::Template,
    exclusive: |_| vec![settings::DESTINATION],
    compares_paths: true,
    only_one: None,
    check: |settings| ConfigError::each(settings::Options::read(settings).err()),
    open: sink::open,
};

/// Serves the APIs of nixy and bamboo, and gives the sinks what they share.
struct Templates;

impl Extension for Templates {
    fn ports(&self, setup: &Setup) -> Vec<Port> {
        let port = |Api { sink, dialect, address }| {
            let routes = if dialect == Dialect::Bamboo { &api::BAMBOO } else { &api::NIXY };
            Port {
                addresses: vec![address],
                block: format!("sink {sink:?}"),
                keys: &["listen"],
                dialects: vec![Arc::new(ForTemplate { sink, routes })],
                banner: None,
            }
        };
        settings::apis(&setup.sinks).map(port).collect()
    }

    fn start(&self, setup: &Setup, parts: Parts) -> Option<rutter_core::BoxFuture<'static, ()>> {
        let node = parts.agent.node.to_string();
        let datacenter = setup.datacenter.clone();
        parts.for_sinks.insert(SinkContext::new(Agent {
            identity: Identity { node, datacenter },
            reader: Some(Arc::clone(&parts.access.reader)),
            sources: Some(Arc::clone(parts.sources)),
            apis: settings::apis(&setup.sinks).zip(parts.addresses).collect(),
        }));
        None
    }
}
