//! An operator sets a weight for a service, which its new instances must get too, and later resets it.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::chronicle::Instruction;
use crate::observers;

pub(super) static MISHAP: Mishap = Mishap::new("weight", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let service = scene.dice.pick(&scene.world.services());
    let weight: u16 = scene.dice.pick(&[2, 9, 256]);

    let site = scene.site;
    observers::watch_weights(scene.stage(), service);

    scene.instruct(
        Instruction::Weight { service, weight },
        |server| site.rutter(server, &["weight", service.name(), &weight.to_string()]),
        |server| site.rutter(server, &["weight", "-reset", service.name()]),
    )
}
