//! `rutter intention`: which services may connect to which.
//!
//! Source: Consul, "Consul Intention" and its subcommands.

use crate::catalog::datacenters::warn_unreplicated;
use clap::{Args, Subcommand};
use client::failure::{CommandFailure, Outcome};
use client::flags::ConnectionFlags;
use client::output::{self, items, text};
use client::{Client, ClientError, Query, path};
use http::Method;
use serde_json::{Map, Value, json};

const ALL: &str = "/v1/connect/intentions";
const EXACT: &str = "/v1/connect/intentions/exact";

/// Reads and changes intentions.
#[derive(Subcommand)]
pub enum Intention {
    /// Say whether a connection is allowed; the exit status is 1 if not, and 2 after an error
    #[command(after_help = "Examples:\n  $ rutter intention check web db")]
    Check(Formatted<Names>),
    /// Allow or deny connections from a source to a destination
    #[command(
        after_help = "Examples:\n  $ rutter intention create -replace web db\n  $ rutter intention create -deny '*' db"
    )]
    Create(Create),
    /// Delete an intention
    #[command(
        after_help = "Examples:\n  $ rutter intention create -replace web db\n  $ rutter intention delete web db"
    )]
    Delete(Names),
    /// Show an intention
    #[command(
        after_help = "Examples:\n  $ rutter intention create -replace web db\n  $ rutter intention get web db"
    )]
    Get(Formatted<Names>),
    /// List all intentions; the exit status is 2 if there is none
    #[command(
        after_help = "Examples:\n  $ rutter intention create -replace web db\n  $ rutter intention list"
    )]
    List(Formatted<ConnectionFlags>),
    /// List the intentions that apply to a service, in the order of their precedence
    #[command(after_help = "Examples:\n  $ rutter intention match db")]
    Match(Match),
}

/// The flags of a subcommand that prints intentions.
#[derive(Args)]
pub struct Formatted<Flags: Args> {
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: output::Format,
    #[command(flatten)]
    flags: Flags,
}

#[derive(Args)]
pub struct Names {
    #[command(flatten)]
    connection: ConnectionFlags,
    /// Source and destination, which may begin with `default/`; `get` and `delete` also take an ID
    #[arg(value_name = "NAME")]
    names: Vec<String>,
}

#[derive(Args)]
pub struct Create {
    /// Allow the connections, which is the default
    #[arg(long, conflicts_with = "deny")]
    allow: bool,
    /// Deny the connections
    #[arg(long)]
    deny: bool,
    /// The arguments are files, each with an intention in JSON
    #[arg(long)]
    file: bool,
    /// Replace an intention with the same source and destination
    #[arg(long)]
    replace: bool,
    /// Metadata; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    meta: Vec<String>,
    #[command(flatten)]
    of: Names,
}

#[derive(Args)]
pub struct Match {
    /// The service is the source
    #[arg(long, conflicts_with = "destination")]
    source: bool,
    /// The service is the destination, which is the default
    #[arg(long)]
    destination: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: output::Format,
    #[command(flatten)]
    connection: ConnectionFlags,
    /// The name of the service
    service: String,
}

impl Intention {
    /// Runs the subcommand.
    pub async fn run(self) -> Outcome {
        match self {
            Intention::Check(Formatted { format, flags: names }) => {
                let is_allowed = names
                    .is_allowed()
                    .await
                    .map_err(|failure| CommandFailure { code: 2, ..failure })?;
                let verdict = if is_allowed { "Allowed" } else { "Denied" };
                format
                    .print(&serde_json::json!({ "Allowed": is_allowed }), || verdict.to_owned())?;
                if is_allowed { Ok(()) } else { Err(CommandFailure::silent(1)) }
            }
            Intention::Create(command) => command.run().await,
            Intention::Delete(names) => names.delete().await,
            Intention::Get(command) => command.flags.get(command.format).await,
            Intention::List(command) => list(&command.flags, command.format).await,
            Intention::Match(command) => command.run().await,
        }
    }
}

fn between(query: Query, source: &str, destination: &str) -> Query {
    query.with("source", source).with("destination", destination)
}

fn summary(intention: &Value) -> String {
    let detail = match items(&intention["Permissions"]).len() {
        0 => text(&intention["Action"]).to_owned(),
        1 => "1 permission".to_owned(),
        count => format!("{count} permissions"),
    };
    format!(
        "{} => {} ({detail})",
        text(&intention["SourceName"]),
        text(&intention["DestinationName"])
    )
}

impl Names {
    fn pair(&self) -> Result<(&str, &str), CommandFailure> {
        match &self.names[..] {
            [source, destination] => Ok((source, destination)),
            _ => Err("command requires exactly two arguments: src and dst".into()),
        }
    }

    fn target(&self, query: Query) -> Result<(String, Query), CommandFailure> {
        match &self.names[..] {
            [id] => Ok((path("/v1/connect/intentions/", id), query)),
            [source, destination] => Ok((EXACT.to_owned(), between(query, source, destination))),
            _ => Err("command requires exactly 1 or 2 arguments".into()),
        }
    }

    async fn is_allowed(&self) -> Result<bool, CommandFailure> {
        let (source, destination) = self.pair()?;
        let query = between(self.connection.query(), source, destination);
        let result =
            self.connection.client()?.get_json("/v1/connect/intentions/check", &query).await;
        Ok(result.map_err(|error| format!("cannot check the connection: {error}"))?["Allowed"]
            == true)
    }

    async fn delete(&self) -> Outcome {
        let (path, query) = self.target(self.connection.write())?;
        let client = self.connection.client()?;
        let deleted = client.request(Method::DELETE, &path, &query, "").await;
        deleted.map_err(|error| format!("cannot delete the intention: {error}"))?;
        output::print("Intention deleted.");
        warn_unreplicated(&client, &self.connection, "intentions").await;
        Ok(())
    }

    async fn get(&self, format: output::Format) -> Outcome {
        let (path, query) = self.target(self.connection.query())?;
        let found = self.connection.client()?.find_json(&path, &query).await;
        let found = found.map_err(|error| format!("cannot read the intention: {error}"))?;
        let found = found.ok_or_else(|| {
            let named = match self.pair() {
                Ok((from, to)) => format!("source {from:?} and destination {to:?}"),
                Err(_) => format!("ID {:?}", self.names[0]),
            };
            format!("Intention with {named} not found.")
        })?;
        if format == output::Format::Json {
            return output::print_json(&found, "    ");
        }

        let fields = ["SourceName", "DestinationName", "Action", "ID", "Description"]
            .into_iter()
            .filter(|key| !text(&found[key]).is_empty());
        let fields = fields.map(|key| {
            vec![format!("{}:", key.trim_end_matches("Name")), text(&found[key]).to_owned()]
        });
        let meta = found["Meta"]
            .as_object()
            .into_iter()
            .flatten()
            .map(|(key, value)| vec![format!("Meta[{key}]:"), text(value).to_owned()]);
        let at = text(&found["CreatedAt"]);
        let zone = jiff::tz::TimeZone::system();
        let created = crate::local_time::formatted(at, "%A, %d-%b-%y %T %Z", &zone)
            .map(|at| vec!["Created At:".to_owned(), at]);
        output::print(&output::columns(&Vec::from_iter(fields.chain(meta).chain(created))));
        if !items(&found["Permissions"]).is_empty() {
            output::print(&format!("Permissions:\n{:#}", found["Permissions"]));
        }
        Ok(())
    }
}

impl Create {
    async fn run(self) -> Outcome {
        let client = self.of.connection.client()?;
        for intention in self.intentions()? {
            let shown = summary(&intention);
            self.write(&client, &intention)
                .await
                .map_err(|error| format!("cannot create intention {shown:?}: {error}"))?;
            output::print(&format!("Created: {shown}"));
        }

        warn_unreplicated(&client, &self.of.connection, "intentions").await;
        Ok(())
    }

    fn intentions(&self) -> Result<Vec<Value>, CommandFailure> {
        if self.file {
            let read = |file| {
                let text = algorithms::text::read(std::fs::File::open(file)?)?;
                anyhow::Ok(Value::Object(serde_json::from_str(&text)?))
            };
            return self
                .of
                .names
                .iter()
                .map(|file| read(file).map_err(|error| format!("{file}: {error}").into()))
                .collect();
        }
        let (source, destination) = self.of.pair()?;
        let meta: Option<Map<_, _>> = self
            .meta
            .iter()
            .map(|pair| pair.split_once('=').map(|(key, value)| (key.to_owned(), value.into())))
            .collect();
        let meta = meta.ok_or("-meta must be KEY=VALUE")?;
        let action = if self.deny { "deny" } else { "allow" };
        let mut intention = json!({ "Action": action, "Meta": meta });
        for (side, target) in [("Source", source), ("Destination", destination)] {
            if target.matches('/').count() > 2 {
                return Err(format!("{target} can contain at most two '/'").into());
            }
            for (field, part) in ["Name", "NS", "Partition"].into_iter().zip(target.rsplit('/')) {
                intention[format!("{side}{field}")] = part.into();
            }
        }
        Ok(vec![intention])
    }

    async fn write(&self, client: &Client, intention: &Value) -> Result<(), ClientError> {
        let query = self.of.connection.write();
        let named = between(
            query.clone(),
            text(&intention["SourceName"]),
            text(&intention["DestinationName"]),
        );
        let old = if self.replace {
            client.find(EXACT, &named).await?.map(|it| it.json()).transpose()?
        } else {
            None
        };
        let (method, path, query) = match old.as_ref().map(|old| text(&old["ID"])) {
            None => (Method::POST, ALL.to_owned(), query),
            Some("") => (Method::PUT, EXACT.to_owned(), named),
            Some(id) => (Method::PUT, path("/v1/connect/intentions/", id), query),
        };
        client.request(method, &path, &query, intention.to_string()).await.map(drop)
    }
}

impl Match {
    async fn run(self) -> Outcome {
        let query = self
            .connection
            .query()
            .with("by", if self.source { "source" } else { "destination" })
            .with("name", &self.service);
        let found =
            self.connection.client()?.get_json("/v1/connect/intentions/match", &query).await;
        let found = found.map_err(|error| format!("cannot match the connection: {error}"))?;
        if self.format == output::Format::Json {
            return output::print_json(&found[&self.service], "    ");
        }

        items(&found[&self.service]).iter().for_each(|it| output::print(&summary(it)));
        Ok(())
    }
}

async fn list(connection: &ConnectionFlags, format: output::Format) -> Outcome {
    const COLUMNS: [&str; 5] = ["ID", "SourceName", "Action", "DestinationName", "Precedence"];
    let all = connection.client()?.get_json(ALL, &connection.query()).await;
    let all = all.map_err(|error| format!("Failed to retrieve the intentions list: {error}"))?;
    if format == output::Format::Json {
        return output::print_json(&all, "    ");
    }

    if items(&all).is_empty() {
        return Err(CommandFailure { text: "There are no intentions.".to_owned(), code: 2 });
    }
    let mut rows = vec![COLUMNS.map(|key| key.trim_end_matches("Name").to_owned()).to_vec()];
    rows.extend(
        items(&all).iter().map(|it| {
            COLUMNS.map(|key| it.get(key).map(output::cell).unwrap_or_default()).to_vec()
        }),
    );
    output::print(&output::columns(&rows));
    Ok(())
}
