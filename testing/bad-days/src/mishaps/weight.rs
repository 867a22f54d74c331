//! An operator sets a weight for a service, which its new instances must get too, and later resets it.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::chronicle::Instruction;
use crate::observers;
use crate::stage::Stage;

pub(super) static MISHAP: Mishap = Mishap::new("weight", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let service = scene.dice.pick(&scene.world.services());
    let weight: u16 = scene.dice.pick(&[2, 9, 256]);

    let Scene { site, world, diary, .. } = *scene;
    observers::watch_weights(Stage { site, world, diary }, service);

    scene.instruct(
        Instruction::Weight { service, weight },
        |server| site.rutter(server, &["weight", service.name(), &weight.to_string()]),
        |server| site.rutter(server, &["weight", "-reset", service.name()]),
    )
}
