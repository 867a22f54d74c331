//! `rutter services register`.

use super::check_flags::CheckFlags;
use super::min_healthy::MinHealthyFlag;
use super::warnings::field;
use super::{files, node_address, port, require_address, warnings};
use crate::failure::Outcome;
use crate::flags::ConnectionFlags;
use crate::{output, progress, service_token};
use clap::Args;
use client::{Client, ClientError, Query};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::path::PathBuf;

/// Registers services with the local agent.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter services register -name=web -port=8080 -tag=blue\n  $ rutter services register web.hcl"
)]
pub struct Register {
    /// Id of the instance; default: the service's name
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    id: String,
    /// Name of the service
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    name: String,
    /// Address of the instance; default: the node's address
    #[arg(long, value_name = "ADDRESS", default_value = "", hide_default_value = true)]
    address: String,
    /// Port of the instance
    #[arg(long, value_name = "PORT", default_value_t = 0, hide_default_value = true)]
    port: i64,
    #[command(flatten)]
    service_port: port::ServicePortFlags,
    /// Path of the instance's Unix socket
    #[arg(long, value_name = "PATH", default_value = "", hide_default_value = true)]
    socket: String,
    /// Tag; may be repeated
    #[arg(long, value_name = "TAG")]
    tag: Vec<String>,
    /// Metadata; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    meta: Vec<String>,
    #[command(flatten)]
    minimum: MinHealthyFlag,
    /// Additional address under a name such as lan; may be repeated
    #[arg(long, value_name = "NAME=HOST:PORT")]
    tagged_address: Vec<String>,
    /// Kind of the service; default: an ordinary service
    #[arg(long, value_name = "KIND", default_value = "", hide_default_value = true)]
    kind: String,
    #[command(flatten)]
    checks: CheckFlags,
    #[command(flatten)]
    connection: ConnectionFlags,
    /// Files of service definitions, in HCL or JSON
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
}

impl Register {
    /// Registers the services one by one and prints their names.
    pub async fn run(self) -> Outcome {
        let from_flags = self.definition()?;
        let services = match (self.files.is_empty(), self.name.is_empty()) {
            (true, true) => {
                let error = "Service registration requires at least one argument or flags.";
                return Err(error.into());
            }
            (false, false) => {
                return Err("Service registration requires arguments or -id, not both.".into());
            }
            (true, false) => vec![from_flags.clone()],
            (false, true) => {
                let read = files::read(&self.files)?;
                read.into_iter().map(|service| files::complete(service, &from_flags)).collect()
            }
        };

        let client = self.connection.client()?;
        for service in &services {
            let address = service.get("address").and_then(Value::as_str).unwrap_or_default();
            require_address(&client, &files::name(service), address)?;
        }

        for mut service in services {
            progress::warn(&warnings::of_definition(&service));
            progress::warn(&warnings::of_ignored_flags(&service, &from_flags));

            if !self.checks.is_empty() || self.checks.check_failures.is_some() {
                service = self.with_checks(&client, service).await?;
            }

            self.register(&client, service).await?;
        }
        Ok(())
    }

    async fn register(&self, client: &Client, service: Map<String, Value>) -> Outcome {
        let name = files::name(&service);
        let id = files::id(&service);
        let reservation = self.service_port.reserve(client, &name).await?;

        let service = Value::Object(service);
        let replacement = warnings::of_replacement(client, &id, &service).await;

        if let Err(error) = send(client, &service).await {
            port::cancel(client, &name, reservation).await;
            return Err(
                format!("cannot register service {}: {error}", gocompat::quote(&name)).into()
            );
        }

        output::print(&format!("Registered service: {name}"));
        let port = reservation.map(|reservation| reservation.port);
        if let Some(port) = port {
            output::print(&format!("Service port: {port}"));
        }

        progress::warn(replacement.as_slice());
        progress::warn(&warnings::after_registration(client, &name, &id, port).await);
        Ok(())
    }

    /// Adds the checks that the flags describe to a definition.
    async fn with_checks(
        &self,
        client: &Client,
        service: Map<String, Value>,
    ) -> Result<Map<String, Value>, String> {
        let name = service.get("name").and_then(Value::as_str).unwrap_or_default();
        let host = match service.get("address").and_then(Value::as_str) {
            None | Some("") => node_address(client, name).await?,
            Some(address) => address.to_owned(),
        };
        let port = service.get("port").and_then(|port| port.as_u64()?.try_into().ok());

        let checks = json!(self.checks.definitions(&host, port)?);
        Ok(files::complete(service, &Map::from_iter([("checks".to_owned(), checks)])))
    }

    /// The service definition that the flags describe.
    fn definition(&self) -> Result<Map<String, Value>, String> {
        let mut service = Map::new();
        let texts = [
            ("id", &self.id),
            ("name", &self.name),
            ("address", &self.address),
            ("socketpath", &self.socket),
            ("kind", &self.kind),
        ];
        for (key, value) in texts.into_iter().filter(|(_, value)| !value.is_empty()) {
            service.insert(key.to_owned(), json!(value));
        }
        if self.port != 0 {
            service.insert("port".to_owned(), json!(self.port));
        }
        if !self.tag.is_empty() {
            service.insert("tags".to_owned(), json!(self.tag));
        }
        let meta = self.minimum.added_to(parse_meta(&self.meta)?);
        if !meta.is_empty() {
            service.insert("meta".to_owned(), Value::Object(meta));
        }
        let mut addresses = Map::new();
        for pair in &self.tagged_address {
            let (key, value) = parse_pair(pair, "-tagged-address")?;
            addresses.insert(key.to_owned(), parse_tagged_address(value)?);
        }
        if !addresses.is_empty() {
            service.insert("taggedaddresses".to_owned(), Value::Object(addresses));
        }
        Ok(service)
    }
}

/// Sends a definition to the agent, which stores the request's token with it.
async fn send(client: &Client, service: &Value) -> Result<(), ClientError> {
    let narrow = service_token::in_place_of_saved(client, &written_services(service)).await?;
    let client = narrow.as_ref().unwrap_or(client);

    client.put("/v1/agent/service/register", &Query::new(), service.to_string()).await.map(drop)
}

/// The services for which a definition needs `service:write`, apart from a sidecar with the default name.
fn written_services(service: &Value) -> Vec<&str> {
    let sidecar = field(field(service, "connect"), "sidecarservice");
    let mut names = BTreeSet::new();

    for definition in [service, sidecar] {
        names.extend(field(definition, "name").as_str());
        names.extend(field(field(definition, "proxy"), "destinationservicename").as_str());
    }

    names.remove("");
    names.into_iter().collect()
}

/// Reads the values of the flag `-meta`.
pub fn parse_meta(pairs: &[String]) -> Result<Map<String, Value>, String> {
    let mut meta = Map::new();
    for pair in pairs {
        let (key, value) = parse_pair(pair, "-meta")?;
        meta.insert(key.to_owned(), json!(value));
    }
    Ok(meta)
}

fn parse_pair<'p>(pair: &'p str, flag: &str) -> Result<(&'p str, &'p str), String> {
    pair.split_once('=').ok_or_else(|| format!("Missing \"=\" value in argument of {flag}: {pair}"))
}

fn parse_tagged_address(address: &str) -> Result<Value, String> {
    let invalid = || format!("Invalid Tagged Address: {address}: expected HOST:PORT");
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "0"));
    let port: u16 = port.parse().map_err(|_| invalid())?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    if host.is_empty() {
        return Err(invalid());
    }
    Ok(json!({ "address": host, "port": port }))
}
