//! The node `n1` of a story, with the configuration of the recording.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use testkit::reserve_port;

use super::tokens::{self, MANAGEMENT, Tokens};
use super::{Role, items, members};
use crate::server::{Launch, Process, START, Server};
use crate::wait::{SOON, let_pass, until};

/// A running node.
pub struct Node {
    pub server: Server,
    /// The tokens for requests, if the node has ACLs.
    pub tokens: Option<Tokens>,
    launch: Launch,
    /// The server `s0`, if the node is a client agent.
    _upstream: Option<Process>,
}

impl Node {
    /// Starts a node with a story's own settings, and with its files in this directory.
    pub fn start(settings: &Value, role: Role, directory: &Path) -> Result<Node> {
        let [http, dns, server, lan, wan] = [(); 5].map(|()| reserve_port());
        let common = json!({
            "node_name": "n1", "node_id": "11111111-1111-1111-1111-111111111111", "bind_addr": "127.0.0.1",
            "server": true, "bootstrap_expect": 1, "data_dir": directory.join("data"),
            "disable_update_check": true, "log_level": "warn", "performance": { "raft_multiplier": 1 },
            "ports": {
                "http": http, "dns": dns, "server": server, "serf_lan": lan, "serf_wan": wan,
                "grpc": -1, "grpc_tls": -1,
            },
        });
        let with = |own: Value| {
            let all = [&common, settings, &own].into_iter().flat_map(members);
            let mut config: Value = all.map(|(key, value)| (key, value.clone())).collect();

            // The stories were recorded with Consul, whose default differs.
            let truncates = &mut config["dns_config"]["enable_truncate"];
            if truncates.is_null() {
                *truncates = false.into();
            }
            Launch::bare(&["agent"]).config(&config)
        };
        let (launch, _upstream) = match role {
            Role::Server => (with(json!({})), None),
            Role::Protected => (with(tokens::settings()), None),
            Role::Client => {
                let upstream = with(json!({
                    "node_name": "s0", "node_id": "", "node_meta": {}, "data_dir": directory.join("server"),
                    "ports": { "http": -1, "dns": -1, "server": server, "serf_lan": wan },
                }));
                let client = with(json!({
                    "server": false, "bootstrap_expect": 0, "leave_on_terminate": false,
                    "retry_interval": "100ms", "retry_join": [format!("127.0.0.1:{wan}")],
                }));
                (client, Some(upstream.spawn()?))
            }
        };

        let server = start(&launch)?;
        let tokens = (role == Role::Protected).then(|| Tokens::new(server.client())).transpose()?;
        Ok(Node { server, tokens, launch, _upstream })
    }

    /// Stops the node, and starts it with the same data.
    pub fn restart(&mut self) -> Result<()> {
        self.server.process.signal(Signal::SIGTERM)?;
        self.server.process.wait_end(SOON)?;
        self.server = start(&self.launch)?;
        Ok(())
    }
}

/// Waits until the server is healthy, and both it and the node have published their addresses.
fn start(launch: &Launch) -> Result<Server> {
    let server = launch.listen()?;
    until("the addresses of the nodes", START, || {
        // A node without ACLs ignores the token.
        let servers = server
            .client()
            .get_json(&format!("/v1/health/service/consul?passing&token={MANAGEMENT}"))?;
        let node = server.client().get_json(&format!("/v1/catalog/node/n1?token={MANAGEMENT}"))?;
        ensure!(!items(&servers[0]["Checks"]).is_empty(), "no living server: {servers}");

        for row in [&servers[0], &node] {
            ensure!(members(&row["Node"]["TaggedAddresses"]).count() > 0, "{row}");
        }
        Ok(())
    })
    .with_context(|| server.process.output())?;
    // The recording began after the same pause, in which the leader completes the rows of the start.
    let_pass(Duration::from_millis(200));
    Ok(server)
}
