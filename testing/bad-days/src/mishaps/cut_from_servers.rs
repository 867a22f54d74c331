//! A wrong rule in a firewall separates a node from the servers. Its clients still reach it, and it still gossips.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::cast::Node;
use crate::chronicle::Trouble;
use crate::site::Firewall;

pub(super) static MISHAP: Mishap = Mishap::new("cut-from-servers", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let node = scene.dice.pick(&Node::ALL);
    let host = &scene.site.machine(node).host;

    let _trouble = scene.begin(Trouble::CutFromServers(node));
    let _firewall = Firewall::on(host, "tcp dport 8300 drop", "tcp dport 8300 drop")?;

    scene.hold();
    Ok(())
}
