//! `rutter catalog datacenters`.

use super::no_arguments;
use crate::failure::Outcome;
use crate::flags::ConnectionFlags;
use crate::output::{self, Format, items};
use clap::Args;

/// Lists the datacenters.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter catalog datacenters\n  $ rutter catalog datacenters -format=json"
)]
pub struct ListDatacenters {
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionFlags,
    #[arg(hide = true)]
    arguments: Vec<String>,
}

impl ListDatacenters {
    /// Prints one datacenter per line.
    pub async fn run(self) -> Outcome {
        no_arguments(&self.arguments)?;
        let client = self.connection.client()?;
        let found = client.get_json("/v1/catalog/datacenters", &self.connection.query()).await;
        let found = found.map_err(|error| format!("Error listing datacenters: {error}"))?;
        if self.format == Format::Json {
            return output::print_json(&found, "    ");
        }
        for name in items(&found) {
            output::print(&output::cell(name));
        }
        Ok(())
    }
}
