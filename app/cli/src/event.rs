//! `rutter event`.

use super::failure::Outcome;
use super::flags::ConnectionFlags;
use super::output;
use clap::Args;
use client::{Query, path};
use regex::Regex;

/// Fires an event.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter event -name=deploy 1.2.3\n  $ rutter event -name=restart -service=web -tag=blue"
)]
pub struct Event {
    /// Name of the event
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    name: String,
    /// Send only to nodes whose name matches
    #[arg(long, value_name = "REGEX")]
    node: Option<String>,
    /// Send only to nodes with an instance of a matching service
    #[arg(long, value_name = "REGEX")]
    service: Option<String>,
    /// Send only to nodes whose instance has a matching tag; requires -service
    #[arg(long, value_name = "REGEX")]
    tag: Option<String>,
    #[command(flatten)]
    connection: ConnectionFlags,
    /// Payload of the event
    #[arg(value_name = "PAYLOAD", allow_hyphen_values = true)]
    payload: Vec<String>,
}

impl Event {
    /// Fires the event and prints its id.
    pub async fn run(self) -> Outcome {
        self.check()?;
        let payload = match self.payload.as_slice() {
            [] => String::new(),
            [payload] => payload.clone(),
            _ => return Err("Too many command line arguments.".into()),
        };
        let client = self.connection.client()?;
        let query = Query::new()
            .with_some("node", self.node.as_deref())
            .with_some("service", self.service.as_deref())
            .with_some("tag", self.tag.as_deref())
            .with_some("dc", self.connection.datacenter.as_deref());
        client.check_agent().await?;
        let fired = client.put(&path("/v1/event/fire/", &self.name), &query, payload).await;
        let fired = fired.and_then(|response| response.json());
        let event = fired.map_err(|error| format!("cannot fire event: {error}"))?;
        output::print(&format!("Event ID: {}", output::cell(&event["ID"])));
        Ok(())
    }

    fn check(&self) -> Result<(), String> {
        if self.name.is_empty() {
            return Err("Event name must be specified".to_owned());
        }
        for (what, given) in [("node", &self.node), ("service", &self.service), ("tag", &self.tag)]
        {
            if let Some(Err(error)) = given.as_deref().map(Regex::new) {
                return Err(format!("Failed to compile {what} filter regexp: {error}"));
            }
        }
        if self.tag.is_some() && self.service.is_none() {
            return Err("Cannot provide tag filter without service filter.".to_owned());
        }
        Ok(())
    }
}
