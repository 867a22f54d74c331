//! A node's disk is rolled back to a snapshot of its volume.

use anyhow::Result;
use blackbox::tools::run;
use blackbox::wait::let_pass;
use nix::sys::signal::Signal;

use super::{Mishap, Scene};
use crate::chronicle::Trouble;

pub(super) static MISHAP: Mishap = Mishap::new("disk-rolled-back", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let node = scene.node_that_may_lose_data();
    let machine = scene.site.machine(node);
    let snapshot = machine.file("volume-snapshot");

    // A snapshot of a volume shows one moment, so the node must not write during the copy.
    machine.signal(Signal::SIGSTOP)?;
    let copied =
        run(&["cp", "-aT", &machine.data().to_string_lossy(), &snapshot.to_string_lossy()]);
    machine.signal(Signal::SIGCONT)?;
    copied?;

    let_pass(scene.dice.seconds(12..20));

    let _trouble = scene.begin(Trouble::Down(node));
    let _rollback = scene.begin(Trouble::RolledBack(node));
    machine.kill()?.replace_data(&snapshot)
}
