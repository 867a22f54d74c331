//! An operator rotates the root of dc2's certificate authority, and a little later once more.

use anyhow::Result;
use blackbox::wait::let_pass;

use super::{Mishap, Scene};

pub(super) static MISHAP: Mishap =
    Mishap::with_protection("rotate-secondary-root", befall).with_secondary();

fn befall(scene: &mut Scene) -> Result<()> {
    let rotate = ["connect", "ca", "rotate"];

    scene.site.operate_secondary(&rotate)?;
    let_pass(scene.dice.seconds(3..15));

    scene.site.operate_secondary(&rotate).map(drop)
}
