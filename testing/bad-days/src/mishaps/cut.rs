//! A machine loses its network, together with the applications on it.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::cast::Node;
use crate::chronicle::Trouble;
use crate::site::Firewall;

pub(super) static MISHAP: Mishap = Mishap::new("cut", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let node = scene.dice.pick(&Node::ALL);

    let _trouble = scene.begin(Trouble::CutOff(node));
    let _firewall = Firewall::on(&scene.site.machine(node).host, "drop", "drop")?;

    scene.hold_briefly_or_long();
    Ok(())
}
