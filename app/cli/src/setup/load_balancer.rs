//! The steps of `join` for a machine with a load balancer.
//!
//! `load-balancer.hcl` is written once, and then belongs to its user. A later `join` changes nothing in it but the token.

use super::configuration::{self, LOAD_BALANCER, LoadBalancer};
use super::installation::Installation;
use super::place::Place;
use crate::output;
use anyhow::{Context, bail};
use config::Loaded;
use gocompat::settings::Key;
use integration::sink_review::{self, Fitness};
use model::route::Group;
use server::joining::{Invitation, Welcome};
use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::PathBuf;

/// The key of the HAProxy sink, on whose crate the commands do not depend.
const GROUPS: Key = Key::texts("groups", "the groups that the load balancer serves");

fn group(invitation: &Invitation) -> &str {
    invitation.group.as_ref().map_or(api::INVITED_GROUP, Group::as_str)
}

fn file(installation: &Installation) -> PathBuf {
    installation.place.config().join(LOAD_BALANCER)
}

/// Drafts the file of a new load balancer, unless the machine already has one.
pub fn draft(installation: &mut Installation, invitation: &Invitation, token: &str) {
    if file(installation).exists() {
        return;
    }

    let balancer = LoadBalancer {
        token,
        // The service has the capability for low ports.
        opens_web_ports: TcpListener::bind((Ipv4Addr::UNSPECIFIED, 80)).is_ok(),
        group: group(invitation),
    };
    let text = configuration::load_balancer(&installation.place, &balancer);
    installation.files.insert(LOAD_BALANCER, text);
    super::proxy::yield_ports(installation);
}

/// The block of a load balancer whose file the user has deleted, if its HAProxy may still run.
pub fn deleted_block(place: &Place) -> Option<String> {
    let is_deleted =
        place.writable("haproxy.cfg").exists() && !place.config().join(LOAD_BALANCER).exists();
    let balancer = LoadBalancer { token: "", opens_web_ports: false, group: api::INVITED_GROUP };

    is_deleted.then(|| configuration::load_balancer(place, &balancer))
}

/// Gives the load balancer the token that the servers have issued, if they have issued one.
pub fn set_token(
    installation: &mut Installation,
    invitation: &Invitation,
    welcome: &Welcome,
) -> anyhow::Result<()> {
    let Some(token) = &welcome.load_balancer_token else { return Ok(()) };
    let token = token.0.as_str();

    let file = file(installation);
    if !file.exists() {
        // A user who has removed the file does not want it back at each boot, or with each further service.
        let is_repeated =
            installation.member().is_some_and(|it| it.origin == super::join::origin(invitation));
        if invitation.is_load_balancer && !is_repeated {
            draft(installation, invitation, token);
        }
        return Ok(());
    }

    // The servers usually repeat the earlier token, and then a token that the user has put in its place stays. After an
    // interruption, the record may be newer than the file.
    let earlier = installation.earlier.as_ref().filter(|state| state.is_complete);
    if earlier.is_some_and(|state| state.load_balancer_token == token) {
        return Ok(());
    }

    let text =
        fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?;
    match configuration::with_token(&text, token) {
        Some(text) => {
            installation.files.insert(LOAD_BALANCER, text);
        }
        None => output::eprint(&format!(
            "Warning: {} has no `token` to replace, so the load balancer does not get the invitation's token. If it \
             needs one, move that file away, and join with a new invitation.",
            file.display()
        )),
    }
    Ok(())
}

/// Fails if the invitation would set up a load balancer that this machine cannot run, and warns of lesser obstacles.
pub fn check_machine(
    installation: &Installation,
    invitation: &Invitation,
    loaded: &Loaded,
) -> anyhow::Result<()> {
    // A boot script may pass the newest invitation to a load balancer, whose agent must start nevertheless.
    let is_set_up = installation.member().is_some() && file(installation).exists();
    let is_new = invitation.is_load_balancer && !is_set_up;

    for sink in &loaded.own.sinks {
        match sink_review::fitness(sink) {
            Fitness::Fit => {}
            Fitness::Unfit(cause) if is_new => bail!("{cause}, and rerun the command"),
            Fitness::Unfit(cause) | Fitness::Doubtful(cause) => {
                output::eprint(&format!("Warning: {cause}."));
            }
        }
    }
    Ok(())
}

/// Says what to edit if the machine keeps a load balancer that does not serve the invitation's group.
pub fn warn_of_other_group(installation: &Installation, invitation: &Invitation, loaded: &Loaded) {
    let group = group(invitation);
    let sinks = loaded.own.sinks.iter().filter(|sink| sink.factory.kind == "haproxy");
    let served = Vec::from_iter(sinks.flat_map(|sink| sink.settings.texts(&GROUPS)));

    let is_served = served.iter().any(|own| *own == "*" || *own == group);
    if !invitation.is_load_balancer || served.is_empty() || is_served {
        return;
    }

    output::eprint(&format!(
        "Warning: the invitation is for the group {group}, but the load balancer keeps its `groups = {served:?}`. To \
         serve {group}, add it to that key, usually in {}, and run `rutter reload`.",
        file(installation).display()
    ));
}
