//! `rutter operator raft`.

use super::recover::Recover;
use crate::failure::Outcome;
use crate::flags::ConnectionFlags;
use crate::output::{self, Format, cell, items};
use clap::{Args, Subcommand};
use client::Query;
use http::Method;
use serde_json::Value;

/// Inspects and changes the servers of the replicated log.
#[derive(Subcommand)]
pub enum Raft {
    /// List the Raft peers
    ListPeers(ListPeers),
    /// Recover from the last server after the quorum is lost
    Recover(Recover),
    /// Remove a server from the replicated log
    RemovePeer(RemovePeer),
    /// Make another server the leader
    TransferLeader(TransferLeader),
}

/// Lists the servers of the replicated log.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter operator raft list-peers\n  $ rutter operator raft list-peers -stale"
)]
pub struct ListPeers {
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionFlags,
}

/// Removes a server from the replicated log.
#[derive(Args)]
#[command(
    long_about = "Removes a server from the replicated log, for one that is lost and no longer a member. A failed \
                  member is removed by `rutter force-leave`.",
    after_help = "Examples:\n  $ rutter operator raft remove-peer -address=10.0.0.3:8300"
)]
pub struct RemovePeer {
    /// Address of the server, as list-peers prints it
    #[arg(long, value_name = "ADDRESS", default_value = "", hide_default_value = true)]
    address: String,
    /// ID of the server, as list-peers prints it
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    id: String,
    #[command(flatten)]
    connection: ConnectionFlags,
}

/// Makes another server the leader.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter operator raft transfer-leader\n  $ rutter operator raft transfer-leader \\\n      -id=adf4238a-882b-9ddc-4a9d-5b6758e4159e"
)]
pub struct TransferLeader {
    /// ID of the new leader; default: the server that has caught up best
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    #[command(flatten)]
    connection: ConnectionFlags,
}

impl Raft {
    /// Runs the subcommand.
    pub async fn run(self) -> Outcome {
        match self {
            Raft::ListPeers(command) => command.run().await,
            Raft::Recover(command) => command.run(),
            Raft::RemovePeer(command) => command.run().await,
            Raft::TransferLeader(command) => command.run().await,
        }
    }
}

impl ListPeers {
    async fn run(self) -> Outcome {
        let client = self.connection.client()?;
        let query = self.connection.query();
        let found = client
            .get_json("/v1/operator/raft/configuration", &query)
            .await
            .map_err(|error| format!("Failed to retrieve raft configuration: {error}"))?;
        self.format.print(&found["Servers"], || table(&found["Servers"]))
    }
}

impl RemovePeer {
    async fn run(self) -> Outcome {
        let (what, given) = match (&*self.address, &*self.id) {
            ("", "") => {
                let why = "an address or id is required for the peer to remove";
                return Err(format!("cannot remove peer: {why}").into());
            }
            (address, "") => ("address", address),
            ("", id) => ("id", id),
            _ => return Err("cannot remove peer: cannot give both an address and id".into()),
        };
        let client = self.connection.client()?;
        let query = self.connection.write().with(what, given);
        let path = "/v1/operator/raft/peer";
        let removed = client.request(Method::DELETE, path, &query, Vec::new()).await;
        removed.map_err(|error| format!("cannot remove peer: {error}"))?;
        output::print(&format!("Removed peer with {what} {}", gocompat::quote(given)));
        Ok(())
    }
}

impl TransferLeader {
    async fn run(self) -> Outcome {
        let client = self.connection.client()?;
        let query: Query = self.connection.write().with_some("id", self.id.as_deref());
        let path = "/v1/operator/raft/transfer-leader";
        let transferred = client.request(Method::POST, path, &query, Vec::new()).await;
        // Spelled as in Consul.
        let failed = "Failed to transfer leadership";
        transferred.map_err(|error| format!("{failed} {error}"))?;
        output::print("Success");
        Ok(())
    }
}

fn table(servers: &Value) -> String {
    let servers = items(servers);
    let index = |server: &Value| server["LastIndex"].as_u64().unwrap_or(0);
    let leads = |server: &Value| server["Leader"] == true;
    let newest = servers.iter().find(|server| leads(server)).map_or(0, index);
    let header = [
        "Node",
        "ID",
        "Address",
        "State",
        "Voter",
        "RaftProtocol",
        "Commit Index",
        "Trails Leader By",
    ];
    let mut rows = vec![header.map(str::to_owned).to_vec()];
    for server in servers {
        let protocol = cell(&server["ProtocolVersion"]);
        rows.push(vec![
            cell(&server["Node"]),
            cell(&server["ID"]),
            cell(&server["Address"]),
            if leads(server) { "leader" } else { "follower" }.to_owned(),
            cell(&server["Voter"]),
            if protocol.is_empty() { "<=1".to_owned() } else { protocol },
            index(server).to_string(),
            match newest.saturating_sub(index(server)) {
                _ if leads(server) => "-".to_owned(),
                1 => "1 commit".to_owned(),
                behind => format!("{behind} commits"),
            },
        ]);
    }
    output::columns(&rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_trails_the_leader() {
        let server = |node: &str, leader: bool, index: u64| {
            serde_json::json!({
                "Node": node, "ID": "id", "Address": "10.0.0.1:8300", "Leader": leader,
                "Voter": true, "ProtocolVersion": "3", "LastIndex": index,
            })
        };
        let servers =
            Value::Array(vec![server("a", true, 9), server("b", false, 8), server("c", false, 3)]);
        let expected = [
            "Node  ID  Address        State     Voter  RaftProtocol  Commit Index  Trails Leader By",
            "a     id  10.0.0.1:8300  leader    true   3             9             -",
            "b     id  10.0.0.1:8300  follower  true   3             8             1 commit",
            "c     id  10.0.0.1:8300  follower  true   3             3             6 commits",
        ];
        assert_eq!(table(&servers), expected.join("\n"));
    }
}
