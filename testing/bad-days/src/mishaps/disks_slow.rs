//! The storage of one, two or all servers is overloaded, and each sync takes longer than the leader's lease.

use std::time::Duration;

use anyhow::Result;

use super::{Mishap, Scene};
use crate::cast::Node;
use crate::chronicle::Trouble;

pub(super) static MISHAP: Mishap = Mishap::new("disks-slow", befall);

const SYNC: Duration = Duration::from_millis(800);

fn befall(scene: &mut Scene) -> Result<()> {
    let first = scene.dice.pick(&Node::SERVERS);
    let mut troubles = Vec::new();

    for server in Node::SERVERS {
        if server == first || scene.dice.one_in(2) {
            troubles.push(scene.begin(Trouble::SlowDisk(server)));
            scene.site.machine(server).sync_delay.set(SYNC)?;
        }
    }

    scene.hold();

    for server in Node::SERVERS {
        scene.site.machine(server).sync_delay.set(Duration::ZERO)?;
    }
    Ok(())
}
