//! Another program fills a node's disk.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::cast::Node;
use crate::chronicle::Trouble;

pub(super) static MISHAP: Mishap = Mishap::new("disk-full", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let node = scene.dice.pick(&Node::ALL);
    let machine = scene.site.machine(node);

    let _trouble = scene.begin(Trouble::DiskFull(node));
    machine.fill_disk()?;

    scene.hold();
    machine.mend_disk()
}
