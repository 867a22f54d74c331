//! `rutter join INVITATION`: makes this machine a node of a secured cluster, or gives a person access to it.

use super::configuration::{Machine, Membership};
use super::flags::SetupFlags;
use super::installation::{Installation, MACHINE_SECRET};
use super::load_balancer;
use super::place::Place;
use super::state::{Origin, State};
use super::systemd;
use crate::output;
use anyhow::Context;
use config::Config;
use model::acl::Secret;
use server::joining::{self, Applicant, Invitation, InvitedRole, Welcome};
use server::wiring::founding::check_ports;
use std::fs;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::Path;

pub(super) const ALREADY_SET_UP: &str = "This node is already set up, and keeps its data.";

/// Sets up the node unless that is done, and starts it. A node that is set up needs no invitation.
pub fn join(invitation: anyhow::Result<Invitation>, flags: SetupFlags) -> anyhow::Result<()> {
    let may_be_set_up = flags.dir.is_some() || flags.is_in_image || flags.docker || flags.proxy;
    let invitation = match invitation {
        Ok(invitation) if invitation.role.is_remote() => {
            return super::laptop::join(&invitation, &flags);
        }
        Err(error) if !may_be_set_up || error.is::<joining::InvitationError>() => {
            return Err(error);
        }
        // The file with the invitation may have been deleted since the node joined.
        other => other,
    };

    let place = flags.place("join INVITATION")?;
    let mut installation = Installation::open(place, flags)?;

    let member = installation.member().map(|state| State { awaits_primary: false, ..state });
    let earlier_origin = member.as_ref().map(|state| state.origin.clone());
    let origin_with_proxy = invitation.as_ref().ok().filter(|it| it.is_proxy).map(origin);

    let state = match (member, invitation) {
        (None, Ok(invitation)) if invitation.role == InvitedRole::Datacenter => {
            super::datacenter::found(&mut installation, &invitation)?
        }
        (None, invitation) => enrol(&mut installation, &invitation?)?,
        (Some(state), Ok(invitation)) => {
            super::rejoin::rejoin(&mut installation, state, &invitation)?
        }
        (Some(state), Err(_)) => {
            output::print(ALREADY_SET_UP);
            state
        }
    };

    // A user who has removed the proxy's file does not want it back at each boot.
    let is_new_invitation = earlier_origin.as_ref() != Some(&state.origin);
    if is_new_invitation && origin_with_proxy.as_ref() == Some(&state.origin) {
        installation.wants_proxy = true;
    }
    installation.start(state)
}

pub(super) fn origin(invitation: &Invitation) -> Origin {
    Origin::Join(invitation.id.to_string())
}

/// Sets up a machine that is no member yet, or has lost its data.
fn enrol(installation: &mut Installation, invitation: &Invitation) -> anyhow::Result<State> {
    let Checked { machine, config } =
        check_machine(installation, invitation).context("the invitation was not used")?;

    let welcome = redeem(invitation, &installation.secret_directory(), |secret| {
        applicant(installation, &config, secret)
    })?;
    let mut state = configure(installation, invitation, &machine, &welcome)?;

    let written = installation.begin(&mut state).and_then(|()| write_data(installation, &welcome));
    written.context("the node is not complete yet; rerun the command with the same invitation")?;
    Ok(state)
}

/// A machine on which an agent could start.
pub(super) struct Checked {
    pub machine: Machine,
    config: Config,
}

/// Finds the local causes of failure, before they can cost a use of the invitation.
pub(super) fn check_machine(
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

/// The servers whose names resolve. Redeeming the invitation reports the others.
pub(super) fn server_addresses(invitation: &Invitation) -> Vec<SocketAddr> {
    invitation.servers.iter().filter_map(|server| server.to_socket_addrs().ok()).flatten().collect()
}

/// This node as it presents itself to the servers.
pub(super) fn applicant(installation: &Installation, config: &Config, secret: Secret) -> Applicant {
    let auto = &config.tls.auto;

    // Until the node is complete, the data directory may still be that of another node.
    let has_id = config.node_id_given || installation.member().is_some();

    Applicant {
        node: config.node.name.to_string(),
        secret,
        datacenter: installation.written.datacenter.as_deref().map(str::to_lowercase),
        dns_names: auto.dns_names.clone(),
        addresses: auto.addresses.iter().copied().chain([config.advertise]).collect(),
        node_id: if has_id { joining::node_id(config) } else { None },
        patience: installation.patience,
        ..Applicant::default()
    }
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

/// What the configuration says about the cluster that has answered.
pub(super) fn membership(invitation: &Invitation, welcome: &Welcome) -> Membership {
    let tokens = [
        ("agent", &welcome.agent_token),
        ("dns", &welcome.dns_token),
        ("config_file_service_registration", &welcome.service_token),
    ];
    let tokens =
        tokens.iter().filter_map(|(key, token)| Some((*key, token.as_ref()?.0.to_string())));

    Membership {
        datacenter: welcome.datacenter.clone(),
        domain: welcome.domain.clone(),
        servers: [welcome.gossip_addresses.clone(), named_servers(invitation, welcome)].concat(),
        primary: welcome.primary.clone(),
        wan_servers: Vec::new(),
        tokens: tokens.collect(),
    }
}

/// The DNS names in the invitation, with the servers' gossip port. They still lead to the cluster when all its servers
/// have been replaced.
pub(super) fn named_servers(invitation: &Invitation, welcome: &Welcome) -> Vec<String> {
    let first = welcome.gossip_addresses.first().and_then(|it| it.parse::<SocketAddr>().ok());
    let Some(first) = first else { return Vec::new() };

    let names = invitation.servers.iter().filter(|server| server.parse::<SocketAddr>().is_err());
    let hosts = names.filter_map(|server| Some(server.rsplit_once(':')?.0));
    hosts.map(|host| format!("{host}:{}", first.port())).collect()
}

/// Drafts the configuration for the cluster that has answered, and returns the node's record.
fn configure(
    installation: &mut Installation,
    invitation: &Invitation,
    machine: &Machine,
    welcome: &Welcome,
) -> anyhow::Result<State> {
    load_balancer::set_token(installation, invitation, welcome)?;

    let loaded = installation.configure(machine, &membership(invitation, welcome))?;
    let loaded = super::cluster_settings::draft(installation, loaded, &welcome.settings)?;
    load_balancer::warn_of_other_group(installation, invitation, &loaded);

    let state = State {
        node: loaded.config.node.name.to_string(),
        datacenter: loaded.config.datacenter,
        is_server: machine.is_server,
        ..State::default()
    };
    Ok(with_welcome(state, invitation, welcome))
}

/// The node's record after it has redeemed an invitation.
pub(super) fn with_welcome(state: State, invitation: &Invitation, welcome: &Welcome) -> State {
    State {
        origin: origin(invitation),
        user_token: welcome.user_token.0.to_string(),
        load_balancer_token: welcome
            .load_balancer_token
            .as_ref()
            .map(|it| it.0.to_string())
            .unwrap_or_default(),
        services: welcome.services.clone(),
        ..state
    }
}

/// Gives the units `rutter-run@NAME` the token of the node's services.
pub(super) fn write_service_tokens(
    installation: &Installation,
    welcome: &Welcome,
) -> anyhow::Result<()> {
    if installation.place == Place::Service
        && let Some(token) = &welcome.service_token
    {
        for service in &welcome.services {
            systemd::write_for_applications(&format!("{service}.token"), &token.0)?;
        }
    }
    Ok(())
}

/// Writes the node's secrets, its keys and its certificate.
pub(super) fn write_data(installation: &Installation, welcome: &Welcome) -> anyhow::Result<()> {
    let data = &installation.data;
    let machine_secret = fs::read(installation.secret_directory().join(MACHINE_SECRET))?;
    write_service_tokens(installation, welcome)?;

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
