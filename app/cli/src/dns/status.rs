//! What `rutter status` says about the resolver. The command looks itself, because the agent may be in a sandbox.

use super::setup::{Forwarding, Setup, list};
use super::{installed, machine, verify};
use anyhow::{Result, ensure};
use api::DnsSummary;
use client::Client;
use serde::Serialize;

/// The state of `dns install` on this machine.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ResolverStatus {
    pub installed: bool,
    pub summary: String,
    /// Why `dns install` must run again.
    pub fault: Option<String>,
}

impl ResolverStatus {
    /// Inspects this machine; `None` if the agent runs on another machine.
    pub fn inspect(client: &Client, dns: &DnsSummary) -> Option<ResolverStatus> {
        if !machine::has_agent_of(client) {
            return None;
        }

        Some(match installed::current() {
            Ok(None) => ResolverStatus {
                installed: false,
                summary: "not set up by `rutter dns install`".to_owned(),
                fault: None,
            },
            Ok(Some(setup)) => ResolverStatus {
                installed: true,
                summary: format!("forwards {setup}"),
                fault: check(&setup, dns).err().map(|error| error.to_string()),
            },
            Err(error) => ResolverStatus {
                installed: true,
                summary: "unknown".to_owned(),
                fault: Some(error.to_string()),
            },
        })
    }
}

fn check(setup: &Setup, dns: &DnsSummary) -> Result<()> {
    let needed = Forwarding::new(dns, &setup.choices)?;

    if needed.agent != setup.forwarding.agent {
        // The machine may have a second agent, whose zones we do not know.
        let works = verify::setup_works(setup).is_ok();
        ensure!(works, "the agent now serves DNS at {}", needed.agent);
        return Ok(());
    }

    let added = difference(&needed.zones, &setup.forwarding.zones);
    ensure!(added.is_empty(), "it does not forward {}", list(&added));

    let removed = difference(&setup.forwarding.zones, &needed.zones);
    ensure!(removed.is_empty(), "it still forwards {}", list(&removed));

    ensure!(
        machine::docker(setup.resolver, &setup.choices).containers == setup.containers,
        "Docker or the name servers of its containers have changed"
    );
    ensure!(installed::is_intact(setup), "its files, unit or firewall rules have changed");
    verify::setup_works(setup)
}

fn difference(zones: &[String], others: &[String]) -> Vec<String> {
    zones.iter().filter(|zone| !others.contains(zone)).cloned().collect()
}
