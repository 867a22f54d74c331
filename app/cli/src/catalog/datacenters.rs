//! `rutter catalog datacenters`.

use super::Common;
use crate::failure::Outcome;
use crate::flags::ConnectionFlags;
use crate::output::{self, Format, items};
use clap::Args;
use client::{Client, Query};

/// Lists the datacenters.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter catalog datacenters\n  $ rutter catalog datacenters -format=json"
)]
pub struct ListDatacenters {
    #[command(flatten)]
    common: Common,
}

impl ListDatacenters {
    /// Prints one datacenter per line.
    pub async fn run(self) -> Outcome {
        let client = self.common.client()?;
        let found =
            client.get_json("/v1/catalog/datacenters", &self.common.connection.query()).await;
        let found = found.map_err(|error| format!("cannot list datacenters: {error}"))?;
        if self.common.format == Format::Json {
            return output::print_json(&found, "    ");
        }
        for name in items(&found) {
            output::print(&output::cell(name));
        }
        Ok(())
    }
}

/// After a change of `what`, which Consul replicates and rutter does not, warns if there are other datacenters.
pub async fn warn_unreplicated(client: &Client, connection: &ConnectionFlags, what: &str) {
    // The change has succeeded, so a failure here must not fail the command.
    let Ok(found) = client.get_json("/v1/catalog/datacenters", &Query::new()).await else { return };
    let mut names = Vec::from_iter(items(&found).iter().map(output::cell));

    // The agent lists its own datacenter first.
    let Some(changed) = connection.datacenter.clone().or_else(|| names.first().cloned()) else {
        return;
    };
    names.retain(|name| !name.eq_ignore_ascii_case(&changed));

    if !names.is_empty() {
        output::eprint(&format!(
            "Warning: {what} are not replicated, so this change applies only in the datacenter {changed}. \
             Use -datacenter to make it in {} too.",
            names.join(", ")
        ));
    }
}
