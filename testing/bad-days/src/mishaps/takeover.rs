//! The server that reads an orchestrator crashes, so that another one must take over its lease.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::chronicle::Trouble;

pub(super) static MISHAP: Mishap = Mishap::new("takeover", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let orchestrator = scene.dice.pick(&scene.world.orchestrators());
    let holder = scene.site.lease_holder(orchestrator)?;

    let _trouble = scene.begin(Trouble::Down(holder));
    let _outage = scene.site.machine(holder).kill()?;

    scene.hold();
    Ok(())
}
