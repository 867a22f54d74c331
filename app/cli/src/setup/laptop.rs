//! `rutter join INVITATION` on a laptop, which saves a person's credentials and runs no agent.

use super::flags::SetupFlags;
use super::join::redeem;
use crate::output;
use anyhow::{Context, bail};
use client::credentials::{self, Credentials};
use server::joining::{Applicant, Invitation};

/// Saves an operator's credentials, and sets up no node.
pub(super) fn join(invitation: &Invitation, flags: &SetupFlags) -> anyhow::Result<()> {
    if flags.dns {
        bail!("-dns needs an agent, and an operator's invitation starts none; it was not used");
    }

    let store = credentials::Store::of_user().context("the invitation was not used")?;
    let directory = store.file().with_file_name("");
    let host = net::host::name().context("cannot read the host name")?;
    let welcome = redeem(invitation, &directory, |secret| Applicant {
        node: host,
        secret,
        ..Applicant::default()
    })?;

    let server_name = format!("server.{}.{}", welcome.datacenter, welcome.domain.trim_matches('.'));
    let saved = credentials::save(&Credentials {
        roots: welcome.roots.clone(),
        token: welcome.user_token.0.to_string(),
        is_operator: true,
        servers: welcome.https_addresses.clone(),
        server_name: Some(server_name),
        ..Credentials::default()
    });
    let file =
        saved.context("your credentials were not saved; correct that, and rerun the command")?;

    output::print(&format!(
        "Your credentials are saved in {}.\nYou are an operator of {}, and need no agent. Try `rutter status`.",
        file.display(),
        welcome.datacenter
    ));
    Ok(())
}
