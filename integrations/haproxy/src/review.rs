//! Judges a block without running its sink: whether this machine's HAProxy is supported.

use crate::settings::PROGRAM;
use crate::version::{Support, Version};
use gocompat::settings::Settings;
use integration::sink_review::Fitness;
use os::child::find_program;
use std::path::Path;

/// Runs the block's HAProxy to read its version. Blocks.
pub fn check_machine(settings: &Settings) -> Fitness {
    let program = settings.text(&PROGRAM);
    let is_installed = if program.contains('/') {
        Path::new(program).exists()
    } else {
        find_program(program).is_some()
    };
    if !is_installed {
        return Fitness::Doubtful(
            "HAProxy is not installed. The load balancer starts once you install it".to_owned(),
        );
    }

    match Version::of_program(program).map(Version::support) {
        Some(Support::Supported) => Fitness::Fit,
        Some(Support::Untested(text)) => Fitness::Doubtful(text),
        Some(Support::TooOld(text)) => Fitness::Unfit(text),
        None => Fitness::Doubtful(format!(
            "`{program} -v` prints no version of HAProxy; check that it is one from {} to {}",
            Version::OLDEST,
            Version::NEWEST
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::KEYS;
    use std::assert_matches;
    use std::os::unix::fs::PermissionsExt;

    fn settings(keys: &str) -> Settings {
        let block = gocompat::hcl::parse(&format!("groups = [\"a\"]\n{keys}")).unwrap();
        Settings::read("sink", block, KEYS).unwrap()
    }

    #[test]
    fn only_a_version_that_is_too_old_makes_a_machine_unfit() {
        let directory = tempfile::tempdir().unwrap();
        let fitness_with = |banner: &str| {
            let program = directory.path().join(banner.replace(' ', "-"));
            std::fs::write(&program, format!("#!/bin/sh\necho '{banner}'\n")).unwrap();
            std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();

            check_machine(&settings(&format!("program = {program:?}")))
        };

        assert_matches!(fitness_with("HAProxy version 2.4.22"), Fitness::Unfit(_));
        assert_eq!(fitness_with("HAProxy version 2.6.12"), Fitness::Fit);
        assert_matches!(fitness_with("HAProxy version 9.0.1"), Fitness::Doubtful(_));
        assert_matches!(fitness_with("nginx"), Fitness::Doubtful(_));

        let missing = check_machine(&settings(r#"program = "/no/haproxy""#));
        assert_matches!(missing, Fitness::Doubtful(text) if text.contains("not installed"));
    }
}
