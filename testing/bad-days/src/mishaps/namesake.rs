//! While a worker reboots, a machine of another team tries to join under the worker's name.

use anyhow::{Context, Result, ensure};

use super::{Mishap, Scene};
use crate::cast::Node;
use crate::chronicle::Trouble;

// These take the worker's grant away, or replace the worker with an invitation that lacks it.
pub(super) static MISHAP: Mishap = Mishap::with_protection("namesake", befall).never_with(&[
    "disk-rolled-back",
    "disk-wiped",
    "rebuild-primary",
    "recover",
    "reinstall",
    "removal",
]);

fn befall(scene: &mut Scene) -> Result<()> {
    let site = scene.site;
    let worker = scene.worker_that_survives();
    site.operate(&["nodes", "grant", worker.name(), "-service=payroll"])?;

    let _trouble = scene.begin(Trouble::Down(worker));
    let _outage = site.machine(worker).kill()?;

    // The worker's ports are free meanwhile, so its machine can stand in for the other one.
    let directory = format!("-dir={}", site.file("namesake").display());
    let node = format!("-node={worker}");

    site.persist("the refusal of a namesake", |server: Node| {
        let printed = site.rutter(server, &["invite", "-service=blog"])?;
        let invitation = printed.lines().next().context("no invitation was printed")?;

        let joined = site.machine(worker).rutter("", &["join", &directory, &node, invitation]);
        let said = joined.unwrap_or_else(|error| error.to_string());
        ensure!(said.contains("has rights that this invitation lacks"), "{said}");
        Ok(())
    })
}
