//! Limits the length of files. Clippy's `too_many_lines` limits that of functions.
//!
//! Blank lines and comments do not count, so that a limit is never a reason to leave them out.

use std::ops::RangeInclusive;

use syn::spanned::Spanned;

use super::Diagnostic;
use super::checkout::{Checkout, RustFile};

/// The limit for lines of a file that are not tests.
const PRODUCTION_LINES: usize = 600;

/// The limit for lines of a file that consists of tests.
const TEST_LINES: usize = 1000;

/// Reports long files.
pub(super) fn short_files(checkout: &Checkout) -> Vec<Diagnostic> {
    let mut diagnostics = Vec::new();

    for file in &checkout.rust {
        let limit = if file.is_test { TEST_LINES } else { PRODUCTION_LINES };
        let lines = counted_lines(file);

        if let Some(&first_too_many) = lines.get(limit) {
            diagnostics.push(Diagnostic {
                path: file.path.clone(),
                line: first_too_many,
                rule: "file-length",
                message: format!("{} lines of code; the limit is {limit}", lines.len()),
            });
        }
    }

    diagnostics
}

/// The numbers of the lines that count. Tests count only in a file that consists of tests.
fn counted_lines(file: &RustFile) -> Vec<usize> {
    let exempt = if file.is_test { Vec::new() } else { lines_of_tests(file) };
    let mut counted = Vec::new();

    for (number, line) in (1..).zip(file.text.lines()) {
        let line = line.trim_start();
        let is_code = !line.is_empty() && !line.starts_with("//");

        if is_code && !exempt.iter().any(|lines| lines.contains(&number)) {
            counted.push(number);
        }
    }

    counted
}

fn lines_of_tests(file: &RustFile) -> Vec<RangeInclusive<usize>> {
    let tests = file.syntax.items.iter().filter(|item| is_for_tests(item));
    tests.map(|item| item.span().start().line..=item.span().end().line).collect()
}

fn is_for_tests(item: &syn::Item) -> bool {
    let attributes = match item {
        syn::Item::Mod(item) => &item.attrs,
        syn::Item::Fn(item) => &item.attrs,
        syn::Item::Impl(item) => &item.attrs,
        syn::Item::Use(item) => &item.attrs,
        _ => return false,
    };
    has_cfg_test(attributes)
}

/// Whether one of the attributes is exactly `#[cfg(test)]`.
pub(super) fn has_cfg_test(attributes: &[syn::Attribute]) -> bool {
    attributes.iter().any(|attribute| {
        let syn::Meta::List(list) = &attribute.meta else { return false };
        list.path.is_ident("cfg") && list.tokens.to_string() == "test"
    })
}

#[cfg(test)]
mod tests {
    use super::super::checkout::{checkout_of, messages};
    use super::*;

    const LIB: &str = "crates/model/src/lib.rs";

    fn code(lines: usize) -> String {
        "use a;\n".repeat(lines)
    }

    #[track_caller]
    fn check(path: &str, text: &str, expected: &[&str]) {
        assert_eq!(messages(&short_files(&checkout_of("model", &[(path, text)]))), expected);
    }

    #[test]
    fn a_file_has_at_most_600_lines_that_are_not_tests() {
        let tests = format!("#[cfg(test)]\nmod tests {{\n{}}}\n", code(900));
        check(LIB, &(code(600) + &tests), &[]);

        let message = format!("{LIB}:601: 601 lines of code; the limit is 600 [file-length]");
        check(LIB, &(code(601) + &tests), &[&message]);
    }

    #[test]
    fn a_file_of_tests_has_at_most_1000_lines() {
        let path = "crates/model/tests/it/main.rs";
        check(path, &code(1000), &[]);

        let message = format!("{path}:1001: 1001 lines of code; the limit is 1000 [file-length]");
        check(path, &code(1001), &[&message]);
    }

    #[test]
    fn blank_lines_and_comments_do_not_count() {
        let explained = "/// What.\n    // Why.\n\n  \nuse a; // Why.\n";
        check(LIB, &explained.repeat(600), &[]);

        let message = format!("{LIB}:3005: 601 lines of code; the limit is 600 [file-length]");
        check(LIB, &explained.repeat(601), &[&message]);
    }
}
