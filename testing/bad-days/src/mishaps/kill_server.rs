//! A server crashes, and is started again.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::cast::Node;
use crate::chronicle::Trouble;

pub(super) static MISHAP: Mishap = Mishap::new("kill-server", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let server = scene.dice.pick(&Node::SERVERS);

    let _trouble = scene.begin(Trouble::Down(server));
    let _outage = scene.site.machine(server).kill()?;

    scene.hold_briefly_or_long();
    Ok(())
}
