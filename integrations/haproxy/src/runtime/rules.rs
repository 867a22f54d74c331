//! Switches the rules of a vacant route off and on, so that its requests go where they would go without the route: an app
//! with the path `/api` can share its host with an app that takes all other paths. Pure.
//!
//! HAProxy cannot disable a rule, but it can empty the ACL of a rule, which then matches nothing. It identifies such an
//! ACL only by its line in the file.

use super::command::{Command, is_plain};
use super::state::Running;
use crate::configuration::Configuration;
use marathon_lb::templates::{lines, quote};

/// The sample fetches with which the built-in templates select hosts and paths, as `show acl` names them.
const FETCHES: [&str; 2] = ["req.hdr", "path_beg"];

/// An ACL of the running HAProxy that selects hosts or paths.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acl {
    /// It is valid only in one worker.
    pub id: u32,
    /// Its line in the configuration, from 1.
    line: usize,
    pub is_empty: bool,
}

/// Reads the response to `show acl`, whose rows are `1 () acl 'path_beg' file 'FILE' line 12. … entry_cnt=2`.
pub fn acls(list: &str) -> Vec<Acl> {
    let read = |row: &str| {
        let (id, rest) = row.split_once(" () acl '")?;
        let (fetch, rest) = rest.split_once('\'')?;
        let (_, rest) = rest.rsplit_once("' line ")?;
        let (line, _) = rest.split_once('.')?;

        let acl = Acl {
            id: id.parse().ok()?,
            line: line.parse().ok()?,
            is_empty: rest.ends_with("entry_cnt=0"),
        };
        FETCHES.contains(&fetch).then_some(acl)
    };

    list.lines().filter_map(read).collect()
}

/// The commands that empty the ACLs of the vacant routes in `desired`, and fill all others again.
pub fn plan(running: &Running, loaded: &Configuration, desired: &Configuration) -> Vec<Command> {
    let is_needed = !desired.vacant_rules.is_empty() || running.acls.iter().any(|acl| acl.is_empty);

    // The lines of another file have other numbers.
    if !is_needed || loaded.structure() != running.identity.structure {
        return Vec::new();
    }

    let text = loaded.text();
    let all: Vec<&str> = text.lines().collect();
    let mut commands = Vec::new();

    for acl in &running.acls {
        let Some(line) = acl.line.checked_sub(1).and_then(|index| all.get(index)) else { continue };
        let is_vacant = desired.vacant_rules.contains(*line);
        if is_vacant == acl.is_empty {
            continue;
        }

        // An ACL is emptied only if it can be filled again.
        let Some(patterns) = patterns(line) else { continue };
        if is_vacant {
            commands.push(Command::ClearAcl { id: acl.id });
        } else {
            commands.extend(
                patterns.into_iter().map(|pattern| Command::AddPattern { id: acl.id, pattern }),
            );
        }
    }
    commands
}

/// The hosts or paths in a line; `None` unless it has exactly one such list, of plain words.
fn patterns(line: &str) -> Option<Vec<String>> {
    let words = quote::words(lines::without_comment(line)).ok()?;
    let is_fetch = |word: &String| FETCHES.iter().any(|fetch| word.starts_with(fetch));

    // The name of an ACL can look like a fetch.
    let first = if words.first()? == "acl" { 2 } else { 1 };
    let mut parts = words.get(first..)?.split(is_fetch).skip(1);
    let arguments = parts.next()?;
    let has_second_fetch = parts.next().is_some();
    if has_second_fetch {
        return None;
    }

    let list = arguments.iter().take_while(|word| *word != "}").skip_while(|word| *word == "-i");
    let patterns: Vec<String> = list.cloned().collect();

    let is_literal =
        |word: &String| is_plain(word) && !word.starts_with('-') && !word.contains([' ', '$']);
    (!patterns.is_empty() && patterns.iter().all(is_literal)).then_some(patterns)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_acls_of_hosts_and_paths_are_read() {
        let list = "\
# id (file) description
0 () acl 'req.hdr' file '/etc/h.cfg' line 11. curr_ver=0 next_ver=0 entry_cnt=0
1 () acl 'path_beg' file '/etc/h.cfg' line 12. curr_ver=0 next_ver=0 entry_cnt=10
2 () acl 'http_auth' file '/etc/h.cfg' line 13. curr_ver=0 next_ver=0 entry_cnt=0
3 (/etc/list) pattern loaded from file '/etc/list' used by acl at file '/etc/h.cfg' line 14. entry_cnt=1";

        let expected =
            [Acl { id: 0, line: 11, is_empty: true }, Acl { id: 1, line: 12, is_empty: false }];
        assert_eq!(acls(list), expected);
    }

    #[test]
    fn patterns_are_read_only_where_a_command_can_restore_them() {
        for (line, expected) in [
            ("  acl host_a req.hdr(host),field(1,:) -i a.example", Some("a.example")),
            ("  acl path_beg_1 path_beg -i /a /b", Some("/a /b")),
            ("  use_backend a if { req.hdr(host) -i a.example } path_a", Some("a.example")),
            ("  use_backend a if { req.hdr(host) -i a.example } { path_beg /a }", None),
            ("  acl host_a req.hdr(host) -i -m end .example", None),
            ("  acl path_a path_beg /a\\ b", None),
            ("  acl path_a path_beg /a;b", None),
            ("  use_backend a if host_a", None),
        ] {
            assert_eq!(patterns(line).map(|found| found.join(" ")).as_deref(), expected, "{line}");
        }
    }
}
