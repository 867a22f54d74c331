//! An operator puts a worker into maintenance, with its own instances and Marathon's tasks, and later ends that.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::cast::Node;
use crate::chronicle::Instruction;

pub(super) static MISHAP: Mishap = Mishap::new("maintenance", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let worker = scene.dice.pick(&Node::WORKERS);

    scene.instruct(
        Instruction::Maintenance(worker),
        |_| scene.site.rutter(worker, &["maint", "-enable"]),
        |_| scene.site.rutter(worker, &["maint", "-disable"]),
    )
}
