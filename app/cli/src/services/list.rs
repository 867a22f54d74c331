//! `rutter services list`.

use crate::failure::Outcome;
use crate::flags::ConnectionFlags;
use crate::output::{self, Format, cell, items};
use crate::status;
use clap::Args;
use serde_json::{Value, json};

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
        let found = client.get_json("/v1/rutter/overview/services", &query).await;
        let found =
            found.map_err(|why| format!("Error listing services: {}", status::reason(why)))?;
        if found["KnownLeader"] == false {
            let age = status::time(&found["AgeSeconds"], "");
            output::eprint(&format!("Warning: there is no leader; this list is {age} old"));
        }
        let services = items(&found["Rows"]).iter().map(service).collect();
        self.format.print(&services, || table(&services))
    }
}

/// A row of the overview has the folded name, three counts, and the name as it is spelled if that differs.
fn service(row: &Value) -> Value {
    let counts = [1, 2, 3].map(|at| row[at].as_u64().unwrap_or_default());
    json!({
        "Service": row.get(4).unwrap_or(&row[0]),
        "Instances": counts.iter().sum::<u64>(),
        "Passing": counts[0],
        "Warning": counts[1],
        "Critical": counts[2],
    })
}

fn table(services: &Value) -> String {
    let rows = items(services).iter().map(|it| COLUMNS.map(|name| cell(&it[name])).to_vec());
    let head = COLUMNS.map(str::to_owned).to_vec();
    output::columns(&[head].into_iter().chain(rows).collect::<Vec<_>>())
}
