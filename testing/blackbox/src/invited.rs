//! A server from `rutter init` and a client agent from `rutter join`, both on free ports of loopback.
//!
//! This suits the tests of programs that need no network of their own, or that cannot run in one. Other tests take the
//! machines of [`crate::setup`].

use std::fs;

use anyhow::{Context, Result, ensure};

use crate::binary::workspace;
use crate::cluster::eventually;
use crate::commands::Cli;
use crate::http::Http;
use crate::server::{Launch, Server};

/// What `init` and `join` print when the node is a full member.
const READY: &str = " is ready as ";

/// The only server of a secured cluster.
pub struct Founder {
    /// Its process and ports.
    pub server: Server,
    /// The commands of the user who ran `init`.
    pub operator: Cli,
    /// The management token of that user.
    pub token: String,
}

/// A client agent of that cluster.
pub struct Invited {
    launch: Launch,
}

impl Founder {
    /// Runs `rutter init` with these further flags.
    pub fn init(flags: &[&str]) -> Result<Founder> {
        let mut launch = node(&["init", "-node=s1", "-server-port=0"]);
        for flag in ["-https-port", "-serf-wan-port"] {
            launch = launch.args(&[format!("{flag}={}", testkit::reserve_port())]);
        }

        let launch = launch.args(flags);
        let server = start(&launch)?;

        let home = launch.dir().to_string_lossy();
        let operator = server.cli().env("XDG_CONFIG_HOME", &home);
        let token = operator.output(&["credentials", "-token"])?.trim().to_owned();
        Ok(Founder { server, operator, token })
    }

    /// A client with the management token.
    pub fn client(&self) -> Http {
        self.server.client().token(&self.token)
    }

    /// Creates a policy, and invites a client agent that gets nothing else.
    pub fn invite_with_policy(&self, rules: &str) -> Result<Invited> {
        self.operator.output(&["acl", "policy", "create", "-name=program", "-rules", rules])?;

        self.invite(&["-policy=program"])
    }

    /// Invites a client agent with these flags of `rutter invite`. It has the same ports after each start.
    pub fn invite(&self, flags: &[&str]) -> Result<Invited> {
        self.invite_as("a1", flags)
    }

    /// Invites a client agent that joins under this name.
    pub fn invite_as(&self, name: &str, flags: &[&str]) -> Result<Invited> {
        let created = self.operator.run(&[&["invite"], flags].concat())?;
        ensure!(created.code == 0, "{}", created.err);

        let launch = node(&["join", created.out.trim(), &format!("-node={name}")]);
        Ok(Invited { launch })
    }
}

impl Invited {
    /// Adds blocks to its configuration.
    pub fn with_hcl(self, blocks: &str) -> Invited {
        Invited { launch: self.launch.args(&["-hcl", blocks]) }
    }

    /// Runs `rutter join`, and waits until the agent is a full member.
    pub fn start(&self) -> Result<Server> {
        start(&self.launch)
    }

    /// The token that the running agent keeps for the programs of its machine.
    pub fn services_token(&self) -> Result<String> {
        let file = self.launch.dir().join("node/data/services.token");

        eventually("the token of the services", || Ok(fs::read_to_string(&file)?.trim().to_owned()))
    }
}

/// A fenced block in the section of `other-programs.md` whose heading begins with `program`, counted from 0.
pub fn block_of_program(program: &str, number: usize) -> Result<String> {
    let page = fs::read_to_string(workspace().join("docs/manual/other-programs.md"))?;
    let section = page.split("\n## ").find(|section| section.starts_with(program));
    let section = section.with_context(|| format!("no section about {program}"))?;

    let fenced = section.split("```").skip(1).step_by(2).nth(number);
    let (_language, block) = fenced.and_then(|it| it.split_once('\n')).context("no such block")?;
    Ok(block.to_owned())
}

/// `init` or `join` with its own directory, saved credentials and ports.
fn node(arguments: &[&str]) -> Launch {
    let mut launch = Launch::bare(arguments).args(&["-dir=node", "-bind=127.0.0.1"]);
    for flag in ["-http-port", "-dns-port", "-serf-lan-port"] {
        launch = launch.args(&[format!("{flag}={}", testkit::reserve_port())]);
    }

    let home = launch.dir().to_owned();
    launch.env("XDG_CONFIG_HOME", home).env("SUDO_USER", "")
}

fn start(launch: &Launch) -> Result<Server> {
    launch.start_until("a ready node", |node| {
        ensure!(node.process.output().contains(READY), "it is not ready");
        Ok(())
    })
}
