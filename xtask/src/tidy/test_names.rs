//! The name of a test says what it shows. A prefix such as `e10_` refers to a list that its reader does not have.

use super::Diagnostic;
use super::checkout::Checkout;

/// Reports each test whose first word is a letter and a number.
pub(super) fn tests_begin_with_a_word(checkout: &Checkout) -> Vec<Diagnostic> {
    let mut diagnostics = Vec::new();

    for file in &checkout.rust {
        let mut is_test = false;
        for (number, line) in (1..).zip(file.text.lines().map(str::trim)) {
            is_test |= line == "#[test]" || line.starts_with("#[tokio::test");

            let Some(name) = line.trim_start_matches("async ").strip_prefix("fn ") else {
                continue;
            };
            if is_test && begins_with_an_id(name) {
                diagnostics.push(Diagnostic {
                    path: file.path.clone(),
                    line: number,
                    rule: "test-names",
                    message: "this test's name begins with an id; begin it with a word".to_owned(),
                });
            }
            is_test = false;
        }
    }
    diagnostics
}

fn begins_with_an_id(name: &str) -> bool {
    let first_word = name.split('_').next().unwrap_or_default();

    first_word.get(1..).is_some_and(|digits| digits.parse::<u32>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::checkout::checkout_of;

    #[test]
    fn only_a_test_with_an_id_is_reported() {
        let code = "#[test]\n#[ignore]\nfn e10_it_works() {}\nfn v1_path() {}\n\
                    #[test]\nfn ipv6_works() {}\n#[tokio::test]\nasync fn k2_it_waits() {}";

        let found = tests_begin_with_a_word(&checkout_of("a", &[("crates/a/src/lib.rs", code)]));

        assert_eq!(Vec::from_iter(found.iter().map(|it| it.line)), [3, 8]);
    }
}
