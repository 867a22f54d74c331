//! The server that reads an orchestrator loses its way to all of them. The other servers still reach them.

use anyhow::Result;
use blackbox::cluster::CLIENT;

use super::{Mishap, Scene};
use crate::chronicle::Trouble;
use crate::site::Firewall;

pub(super) static MISHAP: Mishap = Mishap::new("cut-from-orchestrators", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let orchestrators = scene.world.orchestrators();
    let holder = scene.site.lease_holder(scene.dice.pick(&orchestrators))?;

    let ports =
        Vec::from_iter(orchestrators.iter().map(|system| system.port().to_string())).join(", ");
    let incoming = format!("ip saddr {CLIENT} tcp sport {{ {ports} }} drop");
    let outgoing = format!("ip daddr {CLIENT} tcp dport {{ {ports} }} drop");

    let _trouble = scene.begin(Trouble::CutFromOrchestrators(holder));
    let _firewall = Firewall::on(&scene.site.machine(holder).host, &incoming, &outgoing)?;

    scene.hold();
    Ok(())
}
