//! `rutter services list`.

use crate::failure::Outcome;
use crate::flags::ConnectionFlags;
use crate::output::{self, Format};
use crate::requests::cannot;
use crate::status;
use api::{Overview, OverviewRow, RowSummary};
use clap::Args;
use serde::Serialize;
use serde_json::json;

const COLUMNS: [&str; 5] = ["Service", "Instances", "Passing", "Warning", "Critical"];

/// Lists the services of the datacenter, with the health of their instances.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter services list\n  $ rutter services list -format=json"
)]
pub struct List {
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionFlags,
}

impl List {
    /// Prints a row for each service, by name.
    pub async fn run(self) -> Outcome {
        let client = self.connection.client()?;
        let query = self.connection.query();
        let found = client.get_typed::<Overview>("/v1/rutter/overview/services", &query).await;
        let found = found.map_err(cannot("list services"))?;
        let overview = found.body;

        if !overview.known_leader {
            let age = status::time(overview.age_seconds as f64);
            output::eprint(&format!("Warning: there is no leader; this list is {age} old"));
        }

        let services = Vec::from_iter(overview.rows.into_iter().filter_map(Listed::of));
        self.format.print(&json!(services), || table(&services))
    }
}

/// A service as this command prints it. Unlike a row of the overview, its JSON names the fields.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Listed {
    service: String,
    instances: u64,
    passing: u64,
    warning: u64,
    critical: u64,
}

impl Listed {
    fn of(row: OverviewRow) -> Option<Listed> {
        let RowSummary::Service([passing, warning, critical]) = row.summary? else { return None };
        let service = row.spelling.unwrap_or(row.key);

        Some(Listed {
            service,
            instances: passing + warning + critical,
            passing,
            warning,
            critical,
        })
    }
}

fn table(services: &[Listed]) -> String {
    let mut rows = vec![COLUMNS.map(str::to_owned).to_vec()];
    for Listed { service, instances, passing, warning, critical } in services {
        let mut row = vec![service.clone()];
        row.extend([instances, passing, warning, critical].map(u64::to_string));
        rows.push(row);
    }

    output::columns(&rows)
}
