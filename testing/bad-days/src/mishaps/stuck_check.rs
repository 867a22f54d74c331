//! A deployment in Marathon names a wrong path in its health check, and is stuck until somebody corrects it.

use anyhow::Result;

use super::{Mishap, Scene};

pub(super) static MISHAP: Mishap = Mishap::new("stuck-check", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    scene.world.apps.begin_stuck_deployment()?;

    scene.hold();
    scene.world.apps.correct_deployment()
}
