//! A secured cluster from `rutter init` and `rutter join`, on free ports of loopback.

use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::http::Connection;
use crate::process::{Server, free_port, private_directory};

/// The most operations in a transaction.
const MAX_OPERATIONS: usize = 128;

/// The server of one program.
pub struct Cluster {
    pub server: Node,
    /// The management token.
    pub token: String,
}

/// A server or an agent, whose directory also has the saved credentials of its user.
pub struct Node {
    pub process: Server,
    program: OsString,
}

impl Cluster {
    /// Runs `rutter init` with this program.
    pub fn init(program: OsString) -> Result<Cluster> {
        let mut arguments = ["init", "-node=server", "-server-port=0"].map(String::from).to_vec();
        for flag in ["-https-port", "-serf-wan-port"] {
            arguments.push(format!("{flag}={}", free_port()?));
        }

        let server = Node::start(program, &arguments)?;
        let token = server.output(&["credentials", "-token"])?;
        Ok(Cluster { server, token })
    }

    /// Joins an agent that may register this service, with further blocks in its configuration.
    pub fn join(&self, name: &str, service: &str, blocks: &str) -> Result<Node> {
        let invitation = self.server.output(&["invite", &format!("-service={service}")])?;
        let arguments =
            ["join".to_owned(), format!("-node={name}"), format!("-hcl={blocks}\n"), invitation];

        Node::start(self.server.program.clone(), &arguments)
    }

    /// Executes any number of operations, in as few transactions as possible.
    pub fn transact(&self, operations: impl Iterator<Item = Value>) -> Result<()> {
        let mut connection = Connection::open(self.server.process.http_port)?;
        let path = format!("/v1/txn?token={}", self.token);

        for some in Vec::from_iter(operations).chunks(MAX_OPERATIONS) {
            connection.put(&path, &serde_json::to_vec(some)?)?;
        }
        Ok(())
    }
}

impl Node {
    fn start(program: OsString, arguments: &[String]) -> Result<Node> {
        let directory = private_directory()?;
        let http_port = free_port()?;
        let dns_port = free_port()?;

        let mut command = as_user(&program, directory.path());
        command.args(arguments).args(["-dir=node", "-bind=127.0.0.1"]);
        command.arg(format!("-http-port={http_port}")).arg(format!("-dns-port={dns_port}"));
        command.arg(format!("-serf-lan-port={}", free_port()?));

        let process = Server::run(&mut command, directory, http_port, dns_port)?;
        process.wait(|node| Ok(node.log().contains(" is ready as ")))?;
        Ok(Node { process, program })
    }

    /// A command of the user who has set up this node.
    pub fn command(&self, words: &[&str]) -> Command {
        let mut command = as_user(&self.program, self.process.directory());

        command
            .args(words)
            .env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", self.process.http_port));
        command
    }

    /// What a command prints. It must succeed.
    pub fn output(&self, words: &[&str]) -> Result<String> {
        let ended =
            self.command(words).output().with_context(|| format!("run rutter {}", words[0]))?;

        let printed = String::from_utf8(ended.stdout)?;
        let error = String::from_utf8_lossy(&ended.stderr);
        ensure!(ended.status.success(), "rutter {}: {printed}{error}", words[0]);
        Ok(printed.trim().to_owned())
    }

    /// Starts `rutter run` with a program that only sleeps.
    pub fn wrap(&self, service: &str) -> Result<Server> {
        let mut run = self.command(&["run", &format!("-name={service}"), "--", "sleep", "600"]);

        Server::run(&mut run, private_directory()?, 0, 0)
    }
}

fn as_user(program: &OsStr, home: &Path) -> Command {
    let mut command = Command::new(program);

    command.current_dir(home).env("XDG_CONFIG_HOME", home).env("SUDO_USER", "");
    command
}
