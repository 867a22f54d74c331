//! An xDS server, which pushes the instances of services to gRPC clients and Envoy. It implements the aggregated
//! discovery service (ADS) in its "state of the world" variant.
//!
//! | module | does |
//! |---|---|
//! | `block` | reads `xds {}`, and starts the server |
//! | `grpc` | decodes requests and frames responses |
//! | `stream` | serves one stream: its subscription to the catalogs, and the wait for what the agent lacks |
//! | `session`, `version` | decide what a stream is sent: names, nonces, acknowledgements, versions; pure |
//! | `catalogs` | reads a catalog with the token of a client |
//! | `target`, `topics` | what a name means; its resources, encoded once for all streams |
//! | `resources`, `endpoints`, `settings` | build the resources of a name; pure |
//! | `messages` | the parts of Envoy's messages that we use |
//! | `hub` | all streams: who is admitted, who was refused, and what `why`, `converge` and `drain` learn |
//! | `bootstrap` | `rutter xds bootstrap` |
//!
//! Decision 0045.

mod block;
mod bootstrap;
mod catalogs;
mod endpoints;
mod grpc;
mod hub;
#[allow(missing_docs, reason = "it is public only for `judged`")]
mod messages;
#[allow(missing_docs, reason = "it is public only for `judged`")]
mod resources;
mod session;
#[allow(missing_docs, reason = "it is public only for `judged`")]
mod settings;
mod stream;
mod target;
mod topics;
mod version;

use integration::{Command, Integration};

pub use block::KEYS;

/// The messages and how they are built, which `testing/judges` compares with the generated code for Envoy's API.
#[doc(hidden)]
pub mod judged {
    pub use crate::endpoints::assignment;
    pub use crate::messages::{DiscoveryRequest, DiscoveryResponse};
    pub use crate::resources::{Kind, Resource, cluster, listener};
    pub use crate::settings::{Protocol, RouteSettings, Settings};
}

/// The configuration block, the server and the command that this crate adds to the program.
pub static INTEGRATION: Integration = Integration {
    block: Some(block::BLOCK),
    extension: block::extension,
    commands: &[Command::of::<bootstrap::Xds>(
        "xds",
        "Print the configuration with which gRPC or Envoy follows the catalog",
    )],
    ..Integration::new("xds")
};
