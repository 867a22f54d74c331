//! A node stands still, as when its machine swaps. Its connections stay open.

use anyhow::Result;
use nix::sys::signal::Signal;

use super::{Mishap, Scene};
use crate::cast::Node;
use crate::chronicle::Trouble;

pub(super) static MISHAP: Mishap = Mishap::new("pause", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let node = scene.dice.pick(&Node::ALL);
    let machine = scene.site.machine(node);

    let _trouble = scene.begin(Trouble::Down(node));
    machine.signal(Signal::SIGSTOP)?;

    scene.hold_briefly_or_long();
    machine.signal(Signal::SIGCONT)
}
