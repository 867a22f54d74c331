//! A wrong rule in a firewall closes only the gossip port: of one node, of all client agents, or of all servers.

use std::time::Duration;

use anyhow::Result;
use blackbox::wait::let_pass;

use super::{Mishap, Scene};
use crate::cast::Node;
use crate::chronicle::Trouble;
use crate::judge::GOSSIP_BOUND;
use crate::site::Firewall;

pub(super) static MISHAP: Mishap = Mishap::new("gossip-closed", befall);

const RULE: &str = "meta l4proto { tcp, udp } th dport 8301 drop";

fn befall(scene: &mut Scene) -> Result<()> {
    let worker = [scene.dice.pick(&Node::WORKERS)];
    let server = [scene.dice.pick(&Node::SERVERS)];
    let nodes = scene.dice.pick::<&[Node]>(&[&worker, &server, &Node::AGENTS, &Node::SERVERS]);

    let mut troubles = Vec::new();
    let mut firewalls = Vec::new();
    for node in nodes {
        troubles.push(scene.begin(Trouble::GossipClosed(*node)));
        firewalls.push(Firewall::on(&scene.site.machine(*node).host, RULE, RULE)?);
    }

    let_pass(GOSSIP_BOUND + Duration::from_secs(6));
    Ok(())
}
