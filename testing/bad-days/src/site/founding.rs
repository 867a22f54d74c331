//! The first start of the cluster, in each kind of protection.

use anyhow::{Context, Result, ensure};
use blackbox::commands::Cli;
use blackbox::tools::printed;
use serde_json::Value;

use super::{Site, Token};
use crate::cast::{Node, Protection};

impl Site {
    /// Starts the servers, protects the cluster, and starts the client agents.
    pub fn found(&self) -> Result<()> {
        if self.protection == Protection::AutoEncrypt {
            self.create_secrets()?;
        }
        for &node in &self.nodes {
            self.write_configuration(node)?;
        }

        self.start_servers()?;
        self.wait_for_voters()?;

        match self.protection {
            Protection::None | Protection::Init => {}
            Protection::AutoEncrypt => self.use_management_token(&self.bootstrap_acls()?),
            Protection::OperatorSecure => self.secure()?,
        }
        if self.protection != Protection::None {
            self.operate(&["operator", "agents", "-require-tokens=true"])?;
            self.issue_all_tokens()?;
            self.use_management_token(&Token::Operator.secret());
        }

        for agent in Node::AGENTS {
            self.prepare_new_node(agent)?;
            self.machine(agent).switch_on();
        }
        Ok(())
    }

    fn start_servers(&self) -> Result<()> {
        for server in Node::SERVERS {
            let machine = self.machine(server);

            match (self.protection, server) {
                (Protection::Init, Node::S1) => {
                    machine.set_up(&["init"])?;
                    self.use_management_token(machine.saved_token()?.trim());
                }
                (Protection::Init, _) => self.prepare_new_node(server)?,
                _ => {}
            }

            machine.switch_on();
        }

        Ok(())
    }

    pub fn new_gossip_key(&self) -> Result<String> {
        Ok(Cli::new().output(&["keygen"])?.trim().to_owned())
    }

    /// Creates the secrets as in "Use your own CA" of `tls.md`.
    fn create_secrets(&self) -> Result<()> {
        let tls = |words: &[&str]| {
            let mut command = Cli::new().command(&[&["tls"], words].concat());
            command.current_dir(&self.directory);
            printed(command)
        };

        tls(&["ca", "create"])?;
        for _ in Node::SERVERS {
            tls(&["cert", "create", "-server"])?;
        }
        if self.has_secondary() {
            tls(&["cert", "create", "-server", "-dc=dc2"])?;
        }

        self.configure_gossip_key(&self.new_gossip_key()?)
    }

    fn wait_for_voters(&self) -> Result<()> {
        self.persist("three voters", |server| {
            let peers = self.get(server, "/v1/status/peers")?;
            ensure!(peers.as_array().map(Vec::len) == Some(Node::SERVERS.len()), "{peers}");
            Ok(())
        })
    }

    /// Returns the secret of the first management token.
    pub(super) fn bootstrap_acls(&self) -> Result<String> {
        // A lost response cannot be repeated, and the command waits much longer than a call.
        let printed = self.persist("the first token", |server| {
            self.machine(server).rutter("", &["acl", "bootstrap", "-format=json"])
        })?;

        // Standard error follows the token.
        let mut values = serde_json::Deserializer::from_str(&printed).into_iter::<Value>();
        let token = values.next().context("no token was printed")??;

        Ok(token["SecretID"].as_str().context("the token has no secret")?.to_owned())
    }

    fn secure(&self) -> Result<()> {
        let token_file = self.file("management.token");
        self.operate(&["operator", "secure", &format!("-token-out={}", token_file.display())])?;
        self.use_management_token(std::fs::read_to_string(token_file)?.trim());

        self.operate(&["acl", "policy", "delete", "-name=before-acls"]).map(drop)
    }

    fn use_management_token(&self, secret: &str) {
        let mut token =
            self.management_token.lock().expect("no thread panics while it holds the token");
        secret.clone_into(&mut token);
    }
}
