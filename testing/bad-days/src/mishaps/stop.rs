//! A node is stopped in order, as for an upgrade. A client agent then leaves the cluster, and a server stays a member.

use anyhow::Result;
use nix::sys::signal::Signal;

use super::{Mishap, Scene};
use crate::cast::Node;
use crate::chronicle::Trouble;

pub(super) static MISHAP: Mishap = Mishap::new("stop", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let node = scene.dice.pick(&Node::ALL);
    let trouble = if node.is_server() { Trouble::Down(node) } else { Trouble::Left(node) };

    let _trouble = scene.begin(trouble);
    let _outage = scene.site.machine(node).end(Signal::SIGTERM)?;

    scene.hold_briefly_or_long();
    Ok(())
}
