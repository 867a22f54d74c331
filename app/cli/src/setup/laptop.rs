//! `rutter join INVITATION` on a laptop, which saves a person's credentials and runs no agent.

use super::flags::SetupFlags;
use super::join::redeem;
use crate::output;
use anyhow::{Context, bail};
use client::credentials::{self, Credentials, Store};
use server::joining::{Applicant, Invitation, InvitedRole};
use std::path::PathBuf;

/// Saves a user's or an operator's credentials, and sets up no node.
pub(super) fn join(invitation: &Invitation, flags: &SetupFlags) -> anyhow::Result<()> {
    if flags.dns {
        bail!("-dns needs an agent, and this invitation starts none; it was not used");
    }

    if flags.docker {
        bail!("-docker needs an agent, and this invitation starts none; it was not used");
    }

    let store = Store::of_user().context("the invitation was not used")?;
    let directory = store.file().with_file_name("");
    let name = match flags.node_name() {
        Some(name) => name,
        None => net::host::name().context("cannot read the host name")?,
    };

    let welcome = redeem(invitation, &directory, |secret| Applicant {
        node: name,
        secret,
        patience: flags.patience,
        ..Applicant::default()
    })?;

    let server_name = format!("server.{}.{}", welcome.datacenter, welcome.domain.trim_matches('.'));
    let new = Credentials {
        roots: welcome.roots.clone(),
        token: welcome.user_token.0.to_string(),
        is_operator: invitation.role == InvitedRole::Operator,
        servers: welcome.https_addresses.clone(),
        invited_at: invited_at(&invitation.servers, &welcome.https_addresses),
        server_name: Some(server_name),
        ..Credentials::default()
    };
    let file = save(&store, &new)
        .context("your credentials were not saved; correct that, and rerun the command")?;

    let role = if new.is_operator { "an operator" } else { "a user" };
    let command = if new.is_operator { "status" } else { "catalog services" };
    output::print(&format!(
        "Your credentials are saved in {}.\nYou are {role} of {}, and need no agent. Try `rutter {command}`.",
        file.display(),
        welcome.datacenter
    ));
    Ok(())
}

/// Saves new credentials. An operator's token gives way to a narrower token only if it has ended.
fn save(store: &Store, new: &Credentials) -> anyhow::Result<PathBuf> {
    let earlier = store.load()?.into_iter().find(|saved| saved.cluster() == new.cluster());

    if let Some(earlier) = earlier.filter(|earlier| earlier.is_operator && !new.is_operator) {
        let earlier = Credentials { token: earlier.token, ..new.clone() };
        let is_unknown = client::run(async { Ok(earlier.is_token_unknown().await) });

        if matches!(is_unknown, Ok(true)) {
            credentials::discard_token(&earlier)?;
        } else {
            output::eprint(
                "Note: commands keep using your operator's token. To give it up, run `rutter credentials -forget \
                 CLUSTER`, and rerun this command.",
            );
        }
    }

    Ok(credentials::save(new)?)
}

/// The HTTPS addresses of the invitation's hosts. The servers' own addresses are left out, as they end with their servers.
fn invited_at(invited: &[String], https_addresses: &[String]) -> Vec<String> {
    let Some((_, port)) = https_addresses.first().and_then(|first| first.rsplit_once(':')) else {
        return Vec::new();
    };

    let mut addresses = Vec::new();
    for (host, _) in invited.iter().filter_map(|address| address.rsplit_once(':')) {
        let address = format!("{host}:{port}");
        if !https_addresses.contains(&address) && !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    addresses
}
