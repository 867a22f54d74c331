//! The requests of the `acl` commands, which are the same for all kinds of objects.

use super::given;
use super::print::Style;
use crate::failure::{CommandFailure, Outcome};
use crate::flags::ConnectionFlags;
use crate::output::{self, items, text};
use clap::Args;
use client::{Client, ClientError, Query, path};
use gocompat::quote;
use http::Method;
use model::acl::{ANONYMOUS, GLOBAL_MANAGEMENT, GLOBAL_READ_ONLY};
use serde_json::Value;
use uuid::fmt::Hyphenated;

const PREFIX: &str = "/v1/acl/";

/// The flags of a command that prints objects.
#[derive(Args)]
pub struct Printing {
    #[command(flatten)]
    pub style: Style,
    #[command(flatten)]
    connection: ConnectionFlags,
}

/// The endpoints below `/v1/acl/` of one agent.
pub struct Api {
    client: Client,
    connection: ConnectionFlags,
    /// How objects are printed.
    pub style: Style,
}

/// A kind of object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Noun {
    Token,
    Policy,
    Role,
    AuthMethod,
    BindingRule,
}

impl Noun {
    /// Its name within a sentence.
    pub fn word(self) -> &'static str {
        match self {
            Noun::Token => "token",
            Noun::Policy => "policy",
            Noun::Role => "role",
            Noun::AuthMethod => "auth method",
            Noun::BindingRule => "binding rule",
        }
    }

    /// Its name at the beginning of a sentence.
    fn title(self) -> String {
        let (first, rest) = self.word().split_at(1);
        format!("{}{rest}", first.to_ascii_uppercase())
    }

    fn path(self) -> String {
        self.word().replace(' ', "-")
    }

    fn list_path(self) -> String {
        if self == Noun::Policy { "policies".to_owned() } else { format!("{}s", self.path()) }
    }

    /// The member that identifies an object in a path.
    fn id_member(self) -> &'static str {
        match self {
            Noun::Token => "AccessorID",
            Noun::AuthMethod => "Name",
            Noun::Policy | Noun::Role | Noun::BindingRule => "ID",
        }
    }
}

impl Printing {
    /// Prepares requests to the agent, whose objects are printed in the style of the flags.
    pub fn open(&self) -> Result<Api, CommandFailure> {
        Ok(Api { style: self.style, ..Api::open(&self.connection)? })
    }
}

impl Api {
    /// Prepares requests to the agent.
    pub fn open(connection: &ConnectionFlags) -> Result<Api, CommandFailure> {
        Ok(Api {
            client: connection.client()?,
            connection: connection.clone(),
            style: Style::default(),
        })
    }

    /// Reads a path below `/v1/acl/`.
    pub async fn get(&self, rest: &str) -> Result<Value, ClientError> {
        self.get_with(rest, |query| query).await
    }

    /// The same with more parameters.
    pub async fn get_with(
        &self,
        rest: &str,
        more: impl FnOnce(Query) -> Query,
    ) -> Result<Value, ClientError> {
        self.client.get_json(&path(PREFIX, rest), &more(self.connection.query())).await
    }

    /// Reads a path; `None` for 404.
    pub async fn find(&self, rest: &str) -> Result<Option<Value>, ClientError> {
        self.client.find_json(&path(PREFIX, rest), &self.connection.query()).await
    }

    /// Writes to a path.
    pub async fn put(&self, rest: &str, body: &Value) -> Result<Value, ClientError> {
        self.send(Method::PUT, rest, body.to_string()).await
    }

    /// Sends a request that is not a read.
    pub async fn send(
        &self,
        method: Method,
        rest: &str,
        body: String,
    ) -> Result<Value, ClientError> {
        let path = path(PREFIX, rest);
        let query = self.connection.write();
        let response = self.client.request(method, &path, &query, body).await?;
        response.print_warning();
        response.json()
    }

    /// The id that begins with `prefix`, or that of the built-in object with this name.
    pub async fn complete(&self, noun: Noun, prefix: &str) -> Result<String, String> {
        match (noun, prefix) {
            (Noun::Token, "anonymous") => return Ok(ANONYMOUS.to_string()),
            (Noun::Policy, "global-management") => return Ok(GLOBAL_MANAGEMENT.to_string()),
            (Noun::Policy, "builtin/global-read-only") => return Ok(GLOBAL_READ_ONLY.to_string()),
            _ if prefix.len() == Hyphenated::LENGTH => return Ok(prefix.to_owned()),
            _ => {}
        }
        let all = self.get(&noun.list_path()).await.map_err(|error| error.to_string())?;
        let ids = items(&all).iter().map(|object| text(&object[noun.id_member()]));
        let word = if noun == Noun::BindingRule { "rule" } else { noun.word() };
        // An empty prefix is usually an unset variable of a script, and must not select the only object.
        match ids.filter(|id| !prefix.is_empty() && id.starts_with(prefix)).collect::<Vec<_>>()[..]
        {
            [id] => Ok(id.to_owned()),
            [] => Err(format!("No such {word} ID with prefix: {prefix}")),
            _ => Err(format!("Partial {word} ID is not unique")),
        }
    }

    /// As [`Api::complete`], for the object that a command is about.
    pub async fn id(&self, noun: Noun, prefix: &str) -> Result<String, String> {
        let id = self.complete(noun, prefix).await;
        id.map_err(|error| format!("cannot determine {} ID: {error}", noun.word()))
    }

    /// The id of the policy or role that `-id` or else `-name` selects.
    pub async fn id_or_name(
        &self,
        noun: Noun,
        id: &Option<String>,
        name: &Option<String>,
    ) -> Result<String, String> {
        let name = match (given(id), given(name)) {
            (Some(prefix), _) => return self.id(noun, prefix).await,
            (None, Some(name)) => name,
            (None, None) => return Err("Must specify either the -id or -name parameters".into()),
        };
        let word = noun.word();
        let why = match self.find(&format!("{word}/name/{name}")).await {
            Ok(Some(object)) => return Ok(text(&object["ID"]).to_owned()),
            Ok(None) => format!("No such {word} with name: {name}"),
            Err(error) => format!("Failed to find {word} with name {name}: {error}"),
        };
        Err(format!("cannot determine {word} ID: {why}"))
    }

    /// The object with this id, which must exist.
    pub async fn read(&self, noun: Noun, id: &str) -> Result<Value, String> {
        let by = if noun == Noun::AuthMethod { "name" } else { "ID" };
        self.read_at(noun, &format!("{}/{id}", noun.path()), by, id).await
    }

    /// The policy or role with this name, which must exist.
    pub async fn read_named(&self, noun: Noun, name: &str) -> Result<Value, String> {
        self.read_at(noun, &format!("{}/name/{name}", noun.path()), "name", name).await
    }

    async fn read_at(&self, noun: Noun, rest: &str, by: &str, key: &str) -> Result<Value, String> {
        match self.find(rest).await {
            Ok(Some(object)) => Ok(object),
            Ok(None) if noun == Noun::Policy => Err(format!("policy not found: {key}")),
            Ok(None) => Err(format!("{} not found with {by} {}", noun.title(), quote(key))),
            Err(error) => Err(format!("cannot read {} {}: {error}", noun.word(), quote(key))),
        }
    }

    /// Prints all objects of a kind; only those of an auth method if one is given.
    pub async fn list(&self, noun: Noun, method: Option<&str>) -> Outcome {
        let rest = noun.list_path();
        let all = self.get_with(&rest, |query| query.with_some("authmethod", method)).await;
        let word = noun.word();
        self.style
            .list(noun, &all.map_err(|why| format!("Failed to retrieve the {word} list: {why}"))?)
    }

    /// Creates an object and prints it.
    pub async fn create(&self, noun: Noun, object: &Value) -> Outcome {
        let created = self.put(&noun.path(), object).await;
        let word = noun.word();
        self.style.one(noun, &created.map_err(|why| format!("Failed to create new {word}: {why}"))?)
    }

    /// Replaces an object and prints it.
    pub async fn update(&self, noun: Noun, object: &Value) -> Outcome {
        let id = text(&object[noun.id_member()]);
        match self.put(&format!("{}/{id}", noun.path()), object).await {
            Ok(updated) => self.style.one(noun, &updated),
            Err(why) if noun == Noun::Token => {
                Err(format!("Failed to update token {id}: {why}").into())
            }
            Err(why) => Err(format!("cannot update {} {}: {why}", noun.word(), quote(id)).into()),
        }
    }

    /// Deletes an object and confirms it.
    pub async fn delete(&self, noun: Noun, id: &str) -> Outcome {
        let rest = format!("{}/{id}", noun.path());
        let deleted = self.send(Method::DELETE, &rest, String::new()).await;
        deleted.map_err(|why| format!("cannot delete {} {}: {why}", noun.word(), quote(id)))?;
        output::print(&format!("{} {} deleted successfully", noun.title(), quote(id)));
        Ok(())
    }
}
