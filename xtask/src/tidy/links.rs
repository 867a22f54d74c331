//! Checks links between documents, and that the index lists all decisions.

use super::Diagnostic;
use super::checkout::Checkout;
use super::modules::normal;

const INDEX: &str = "docs/decisions/README.md";

/// Each relative link of a document must lead to a file or directory of the checkout.
pub(super) fn links_are_valid(checkout: &Checkout) -> Vec<Diagnostic> {
    let mut diagnostics = Vec::new();
    for (path, text) in checkout.texts.iter().filter(|(path, _)| path.ends_with(".md")) {
        let directory = path.rsplit_once('/').map_or("", |(directory, _)| directory);
        for (line, target) in links(text) {
            let file = target.split('#').next().unwrap_or_default();
            let foreign = target.contains("://") || target.starts_with("mailto:");
            if foreign || file.is_empty() || exists(checkout, &format!("{directory}/{file}")) {
                continue;
            }
            diagnostics.push(diagnostic_at(path, line, format!("the link to {target} is broken")));
        }
    }
    diagnostics
}

/// The index of decisions must list each of them.
pub(super) fn decisions_in_the_index(checkout: &Checkout) -> Vec<Diagnostic> {
    let index = checkout.texts.get(INDEX).map_or("", String::as_str);
    let decisions = checkout.texts.keys().filter_map(|path| path.strip_prefix("docs/decisions/"));
    decisions
        .filter(|name| *name != "README.md" && !index.contains(&format!("({name})")))
        .map(|name| diagnostic_at(INDEX, 1, format!("decision {name} is not in the index")))
        .collect()
}

fn exists(checkout: &Checkout, path: &str) -> bool {
    let path = normal(path);
    let inside = format!("{path}/");
    // The checkout has only the files with text.
    let is_picture = path.ends_with(".png") && std::path::Path::new(&path).is_file();
    is_picture
        || checkout.texts.contains_key(&path)
        || checkout.texts.keys().any(|file| file.starts_with(&inside))
}

/// The targets of `[text](target)` outside of code, with their lines.
fn links(text: &str) -> Vec<(usize, &str)> {
    let mut found = Vec::new();
    let mut in_code = false;
    for (index, line) in text.lines().enumerate() {
        if line.trim_start().starts_with("```") {
            in_code = !in_code;
        }
        if in_code || line.starts_with("    ") {
            continue;
        }
        // Text between backticks is code: every second piece.
        for prose in line.split('`').step_by(2) {
            for after in prose.split("](").skip(1) {
                let target = after.split([')', ' ']).next().unwrap_or_default();
                found.push((index + 1, target));
            }
        }
    }
    found
}

fn diagnostic_at(path: &str, line: usize, message: String) -> Diagnostic {
    Diagnostic { path: path.into(), line, rule: "links", message }
}

#[cfg(test)]
mod tests {
    use super::super::checkout::{checkout_of, messages};
    use super::*;

    #[track_caller]
    fn check(files: &[(&str, &str)], expected: &[&str]) {
        let checkout = checkout_of("m", files);
        let mut diagnostics = links_are_valid(&checkout);
        diagnostics.extend(decisions_in_the_index(&checkout));
        assert_eq!(messages(&diagnostics), expected);
    }

    #[test]
    fn a_relative_link_leads_to_a_file() {
        let page = ("docs/a.md", "See [b](b.md#part), [up](../README.md) and [all](../docs/).\n");
        check(&[page, ("docs/b.md", ""), ("README.md", "")], &[]);
        let message = "docs/a.md:1: the link to b.md#part is broken [links]";
        check(&[page, ("README.md", "")], &[message]);
    }

    #[test]
    fn other_links_and_code_are_ignored() {
        let text = "[a](https://a.example/x) [b](#part) `[c](none.md)`\n```\n[d](none.md)\n```\n";
        check(&[("README.md", text)], &[]);
    }

    #[test]
    fn a_decision_missing_in_the_index_is_a_diagnostic() {
        let decision = ("docs/decisions/0009-x.md", "");
        check(&[(INDEX, "- [nine](0009-x.md)\n"), decision], &[]);
        let message = "docs/decisions/README.md:1: decision 0009-x.md is not in the index [links]";
        check(&[(INDEX, "none\n"), decision], &[message]);
    }
}
