//! Keeps a node from starting in a cluster that still runs a release before 0.3.
//!
//! A running node refuses such members too, but by then it may have stored what their version cannot read, and as the
//! only server it would declare them failed. So the first start after an upgrade asks before it opens any data. A cluster
//! that is stopped gives no response, and its data directories open as they are.

use super::protection::Secrets;
use super::role::gossip_options;
use crate::process::Process;
use anyhow::bail;
use config::Config;
use config::upgrade::Record;
use rutter_http::Identity;
use std::net::SocketAddr;
use std::path::Path;

/// What 0.3 and all earlier releases call the datacenter in the gossip between datacenters.
const WAN: &str = "<wan>";

/// Notes in the data directory that this release runs with it, unless the node's cluster is outdated.
pub(super) async fn note_start(
    config: &Config,
    identity: &Identity,
    secrets: &Secrets,
    process: &Process,
) -> anyhow::Result<()> {
    if let Some(data) = &config.data
        && Record::read(data) == Record::Previous
        && let Some(outdated) = find(data, config, identity, secrets, &process.version).await
    {
        bail!(
            "{outdated}. This node has not opened its data: start it with its previous program, and upgrade it when all \
             nodes run 0.3"
        );
    }

    process.exposure.note_start(config);
    Ok(())
}

/// An outdated member that is alive, in the node's datacenter or among the servers of other datacenters.
async fn find(
    data: &Path,
    config: &Config,
    identity: &Identity,
    secrets: &Secrets,
    version: &str,
) -> Option<gossip::Outdated> {
    let tags = gossip::Tags::from([(gossip::VERSION_TAG.to_owned(), version.to_owned())]);
    let lan = gossip::Options { is_open: false, ..gossip_options(config, identity, secrets, tags) };
    let wan = gossip::Options {
        name: format!("{}.{}", lan.name, lan.datacenter),
        datacenter: WAN.to_owned(),
        advertise: SocketAddr::new(config.advertise_wan(), identity.serf_wan_port),
        is_wan: true,
        ..lan.clone()
    };

    let members = addresses(&data.join("members"));
    let wan_members = addresses(&data.join("wan-members"));
    let (near, far) = tokio::join!(
        gossip::find_outdated(&lan, &members),
        gossip::find_outdated(&wan, &wan_members)
    );

    near.or(far)
}

/// The addresses in a file in which the earlier releases remember members. A node that was alone has no such file.
fn addresses(file: &Path) -> Vec<SocketAddr> {
    let text = std::fs::read_to_string(file).unwrap_or_default();

    text.lines().filter_map(|line| line.parse().ok()).collect()
}
