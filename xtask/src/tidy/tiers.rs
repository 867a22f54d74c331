//! Each test is run by one of the two tiers.
//!
//! The full tier runs only the tests that are ignored, and the quick tier does not build all code.

use super::Diagnostic;
use super::checkout::{Checkout, RustFile};
use crate::tiers::FULL_TIER_ONLY;

/// How the attribute of the full tier begins.
const FULL_TIER: &str = "#[ignore = \"full tier: ";

/// The attribute of the tests that `make growth` runs, which are too slow for every change.
const GROWTH: &str = "#[ignore = \"takes minutes; `make growth` runs it\"]";

/// An ignored test has a reason, and a test that the quick tier does not build is in the full one.
pub(super) fn each_test_has_a_tier(checkout: &Checkout) -> Vec<Diagnostic> {
    let mut not_built: Vec<_> =
        FULL_TIER_ONLY.iter().map(|member| member.directory.to_owned()).collect();
    not_built.extend(checkout.rust.iter().flat_map(modules_behind_a_feature));
    let mut diagnostics = Vec::new();
    for file in &checkout.rust {
        let is_built = !not_built.iter().any(|start| file.path.starts_with(start));
        for (number, (line, next)) in (1..).zip(line_pairs(file)) {
            let is_test = line == "#[test]" || line.starts_with("#[tokio::test");
            let is_wrong = match is_test {
                true => !is_built && !next.starts_with(FULL_TIER),
                false => {
                    line.starts_with("#[ignore") && !line.starts_with(FULL_TIER) && line != GROWTH
                }
            };
            diagnostics.extend(is_wrong.then(|| Diagnostic {
                path: file.path.clone(),
                line: number,
                rule: "tiers",
                message: format!("this test needs {FULL_TIER}REASON\"]"),
            }));
        }
    }
    diagnostics
}

/// How the paths of these modules begin.
fn modules_behind_a_feature(file: &RustFile) -> Vec<String> {
    let directory =
        ["/lib.rs", "/mod.rs", ".rs"].iter().find_map(|end| file.path.strip_suffix(end));
    let gated = line_pairs(file).filter(|(line, _)| line.starts_with("#[cfg(feature"));
    let names = gated.filter_map(|(_, next)| next.split_once("mod ")?.1.strip_suffix(';'));
    names
        .flat_map(|name| {
            [".rs", "/"].map(|end| format!("{}/{name}{end}", directory.unwrap_or_default()))
        })
        .collect()
}

fn line_pairs(file: &RustFile) -> impl Iterator<Item = (&str, &str)> {
    let lines = file.text.lines().map(str::trim);
    lines.clone().zip(lines.skip(1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::checkout::checkout_of;

    #[test]
    fn a_test_that_no_tier_would_run_is_reported() {
        let tests = "#[test]\nfn a() {}\n#[test]\n#[ignore = \"full tier: slow\"]\nfn b() {}";
        let files = [
            (
                "crates/a/src/lib.rs",
                "#[cfg(feature = \"f\")]\nmod sdk;\n#[test]\n#[ignore]\nfn c() {}",
            ),
            ("crates/a/src/sdk.rs", tests),
            ("crates/a/src/sdk_settings.rs", tests),
            ("fuzz/tests/it.rs", tests),
        ];
        let found = each_test_has_a_tier(&checkout_of("a", &files));
        let places: Vec<_> = found.iter().map(|it| (it.path.as_str(), it.line)).collect();
        assert_eq!(places, [(files[0].0, 4), (files[1].0, 1), (files[3].0, 1)]);
    }
}
