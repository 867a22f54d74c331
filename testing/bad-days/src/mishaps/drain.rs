//! An operator drains the oldest instance of each service, and later puts it back into use.

use std::net::SocketAddr;

use anyhow::{Context, Result};

use super::{Mishap, Scene};
use crate::cast::{Node, Service};
use crate::chronicle::Instruction;
use crate::observers::endpoint_of_row;

pub(super) static MISHAP: Mishap = Mishap::new("drain", befall);

/// An instance to drain.
struct Target {
    endpoint: SocketAddr,
    /// `ID@NODE`.
    name: String,
}

fn befall(scene: &mut Scene) -> Result<()> {
    let scene = &*scene;

    std::thread::scope(|scope| {
        let services = scene.world.services().into_iter();
        let drains = Vec::from_iter(services.map(|it| scope.spawn(move || drain(scene, it))));

        drains.into_iter().try_for_each(|drain| drain.join().expect("a panic ends the process"))
    })
}

fn drain(scene: &Scene, service: Service) -> Result<()> {
    let target =
        scene.site.persist("an instance to drain", |server| oldest(scene, server, service))?;

    scene.instruct(
        Instruction::Drain(target.endpoint),
        |server| run(scene, server, &target, "-force"),
        |server| run(scene, server, &target, "-undo"),
    )
}

/// The oldest instance is the most likely to outlive its drain.
fn oldest(scene: &Scene, server: Node, service: Service) -> Result<Target> {
    let listed = scene.site.get(server, &format!("/v1/health/service/{service}"))?;
    let rows = listed.as_array().into_iter().flatten();
    let row = rows.min_by_key(|row| row["Service"]["CreateIndex"].as_u64());
    let row = row.with_context(|| format!("{service} has no instance"))?;

    let id = row["Service"]["ID"].as_str().context("an instance has no id")?;
    let node = row["Node"]["Node"].as_str().context("a node has no name")?;
    Ok(Target { endpoint: endpoint_of_row(row)?, name: format!("{id}@{node}") })
}

/// Runs `rutter drain`, which may fail for an instance that has ended meanwhile.
fn run(scene: &Scene, server: Node, target: &Target, flag: &str) -> Result<String> {
    let outcome = scene.site.rutter(server, &["drain", flag, &target.name]);

    let chronicle = scene.diary.chronicle();
    let mut instances = chronicle.instances.iter();
    if instances.any(|it| it.endpoint == target.endpoint && it.ended.is_some()) {
        return Ok(String::new());
    }

    outcome
}
