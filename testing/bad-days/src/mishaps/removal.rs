//! The operator removes a living or a dead machine. Later, a new invitation brings its name back.

use anyhow::Result;
use blackbox::wait::let_pass;

use super::{Mishap, Scene};
use crate::chronicle::Trouble;

// These mishaps admit the same machine again, or take the cluster back to a time before its new admission.
pub(super) static MISHAP: Mishap = Mishap::with_protection("removal", befall).never_with(&[
    "disk-rolled-back",
    "disk-wiped",
    "rebuild-primary",
    "recover",
    "reinstall",
    "replace-server",
    "restore",
]);

fn befall(scene: &mut Scene) -> Result<()> {
    let site = scene.site;
    let node = scene.node_that_may_lose_data();

    let _trouble = scene.begin(Trouble::Left(node));
    let death = if scene.dice.one_in(2) { Some(site.machine(node).kill()?) } else { None };
    let_pass(scene.dice.seconds(1..8));

    site.operate(&["nodes", "remove", "-force", node.name()])?;
    scene.hold_briefly_or_long();

    let outage = site.machine(node).kill()?;
    outage.reinstall()?;
    site.prepare_new_node(node)?;
    drop((outage, death));

    site.wait_for_vote(node)
}
