//! `rutter acl`: manages tokens, policies, roles, and what a login needs.
//!
//! The commands keep objects as the agent's JSON, so that an update does not lose fields that it does not know.

mod api;
mod auth_method;
mod binding_rule;
mod expanded;
mod links;
mod policy;
mod print;
mod role;
mod templated;
mod token;

use super::dialect::Dialect;
use super::failure::Outcome;
use super::flags::ClientFlags;
use super::{kv, output};
use clap::{Args, Subcommand};
use client::Query;
use gocompat::quote;
use serde_json::json;
use token::NewTokenOutput;

/// Manages access control.
#[derive(Subcommand)]
pub enum Acl {
    /// Manage the methods by which programs log in
    #[command(subcommand)]
    AuthMethod(auth_method::Command),
    /// Manage the rules that decide which rights a login gets
    #[command(subcommand)]
    BindingRule(binding_rule::Command),
    /// Create the first management token
    Bootstrap(Bootstrap),
    /// Manage policies, which are rules with a name
    #[command(subcommand)]
    Policy(policy::Command),
    /// Manage roles, which are sets of policies and identities
    #[command(subcommand)]
    Role(role::Command),
    /// Set one of the tokens that the agent itself uses
    SetAgentToken(SetAgentToken),
    /// Show the built-in policies that have a variable
    #[command(subcommand)]
    TemplatedPolicy(templated::Command),
    /// Manage tokens
    #[command(subcommand)]
    Token(token::Command),
}

impl Acl {
    /// Runs the subcommand.
    pub async fn run(self, dialect: Dialect) -> Outcome {
        match self {
            Acl::AuthMethod(command) => command.run().await,
            Acl::BindingRule(command) => command.run().await,
            Acl::Bootstrap(command) => command.run().await,
            Acl::Policy(command) => command.run(dialect).await,
            Acl::Role(command) => command.run().await,
            Acl::SetAgentToken(command) => command.run().await,
            Acl::TemplatedPolicy(command) => command.run().await,
            Acl::Token(command) => command.run().await,
        }
    }
}

#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter acl bootstrap\n  $ rutter acl bootstrap secret.txt")]
pub struct Bootstrap {
    #[command(flatten)]
    output: NewTokenOutput,
    /// A file with the UUID to use as the token's secret, or - for stdin; default: a random one
    #[arg(value_name = "FILE")]
    files: Vec<String>,
}

impl Bootstrap {
    async fn run(self) -> Outcome {
        let secret = match self.files.as_slice() {
            [] => Ok(String::new()),
            [file] if file == "-" => read_text(file),
            [file] => read_text(&format!("@{file}")),
            _ => return Err("This command takes up to one argument".into()),
        };
        let secret = secret.map_err(|error| format!("cannot read provided token: {error}"))?;
        let body = json!({ "BootstrapSecret": secret.trim() });
        let token = self.output.open()?.put("bootstrap", &body).await;
        let mut token = token.map_err(|error| format!("Failed ACL bootstrapping: {error}"))?;
        token.as_object_mut().map(|members| members.shift_remove("ID"));
        self.output.print(&token)
    }
}

#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter acl set-agent-token agent @agent.token\n  \
                        $ rutter acl set-agent-token default - < default.token")]
pub struct SetAgentToken {
    #[command(flatten)]
    client: ClientFlags,
    /// The type (default, agent, recovery, replication, config_file_service_registration or dns), and the secret as
    /// text, @FILE or - for stdin
    #[arg(value_names = ["TYPE", "TOKEN"], num_args = 0..)]
    arguments: Vec<String>,
}

/// The types of an agent's tokens, with their names in the path.
const AGENT_TOKENS: &[(&str, &str)] = &[
    ("default", "default"),
    ("agent", "agent"),
    ("recovery", "agent_recovery"),
    ("replication", "replication"),
    ("config_file_service_registration", "config_file_service_registration"),
    ("dns", "dns"),
];

impl SetAgentToken {
    async fn run(self) -> Outcome {
        let in_path = |kind: &str| AGENT_TOKENS.iter().find(|(known, _)| *known == kind);
        let given = match self.arguments.as_slice() {
            [] => Err("Missing TYPE and TOKEN arguments".to_owned()),
            [kind] if in_path(kind).is_some() => Err("Missing TOKEN argument".to_owned()),
            [_] => Err("MISSING TYPE argument".to_owned()),
            [kind, secret] => read_text(secret).map(|secret| (kind, secret)),
            more => Err(format!("Too many arguments: expected 2 got {}", more.len())),
        };
        let (kind, secret) = given?;
        let (_, name) = in_path(kind).ok_or("Unknown token type")?;
        // A file usually ends with a line feed, which no secret contains.
        let body = json!({ "Token": secret.trim() }).to_string();
        let client = self.client.client_of_own_agent()?;
        let path = format!("/v1/agent/token/{name}");
        let set = client.put(&path, &Query::new(), body).await;
        set.map_err(|error| format!("Failed to set ACL token {}: {error}", quote(kind)))?;
        output::print(&format!("ACL token {} set successfully", quote(kind)));
        Ok(())
    }
}

/// Reads the text that an argument names: `@FILE`, `-` for stdin, or the argument itself.
fn read_text(argument: &str) -> Result<String, String> {
    algorithms::text::decode(&kv::read_data(argument)?)
        .map_err(|error| format!("{argument}: {error}"))
}

/// The value of a flag, unless it is missing or empty.
fn given(flag: &Option<String>) -> Option<&str> {
    flag.as_deref().filter(|value| !value.is_empty())
}

/// The value of a flag that a command needs.
pub(super) fn required<'f>(flag: &'f Option<String>, name: &str) -> Result<&'f str, String> {
    given(flag).ok_or_else(|| format!("Missing required '-{name}' flag"))
}

/// Parses a flag with a duration in Go's format, and returns it in that format.
fn duration(text: &str) -> Result<String, String> {
    gocompat::duration::parse(text)
        .map(gocompat::duration::format)
        .map_err(|error| error.to_string())
}
