//! `rutter services min-healthy`, and the flag `-min-healthy` of the commands that register.

use crate::failure::Outcome;
use crate::requests::Common;
use crate::status;
use catalog::min_healthy::META_KEY;
use clap::Args;
use client::{Query, path};
use serde_json::{Map, Value};

/// Prints, states or withdraws the minimum of a service.
#[derive(Args)]
#[command(
    long_about = "A service with fewer healthy instances than its minimum needs attention in `rutter status`, and raises an \
                  alert. The command prints the minimum, or 0 if the service has none. With COUNT it states the minimum \
                  first, which holds until a new instance states another one.",
    after_help = "Examples:\n  $ rutter services min-healthy web 3\n  $ rutter services min-healthy web 0"
)]
pub struct MinHealthy {
    /// Name of the service
    name: String,
    /// Number of healthy instances that it needs; 0 withdraws the minimum
    count: Option<u32>,
    /// Undo this command, as the value 0 does
    #[arg(long, conflicts_with = "count")]
    undo: bool,
    #[command(flatten)]
    common: Common,
}

/// The flag with which an instance states the minimum of its service.
#[derive(Args)]
pub struct MinHealthyFlag {
    /// Number of healthy instances that the service needs; it outlives this instance, and 0 withdraws it
    #[arg(long, value_name = "COUNT")]
    min_healthy: Option<u32>,
}

impl MinHealthy {
    /// Sends the requests and prints the minimum.
    pub async fn run(self) -> Outcome {
        let client = self.common.client()?;
        let path = path("/v1/rutter/min-healthy/", &self.name);

        let count = if self.undo { Some(0) } else { self.count };
        if let Some(count) = count {
            let query = Query::new().with("count", count);
            client.put(&path, &query, "").await.map_err(status::reason)?;
        }

        let found = client.get_typed::<u32>(&path, &Query::new()).await.map_err(status::reason)?;
        self.common.format.print(&found.json, || found.body.to_string())
    }
}

impl MinHealthyFlag {
    /// Adds the statement to the metadata of an instance.
    pub fn added_to(&self, mut meta: Map<String, Value>) -> Map<String, Value> {
        if let Some(count) = self.min_healthy {
            meta.insert(META_KEY.to_owned(), count.to_string().into());
        }
        meta
    }
}
