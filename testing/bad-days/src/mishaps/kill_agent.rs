//! A client agent crashes while the applications on its machine go on, and is started again.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::cast::Node;
use crate::chronicle::Trouble;

pub(super) static MISHAP: Mishap = Mishap::new("kill-agent", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let agent = scene.dice.pick(&Node::AGENTS);

    let _trouble = scene.begin(Trouble::Down(agent));
    let _outage = scene.site.machine(agent).kill()?;

    scene.hold_briefly_or_long();
    Ok(())
}
