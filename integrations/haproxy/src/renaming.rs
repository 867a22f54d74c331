//! Renames the frontends that have the name of a backend, which HAProxy refuses from version 3.3 on.
//!
//! Marathon-LB gives both sections of a port one name, and so do the templates that people have copied from it. The
//! finished text is therefore changed, and only for a version that demands it, because the names appear in metrics.
//! Backends keep their names, since rules, maps and runtime commands refer to them.

use crate::configuration::split_after_last;
use crate::version::Version;
use marathon_lb::templates::{lines, section};
use std::collections::HashSet;

/// The first version that refuses two proxies with one name.
const UNIQUE_NAMES: Version = Version::new(3, 3);

/// Whether a HAProxy lets a frontend have the name of a backend.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Naming {
    #[default]
    Shared,
    Unique,
}

impl Naming {
    /// The rule of a version. Vendors number their builds in other ways, so HAProxy's own rejection can overrule it.
    pub fn of(version: Option<Version>) -> Naming {
        match version {
            Some(version) if version >= UNIQUE_NAMES => Naming::Unique,
            _ => Naming::Shared,
        }
    }
}

/// The new name of a frontend. It resembles Marathon-LB's `marathon_http_in`.
pub fn of(frontend: &str) -> String {
    format!("{frontend}_in")
}

/// The name that a frontend had before [`of`]. Any other name that ends in the same way is shortened too, so the result
/// is only good for comparisons.
pub fn original(frontend: &str) -> &str {
    frontend.strip_suffix("_in").unwrap_or(frontend)
}

/// The text with names that obey the rule. Lines keep their numbers, and a second call changes nothing.
pub fn apply(text: String, naming: Naming) -> String {
    if naming == Naming::Shared {
        return text;
    }

    let clashes = Clashes::find(&text);
    if clashes.names.is_empty() {
        return text;
    }

    text.split_inclusive('\n').map(|line| clashes.rename_in(line)).collect()
}

/// The frontends that must be renamed.
#[derive(Default)]
struct Clashes {
    names: HashSet<String>,
    /// Those that declare a stick table, which has the name of its frontend.
    with_table: HashSet<String>,
}

impl Clashes {
    fn find(text: &str) -> Clashes {
        let backends: HashSet<String> = lines::arguments(text, "backend").map(name).collect();
        let mut clashes = Clashes::default();
        let mut current = None;

        let heads = ["frontend", "stick-table"].map(|word| split_after_last(text, word).0);
        let head = heads.into_iter().max_by_key(|head| head.len()).unwrap_or_default();

        for (directive, arguments) in lines::directives(head) {
            if section(directive).is_some() {
                let frontend = (directive == "frontend").then(|| name(arguments));
                current = frontend.filter(|name| backends.contains(name));
                clashes.names.extend(current.clone());
            } else if directive == "stick-table" {
                clashes.with_table.extend(current.clone());
            }
        }
        clashes
    }

    /// The line with the new name of each frontend that it declares or refers to.
    fn rename_in(&self, line: &str) -> String {
        let mut out = String::with_capacity(line.len() + 3);
        let mut previous = "";

        for piece in line.split_inclusive(|letter| !is_in_name(letter)) {
            let word = piece.trim_end_matches(|letter| !is_in_name(letter));

            if self.is_frontend(previous, word) {
                out.push_str(&of(word));
                out.push_str(&piece[word.len()..]);
            } else {
                out.push_str(piece);
            }

            if !word.is_empty() {
                previous = word;
            }
        }
        out
    }

    /// Whether a word stands for a renamed frontend, and not for the backend of the same name.
    fn is_frontend(&self, previous: &str, word: &str) -> bool {
        // These are sample fetches such as `fe_conn(NAME)` and `sc0_http_req_rate(NAME)`, and `track-sc0 … table NAME`.
        let names_frontend = previous == "frontend" || previous.starts_with("fe_");
        let names_table = previous == "in_table"
            || ["table", "src_", "sc0_", "sc1_", "sc2_"].iter().any(|it| previous.starts_with(it))
            || previous.parse::<u8>().is_ok();

        (names_frontend && self.names.contains(word))
            || (names_table && self.with_table.contains(word))
    }
}

/// The name in the arguments of a section's first line.
fn name(arguments: &str) -> String {
    lines::unquoted(lines::first_word(arguments).0)
}

fn is_in_name(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || "-_.:".contains(letter)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "\
frontend shared
  use_backend a_1 if { fe_conn(a_1) gt 5 } { be_conn(a_1) gt 5 }
frontend a_1 from all
  http-request track-sc0 src table a_1
  use_backend a_1
frontend \"b_2\"
  stick-table type ip size 1k store http_req_rate(10s)
  http-request track-sc0 src table b_2
  http-request deny if { sc_http_req_rate(0,b_2) gt 9 }
  default_backend b_2
backend a_1
  stick-table type ip size 1k
backend b_2
";

    const RENAMED: &str = "\
frontend shared
  use_backend a_1 if { fe_conn(a_1_in) gt 5 } { be_conn(a_1) gt 5 }
frontend a_1_in from all
  http-request track-sc0 src table a_1
  use_backend a_1
frontend \"b_2_in\"
  stick-table type ip size 1k store http_req_rate(10s)
  http-request track-sc0 src table b_2_in
  http-request deny if { sc_http_req_rate(0,b_2_in) gt 9 }
  default_backend b_2
backend a_1
  stick-table type ip size 1k
backend b_2
";

    #[test]
    fn frontends_are_renamed_only_for_a_version_that_demands_it() {
        for (text, version, expected) in [
            (TEXT, None, TEXT),
            (TEXT, Some(Version::new(3, 2)), TEXT),
            (TEXT, Some(Version::new(3, 3)), RENAMED),
            (RENAMED, Some(Version::new(3, 4)), RENAMED),
        ] {
            assert_eq!(apply(text.to_owned(), Naming::of(version)), expected, "{version:?}");
        }
    }
}
