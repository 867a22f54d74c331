//! What the agent does for virtual IPs whether or not it has a sink: it serves their names, and cleans up after a sink.

use crate::{FACTORY, cleanup, zones};
use catalog::View;
use integration::{Extension, Parts, Setup};
use rutter_core::BoxFuture;
use std::path::PathBuf;
use std::sync::OnceLock;
use tracing::warn;

#[derive(Default)]
pub struct VirtualIps {
    /// The agent's data directory, once it has started with one.
    data: OnceLock<PathBuf>,
}

impl Extension for VirtualIps {
    fn add_names(&self, setup: &Setup, dns: &mut dns::Config) -> Result<(), dns::BadDomain> {
        zones::add_names(setup, dns)
    }

    fn describe_names(&self, setup: &Setup, _: Option<&View>) -> Option<serde_json::Value> {
        zones::describe_names(setup)
    }

    fn start(&self, setup: &Setup, parts: Parts<'_>) -> Option<BoxFuture<'static, ()>> {
        if let Some(data) = &parts.agent.data {
            self.data.get_or_init(|| data.clone());
            self.reconfigure(setup);
        }
        None
    }

    fn reconfigure(&self, setup: &Setup) {
        let Some(data) = self.data.get() else { return };
        let sink = setup.sinks.iter().find(|sink| sink.factory.kind == FACTORY.kind);

        if let Err(error) = cleanup::follow_block(sink.map(|sink| &sink.settings), data) {
            warn!(%error, "virtual IPs may stay in the kernel without their sink");
        }
    }
}
