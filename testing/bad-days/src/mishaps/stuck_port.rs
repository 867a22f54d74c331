//! A deployment in ECS moves the service to another port. Its task never starts, and it is rolled back.

use anyhow::Result;

use super::{Mishap, Scene};

pub(super) static MISHAP: Mishap = Mishap::new("stuck-port", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    scene.world.ecs.begin_stuck_deployment();

    scene.hold();
    scene.world.ecs.roll_back();
    Ok(())
}
