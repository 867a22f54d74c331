//! Further healthy instances of a working site start with other labels, and go again after a minute.
//!
//! Meanwhile the site's proper instance is replaced, which HAProxy must still follow.

use anyhow::Result;
use blackbox::wait::let_pass;

use super::{Mishap, Scene};
use crate::cast::Website;
use crate::chronicle::Trouble;
use crate::judge::LABEL_GRACE;
use crate::world::websites::{self, Labels};

pub(super) static MISHAP: Mishap = Mishap::new("mislabelled-instance", befall);

const SITE: Website = Website::Portal;

/// A port that no other site or service has.
const OTHER_PORT: u16 = 10_250;

/// What is wrong with the labels of an instance.
#[derive(Clone, Copy)]
enum Mistake {
    OtherHost,
    MistypedLabel,
    OtherPort,
}

impl Mistake {
    const ALL: [Mistake; 3] = [Mistake::OtherHost, Mistake::MistypedLabel, Mistake::OtherPort];

    /// The ID of the instance that has this mistake.
    fn id(self) -> &'static str {
        match self {
            Mistake::OtherHost => "portal-preview",
            Mistake::MistypedLabel => "portal-mistyped",
            Mistake::OtherPort => "portal-moved",
        }
    }

    fn labels(self) -> Labels {
        let proper = Labels::of(SITE);

        match self {
            Mistake::OtherHost => Labels { host: format!("preview.{}", proper.host), ..proper },
            Mistake::MistypedLabel => Labels { is_host_mistyped: true, ..proper },
            Mistake::OtherPort => Labels { port: OTHER_PORT, ..proper },
        }
    }
}

fn befall(scene: &mut Scene) -> Result<()> {
    websites::publish(scene.stage(), SITE, "portal-1", &Labels::of(SITE))?;
    let_pass(scene.dice.seconds(3..6));

    // The order differs from day to day, so that each of them is at times the oldest and the newest instance.
    let mut mistakes = Mistake::ALL;
    mistakes.rotate_left(scene.dice.pick(&[0, 1, 2]));
    let endured = endure(scene, mistakes);

    // The instances go even if a step was refused, or the rest of the day would not be calm. They go one at a time,
    // because each may hand a host or a port over to other labels, and one reload would hide the steps in between.
    for mistake in mistakes.into_iter().rev() {
        websites::withdraw(scene.stage(), mistake.id())?;
        let_pass(scene.dice.seconds(2..3));
    }
    endured
}

fn endure(scene: &mut Scene, mistakes: [Mistake; 3]) -> Result<()> {
    for mistake in mistakes {
        websites::publish(scene.stage(), SITE, mistake.id(), &mistake.labels())?;
        let_pass(scene.dice.seconds(3..5));
    }

    // Afterwards the oldest instance is a mislabelled one, so a sink that trusts the oldest labels is tested too.
    websites::publish(scene.stage(), SITE, "portal-2", &Labels::of(SITE))?;
    websites::withdraw(scene.stage(), "portal-1")?;

    // This trouble excuses nothing and only demands a report, so it begins after its cause.
    let _trouble = scene.begin(Trouble::LabelsDiffer);
    let_pass(LABEL_GRACE);

    scene.hold();
    Ok(())
}
