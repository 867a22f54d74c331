//! The version of the HAProxy program, and what depends on it.
//!
//! An operator can replace the program at any time, so callers read the version again before each start and reload.

use crate::process::program;
use rutter_core::Finding;
use std::fmt;
use std::path::Path;
use std::time::Duration;

/// How long the program may take to print its version.
const LIMIT: Duration = Duration::from_secs(10);

/// A branch of HAProxy, such as 2.6. The releases of one branch read the same configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    major: u32,
    minor: u32,
}

/// Whether rutter works with a version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Support {
    Supported,
    /// It lacks what the sink needs. The text says so, and what to do.
    TooOld(String),
    /// It is newer than the tested versions. It is used nevertheless, because refusing it would close every port for
    /// certain. The text says so, and what to do.
    Untested(String),
}

impl Version {
    /// The first branch with long-term support that can add and delete servers at run time.
    pub const OLDEST: Version = Version::new(2, 6);
    /// The newest branch that the tests run.
    pub const NEWEST: Version = Version::new(3, 4);

    pub const fn new(major: u32, minor: u32) -> Version {
        Version { major, minor }
    }

    /// Runs the program to read its version; `None` if it cannot be run or prints none. Blocks.
    pub fn of_program(program: &str) -> Option<Version> {
        let finished = program::run(program, Path::new("/"), &["-v"], LIMIT).ok()?;

        Version::parse(&finished.output)
    }

    /// Reads `HAProxy version 2.6.12-1+deb12u4 2026/01/01`. Older versions call themselves `HA-Proxy`.
    fn parse(output: &str) -> Option<Version> {
        let (_, rest) = output.split_once("Proxy version ")?;
        let mut numbers = rest.split(|letter: char| !letter.is_ascii_digit());

        let major = numbers.next()?.parse().ok()?;
        let minor = numbers.next()?.parse().ok()?;
        Some(Version { major, minor })
    }

    pub fn support(self) -> Support {
        let advice = format!("install a version from {} to {}", Version::OLDEST, Version::NEWEST);

        if self < Version::OLDEST {
            Support::TooOld(format!("HAProxy {self} is too old and not supported; {advice}"))
        } else if self > Version::NEWEST {
            Support::Untested(format!(
                "HAProxy {self} is not supported by this version of rutter, which tries it nevertheless; upgrade \
                 rutter, or {advice}"
            ))
        } else {
            Support::Supported
        }
    }
}

impl Support {
    /// The finding about a version that is not supported.
    pub fn finding(self) -> Option<Finding> {
        let (Support::TooOld(detail) | Support::Untested(detail)) = self else { return None };
        let remedy =
            format!("install a version of HAProxy from {} to {}", Version::OLDEST, Version::NEWEST);

        Some(Finding::failure("unsupported version of HAProxy", detail).with_remedy(remedy))
    }
}

impl fmt::Display for Version {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}.{}", self.major, self.minor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn the_branch_is_read_from_the_banner() {
        for (output, expected) in [
            ("HAProxy version 2.6.12-1+deb12u4 2026/01/01 - https://haproxy.org/", Some("2.6")),
            ("HA-Proxy version 2.2.9-2+deb11u6 2023/12/23", Some("2.2")),
            ("HAProxy version 3.5-dev2-6019f6", Some("3.5")),
            ("a warning of the loader\nHAProxy version 3.10.1", Some("3.10")),
            ("HAProxy version unknown", None),
            ("", None),
        ] {
            let version = Version::parse(output).map(|version| version.to_string());
            assert_eq!(version.as_deref(), expected, "{output}");
        }
    }

    #[test]
    fn only_the_tested_branches_are_supported() {
        assert_matches!(Version::new(2, 4).support(), Support::TooOld(_));
        assert_eq!(Version::new(2, 6).support(), Support::Supported);
        assert_eq!(Version::new(3, 4).support(), Support::Supported);
        assert_matches!(Version::new(3, 10).support(), Support::Untested(_));
    }
}
