//! A node restarts after an error of its file system, which is read-only until somebody repairs it.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::cast::Node;
use crate::chronicle::Trouble;

pub(super) static MISHAP: Mishap = Mishap::new("disk-read-only", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let node = scene.dice.pick(&Node::ALL);
    let machine = scene.site.machine(node);

    let _disk = (!node.is_server()).then(|| scene.begin(Trouble::DiskFull(node)));
    let down = scene.begin(Trouble::Down(node));
    machine.kill()?.protect_disk()?;

    // `findings.md`: unlike a server, a client agent starts and serves DNS on a read-only disk.
    if !node.is_server() {
        drop(down);
    }

    scene.hold();
    machine.mend_disk()
}
