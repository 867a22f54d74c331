//! Keeps the addresses of earlier versions of the book working.
//!
//! `docs/redirects.txt` has a line for each page or section that has moved. mdBook turns these lines into pages and
//! scripts that forward a browser.

use anyhow::{Result, bail};

use super::MANUAL;

/// The list, from the root of the checkout.
pub const LIST: &str = "docs/redirects.txt";

/// An address that has moved. Both addresses are those of HTML pages, relative to the manual's directory.
#[derive(Debug, PartialEq, Eq)]
pub struct Redirect {
    old: String,
    new: String,
}

/// Reads lines of the form `OLD.md#anchor NEW.md#anchor`, in which the anchors are optional.
pub fn parse(list: &str) -> Result<Vec<Redirect>> {
    let mut redirects = Vec::new();

    for line in list.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let [old, new] = Vec::from_iter(line.split_whitespace())[..] else {
            bail!("{LIST}: the line {line:?} needs an old and a new address");
        };
        redirects.push(Redirect { old: as_html(old), new: as_html(new) });
    }

    Ok(redirects)
}

fn as_html(address: &str) -> String {
    address.replacen(".md", ".html", 1)
}

/// The table for `book.toml`.
pub fn settings(redirects: &[Redirect]) -> String {
    let mut table = String::from("\n[output.html.redirect]\n");

    for Redirect { old, new } in redirects {
        table += &format!("\"/{MANUAL}/{old}\" = \"{new}\"\n");
    }
    table
}

/// A page for the manual's directory that links to every target, because the link checker does not read mdBook's scripts.
pub fn targets_page(redirects: &[Redirect]) -> String {
    let mut page = String::new();

    for Redirect { old, new } in redirects {
        page += &format!("<a href=\"{new}\">{old}</a>\n");
    }
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_and_sections_are_redirected_and_their_targets_are_linked() {
        let redirects = parse("# A comment.\n\na.md b.md#part\na.md#x  ../c.md\n").unwrap();

        let expected = "\n[output.html.redirect]\n\"/docs/manual/a.html\" = \"b.html#part\"\n\
                        \"/docs/manual/a.html#x\" = \"../c.html\"\n";
        assert_eq!(settings(&redirects), expected);
        assert!(targets_page(&redirects).contains("<a href=\"b.html#part\">"));
    }

    #[test]
    fn a_line_without_a_target_is_an_error() {
        let error = parse("a.md\n").unwrap_err().to_string();

        assert!(error.contains("\"a.md\" needs an old and a new address"), "{error}");
    }
}
