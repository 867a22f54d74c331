//! The operator replaces each server by an empty machine, one after the other, as when the servers move to new hardware.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::cast::Node;
use crate::chronicle::Trouble;

// With any of these, a majority of the servers could lose its data at the same time.
pub(super) static MISHAP: Mishap = Mishap::new("replace-all-servers", befall).never_with(&[
    "disk-rolled-back",
    "disk-wiped",
    "lose-machine",
    "lose-rack",
    "rebuild-primary",
    "recover",
    "removal",
    "replace-server",
]);

fn befall(scene: &mut Scene) -> Result<()> {
    let site = scene.site;

    for server in Node::SERVERS {
        // `cluster.md`: take no server away until all are healthy.
        Node::SERVERS.into_iter().try_for_each(|server| site.wait_for_vote(server))?;

        let _trouble = scene.begin(Trouble::Left(server));
        let outage = site.machine(server).kill()?;
        outage.reinstall()?;

        site.prepare_new_node(server)?;
        drop(outage);
        site.wait_for_vote(server)?;
    }
    Ok(())
}
