//! `rutter join` with an invitation from `rutter invite -datacenter`: founds a further datacenter.
//!
//! The machine redeems the invitation twice. The first response has what the datacenters share. The machine then creates
//! its cluster as `init` does, and hands in the new CA's root with a retry, which takes no second use.
//!
//! Decision 0076.

use super::configuration::{Machine, Membership};
use super::installation::Installation;
use super::state::State;
use super::{init, join};
use crate::output;
use anyhow::Context;
use config::Loaded;
use server::data_directory;
use server::joining::{self, Applicant, Invitation, Welcome};
use server::wiring::founding::{Founding, check_ports};
use uuid::Uuid;

const INCOMPLETE: &str = "the datacenter is not complete yet; rerun the command to continue";

/// Sets up the first server of the datacenter, and returns its record.
pub(super) fn found(
    installation: &mut Installation,
    invitation: &Invitation,
) -> anyhow::Result<State> {
    let machine = check_machine(installation, invitation).context("the invitation was not used")?;
    let welcome = redeem(installation, invitation, &machine, String::new())?;

    let origin = join::origin(invitation);
    let mut state = installation.interrupted(&origin).cloned().unwrap_or_else(|| State {
        origin,
        is_server: true,
        user_token: Uuid::new_v4().to_string(),
        dns_token: Uuid::new_v4().to_string(),
        owes_secret: welcome.backup_secret.is_none(),
        awaits_primary: true,
        ..State::default()
    });

    let cluster = Membership {
        datacenter: welcome.datacenter.clone(),
        domain: welcome.domain.clone(),
        servers: Vec::new(),
        primary: welcome.primary.clone(),
        wan_servers: welcome.wan_addresses.clone(),
        tokens: [("dns", state.dns_token.clone())].into(),
    };
    let loaded = installation.configure(&machine, &cluster)?;
    state.node = loaded.config.node.name.to_string();
    state.datacenter.clone_from(&loaded.config.datacenter);

    installation.begin(&mut state).context(INCOMPLETE)?;
    write_data(installation, &loaded, &state, welcome).context(INCOMPLETE)?;

    let roots = data_directory::roots(&installation.data)?;
    redeem(installation, invitation, &machine, roots).context(INCOMPLETE)?;

    let primary = &loaded.config.primary_datacenter;
    output::print(&format!(
        "Created the datacenter {} with its own CA, and with the gossip key and the ACLs of {primary}.",
        state.datacenter
    ));
    if !state.owes_secret {
        output::print(&format!(
            "The recovery secret of {primary} also restores this datacenter's backups."
        ));
    }
    output::print(&format!(
        "Save a new backup of {primary}, because its earlier backups do not know this datacenter."
    ));
    Ok(state)
}

/// Finds the local causes of failure, before they can cost the invitation.
fn check_machine(
    installation: &mut Installation,
    invitation: &Invitation,
) -> anyhow::Result<Machine> {
    let machine = installation.describe(true, &join::server_addresses(invitation))?;

    // A server insists on its WAN port only if it has addresses to join. The real addresses are not known yet.
    let cluster =
        Membership { wan_servers: invitation.servers.clone(), ..installation.configured_cluster() };
    let loaded = installation.configure(&machine, &cluster)?;

    installation.claim_data()?;
    check_ports(&loaded)?;
    Ok(machine)
}

fn redeem(
    installation: &Installation,
    invitation: &Invitation,
    machine: &Machine,
    roots: String,
) -> anyhow::Result<Welcome> {
    join::redeem(invitation, &installation.secret_directory(), |secret| Applicant {
        node: machine.node.clone(),
        secret,
        datacenter: installation.written.datacenter.clone(),
        roots,
        patience: installation.patience,
        ..Applicant::default()
    })
}

fn write_data(
    installation: &Installation,
    loaded: &Loaded,
    state: &State,
    welcome: Welcome,
) -> anyhow::Result<()> {
    let Welcome { mut files, peers, backup_secret, .. } = welcome;

    // The other file marks the directory as secured, which it is only once the cluster exists.
    files.retain(|(path, _)| path == config::KEYRING_FILE);
    installation
        .place
        .as_agent(|| Ok(joining::write_files(&installation.data, files).map(drop)?))?;

    let secret = match backup_secret {
        Some(secret) => secret,
        None => init::new_recovery_secret(loaded)?,
    };
    let founding = Founding { peers, ..init::founding_with_tokens(state)? };
    init::create_cluster(installation, loaded, &founding, &secret)
}
