//! All servers of dc1 die with their disks, and the operator rebuilds that datacenter from the morning's backup.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::cast::{Datacenter, Node};
use crate::chronicle::Trouble;

pub(super) static MISHAP: Mishap =
    Mishap::new("rebuild-primary", befall).with_secondary().never_with(EXCLUDED);

const EXCLUDED: &[&str] = &[
    // `backups.md` asks for a new backup after these, or for a new invitation.
    "rotate-gossip-key",
    "rotate-root",
    "reinstall",
    // These replace the same servers or disks in another way.
    "recover",
    "replace-server",
    "lose-rack",
    "disk-wiped",
    "disk-rolled-back",
    "disk-read-only",
    "disk-full",
    "restore",
    // `backups.md`: if several datacenters are lost, the primary is restored first.
    "rebuild-secondary",
];

fn befall(scene: &mut Scene) -> Result<()> {
    let mut troubles = Vec::new();
    let mut outages = Vec::new();
    for server in Node::SERVERS {
        troubles.push(scene.begin(Trouble::Down(server)));
        outages.push(scene.site.machine(server).kill()?);
    }
    scene.hold_briefly_or_long();

    let _rewind = scene.begin(Trouble::Restore);
    let _rebuilding = scene.begin(Trouble::Rebuilding(Datacenter::Primary));
    scene.site.rebuild_primary(outages)
}
