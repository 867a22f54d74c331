//! `rutter join INVITATION` on a machine that is a member already, as a boot script or a playbook runs it again and again.
//!
//! | the servers say | a running agent |
//! |---|---|
//! | nothing new, or nothing at all | is left alone |
//! | that it has a further token or a load balancer | reloads its configuration |
//! | that it had lost its admission, or its way to them | restarts with new keys |

use super::configuration::{self, MEMBERSHIP, Membership};
use super::installation::Installation;
use super::join::{self, ALREADY_SET_UP};
use super::load_balancer;
use super::membership_file::MembershipFile;
use super::place::is_in_use;
use super::state::{Owed, State};
use crate::output;
use anyhow::{Context, anyhow, ensure};
use config::Config;
use server::data_directory;
use server::joining::{self, Applicant, Invitation, InvitedRole, Patience, RedeemError, Welcome};
use std::fs;
use std::net::SocketAddr;

/// Asks the servers what the invitation means for this node now, and returns the node's record.
pub(super) fn rejoin(
    installation: &mut Installation,
    state: State,
    invitation: &Invitation,
) -> anyhow::Result<State> {
    let is_repeated = state.origin == join::origin(invitation);
    let roots = data_directory::roots(&installation.data)?;
    if !is_repeated {
        check_cluster_and_role(installation, &state, invitation, &roots)?;
    }

    // A server that has lost its admission also has a log that the others no longer accept.
    if state.is_server {
        output::print(&if is_repeated {
            ALREADY_SET_UP.to_owned()
        } else {
            format!(
                "This server is already set up, so the invitation was not used. To join as a new server, {}.",
                afresh(installation)
            )
        });
        return Ok(state);
    }

    let config = check_machine(installation, &state, invitation, is_repeated)?;
    let redeemed = join::redeem(invitation, &installation.secret_directory(), |secret| {
        let usual = join::applicant(installation, &config, secret);
        let is_in_a_hurry = is_repeated && usual.patience == Patience::Usual;

        Applicant {
            is_repeated,
            own_roots: roots.clone(),
            patience: if is_in_a_hurry { Patience::Brief } else { usual.patience },
            ..usual
        }
    });

    match redeemed {
        Ok(welcome) => apply(installation, state, invitation, &welcome),
        Err(error)
            if !is_repeated && !invitation.is_for(&roots) && !is_from_own_cluster(&error) =>
        {
            Err(of_other_cluster(installation, &state))
        }
        Err(error) => go_on_without_welcome(error, is_repeated).map(|()| state),
    }
}

/// Whether a server of this node's cluster has decided. No other server gets to see the application.
fn is_from_own_cluster(error: &anyhow::Error) -> bool {
    matches!(
        error.downcast_ref(),
        Some(RedeemError::Refused(_) | RedeemError::Removed(_) | RedeemError::Undecided(_))
    )
}

fn afresh(installation: &Installation) -> String {
    format!("run `rutter reset{}`, and rerun the command", installation.place.flag())
}

fn of_other_cluster(installation: &Installation, state: &State) -> anyhow::Error {
    anyhow!(
        "the invitation is for another cluster than the one in which this machine is {}; nothing changed. To move the \
         machine, {}",
        state.node,
        afresh(installation)
    )
}

fn check_cluster_and_role(
    installation: &Installation,
    state: &State,
    invitation: &Invitation,
    roots: &str,
) -> anyhow::Result<()> {
    let afresh = afresh(installation);

    ensure!(
        invitation.role != InvitedRole::Datacenter,
        "the invitation founds a new datacenter, but this machine is already a node of {}; nothing changed. Use another \
         machine, or {afresh}",
        state.datacenter
    );
    // A client agent that has missed a rotation of the root can still be in the same cluster, so it asks the servers.
    if !invitation.is_for(roots) && (state.is_server || invitation.role == InvitedRole::Server) {
        return Err(of_other_cluster(installation, state));
    }
    ensure!(
        state.is_server == (invitation.role == InvitedRole::Server),
        "this machine is already a member, with another role than the invitation's; nothing changed. To change its \
         role, {afresh}"
    );
    Ok(())
}

/// Finds the local causes of failure before they can cost a use, and returns the node's configuration.
fn check_machine(
    installation: &mut Installation,
    state: &State,
    invitation: &Invitation,
    is_repeated: bool,
) -> anyhow::Result<Config> {
    installation.check_flags_can_apply()?;

    // At boot, the network may not be up yet, and the checks of a new machine would fail.
    if !is_repeated {
        let files_of_flags = installation.files.clone();
        let checked =
            join::check_machine(installation, invitation).context("the invitation was not used")?;
        installation.files = files_of_flags;

        let afresh = afresh(installation);
        ensure!(
            checked.machine.node == state.node,
            "this node is {}; to rename it, {afresh}",
            state.node
        );
    }

    Ok(installation.load_as(state)?.config)
}

/// A boot script must start the node also while the servers are down, or after its invitation has expired.
fn go_on_without_welcome(error: anyhow::Error, is_repeated: bool) -> anyhow::Result<()> {
    match error.downcast_ref() {
        Some(RedeemError::Removed(_)) => return Err(error),
        Some(RedeemError::Unneeded | RedeemError::Unreachable(_) | RedeemError::Undecided(_))
            if is_repeated =>
        {
            output::print(ALREADY_SET_UP);
        }
        _ => output::eprint(&format!("Warning: the node keeps its earlier tokens: {error:#}")),
    }
    Ok(())
}

/// Drafts the changes of the node's files, and notes what its running agent then has to do.
fn apply(
    installation: &mut Installation,
    mut state: State,
    invitation: &Invitation,
    welcome: &Welcome,
) -> anyhow::Result<State> {
    load_balancer::set_token(installation, invitation, welcome)?;
    let is_cut_off = draft_membership(installation, invitation, welcome)?;

    let loaded = installation.load_as(&state)?;
    if state.origin != join::origin(invitation) {
        load_balancer::warn_of_other_group(installation, invitation, &loaded);
    }

    if is_cut_off {
        // Afterwards the files no longer tell that the agent still runs with the old keys.
        state.owed = Some(Owed::Restart);
        state.store(&installation.place)?;
        join::write_data(installation, welcome)?;
    } else if is_in_use(&installation.data) {
        join::write_service_tokens(installation, welcome)?;
    } else {
        // The certificate may have expired while the machine was off.
        join::write_data(installation, welcome)?;
    }

    if !is_cut_off && !installation.has_changed_files() {
        output::print(ALREADY_SET_UP);
    }
    Ok(join::with_welcome(state, invitation, welcome))
}

/// Drafts `setup.hcl`. Returns whether the node has no use for what it had, and needs new keys and a restart.
fn draft_membership(
    installation: &mut Installation,
    invitation: &Invitation,
    welcome: &Welcome,
) -> anyhow::Result<bool> {
    let Membership { servers: present_servers, mut tokens, .. } =
        join::membership(invitation, welcome);
    let text = fs::read_to_string(installation.place.config().join(MEMBERSHIP)).ok();

    let Some(file) = text.and_then(MembershipFile::parse) else {
        let machine = installation.describe(false, &join::server_addresses(invitation))?;
        let text = configuration::membership(&machine, &join::membership(invitation, welcome));
        installation.files.insert(MEMBERSHIP, text);
        return Ok(true);
    };

    let is_readmitted = tokens.get("agent").is_some_and(|new| new != file.token("agent"));
    let has_new_name =
        join::named_servers(invitation, welcome).iter().any(|it| !file.servers.contains(it));
    let is_cut_off = is_readmitted
        || has_new_name
        || joining::is_cut_off(&installation.data, &file.servers, welcome);

    // A running agent follows the servers' addresses by itself, and `retry_join` cannot be reloaded.
    let mut servers = file.servers.clone();
    if is_cut_off {
        servers.retain(|entry| {
            entry.parse::<SocketAddr>().is_err() && !present_servers.contains(entry)
        });
        servers.splice(..0, present_servers);
    }

    if is_readmitted {
        tokens.entry("config_file_service_registration").or_default();
    }
    installation.files.insert(MEMBERSHIP, file.with(&servers, &tokens));
    Ok(is_cut_off)
}
