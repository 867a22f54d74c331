//! A worker dies with everything on it. A new machine gets its name and its address, as in an autoscaling group.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::cast::Node;
use crate::chronicle::Trouble;

pub(super) static MISHAP: Mishap = Mishap::new("reinstall", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let worker = scene.dice.pick(&Node::WORKERS);

    let _trouble = scene.begin(Trouble::Down(worker));
    let outage = scene.site.machine(worker).kill()?;
    scene.world.lose_machine(worker);
    outage.reinstall()?;

    scene.hold();
    scene.site.prepare_new_node(worker)
}
