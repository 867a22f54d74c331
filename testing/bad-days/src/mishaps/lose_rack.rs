//! A server and a worker die together and never return. On some days the edge dies too, which makes half of all members.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::cast::Node;

pub(super) static MISHAP: Mishap = Mishap::new("lose-rack", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let mut rack = vec![scene.server_that_may_lose_data(), scene.unlucky_worker];
    if scene.dice.one_in(3) {
        rack.push(Node::Edge);
    }

    rack.into_iter().try_for_each(|node| scene.lose_for_good(node))
}
