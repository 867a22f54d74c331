//! Two servers are lost for good. The operator recovers the cluster from the third, as `cluster.md` describes, and adds
//! two new servers.

use anyhow::Result;
use blackbox::wait::let_pass;
use nix::sys::signal::Signal;

use super::{Mishap, Scene};
use crate::cast::Node;
use crate::chronicle::Trouble;
use crate::diary::Lasting;
use crate::site::Outage;

pub(super) static MISHAP: Mishap = Mishap::new("recover", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let site = scene.site;
    let survivor = scene.server_that_keeps_its_data();

    let mut lost = Vec::new();
    for server in Node::SERVERS.into_iter().filter(|server| *server != survivor) {
        let trouble = scene.begin(Trouble::Down(server));
        let outage = site.machine(server).kill()?;
        lost.push(LostServer { server, outage, _trouble: trouble });
    }

    let_pass(scene.dice.seconds(5..10));

    let rewind = scene.begin(Trouble::Rewind);
    let trouble = scene.begin(Trouble::Down(survivor));
    let outage = site.machine(survivor).end(Signal::SIGTERM)?;

    // An operator would not recover onto a disk that is full or read-only.
    site.machine(survivor).mend_disk()?;
    let data = format!("-data-dir={}", site.machine(survivor).data().display());
    site.rutter(survivor, &["operator", "raft", "recover", &data])?;
    drop(outage);
    drop(trouble);
    drop(rewind);

    // The manual starts the survivor first. Another mishap may still keep it down.
    site.wait_for_vote(survivor)?;

    for lost in lost {
        lost.outage.wipe()?;
        site.prepare_new_node(lost.server)?;
        drop(lost.outage);

        site.wait_for_vote(lost.server)?;
    }

    Ok(())
}

/// A server that stays down until this value is dropped.
struct LostServer {
    server: Node,
    outage: Outage<'static>,
    _trouble: Lasting<'static>,
}
