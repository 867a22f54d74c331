//! `rutter access-key`: creates, lists and deletes the access keys of Cloud Map and Route 53.
//!
//! A key is an ACL token with one templated policy for each namespace, so the command needs only the API for tokens.
//! `endpoint` finds out how clients reach the servers, and `variables` prints that.
//!
//! Decision 0020.

mod endpoint;
mod variables;

use catalog::acl::templates::{self, CLOUD_MAP, CLOUD_MAP_READ_ONLY};
use clap::{Args, Subcommand};
use client::failure::{CommandFailure, Outcome};
use client::flags::{ClientFlags, variable};
use client::output::{self, Format, items, text};
use client::{Client, ClientError, Query, status};
use endpoint::Endpoint;
use http::Method;
use serde::Serialize;
use serde_json::{Value, json};
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;
use url::Url;
use uuid::Uuid;
use variables::{Syntax, Variables};

/// The id of an access key that is a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyId {
    pub accessor: Uuid,
}

impl KeyId {
    /// Tells these keys from the arbitrary ones that a server without `access_keys` accepts.
    const PREFIX: &str = "RUTTER";

    pub fn parse(text: &str) -> Option<KeyId> {
        let accessor = Uuid::try_parse(text.strip_prefix(KeyId::PREFIX)?).ok()?;

        // Everybody knows the secret of the anonymous token, so it is no key.
        (accessor != model::acl::ANONYMOUS).then_some(KeyId { accessor })
    }

    fn of_token(token: &Value) -> Option<KeyId> {
        Some(KeyId { accessor: text(&token["AccessorID"]).parse().ok()? })
    }

    fn path(self) -> String {
        format!("/v1/acl/token/{}", self.accessor)
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}{:X}", KeyId::PREFIX, self.accessor.simple())
    }
}

/// Manages the access keys of Cloud Map.
#[derive(Args)]
#[command(
    subcommand_required = true,
    after_help = "Examples:\n  $ eval \"$(rutter access-key create shop.internal)\"\n  $ rutter access-key list"
)]
pub struct AccessKeyCommand {
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand)]
enum Action {
    /// Create a key for some namespaces, and print the variables for aws and its SDKs
    Create(Create),
    /// List the keys, without their secrets
    List(List),
    /// Delete a key
    Delete(Delete),
}

#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ eval \"$(rutter access-key create shop.internal shop.example)\"\n  \
                  $ rutter access-key create -read-only -format=env shop.internal \\\n      > discovery.env"
)]
struct Create {
    /// Names of the namespaces, which need not exist yet
    #[arg(value_name = "NAMESPACE", required = true, value_parser = parse_namespace)]
    namespaces: Vec<String>,
    /// Let the key discover and list, but change nothing
    #[arg(long)]
    read_only: bool,
    /// Time until the key expires; default: never
    #[arg(long, value_name = "DURATION", value_parser = status::duration)]
    ttl: Option<Duration>,
    /// What the key is for, as the list shows it
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Region to print; default: the region of the namespaces, or else your AWS_REGION, or us-east-1
    #[arg(long, value_name = "REGION", value_parser = parse_region)]
    region: Option<String>,
    /// URL at which clients reach the servers; default: the HTTPS port of one server
    #[arg(long, value_name = "URL", value_parser = endpoint::parse_url)]
    endpoint: Option<Url>,
    /// File to write the CA certificates to; default: a file beside your saved credentials
    #[arg(long, value_name = "FILE")]
    ca_bundle: Option<PathBuf>,
    /// Syntax of the variables
    #[arg(long, value_enum, default_value_t)]
    format: Syntax,
    #[command(flatten)]
    client: ClientFlags,
}

#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter access-key list")]
struct List {
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    client: ClientFlags,
}

#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter access-key delete \"$AWS_ACCESS_KEY_ID\"")]
struct Delete {
    /// ID of the key, as in AWS_ACCESS_KEY_ID
    #[arg(value_parser = parse_id)]
    id: KeyId,
    #[command(flatten)]
    client: ClientFlags,
}

fn parse_namespace(name: &str) -> Result<String, &'static str> {
    templates::check_namespace(name)?;

    // The servers would accept these, but the key would be for a namespace with that odd name.
    if name.contains(['*', ',']) {
        return Err("give each namespace by its full name, as an argument of its own");
    }
    Ok(name.to_owned())
}

fn parse_region(name: &str) -> Result<String, &'static str> {
    if crate::signature::is_region(name) {
        Ok(name.to_owned())
    } else {
        Err("it must be a region such as eu-west-1")
    }
}

fn parse_id(text: &str) -> Result<KeyId, &'static str> {
    KeyId::parse(text.trim()).ok_or("it must be an ID from `rutter access-key list`")
}

impl integration::Run for AccessKeyCommand {
    fn execute(self) -> Outcome {
        client::run(async {
            match self.action {
                Action::Create(create) => create.run().await,
                Action::List(list) => list.run().await,
                Action::Delete(delete) => delete.run().await,
            }
        })
    }
}

impl Create {
    async fn run(self) -> Outcome {
        let client = self.client.client()?;

        // Whatever else can fail comes first, so that a failure leaves no key behind.
        let own_token = client.get("/v1/acl/token/self", &Query::new()).await;
        own_token.map_err(|error| failure("create the access key", error))?;
        let endpoint =
            Endpoint::find(&client, self.endpoint.clone(), self.ca_bundle.clone()).await?;

        let token = self.create_token(&client).await?;
        let id = KeyId::of_token(&token).ok_or("The server's response contains no token")?;
        let secret = text(&token["SecretID"]);

        let existing = endpoint.regions_of_namespaces(secret).await.unwrap_or_else(|warning| {
            output::eprint(&format!("Warning: {warning}"));
            Vec::new()
        });
        let own_region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
        let region = self.region.unwrap_or_else(|| variables::region(&existing, own_region));

        let variables = Variables { id, secret, region: &region, endpoint: &endpoint };
        output::print(&variables.text(self.format));
        output::eprint(&format!("Created access key {id} for {}.", self.namespaces.join(", ")));
        Ok(())
    }

    async fn create_token(&self, client: &Client) -> Result<Value, CommandFailure> {
        let template = if self.read_only { CLOUD_MAP_READ_ONLY.name } else { CLOUD_MAP.name };
        let links = self
            .namespaces
            .iter()
            .map(|name| json!({ "TemplateName": template, "TemplateVariables": { "Name": name } }));

        let mut request = json!({
            "Description": self.description.as_deref().unwrap_or_default(),
            "TemplatedPolicies": Value::from_iter(links),
        });
        if let Some(ttl) = self.ttl {
            request["ExpirationTTL"] = format!("{}ms", ttl.as_millis()).into();
        }

        let response = client.put("/v1/acl/token", &Query::new(), request.to_string()).await;
        response.and_then(|it| it.json()).map_err(|error| failure("create the access key", error))
    }
}

/// A key, as the list shows it.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Listed {
    #[serde(rename = "ID")]
    id: String,
    namespaces: Vec<ListedNamespace>,
    expires: Option<String>,
    description: String,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ListedNamespace {
    name: String,
    read_only: bool,
}

impl Listed {
    /// `None` if the token is no access key.
    fn of_token(token: &Value) -> Option<Listed> {
        let mut namespaces = Vec::new();
        for link in items(&token["TemplatedPolicies"]) {
            let template = templates::named(text(&link["TemplateName"]));

            if let Some(access) = template.and_then(|it| it.namespace_access) {
                namespaces.push(ListedNamespace {
                    name: text(&link["TemplateVariables"]["name"]).to_owned(),
                    read_only: access == catalog::acl::Access::Read,
                });
            }
        }
        if namespaces.is_empty() {
            return None;
        }

        Some(Listed {
            id: KeyId::of_token(token)?.to_string(),
            namespaces,
            expires: token["ExpirationTime"].as_str().map(str::to_owned),
            description: text(&token["Description"]).to_owned(),
        })
    }

    fn row(&self) -> Vec<String> {
        let namespaces = self.namespaces.iter().map(|ListedNamespace { name, read_only }| {
            if *read_only { format!("{name} (read-only)") } else { name.clone() }
        });

        vec![
            self.id.clone(),
            Vec::from_iter(namespaces).join(", "),
            self.expires.clone().unwrap_or_else(|| "never".to_owned()),
            output::escaped(&self.description).into_owned(),
        ]
    }
}

impl List {
    async fn run(self) -> Outcome {
        let tokens = self.client.client()?.get_json("/v1/acl/tokens", &Query::new()).await;
        let tokens = tokens.map_err(|error| failure("list the access keys", error))?;
        let keys = Vec::from_iter(items(&tokens).iter().filter_map(Listed::of_token));

        self.format.print(&json!(keys), || {
            if keys.is_empty() {
                return "There are no access keys".to_owned();
            }

            let heading = ["ID", "Namespaces", "Expires", "Description"].map(str::to_owned);
            let rows = [heading.to_vec()].into_iter().chain(keys.iter().map(Listed::row));
            output::columns(&Vec::from_iter(rows))
        })
    }
}

impl Delete {
    async fn run(self) -> Outcome {
        let Delete { id, client } = self;
        let client = client.client()?;
        let failed = |error| failure("delete the access key", error);

        // The list tells a missing key from a refused caller, which a read of the token would not.
        let tokens = client.get_json("/v1/acl/tokens", &Query::new()).await.map_err(failed)?;
        let is_the_key =
            |token: &Value| KeyId::of_token(token) == Some(id) && Listed::of_token(token).is_some();
        if !items(&tokens).iter().any(is_the_key) {
            output::print(&format!("There is no access key {id}, so nothing was deleted."));
            return Ok(());
        }

        client.request(Method::DELETE, &id.path(), &Query::new(), "").await.map_err(failed)?;
        output::print(&format!("Deleted access key {id}. What it has registered stays."));
        Ok(())
    }
}

fn failure(action: &str, error: ClientError) -> CommandFailure {
    let cause = match error {
        ClientError::ErrorStatus { code: 401, .. } => {
            "this cluster has no ACLs. Any key works there, unless cloud_map.access_keys names some"
                .to_owned()
        }
        other => status::reason(other),
    };

    format!("cannot {action}: {cause}").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ids_with_the_prefix_name_a_token() {
        let id = KeyId { accessor: Uuid::from_u128(0xab << 120) };
        assert_eq!(id.to_string(), "RUTTERAB000000000000000000000000000000");
        assert_eq!(KeyId::parse(&id.to_string()), Some(id));

        let anonymous = KeyId { accessor: model::acl::ANONYMOUS }.to_string();
        for other in ["any", "RUTTER", "RUTTERKEY", &id.accessor.to_string(), &anonymous] {
            assert_eq!(KeyId::parse(other), None, "{other}");
        }
    }
}
