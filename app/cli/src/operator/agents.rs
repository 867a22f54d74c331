//! `rutter operator agents` and `rutter operator shut-out`.

use crate::failure::Outcome;
use crate::flags::ClientFlags;
use crate::output::{self, escaped};
use crate::requests::{Common, cannot};
use crate::status;
use api::{AgentRules, AgentRulesChange};
use clap::Args;
use client::{Query, path};
use http::Method;
use serde_json::json;

/// Shows or sets what servers allow client agents beyond their tokens.
#[derive(Args)]
#[command(
    long_about = "Shows or sets what servers allow client agents beyond their tokens. A change that would affect agents \
                  lists them, and is made only with -force.",
    after_help = "Examples:\n  $ rutter operator agents\n  $ rutter operator agents -require-tokens=true -dry-run"
)]
pub struct Agents {
    /// Whether an agent needs a token even for its own node
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = gocompat::number::parse_bool)]
    require_tokens: Option<bool>,
    /// Only list the agents that the change would affect
    #[arg(long)]
    dry_run: bool,
    /// Make the change although it affects agents
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    common: Common,
}

/// Shuts a client agent out of the cluster, or admits it again.
#[derive(Args)]
#[command(
    long_about = "Shuts a client agent out: servers refuse its requests and its certificates, it is no member any more, \
                  and its services are removed.",
    after_help = "Examples:\n  $ rutter operator shut-out web-7\n  $ rutter operator shut-out -undo web-7"
)]
pub struct ShutOut {
    /// The node's name
    node: String,
    /// Admit the name again; its former certificates stay invalid
    #[arg(long)]
    undo: bool,
    /// Also shut out a name that no node has
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    client: ClientFlags,
}

const PATH: &str = "/v1/rutter/agents";

impl Agents {
    /// Prints the rules, after changing them if that is requested.
    pub async fn run(self) -> Outcome {
        let client = self.common.client()?;
        let query = Query::new().with_flag("dry-run", self.dry_run).with_flag("force", self.force);
        let change = AgentRulesChange { require_tokens: self.require_tokens, ..Default::default() };
        let body = json!(change).to_string();
        let found = match self.require_tokens {
            None => client.get_typed::<AgentRules>(PATH, &Query::new()).await,
            Some(_) => client.put(PATH, &query, body).await.and_then(|response| response.typed()),
        };
        let found = found.map_err(cannot("read or change the rules for agents"))?;
        self.common.format.print(&found.json, || pretty(&found.body))?;
        match found.body.applied == Some(false) && !self.dry_run {
            true => Err("Nothing was changed. Give these agents tokens, or add -force.".into()),
            false => Ok(()),
        }
    }
}

fn pretty(found: &AgentRules) -> String {
    let mut text = format!("Require tokens: {}", found.require_tokens);
    let shut_out: Vec<_> = found.shut_out.iter().map(|node| escaped(node)).collect();
    if !shut_out.is_empty() {
        text += &format!("\nShut out: {}", shut_out.join(", "));
    }
    let affected: String =
        found.affected.iter().map(|it| format!("\n- {}", escaped(&it.text))).collect();
    text + &match (found.applied, affected.is_empty()) {
        _ if !found.acls => {
            "\nThe cluster has no ACLs, so every agent may do everything.".to_owned()
        }
        (Some(false), true) => "\nThe change would affect no agent.".to_owned(),
        (_, true) => String::new(),
        (None, _) => format!("\nStricter rules would affect:{affected}"),
        (Some(false), _) => format!("\nThe change would affect:{affected}"),
        (Some(true), _) => format!("\nThe change affects:{affected}"),
    }
}

impl ShutOut {
    /// Sends the request, and prints what is left to do.
    pub async fn run(self) -> Outcome {
        let client = self.client.client()?;
        let node = &self.node;
        let path = path("/v1/rutter/shut-out/", node);
        let query = Query::new().with_flag("force", self.force);
        let response = client
            .request(if self.undo { Method::DELETE } else { Method::PUT }, &path, &query, "")
            .await;
        response.and_then(|it| it.json()).map_err(status::reason)?;
        output::print(&match self.undo {
            true => format!(
                "{node} is admitted again. If it has a certificate of the cluster, restart it for a new one."
            ),
            false => format!(
                "{node} is shut out.\nIt still has the gossip key and the tokens that were used on it: replace the key with \
                 `rutter keyring`, and delete those tokens."
            ),
        });
        Ok(())
    }
}
