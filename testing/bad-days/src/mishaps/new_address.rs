//! A machine gets another address while its node runs, as from DHCP, and later gets its own back.
//!
//! It is a server or the edge, because the applications on a worker listen on that worker's first address.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Result, ensure};
use blackbox::wait::let_pass;

use super::{Mishap, Scene};
use crate::cast::Node;
use crate::chronicle::Trouble;

// These mishaps know the nodes by their first addresses.
pub(super) static MISHAP: Mishap = Mishap::new("new-address", befall).never_with(&[
    "cut-datacenters",
    "rebuild-primary",
    "recover",
    "rotate-gossip-key",
]);

/// How long a node may take to notice the change, to wait six seconds, and to restart.
const MOVE_TIME: Duration = Duration::from_secs(15);

fn befall(scene: &mut Scene) -> Result<()> {
    let server = scene.dice.pick(&Node::SERVERS);
    let node = scene.dice.pick(&[server, Node::Edge]);
    let [a, b, c, number] = node.address().octets();

    move_to(scene, node, Ipv4Addr::new(a, b, c, number + 20))?;
    let_pass(scene.dice.seconds(10..20));

    move_to(scene, node, node.address())?;
    wait_until_listed(scene, node)
}

fn move_to(scene: &Scene, node: Node, address: Ipv4Addr) -> Result<()> {
    let _trouble = scene.begin(Trouble::CutOff(node));
    scene.site.machine(node).host.change_address(address)?;
    scene.diary.note(format!("{node} has the address {address}"));

    let_pass(MOVE_TIME);
    Ok(())
}

fn wait_until_listed(scene: &Scene, node: Node) -> Result<()> {
    scene.site.persist(&format!("the address of {node} in the catalog"), |server| {
        if scene.site.machine(node).is_lost() {
            return Ok(());
        }

        let listed = scene.site.get(server, &format!("/v1/catalog/node/{node}"))?;
        ensure!(listed["Node"]["Address"] == node.address().to_string(), "{}", listed["Node"]);
        Ok(())
    })
}
