//! The link between the two datacenters fails, on some days for so long that their gossip gives up on each other.

use anyhow::Result;
use blackbox::wait::let_pass;

use super::{Mishap, Scene};
use crate::cast::Node;
use crate::chronicle::Trouble;
use crate::site::Firewall;

pub(super) static MISHAP: Mishap = Mishap::new("cut-datacenters", befall).with_secondary();

fn befall(scene: &mut Scene) -> Result<()> {
    let primary = Node::SERVERS.map(|server| server.address().to_string()).join(", ");
    let incoming = format!("ip saddr {{ {primary} }} drop");
    let outgoing = format!("ip daddr {{ {primary} }} drop");

    let _trouble = scene.begin(Trouble::DatacentersCut);
    let _firewall = Firewall::on(&scene.site.machine(Node::T1).host, &incoming, &outgoing)?;

    if scene.dice.one_in(3) {
        let_pass(scene.dice.seconds(50..70));
    } else {
        scene.hold_briefly_or_long();
    }
    Ok(())
}
