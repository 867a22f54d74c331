//! `rutter weight`: lists, sets or removes the weights by which the instances of a service share its traffic.

use super::failure::{CommandFailure, Outcome};
use super::instance_name::{self, Meaning};
use super::output;
use super::requests::{self, Common};
use super::{progress, status};
use api::{WeightEffect, WeightRule};
use clap::Args;
use client::{Query, Typed, path};
use http::Method;
use serde::de::DeserializeOwned;

/// Lists, sets or removes weights.
#[derive(Args)]
#[command(
    long_about = "Gives each selected instance of a service a weight, for example to send a canary a small share of the \
                  traffic. Without -id, -node or -tag it selects all instances. The weight also applies to instances that \
                  register later. Without WEIGHT, the command lists the weights that are set.",
    after_help = "Examples:\n  $ rutter weight web 9\n  $ rutter weight web 1 -tag=canary\n  $ rutter weight web -undo"
)]
pub struct Weight {
    /// A service, SERVICE@NODE or ID@NODE
    service: Option<String>,
    /// Weight of each selected instance, from 1 to 256
    weight: Option<u32>,
    /// Select the instances with this id
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    /// Select the instances on this node
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// Select the instances with this tag
    #[arg(long, value_name = "TAG")]
    tag: Option<String>,
    /// Remove the weight that was set with the same flags
    #[arg(long, visible_alias = "undo", requires = "service", conflicts_with = "weight")]
    reset: bool,
    #[command(flatten)]
    common: Common,
}

impl Weight {
    /// Sends the request and prints its result.
    pub async fn run(mut self) -> Outcome {
        self.resolve_name().await?;

        if self.reset {
            let was_set = self.send::<bool>(Method::DELETE).await?;
            let text = if was_set.body {
                "Removed the weight"
            } else {
                "No weight was set with these flags; `rutter weight` lists the weights and their flags"
            };
            return self.common.format.print(&was_set.json, || text.to_owned());
        }

        let Some(weight) = self.weight else { return self.list().await };

        let response = self.send::<WeightEffect>(Method::PUT).await?;
        self.common.format.print(&response.json, || {
            format!("Set the weight {weight}; instances selected now: {}", response.body.instances)
        })
    }

    async fn list(mut self) -> Outcome {
        let mut rules = self.send::<Vec<WeightRule>>(Method::GET).await?;

        let name = self.service.as_deref().unwrap_or_default();
        if rules.body.is_empty() && instance_name::asks_for_list(&self.common.client()?, name).await
        {
            self.service = None;
            rules = self.send(Method::GET).await?;
        }

        self.common.format.print(&rules.json, || table(&rules.body))
    }

    /// Moves the node and the id that the name contains into the flags.
    async fn resolve_name(&mut self) -> Outcome {
        let (Some(name), None) = (&self.service, &self.node) else { return Ok(()) };
        if !name.contains('@') {
            return Ok(());
        }

        let client = self.common.client()?;
        match instance_name::resolve(&client, &Query::new(), name).await.map_err(status::reason)? {
            Meaning::Service => {}
            Meaning::UnknownNode => progress::warn(&[format!(
                "the node in {name:?} is not registered, so all of it is taken as the name of a service; use -node instead"
            )]),
            Meaning::OnNode(selected) => {
                self.service = Some(selected.service);
                self.node = Some(selected.node);
                self.id = self.id.take().or(selected.id);
            }
        }
        Ok(())
    }

    async fn send<T: DeserializeOwned>(&self, method: Method) -> Result<Typed<T>, CommandFailure> {
        let path = path("/v1/rutter/weights/", self.service.as_deref().unwrap_or_default());
        let query = Query::new()
            .with_some("id", self.id.as_deref())
            .with_some("node", self.node.as_deref())
            .with_some("tag", self.tag.as_deref())
            .with_some("weight", self.weight.map(|weight| weight.to_string()).as_deref());

        Ok(requests::send(&self.common.client()?, method, &path, &query, "").await?)
    }
}

fn table(rules: &[WeightRule]) -> String {
    const COLUMNS: [&str; 5] = ["Service", "ID", "Node", "Tag", "Weight"];
    if rules.is_empty() {
        return "No weight is set".to_owned();
    }

    let mut rows = vec![COLUMNS.map(str::to_owned).to_vec()];
    for WeightRule { service, id, node, tag, weight } in rules {
        rows.push(vec![service.clone(), or_any(id), or_any(node), or_any(tag), weight.to_string()]);
    }

    output::columns(&rows)
}

fn or_any(selector: &str) -> String {
    if selector.is_empty() { "*".to_owned() } else { selector.to_owned() }
}
