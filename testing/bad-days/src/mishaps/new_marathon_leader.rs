//! Marathon gets a new leader, which has no health results until it has run its checks.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::cast::Orchestrator;
use crate::chronicle::Trouble;

pub(super) static MISHAP: Mishap = Mishap::new("new-marathon-leader", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let _trouble = scene.begin(Trouble::NoCheckResults(Orchestrator::Marathon));
    scene.world.apps.elect_new_leader();

    scene.hold();
    scene.world.apps.resume_checks();
    Ok(())
}
