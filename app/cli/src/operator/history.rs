//! `rutter operator history`: shows or changes how much history the cluster keeps.

use crate::failure::Outcome;
use crate::output;
use crate::requests::{Common, send};
use api::HistoryLimits;
use clap::Args;
use client::Query;
use http::Method;

/// Shows or changes how much history the cluster keeps.
#[derive(Args)]
#[command(
    long_about = "Shows or changes how much history the cluster keeps for `history`, `diff`, `blame` and `?at=`. The oldest \
                  entries are dropped as soon as one of the three limits is reached. The request must go to a server.",
    after_help = "Examples:\n  $ rutter operator history\n  $ rutter operator history -entries=100000 -bytes=67108864 -age=168h"
)]
pub struct History {
    /// Maximum number of log entries
    #[arg(long, value_name = "N")]
    entries: Option<String>,
    /// Maximum estimated memory
    #[arg(long, value_name = "BYTES")]
    bytes: Option<String>,
    /// Longest time
    #[arg(long, value_name = "DURATION")]
    age: Option<String>,
    #[command(flatten)]
    common: Common,
}

impl History {
    /// Prints the limits, after changing those that are given.
    pub async fn run(self) -> Outcome {
        let client = self.common.client()?;
        let given = [("entries", &self.entries), ("bytes", &self.bytes), ("age", &self.age)];
        let method =
            if given.iter().any(|(_, it)| it.is_some()) { Method::PUT } else { Method::GET };
        let query = given
            .iter()
            .fold(Query::new(), |query, (name, it)| query.with_some(name, it.as_deref()));
        let limits = send(&client, method, "/v1/rutter/history-limits", &query, "").await?;

        let HistoryLimits { entries, bytes, age } = limits.body;
        self.common.format.print(&limits.json, || {
            format!("Entries = {entries}\nBytes = {bytes}\nAge = {}", output::escaped(&age))
        })
    }
}
