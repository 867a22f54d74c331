//! A worker dies with everything on it, and never returns. It has an open connection, and nobody removes its node.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::world::database;

pub(super) static MISHAP: Mishap = Mishap::new("lose-machine", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    if let Err(error) = database::connect(scene.stage(), scene.unlucky_worker) {
        scene.diary.note(format!("no client has connected to the database: {error:#}"));
    }

    scene.lose_for_good(scene.unlucky_worker)
}
