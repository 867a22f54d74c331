//! `rutter config`: writes, reads, lists and deletes config entries. The agent validates and normalises them.

use super::failure::Outcome;
use super::flags::ConnectionFlags;
use super::kv;
use super::output::{self, items};
use crate::catalog::datacenters::warn_unreplicated;
use clap::{Args, Subcommand};
use client::{Query, path};
use config::entries::json;
use gocompat::json::Json;
use hyper::Method;

/// Manages config entries.
#[derive(Subcommand)]
pub enum Config {
    /// Delete a config entry
    Delete(Delete),
    /// List the names of the config entries of a kind
    List(List),
    /// Print a config entry as JSON
    Read(Read),
    /// Store a config entry from a file in HCL or JSON
    Write(Write),
}

impl Config {
    /// Runs the subcommand.
    pub async fn run(self) -> Outcome {
        match self {
            Config::Delete(command) => command.run().await,
            Config::List(command) => command.run().await,
            Config::Read(command) => command.run().await,
            Config::Write(command) => command.run().await,
        }
    }
}

#[derive(Args)]
struct Condition {
    /// Only if the entry has the index in -modify-index
    #[arg(long)]
    cas: bool,
    /// The ModifyIndex for -cas; with `write`, 0 means that the entry must not exist
    #[arg(long, value_name = "INDEX", default_value_t = 0, hide_default_value = true)]
    modify_index: u64,
}

impl Condition {
    fn query(&self, connection: &ConnectionFlags) -> Query {
        let index = self.cas.then(|| self.modify_index.to_string());
        connection.write().with_some("cas", index.as_deref())
    }
}

#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter config write web.hcl\n  $ rutter config write -cas -modify-index=17 - < web.json"
)]
pub struct Write {
    #[command(flatten)]
    condition: Condition,
    #[command(flatten)]
    connection: ConnectionFlags,
    /// The file, or - for stdin
    #[arg(value_name = "FILE", allow_hyphen_values = true)]
    arguments: Vec<String>,
}

impl Write {
    async fn run(self) -> Outcome {
        let [file] = self.arguments.as_slice() else {
            return Err(
                "Must provide exactly one positional argument to specify the config entry to write"
                    .into(),
            );
        };
        let (entry, name) = load(file)?;
        let client = self.connection.client()?;
        let query = self.condition.query(&self.connection);
        let response = client.put("/v1/config", &query, entry.canonical()).await;
        let response =
            response.map_err(|error| format!("cannot write config entry {name}: {error}"))?;
        if !response.is_true() {
            return Err(format!("Config entry not updated: {name}").into());
        }
        output::print(&format!("Config entry written: {name}"));
        warn_unreplicated(&client, &self.connection, "config entries").await;
        Ok(())
    }
}

#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter config read -kind=service-defaults -name=web")]
pub struct Read {
    /// The kind of the entry
    #[arg(long, value_name = "KIND")]
    kind: Option<String>,
    /// The name of the entry
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    #[command(flatten)]
    connection: ConnectionFlags,
}

impl Read {
    async fn run(self) -> Outcome {
        let name = format!("{}/{}", required(&self.kind, "kind")?, required(&self.name, "name")?);
        let client = self.connection.client()?;
        let entry = client.get_json(&path("/v1/config/", &name), &self.connection.query()).await;
        let mut entry =
            entry.map_err(|error| format!("cannot read config entry {name}: {error}"))?;
        // Consul's command does not print it.
        entry.as_object_mut().map(|fields| fields.shift_remove("Hash"));
        output::print_json(&entry, "    ")
    }
}

#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter config list -kind=service-defaults -filter='Protocol == http'"
)]
pub struct List {
    /// The kind of the entries
    #[arg(long, value_name = "KIND")]
    kind: Option<String>,
    /// List only entries that match this expression; for service-defaults
    #[arg(long, value_name = "EXPRESSION")]
    filter: Option<String>,
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: output::Format,
    #[command(flatten)]
    connection: ConnectionFlags,
}

impl List {
    async fn run(self) -> Outcome {
        let kind = required(&self.kind, "kind")?;
        let client = self.connection.client()?;
        let query = self.connection.query().with_some("filter", self.filter.as_deref());
        let entries =
            client.get_json(&path("/v1/config/", kind), &query).await.map_err(|error| {
                format!("cannot list config entries for kind {}: {error}", gocompat::quote(kind))
            })?;
        if self.format == output::Format::Json {
            return output::print_json(&entries, "    ");
        }

        for entry in items(&entries) {
            // The entry of the kind `mesh` has no field for its name.
            output::print(&output::cell(entry.get("Name").unwrap_or(&entry["Kind"])));
        }
        Ok(())
    }
}

#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter config delete -kind=service-defaults -name=web\n  $ rutter config delete -filename=web.hcl"
)]
pub struct Delete {
    /// The kind of the entry
    #[arg(long, value_name = "KIND")]
    kind: Option<String>,
    /// The name of the entry
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// A file with the entry, instead of -kind and -name
    #[arg(long, value_name = "FILE")]
    filename: Option<String>,
    #[command(flatten)]
    condition: Condition,
    #[command(flatten)]
    connection: ConnectionFlags,
}

impl Delete {
    async fn run(self) -> Outcome {
        let name = match (&self.filename, self.kind.is_some() || self.name.is_some()) {
            (Some(_), true) => return Err("filename can't be used with kind or name".into()),
            (None, false) => return Err("Must specify the -kind or -filename parameter".into()),
            (Some(file), false) => load(file)?.1,
            (None, true) => {
                format!("{}/{}", required(&self.kind, "kind")?, required(&self.name, "name")?)
            }
        };
        match (self.condition.cas, self.condition.modify_index) {
            (true, 0) => return Err("Must specify a -modify-index greater than 0 with -cas".into()),
            (false, 1..) => return Err("Cannot specify -modify-index without -cas".into()),
            _ => {}
        }
        let client = self.connection.client()?;
        let query = self.condition.query(&self.connection);
        let path = path("/v1/config/", &name);
        let response = client.request(Method::DELETE, &path, &query, "").await;
        let response =
            response.map_err(|error| format!("cannot delete config entry {name}: {error}"))?;
        if self.condition.cas && !response.is_true() {
            return Err(format!("Config entry not deleted: {name}").into());
        }
        output::print(&format!("Config entry deleted: {name}"));
        warn_unreplicated(&client, &self.connection, "config entries").await;
        Ok(())
    }
}

fn required<'f>(given: &'f Option<String>, flag: &str) -> Result<&'f str, String> {
    let given = given.as_deref().filter(|given| !given.is_empty());
    given.ok_or_else(|| format!("Must specify the -{flag} parameter"))
}

/// The entry in a file, and its `KIND/NAME`.
fn load(file: &str) -> Result<(Json, String), String> {
    let source = if file == "-" { file.to_owned() } else { format!("@{file}") };
    let bytes = kv::read_data(&source).map_err(|error| format!("Failed to load data: {error}"))?;
    let invalid =
        |why: &dyn std::fmt::Display| format!("Failed to decode config entry input: {why}");
    let text =
        algorithms::text::decode(&bytes).map_err(|error| invalid(&format!("{file}: {error}")))?;
    let entry = json(gocompat::hcl::parse(&text).map_err(|error| invalid(&error))?);
    let field = |name: &str| match &entry {
        Json::Object(members) => members.iter().find_map(|(key, value)| match value {
            Json::String(text) if key.eq_ignore_ascii_case(name) => Some(text.as_str()),
            _ => None,
        }),
        _ => None,
    };
    let name = match (field("kind"), field("name").unwrap_or_default()) {
        (None, _) => {
            return Err(invalid(&"Payload does not contain a kind/Kind key at the top level"));
        }
        (Some("mesh"), _) => "mesh/mesh".to_owned(),
        (Some("proxy-defaults"), "") => "proxy-defaults/global".to_owned(),
        (Some(kind), name) => format!("{kind}/{name}"),
    };
    Ok((entry, name))
}
