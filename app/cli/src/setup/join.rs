//! `rutter join INVITATION`: makes this machine a node of a secured cluster, or gives an operator access to it.

use super::configuration::{Machine, Membership};
use super::flags::SetupFlags;
use super::installation::{Installation, MACHINE_SECRET};
use super::load_balancer;
use super::place::Place;
use super::state::{Origin, State};
use super::systemd;
use crate::output;
use anyhow::{Context, ensure};
use config::Config;
use model::acl::Secret;
use server::data_directory;
use server::joining::{self, Applicant, Invitation, InvitedRole, Welcome};
use server::wiring::founding::check_ports;
use std::fs;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::Path;

/// Sets up the node unless that is done, and starts it. A node that is set up needs no invitation.
pub fn join(invitation: anyhow::Result<Invitation>, flags: SetupFlags) -> anyhow::Result<()> {
    let invitation = match invitation {
        Ok(invitation) if invitation.role.is_remote() => {
            return super::laptop::join(&invitation, &flags);
        }
        Err(error) if flags.dir.is_none() || error.is::<joining::InvitationError>() => {
            return Err(error);
        }
        // The file with the invitation may have been deleted since the node joined.
        other => other,
    };

    let place = Place::choose(flags.dir.as_deref(), "join INVITATION")?;
    let mut installation = Installation::open(place, flags)?;

    let member = installation.member().map(|state| State { awaits_primary: false, ..state });
    let state = match (member, invitation) {
        (None, Ok(invitation)) if invitation.role == InvitedRole::Datacenter => {
            super::datacenter::found(&mut installation, &invitation)?
        }
        (None, invitation) => enrol(&mut installation, &invitation?)?,
        (Some(state), Ok(invitation)) if state.origin != origin(&invitation) => {
            join_again(&mut installation, state, &invitation)?
        }
        (Some(state), _) => {
            output::print("This node is already set up, and keeps its data.");
            state
        }
    };
    installation.start(state)
}

pub(super) fn origin(invitation: &Invitation) -> Origin {
    Origin::Join(invitation.id.to_string())
}

/// Sets up a machine that is no member yet, or has lost its data.
fn enrol(installation: &mut Installation, invitation: &Invitation) -> anyhow::Result<State> {
    let Checked { machine, config } =
        check_machine(installation, invitation).context("the invitation was not used")?;

    let welcome = redeem_for_node(installation, invitation, &config)?;
    let mut state = configure(installation, invitation, &machine, &welcome)?;

    let written = installation.begin(&mut state).and_then(|()| write_data(installation, &welcome));
    written.context("the node is not complete yet; rerun the command with the same invitation")?;
    Ok(state)
}

/// A machine on which an agent could start.
struct Checked {
    machine: Machine,
    config: Config,
}

/// Finds the local causes of failure, before they can cost a use of the invitation.
fn check_machine(
    installation: &mut Installation,
    invitation: &Invitation,
) -> anyhow::Result<Checked> {
    let is_server = invitation.role == InvitedRole::Server;
    let machine = installation.describe(is_server, &server_addresses(invitation))?;
    if invitation.is_load_balancer {
        load_balancer::draft(installation, invitation, "");
    }

    let loaded = installation.configure(&machine, &installation.configured_cluster())?;
    load_balancer::check_machine(installation, invitation, &loaded)?;

    if installation.member().is_none() {
        installation.claim_data()?;
        check_ports(&loaded)?;
    }
    Ok(Checked { machine, config: loaded.config })
}

/// Handles a new invitation on a member. A client agent gets new tokens and the servers' current addresses from it.
fn join_again(
    installation: &mut Installation,
    state: State,
    invitation: &Invitation,
) -> anyhow::Result<State> {
    let afresh = format!(
        "run `rutter leave`, move {} away, and rerun the command",
        installation.data.display()
    );
    ensure!(
        invitation.role != InvitedRole::Datacenter,
        "the invitation founds a new datacenter, but this machine is already a node of {}; nothing changed. Use another \
         machine, or {afresh}",
        state.datacenter
    );
    ensure!(
        invitation.is_for(&data_directory::roots(&installation.data)?),
        "the invitation is for another cluster than the one in which this machine is {}; nothing changed. To move \
         the machine, {afresh}",
        state.node
    );
    ensure!(
        state.is_server == (invitation.role == InvitedRole::Server),
        "this machine is already a member, with another role than the invitation's; nothing changed. To change its \
         role, {afresh}"
    );

    if state.is_server {
        output::print(&format!(
            "This server is already set up, so the invitation was not used. To join as a new server, {afresh}."
        ));
        return Ok(state);
    }
    if installation.place != Place::Service {
        installation.check_stopped()?;
    }

    let files_of_flags = installation.files.clone();
    let Checked { machine, config } =
        check_machine(installation, invitation).context("the invitation was not used")?;
    ensure!(machine.node == state.node, "this node is {}; to rename it, {afresh}", state.node);

    let welcome = match redeem_for_node(installation, invitation, &config) {
        Ok(welcome) => welcome,
        // A boot script with the newest invitation must start the node while the servers are down.
        Err(error) => {
            output::eprint(&format!("Warning: the node keeps its earlier tokens: {error:#}"));
            installation.files = files_of_flags;
            return Ok(state);
        }
    };

    let renewed = configure(installation, invitation, &machine, &welcome)?;
    write_data(installation, &welcome)?;
    installation.needs_restart = true;
    Ok(renewed)
}

/// The servers whose names resolve. Redeeming the invitation reports the others.
pub(super) fn server_addresses(invitation: &Invitation) -> Vec<SocketAddr> {
    invitation.servers.iter().filter_map(|server| server.to_socket_addrs().ok()).flatten().collect()
}

fn redeem_for_node(
    installation: &Installation,
    invitation: &Invitation,
    config: &Config,
) -> anyhow::Result<Welcome> {
    let auto = &config.tls.auto;
    let addresses = auto.addresses.iter().copied().chain([config.advertise]).collect();

    redeem(invitation, &installation.secret_directory(), |secret| Applicant {
        node: config.node.name.to_string(),
        secret,
        datacenter: installation.written.datacenter.as_deref().map(str::to_lowercase),
        dns_names: auto.dns_names.clone(),
        addresses,
        ..Applicant::default()
    })
}

/// Redeems the invitation. The machine's secret is stored in `records` first, so that a repetition takes no further use.
pub(super) fn redeem(
    invitation: &Invitation,
    records: &Path,
    applicant: impl FnOnce(Secret) -> Applicant,
) -> anyhow::Result<Welcome> {
    let is_first_attempt = !records.join(MACHINE_SECRET).exists();
    let secret = joining::machine_secret(records).with_context(|| {
        format!("the invitation was not used: cannot write to {}", records.display())
    })?;
    let applicant = applicant(secret);

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let redeemed = runtime.block_on(joining::redeem(invitation, &applicant));
    runtime.shutdown_background();

    if is_first_attempt && redeemed.as_ref().is_err_and(|error| !error.may_be_used()) {
        // A secret that remains does no harm.
        let _ = fs::remove_file(records.join(MACHINE_SECRET));
    }
    Ok(redeemed?)
}

/// Drafts the configuration for the cluster that has answered, and returns the node's record.
fn configure(
    installation: &mut Installation,
    invitation: &Invitation,
    machine: &Machine,
    welcome: &Welcome,
) -> anyhow::Result<State> {
    let tokens = [
        ("agent", &welcome.agent_token),
        ("dns", &welcome.dns_token),
        ("config_file_service_registration", &welcome.service_token),
    ];
    let tokens =
        tokens.iter().filter_map(|(key, token)| Some((*key, token.as_ref()?.0.to_string())));
    let cluster = Membership {
        datacenter: welcome.datacenter.clone(),
        domain: welcome.domain.clone(),
        servers: welcome.gossip_addresses.clone(),
        primary: welcome.primary.clone(),
        wan_servers: Vec::new(),
        tokens: tokens.collect(),
    };

    let mut load_balancer_token = String::new();
    if let Some(token) = &welcome.load_balancer_token {
        load_balancer_token = token.0.to_string();
        load_balancer::set_token(installation, invitation, &load_balancer_token)?;
    }

    let loaded = installation.configure(machine, &cluster)?;
    load_balancer::warn_unless_hardened(installation, invitation, &loaded);

    let config = loaded.config;
    Ok(State {
        origin: origin(invitation),
        node: config.node.name.to_string(),
        datacenter: config.datacenter,
        is_server: machine.is_server,
        user_token: welcome.user_token.0.to_string(),
        load_balancer_token,
        services: welcome.services.clone(),
        ..State::default()
    })
}

fn write_data(installation: &Installation, welcome: &Welcome) -> anyhow::Result<()> {
    let data = &installation.data;
    let machine_secret = fs::read(installation.secret_directory().join(MACHINE_SECRET))?;

    if installation.place == Place::Service
        && let Some(token) = &welcome.service_token
    {
        for service in &welcome.services {
            systemd::write_for_applications(&format!("{service}.token"), &token.0)?;
        }
    }

    let written = installation.place.as_agent(|| {
        os::files::replace(&data.join(MACHINE_SECRET), machine_secret)?;
        if let Some(secret) = &welcome.backup_secret {
            os::files::replace(
                &data.join(cluster::RECOVERY_SECRET_FILE),
                format!("{}\n", secret.0),
            )?;
        }
        Ok(joining::write_welcome(data, welcome)?)
    });
    written.with_context(|| format!("cannot write to {}", data.display()))
}
