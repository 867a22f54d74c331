//! A node loses its data directory, and is started again at once. The applications on its machine go on.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::chronicle::Trouble;

pub(super) static MISHAP: Mishap = Mishap::new("disk-wiped", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let node = scene.node_that_may_lose_data();

    let _trouble = scene.begin(Trouble::Down(node));
    let outage = scene.site.machine(node).kill()?;

    outage.wipe()?;
    scene.site.prepare_new_node(node)?;
    drop(outage);

    scene.site.wait_for_vote(node)
}
