//! An operator rotates the root of the cluster's authority, and a little later once more.

use anyhow::Result;
use blackbox::wait::let_pass;

use super::{Mishap, Scene};

pub(super) static MISHAP: Mishap = Mishap::with_protection("rotate-root", befall).repeatable();

fn befall(scene: &mut Scene) -> Result<()> {
    let rotate = ["connect", "ca", "rotate"];

    scene.site.operate(&rotate)?;
    let_pass(scene.dice.seconds(3..15));

    scene.site.operate(&rotate).map(drop)
}
