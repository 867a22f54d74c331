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
        |_| run(scene, worker, "-enable"),
        |_| run(scene, worker, "-disable"),
    )
}

/// Runs `rutter maint`, unless the machine has died for good.
fn run(scene: &Scene, worker: Node, flag: &str) -> Result<String> {
    if scene.site.machine(worker).is_lost() {
        return Ok(String::new());
    }

    scene.site.rutter(worker, &["maint", flag])
}
