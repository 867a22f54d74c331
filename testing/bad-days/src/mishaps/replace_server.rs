//! A server dies with its disk. The operator removes it, and later starts a new one under its name.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::chronicle::Trouble;

pub(super) static MISHAP: Mishap = Mishap::new("replace-server", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let site = scene.site;
    let server = scene.server_that_may_lose_data();

    let _trouble = scene.begin(Trouble::Left(server));
    let outage = site.machine(server).kill()?;
    outage.reinstall()?;

    scene.hold_briefly_or_long();

    // `cluster.md`: a new server of the same name replaces the old entry, so a refusal here does no harm.
    let _ = site.rutter(scene.server_that_keeps_its_data(), &["force-leave", server.name()]);

    site.prepare_new_node(server)?;
    drop(outage);

    site.wait_for_vote(server)
}
