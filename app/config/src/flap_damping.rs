//! The block `flap_damping`: when the leader withholds instances that keep failing and recovering.

use crate::keys::own;
use catalog::damping::Settings;
use gocompat::settings::{Diagnostic, Key};
use gocompat::tree::Tree;
use integration::block;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_secs(24 * 3600);

const ENABLED: Key = Key::truth(
    "enabled",
    "whether all instances are damped; if not, only those that switch it on by their metadata",
    true,
);

const FAILURES: Key = Key::whole(
    "failures",
    "this many failures within `window` withhold an instance; fewer also withhold instances that were only restarted",
    Settings::OFF.failures as i64,
    2,
    100,
);

const WINDOW: Key = Key::duration(
    "window",
    "for how long a failure counts; more also finds instances that flap slowly",
    Settings::OFF.window,
    SECOND,
    DAY,
);

const STABLE_TIME: Key = Key::duration(
    "stable_time",
    "an instance is served again when it has been up for this time; it should be longer than the time between its failures",
    Settings::OFF.stable_time,
    SECOND,
    DAY,
);

const MAX_TIME: Key = Key::duration(
    "max_time",
    "an instance is served again after this time even if it still flaps, until it has failed often enough again",
    Settings::OFF.max_time,
    SECOND,
    DAY,
);

const MAX_PERCENT: Key = Key::whole(
    "max_percent",
    "the largest share of a service that is withheld; more puts more load on its stable instances",
    Settings::OFF.max_percent as i64,
    1,
    90,
);

pub const KEYS: &[Key] = &[ENABLED, FAILURES, WINDOW, STABLE_TIME, MAX_TIME, MAX_PERCENT];

/// Reads the block. The error is everything that is wrong with it.
pub fn read(block: Tree) -> Result<Settings, Vec<Diagnostic>> {
    let given = block::members(own::FLAP_DAMPING, block)?;
    let read = block::read(own::FLAP_DAMPING, given, KEYS, |settings, _| Settings {
        is_enabled: settings.truth(&ENABLED),
        failures: settings.whole(&FAILURES) as u32,
        window: settings.duration(&WINDOW),
        stable_time: settings.duration(&STABLE_TIME),
        max_time: settings.duration(&MAX_TIME),
        max_percent: settings.whole(&MAX_PERCENT) as u32,
    });
    read.map(|(_, settings)| settings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_has_every_key() {
        let page = include_str!("../../../docs/manual/configuration.md");
        for row in KEYS.iter().map(Key::row) {
            assert!(page.contains(&row), "configuration.md lacks {row}");
        }
    }

    #[test]
    fn an_empty_block_switches_damping_on_and_each_key_is_read() {
        let read = |text| read(gocompat::hcl::parse(text).unwrap()).ok();
        assert_eq!(read(""), Some(Settings { is_enabled: true, ..Settings::OFF }));
        let all = r#"enabled = false failures = 4 window = "5s" stable_time = "6s" max_time = "7s" max_percent = 8"#;
        let [window, stable_time, max_time] = [5, 6, 7].map(Duration::from_secs);
        let expected = Settings {
            failures: 4,
            window,
            stable_time,
            max_time,
            max_percent: 8,
            ..Settings::OFF
        };
        assert_eq!(read(all), Some(expected));
        for wrong in ["failures = 1", "max_percent = 100", r#"window = "0s""#, "half_life = 1"] {
            assert_eq!(read(wrong), None, "{wrong}");
        }
    }
}
