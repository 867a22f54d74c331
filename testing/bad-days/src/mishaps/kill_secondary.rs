//! The server of dc2 crashes, and returns with its data.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::cast::Node;
use crate::chronicle::Trouble;

pub(super) static MISHAP: Mishap = Mishap::new("kill-secondary", befall).with_secondary();

fn befall(scene: &mut Scene) -> Result<()> {
    let _trouble = scene.begin(Trouble::Down(Node::T1));
    let _outage = scene.site.machine(Node::T1).kill()?;

    scene.hold_briefly_or_long();
    Ok(())
}
