//! What the tiers of the tests leave out. The test runner and tidy both read it from here.

/// A crate of the workspace.
pub struct Member {
    pub package: &'static str,
    /// How the paths of its files begin.
    pub directory: &'static str,
}

/// The crates that the quick tier does not build. All their tests belong to the full tier.
pub const FULL_TIER_ONLY: &[Member] = &[
    Member { package: "bad-days", directory: "testing/bad-days/" },
    Member { package: "bench", directory: "bench/" },
    Member { package: "budgets", directory: "bench/budgets/" },
    Member { package: "fuzz", directory: "fuzz/" },
    Member { package: "judges", directory: "testing/judges/" },
    Member { package: "traffic-matrix", directory: "testing/traffic-matrix/" },
    Member { package: "xds-client", directory: "testing/xds-client/" },
];

/// Parts of the names of the tests that only the scheduled run includes.
pub fn scheduled_only() -> impl Iterator<Item = &'static str> {
    let lines = include_str!("../scheduled.txt").lines().map(str::trim);
    lines.filter(|line| !line.is_empty() && !line.starts_with('#'))
}
