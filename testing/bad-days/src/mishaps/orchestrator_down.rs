//! An orchestrator refuses all connections. Its tasks go on, and still come and go.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::chronicle::Trouble;
use crate::site::Firewall;

pub(super) static MISHAP: Mishap = Mishap::new("orchestrator-down", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let orchestrator = scene.dice.pick(&scene.world.orchestrators());
    let refusal = format!("tcp dport {} reject with tcp reset", orchestrator.port());

    let _trouble = scene.begin(Trouble::Unreachable(orchestrator));
    let _firewall = Firewall::on_shared_host(&refusal)?;

    scene.hold();
    Ok(())
}
