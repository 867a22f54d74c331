//! The server of dc2 dies with its disk, and the operator rebuilds that datacenter from the morning's backup.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::cast::{Datacenter, Node};
use crate::chronicle::Trouble;

pub(super) static MISHAP: Mishap =
    Mishap::new("rebuild-secondary", befall).with_secondary().never_with(&EXCLUDED);

/// `backups.md` asks for a new backup after these.
const EXCLUDED: [&str; 2] = ["rotate-gossip-key", "rotate-secondary-root"];

fn befall(scene: &mut Scene) -> Result<()> {
    let _trouble = scene.begin(Trouble::Down(Node::T1));
    let outage = scene.site.machine(Node::T1).kill()?;
    scene.hold_briefly_or_long();

    let _rebuilding = scene.begin(Trouble::Rebuilding(Datacenter::Secondary));
    scene.site.rebuild_secondary(outage)
}
