//! Takes a node out of its cluster, as far as its agent, its tokens and the servers still allow.
//!
//! A machine must be resettable after any loss, so a cluster that cannot be told is only a warning. The exception is a
//! server that votes in a working cluster: stopping it could cost the others their majority.

use super::node::Node;
use super::saved;
use crate::output::{self, items};
use crate::setup::place::is_in_use;
use crate::setup::saved_token::client_at;
use anyhow::{Context, anyhow, bail};
use client::{Client, ClientError, Query};
use http::Method;
use std::time::Duration;
use tokio::runtime::Runtime;

/// How long the agent may take to answer a question. It may wait for servers that are gone.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// How long the agent may take to tell the servers, and to leave.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(30);

/// A node that is about to leave.
pub struct Departure<'n> {
    node: &'n Node,
    runtime: Runtime,
    agent: Agent,
    /// Whether the node is a server that knows no other server.
    is_last_server: bool,
    /// Whether the node is a server with a vote and a leader.
    is_voting: bool,
}

/// How far the node's agent can be controlled.
enum Agent {
    Stopped,
    /// It runs, but accepts no token of this machine, or does not respond.
    Inaccessible(anyhow::Error),
    Accessible(Box<Client>),
}

impl<'n> Departure<'n> {
    /// Asks the agent about its cluster, and changes nothing.
    pub fn prepare(node: &'n Node) -> anyhow::Result<Departure<'n>> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let mut departure = Departure {
            node,
            runtime,
            agent: Agent::Stopped,
            is_last_server: false,
            is_voting: false,
        };
        if !is_in_use(&node.data) {
            return Ok(departure);
        }

        let anonymous = match anonymous_client(node) {
            Ok(client) => client,
            Err(error) => return Ok(Departure { agent: Agent::Inaccessible(error), ..departure }),
        };

        // These two requests need no token.
        if node.is_server() {
            let peers = departure.runtime.block_on(anonymous.get_json("/v1/status/peers", &read()));
            let ready = departure.runtime.block_on(anonymous.get("/v1/rutter/ready", &read()));

            departure.is_voting = ready.is_ok();
            departure.is_last_server =
                departure.is_voting && peers.is_ok_and(|peers| items(&peers).len() == 1);
        }

        departure.agent = match departure.runtime.block_on(authenticate(node, &anonymous)) {
            Ok(client) => Agent::Accessible(Box::new(client)),
            Err(error) => Agent::Inaccessible(error),
        };
        Ok(departure)
    }

    /// What will happen to the membership, for the user's confirmation.
    pub fn announcement(&self) -> String {
        let name = self.node.name();

        match &self.agent {
            _ if self.is_last_server => {
                format!(
                    "{name} is the last server, so its cluster ends, and its client agents get no more updates."
                )
            }
            Agent::Stopped if !self.has_been_member() => {
                "The node has no membership to give up.".to_owned()
            }
            Agent::Stopped if self.node.is_server() => format!(
                "The server {name} does not run, so it cannot give up its vote. If the other servers have no majority \
                 without it, start it first."
            ),
            Agent::Stopped => {
                format!("The agent of {name} does not run, so its cluster is not told.")
            }
            Agent::Inaccessible(_) if self.node.is_server() => format!(
                "The server {name} takes no command from here, so it cannot give up its vote. The other servers need \
                 a majority without it."
            ),
            Agent::Inaccessible(_) => format!(
                "The agent of {name} is stopped by a signal, because it takes no command from here."
            ),
            Agent::Accessible(_) if self.node.is_server() => {
                format!("The server {name} leaves its cluster.")
            }
            Agent::Accessible(_) => {
                format!("{name} leaves its cluster, and its instances are withdrawn.")
            }
        }
    }

    fn has_been_member(&self) -> bool {
        self.node.data.join(config::steps::FILE).exists()
    }

    /// Leaves the cluster, and returns what an operator still has to do there. After an error, the node still runs.
    pub fn leave(self) -> anyhow::Result<Option<String>> {
        let name = self.node.name();
        let removal = format!("run `rutter nodes remove {name}` as an operator of that cluster");

        // Its data is the cluster, and stays usable if the server only stops.
        if self.is_last_server {
            return Ok(None);
        }

        let cause = match &self.agent {
            Agent::Stopped if !self.has_been_member() => return Ok(None),
            Agent::Stopped => "the agent was not running".to_owned(),
            Agent::Inaccessible(error) => format!("{error:#}"),
            Agent::Accessible(client) => match self.runtime.block_on(retire(client)) {
                Ok(Left::WithItsTokens) => {
                    output::print(&format!(
                        "{name} has left its cluster, and its tokens are revoked."
                    ));
                    return Ok(None);
                }
                Ok(Left::Only) => {
                    return Ok(Some(format!(
                        "{name} has left, but no server has confirmed the end of its access. Unless this machine is a copy \
                         of a node that still runs, {removal}."
                    )));
                }
                Err(error) => error.to_string(),
            },
        };

        // The agent may have left although its response was lost.
        if self.is_voting && is_in_use(&self.node.data) {
            bail!(
                "the server {name} still votes, and could not leave; nothing changed. The cause: {cause}\n\
                 If you cannot remove that cause, run `rutter nodes remove {name} -force` on another server, and rerun \
                 this command"
            );
        }

        let remains = if self.node.is_server() { "counts it as a server" } else { "lists it" };
        Ok(Some(format!(
            "the cluster was not told that {name} is gone: {cause}. If it still {remains}, {removal}."
        )))
    }
}

/// Tells the servers that the node is no load balancer any more, so that its token ends and no command waits for it.
pub fn resign_as_load_balancer(node: &Node) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let client = runtime.block_on(authenticate(node, &anonymous_client(node)?))?;

    let path = client::path("/v1/rutter/grants/", node.name());
    let rights = api::MachineRights { load_balancer: true, ..api::MachineRights::default() };
    let body = serde_json::json!(rights).to_string();

    runtime.block_on(client.request(Method::DELETE, &path, &read(), body))?;
    Ok(())
}

/// What a node has given up.
enum Left {
    WithItsTokens,
    Only,
}

async fn retire(client: &Client) -> Result<Left, ClientError> {
    let query = Query::new().with_timeout(LEAVE_TIMEOUT);

    // This fails without a server, and the node can then still leave.
    if client.request(Method::POST, "/v1/rutter/retire", &query, "").await.is_ok() {
        return Ok(Left::WithItsTokens);
    }

    client.put("/v1/agent/leave", &query, "").await.map(|_| Left::Only)
}

fn read() -> Query {
    Query::new().with_timeout(READ_TIMEOUT)
}

/// A client of the node's own agent, without a token.
fn anonymous_client(node: &Node) -> anyhow::Result<Client> {
    let saved = || saved::of_node(node).into_iter().find_map(|credentials| credentials.agent);
    let address = node.api().map(|address| address.to_string()).or_else(saved);
    let address = address.context("the agent has no fixed HTTP port")?;

    client_at(&address, None)
}

/// Finds a token that the agent accepts, and makes sure that the agent at this port is the node's.
async fn authenticate(node: &Node, anonymous: &Client) -> anyhow::Result<Client> {
    let mut tokens =
        Vec::from_iter(saved::of_node(node).into_iter().map(|credentials| credentials.token));
    tokens.push(node.state.user_token.clone());
    tokens.retain(|token| !token.is_empty());
    tokens.dedup();

    let own_id = std::fs::read_to_string(node.data.join("node-id")).unwrap_or_default();
    let mut failure = anyhow!("this machine has no token for its agent");

    for token in tokens {
        let client = anonymous.with_token(&token);

        match client.get_json("/v1/agent/self", &read()).await {
            Ok(agent) if agent["Config"]["NodeID"] == own_id.trim() => return Ok(client),
            Ok(_) => bail!("another agent responds at {}", anonymous.url()),
            Err(error) => failure = error.into(),
        }
    }
    Err(failure)
}
