//! A worker dies with everything on it, and never returns. Nobody removes its node.

use anyhow::Result;

use super::{Mishap, Scene};

pub(super) static MISHAP: Mishap = Mishap::new("lose-machine", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    scene.lose_for_good(scene.unlucky_worker)
}
