//! Two servers are lost for good. The operator recovers the cluster from the third, as `backups.md` describes, and adds
//! two new servers.

use anyhow::Result;
use blackbox::wait::let_pass;
use nix::sys::signal::Signal;

use super::{Mishap, Scene};
use crate::cast::Node;
use crate::chronicle::{Span, Trouble, TroubleSpan};
use crate::diary::Lasting;
use crate::site::Outage;

pub(super) static MISHAP: Mishap = Mishap::new("recover", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let survivor = scene.server_that_keeps_its_data();
    let began = scene.diary.now();

    let outcome = recover_from(scene, survivor);
    let attempt = scene.diary.since(began);
    if outcome.is_ok() || !was_spoiled(scene, survivor, attempt) {
        return outcome;
    }

    scene
        .diary
        .note("the operator repeats the recovery, which another mishap has spoiled".to_owned());
    for server in Node::SERVERS.into_iter().filter(|server| *server != survivor) {
        scene
            .diary
            .chronicle()
            .troubles
            .push(TroubleSpan { trouble: Trouble::Left(server), span: attempt });
    }
    recover_from(scene, survivor)
}

/// Whether another mishap explains why a new server has got no vote.
///
/// A survivor with a wrong clock issues a first certificate that nobody accepts. And while only two servers vote, a
/// rollback of one of them to a time before the recovery loses the majority again.
fn was_spoiled(scene: &Scene, survivor: Node, attempt: Span) -> bool {
    let chronicle = scene.diary.chronicle();

    chronicle.troubles_during(attempt).any(|trouble| match trouble {
        Trouble::WrongClock(node) => node == survivor,
        Trouble::RolledBack(node) => node.is_server(),
        _ => false,
    })
}

fn recover_from(scene: &mut Scene, survivor: Node) -> Result<()> {
    let site = scene.site;

    let mut lost = Vec::new();
    for server in Node::SERVERS.into_iter().filter(|server| *server != survivor) {
        let trouble = scene.begin(Trouble::Down(server));
        let outage = site.machine(server).kill()?;
        lost.push(LostServer { server, outage, _trouble: trouble });
    }

    let_pass(scene.dice.seconds(5..10));

    let rewind = scene.begin(Trouble::Recovery);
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
