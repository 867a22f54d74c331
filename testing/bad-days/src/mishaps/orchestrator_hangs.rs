//! An orchestrator accepts connections, and then sends nothing.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::chronicle::Trouble;

pub(super) static MISHAP: Mishap = Mishap::new("orchestrator-hangs", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let orchestrator = scene.dice.pick(&scene.world.orchestrators());

    let _trouble = scene.begin(Trouble::Unreachable(orchestrator));
    scene.world.hang(orchestrator, true)?;

    scene.hold();
    scene.world.hang(orchestrator, false)
}
