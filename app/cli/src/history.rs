//! `rutter history`, `rutter diff` and `rutter blame`: what changed, when and by whom.
//!
//! The agent finds the changes; these commands convert times from and to the zone of this machine.

mod text;

use super::failure::{CommandFailure, Outcome};
use super::flags::ConnectionFlags;
use super::instance_name::{self, Meaning, OnNode};
use super::output::{self, Format};
use super::{local_time, status};
use clap::Args;
use client::{Client, Query, Typed, path};
use jiff::ZonedDateTime;
use jiff::tz::TimeZone;
use rutter_http::{At, InvalidAt};
use serde::de::DeserializeOwned;

/// The exit code of `diff -exit-code` if something differs.
const DIFFERS: u8 = 2;

/// What the three commands have in common.
#[derive(Args)]
struct Common {
    /// A service, SERVICE@NODE, ID@NODE, a node, a key, a prefix of keys or a route
    #[arg(value_name = "NAME", conflicts_with_all = ["service", "node", "key", "prefix"])]
    name: Option<String>,
    /// This service, if a name has several meanings
    #[arg(long, value_name = "NAME")]
    service: Option<String>,
    /// This node; with -service, only the instances there
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// This key
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// The keys that begin with this
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<String>,
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionFlags,
}

/// Lists the changes of the catalog, the newest first.
#[derive(Args)]
#[command(
    long_about = "Lists the changes of a service, a node or keys, or all changes, with their time and author, the newest \
                  first. WHEN is an index, a duration such as 10m or 1d, or a time such as 14:05 or 2026-01-31T14:05:00Z.",
    after_help = "Examples:\n  $ rutter history\n  $ rutter history -since=10m web\n  \
                  $ rutter history -since=14:00 -until=14:10 -prefix=config/"
)]
pub struct History {
    /// Only changes after this
    #[arg(long, value_name = "WHEN", value_parser = when)]
    since: Option<At>,
    /// Only changes until this
    #[arg(long, value_name = "WHEN", value_parser = when)]
    until: Option<At>,
    /// Number of changes; the last entry of the log is completed
    #[arg(long, value_name = "N", default_value_t = 50)]
    limit: usize,
    #[command(flatten)]
    common: Common,
}

/// Shows how two states of the catalog differ.
#[derive(Args)]
#[command(
    long_about = "Shows how a service, a node, keys or the whole catalog differ between two points of the history. WHEN is \
                  an index, a duration such as 10m or 1d, or a time such as 14:05 or 2026-01-31T14:05:00Z.",
    after_help = "Examples:\n  $ rutter diff -since=1h\n  $ rutter diff -since=14:00 -until=14:10 web"
)]
pub struct Diff {
    /// The earlier state
    #[arg(long, value_name = "WHEN", value_parser = when)]
    since: At,
    /// The later state; default: now
    #[arg(long, value_name = "WHEN", value_parser = when)]
    until: Option<At>,
    /// Exit with 2 if something differs
    #[arg(long)]
    exit_code: bool,
    #[command(flatten)]
    common: Common,
}

/// Shows who gave each field its value.
#[derive(Args)]
#[command(
    long_about = "Shows each field of a service, a node or keys with the time and the author of its last change. WHEN is an \
                  index, a duration such as 10m or 1d, or a time such as 14:05 or 2026-01-31T14:05:00Z.",
    after_help = "Examples:\n  $ rutter blame web\n  $ rutter blame -at=14:05 web@n1\n  $ rutter blame -key=config/db"
)]
pub struct Blame {
    /// Use this state instead of the present one
    #[arg(long, value_name = "WHEN", value_parser = when)]
    at: Option<At>,
    #[command(flatten)]
    common: Common,
}

/// A duration stays relative to the clock of this machine, which is the one that the user looks at.
pub fn when(text: &str) -> Result<At, InvalidAt> {
    At::parse(text, &ZonedDateTime::now())
}

impl History {
    /// Prints the changes.
    pub async fn run(self) -> Outcome {
        let query = self.common.query(self.since, self.until).with("limit", self.limit);
        self.common.show("history", &query, text::history).await.map(drop)
    }
}

impl Diff {
    /// Prints the rows that differ.
    pub async fn run(self) -> Outcome {
        let query = self.common.query(Some(self.since), self.until);
        let rows = self.common.show("diff", &query, text::diff).await?;
        if self.exit_code && rows > 0 { Err(CommandFailure::silent(DIFFERS)) } else { Ok(()) }
    }
}

impl Blame {
    /// Prints the rows with their authors.
    pub async fn run(self) -> Outcome {
        let rows =
            self.common.show("blame", &self.common.query(None, self.at), text::blame).await?;
        status::outcome(rows == 0)
    }
}

impl Common {
    fn query(&self, since: Option<At>, at: Option<At>) -> Query {
        let since = since.map(|point| point.to_string());
        let at = at.map(|point| point.to_string());
        let query = self.connection.query();
        let query = self.prefix.iter().fold(query, |query, prefix| query.with("prefix", prefix));
        query
            .with_some("service", self.service.as_deref())
            .with_some("node", self.node.as_deref())
            .with_some("key", self.key.as_deref())
            .with_some("since", since.as_deref())
            .with_some("at", at.as_deref())
    }

    /// Prints the response of an endpoint, and returns the number of its rows.
    async fn show<Row: DeserializeOwned + Default>(
        &self,
        endpoint: &str,
        query: &Query,
        text: fn(&api::History<Row>, &TimeZone) -> String,
    ) -> Result<usize, CommandFailure> {
        let client = self.connection.client()?;
        let route = format!("/v1/rutter/{endpoint}/");
        let name = self.name.as_deref().unwrap_or_default();

        let mut found = fetch::<Row>(&client, &path(&route, name), query).await?;
        if found.body.is_unknown
            && let Some(wider) = self.service_of_instance(&client, name).await
        {
            output::eprint(&format!(
                "Note: this shows all instances of {}",
                output::escaped(&wider)
            ));
            found = fetch(&client, &path(&route, &wider), query).await?;
        }

        self.format
            .print(&found.json, || text(&found.body, &TimeZone::system()).trim_end().to_owned())?;
        output::eprint(&text::unknown(&found.body).unwrap_or_default());
        Ok(found.body.rows.len())
    }

    /// Turns the `ID@NODE` of a registered instance into `SERVICE@NODE`, because the history selects by service.
    async fn service_of_instance(&self, client: &Client, name: &str) -> Option<String> {
        match instance_name::resolve(client, &self.connection.query(), name).await {
            Ok(Meaning::OnNode(OnNode { service, node, id: Some(_) })) => {
                Some(format!("{service}@{node}"))
            }
            // The agent's response already says that nothing has this name.
            Ok(_) | Err(_) => None,
        }
    }
}

async fn fetch<Row: DeserializeOwned + Default>(
    client: &Client,
    path: &str,
    query: &Query,
) -> Result<Typed<api::History<Row>>, CommandFailure> {
    let found = client.get(path, query).await.and_then(|response| {
        response.print_warning();
        response.typed()
    });

    Ok(found.map_err(|why| {
        format!("cannot read the history: {}", local_time::sentence(&status::reason(why)))
    })?)
}
