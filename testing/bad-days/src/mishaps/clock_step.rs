//! A machine's clock jumps by two hours, and is corrected later.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::cast::Node;
use crate::chronicle::Trouble;

pub(super) static MISHAP: Mishap = Mishap::new("clock-step", befall);

const TWO_HOURS: i64 = 2 * 60 * 60;

fn befall(scene: &mut Scene) -> Result<()> {
    let node = scene.dice.pick(&Node::ALL);
    let step = scene.dice.pick(&[TWO_HOURS, -TWO_HOURS]);
    let clock = &scene.site.machine(node).clock;

    let _trouble = scene.begin(Trouble::WrongClock(node));
    clock.set(step)?;
    scene.diary.note(format!("the clock of {node} is off by {step} s"));

    scene.hold();
    clock.set(0)
}
