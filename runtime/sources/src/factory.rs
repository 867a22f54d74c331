//! The description of a kind of source, and a configured source.

use gocompat::settings::{Adapter, ConfigError, Key, Settings};
use model::{NodeName, Registration};
use rutter_core::{CatalogReader, Source};
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

/// A kind of source.
#[derive(Clone, Copy)]
pub struct SourceFactory {
    /// The first label of its block.
    pub kind: &'static str,
    /// What it reads, in a few words, for messages and the manual.
    pub about: &'static str,
    /// Which owner the source's rows have if several nodes have the same block.
    pub scope: Scope,
    /// The keys of its block.
    pub keys: &'static [Key],
    /// The rows that a client agent with such a block always holds.
    pub holds: &'static [catalog::Interest],
    /// The key that says how long its instances stay healthy while no node reads it.
    pub stale_after: Option<Key>,
    /// Validates the values beyond the limits of the keys. Returns the errors.
    pub check: fn(&Settings) -> Vec<ConfigError>,
    /// Makes the source; it does nothing until it runs.
    pub open: fn(&Settings, Tools) -> Box<dyn Source>,
}

/// The owner of a source's rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Each node: the same block on two nodes defines two sources.
    Node,
    /// The whole cluster: on any node it is the same source.
    Cluster,
}

/// What the program provides for its sources.
#[derive(Clone)]
pub struct Tools {
    /// The second label of the source's block.
    pub name: String,
    /// Parses a file of definitions like the agent's configuration.
    pub definitions: Definitions,
    /// The catalog, for a source whose instances depend on what exists there.
    pub catalog: Arc<dyn CatalogReader>,
    /// The blocks of the integrations at the start, by their types.
    pub blocks: http::Extensions,
    /// The name of this node.
    pub node: NodeName,
    /// The address that this node advertises.
    pub address: IpAddr,
}

/// A parser for files of definitions.
pub type Definitions = fn(&Path) -> Defined;

/// The definitions in a file.
#[derive(Debug, Default)]
pub struct Defined {
    /// Services with their checks.
    pub services: Vec<Registration>,
    /// The errors, each with file and line.
    pub diagnostics: Vec<String>,
}

/// A source as configured by its block.
pub type Configured = gocompat::settings::Configured<SourceFactory>;

impl Adapter for SourceFactory {
    const BLOCK: &'static str = "source";

    fn kind(&self) -> &'static str {
        self.kind
    }

    fn keys(&self) -> &'static [Key] {
        self.keys
    }

    fn check(&self, settings: &Settings) -> Vec<ConfigError> {
        (self.check)(settings)
    }
}
