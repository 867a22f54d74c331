//! `rutter dns install` and `uninstall`, which connect this machine's resolver to the agent. Decision 0071.
//!
//! `machine` finds out which [`Setup`] the machine needs, and `setup` turns that into files. `installed` switches from
//! one setup to another, `verify` judges the result, and `status` describes it. `resolved` says what is missing
//! if systemd-resolved cannot be used.

mod installed;
mod machine;
mod resolved;
mod setup;
pub mod status;
mod verify;

pub use setup::is_plain_name;

use crate::failure::Outcome;
use crate::flags::ClientFlags;
use crate::output;
use anyhow::{Context, Result, bail, ensure};
use api::{ClusterStatus, DnsSummary};
use clap::{Args, Subcommand};
use client::{Client, Query};
use setup::{Choices, Forwarding, Resolver, Setup};
use std::net::Ipv4Addr;
use verify::OtherNames;

/// Connects this machine's resolver to the agent.
#[derive(Subcommand)]
#[command(after_help = "Examples:\n  $ rutter dns install\n  $ rutter dns uninstall")]
pub enum Dns {
    /// Make the agent's zones resolve for all programs and containers
    Install(Box<Install>),
    /// Undo `dns install`
    Uninstall(Uninstall),
}

#[derive(Args)]
#[command(
    long_about = "Makes systemd-resolved or dnsmasq forward all zones of the local agent to it, also for Docker's \
                  containers. It verifies the result, and undoes its change if the zones do not resolve or other \
                  names stop resolving. With another resolver, it prints what to do. Run it as root, and again \
                  after you add a zone.",
    after_help = "Examples:\n  $ rutter dns install -dry-run\n  $ rutter dns install -check=git.example.com"
)]
pub struct Install {
    #[command(flatten)]
    options: Options,
    /// Undo this command, as `uninstall` does
    #[arg(long, conflicts_with_all = ["check", "skip_zone", "skip_docker", "docker_dns"])]
    undo: bool,
    #[command(flatten)]
    client: ClientFlags,
}

#[derive(Args, Default)]
struct Options {
    /// Print the files and change nothing; needs no root
    #[arg(long)]
    dry_run: bool,
    /// A further name that must keep resolving; can be repeated
    #[arg(long, value_name = "NAME")]
    check: Vec<String>,
    /// Do not forward this zone; can be repeated
    #[arg(long, value_name = "ZONE")]
    skip_zone: Vec<String>,
    /// Leave the queries of Docker's containers alone
    #[arg(long)]
    skip_docker: bool,
    /// Also answer the queries that containers send to this name server; can be repeated
    #[arg(long, value_name = "ADDRESS")]
    docker_dns: Vec<Ipv4Addr>,
}

#[derive(Args)]
#[command(
    long_about = "Removes everything that `dns install` has added. It needs root, but no agent.",
    after_help = "Examples:\n  $ rutter dns uninstall"
)]
pub struct Uninstall {
    /// List the files and change nothing; needs no root
    #[arg(long)]
    dry_run: bool,
}

impl Dns {
    /// Runs the subcommand.
    pub async fn run(self) -> Outcome {
        let uninstall = match self {
            Dns::Install(command) if command.undo => Uninstall { dry_run: command.options.dry_run },
            Dns::Install(command) => {
                return command.options.run(&command.client.client()?).await;
            }
            Dns::Uninstall(command) => command,
        };

        uninstall.run().map_err(|error| format!("cannot uninstall DNS: {error:#}").into())
    }
}

/// Does what `rutter dns install` does without flags. `client` leads to the agent of this machine.
pub async fn install(client: &Client) -> Outcome {
    Options::default().run(client).await
}

/// Whether this machine has a resolver that `rutter dns install` can configure.
pub fn can_install() -> bool {
    has_dnsmasq() || resolved::obstacle((Ipv4Addr::LOCALHOST, 0).into()).is_none()
}

/// Whether that resolver is dnsmasq, which usually listens on port 53 of all addresses.
pub fn has_dnsmasq() -> bool {
    machine::dnsmasq().is_some()
}

/// Whether `rutter dns install` has connected the resolver to the agent with this DNS port. In doubt it has.
pub fn is_installed_for(port: Option<u16>) -> bool {
    match (installed::current(), port) {
        (Ok(Some(setup)), Some(port)) => setup.forwarding.agent.port() == port,
        _ => !installed::files().is_empty(),
    }
}

/// Does what `rutter dns uninstall` does.
pub fn uninstall() -> Result<()> {
    Uninstall { dry_run: false }.run()
}

impl Options {
    async fn run(&self, client: &Client) -> Outcome {
        let result = fetch_zones(client).await.and_then(|summary| self.install(&summary));
        result.map_err(|error| format!("cannot install DNS: {error:#}").into())
    }

    fn install(&self, summary: &DnsSummary) -> Result<()> {
        let choices = self.choices(summary)?;
        let forwarding = Forwarding::new(summary, &choices)?;
        verify::agent_responds(&forwarding)?;

        let resolver = match (machine::dnsmasq(), resolved::obstacle(forwarding.agent)) {
            (Some(dnsmasq), _) => dnsmasq,
            (None, None) => Resolver::SystemdResolved,
            (None, Some(obstacle)) => {
                let resolves = verify::zones_resolve(&forwarding).is_ok();
                ensure!(resolves, forwarding.instructions(&obstacle));
                output::print(
                    "The agent's zones already resolve on this machine. Nothing was changed.",
                );
                return Ok(());
            }
        };

        let docker = machine::docker(resolver, &choices);
        let setup = Setup::new(resolver, forwarding, docker.containers, choices);

        if self.dry_run {
            output::print(&format!(
                "A run without -dry-run would forward {setup}, with these files:\n"
            ));
            for file in setup.files() {
                output::print(&format!("==> {}\n{}", file.path, file.text));
            }
            output::print("Nothing was changed.");
        } else {
            self.apply(&setup)?;
        }

        let mut warnings = setup::omissions(summary);
        warnings.extend(docker.warning);
        warnings.extend(verify::token_warning(&setup.forwarding));
        for warning in warnings {
            output::eprint(&format!("Warning: {warning}."));
        }
        Ok(())
    }

    /// Adds the flags to the choices of earlier runs, so that a plain run after a new zone does not revert them.
    fn choices(&self, summary: &DnsSummary) -> Result<Choices> {
        let mut choices = installed::current()?.map(|setup| setup.choices).unwrap_or_default();

        for zone in &self.skip_zone {
            let zone = zone.trim_matches('.').to_lowercase();
            ensure!(
                summary.zones.contains(&zone),
                "the agent has no zone {zone:?} to skip; its zones are {}",
                setup::list(&summary.zones)
            );
            choices.skipped_zones.insert(zone);
        }

        choices.skips_docker |= self.skip_docker;
        choices.docker_servers.extend(&self.docker_dns);
        Ok(choices)
    }

    fn apply(&self, setup: &Setup) -> Result<()> {
        let _lock = installed::lock()?;
        let previous = installed::current()?;
        let other_names = OtherNames::observe(&setup.forwarding, &self.check)?;

        let is_unchanged = previous.as_ref() == Some(setup) && installed::is_intact(setup);
        if is_unchanged && verify::setup_works(setup).is_ok() {
            output::print(&format!("This machine already forwards {setup}. Nothing was changed."));
            return Ok(());
        }

        installed::refuse_foreign_files(setup)?;
        let result = installed::switch_to(Some(setup))
            .and_then(|()| verify::eventually(|| verify::setup_works(setup)))
            .and_then(|()| verify::eventually(|| other_names.still_resolve()));

        if let Err(error) = result {
            match installed::switch_to(previous.as_ref()) {
                Ok(()) => bail!("{error:#}\nThe change was undone."),
                Err(undoing) => bail!(
                    "{error:#}\nUndoing the change failed too: {undoing:#}\nRun `rutter dns uninstall`."
                ),
            }
        }

        output::print(&format!("This machine now forwards {setup}."));
        Ok(())
    }
}

impl Uninstall {
    fn run(&self) -> Result<()> {
        let files = installed::files();
        if files.is_empty() {
            output::print("`rutter dns install` is not in effect. Nothing was changed.");
            return Ok(());
        }
        if self.dry_run {
            output::print(&format!("A run without -dry-run would remove {}.", files.join(", ")));
            return Ok(());
        }

        let _lock = installed::lock()?;
        installed::switch_to(None)?;
        output::print("This machine no longer forwards names to the agent.");
        Ok(())
    }
}

async fn fetch_zones(client: &Client) -> Result<DnsSummary> {
    let status: ClusterStatus = client.get("/v1/rutter/status", &Query::new()).await?.parse()?;

    ensure!(
        machine::has_agent_of(client),
        "the agent runs on another machine; run this command there, or join this machine to the cluster"
    );
    if status.node.is_none() {
        ensure!(
            status.leader.is_some(),
            "the agent has no leader to confirm the token; try again later"
        );
        bail!(
            "the token lacks node:read for the agent's node; pass another token with -token-file"
        );
    }
    status
        .dns
        .context("the agent serves no DNS; set ports.dns in its configuration, and restart it")
}
