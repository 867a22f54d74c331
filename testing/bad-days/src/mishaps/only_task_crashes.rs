//! The only task of an app crashes. Marathon starts another one after its backoff.

use anyhow::Result;
use blackbox::wait::let_pass;

use super::{Mishap, Scene};
use crate::cast::Service;

pub(super) static MISHAP: Mishap = Mishap::new("only-task-crashes", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let backoff = scene.dice.seconds(3..12);
    scene.world.apps.crash_all(Service::Wiki, backoff);

    let_pass(backoff);
    Ok(())
}
