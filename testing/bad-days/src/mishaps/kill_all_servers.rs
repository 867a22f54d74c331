//! All servers crash, as when their rack loses power. They come back one after another.

use anyhow::Result;
use blackbox::wait::let_pass;

use super::{Mishap, Scene};
use crate::cast::Node;
use crate::chronicle::Trouble;

pub(super) static MISHAP: Mishap = Mishap::new("kill-all-servers", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let mut outages = Vec::new();
    for server in Node::SERVERS {
        let trouble = scene.begin(Trouble::Down(server));
        outages.push((scene.site.machine(server).kill()?, trouble));
    }

    while !outages.is_empty() {
        let_pass(scene.dice.seconds(3..10));

        let next = scene.dice.below(outages.len() as u64) as usize;
        drop(outages.remove(next));
    }

    Ok(())
}
