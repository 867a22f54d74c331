//! A tool for configuration reloads all nodes several times, although nothing has changed.

use anyhow::Result;
use blackbox::wait::let_pass;

use super::{Mishap, Scene};
use crate::cast::Node;

pub(super) static MISHAP: Mishap = Mishap::new("reload", befall);

const RELOADS: usize = 4;

fn befall(scene: &mut Scene) -> Result<()> {
    for _ in 0..RELOADS {
        for node in Node::ALL {
            scene.site.machine(node).reload();
        }
        let_pass(scene.dice.seconds(2..7));
    }

    Ok(())
}
