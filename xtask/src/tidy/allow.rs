//! Exceptions from rules: `rule path reason`, one a line.

use super::Diagnostic;

/// The file with the exceptions.
pub(super) const LIST: &str = "xtask/allow.txt";

/// Removes diagnostics that have an exception. An exception without a reason or without a diagnostic is a diagnostic
/// itself.
pub(super) fn remove_exceptions(diagnostics: Vec<Diagnostic>, list: &str) -> Vec<Diagnostic> {
    let lines = list.lines().enumerate().map(|(index, line)| (index + 1, line.trim()));
    let lines = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    let mut left = diagnostics;
    for (number, line) in lines {
        let mut words = line.splitn(3, ' ');
        let (Some(rule), Some(path), Some(_reason)) = (words.next(), words.next(), words.next())
        else {
            left.push(of_the_list(number, "an exception is `rule path reason`"));
            continue;
        };
        let before = left.len();
        left.retain(|diagnostic| !(diagnostic.rule == rule && diagnostic.path == path));
        if left.len() == before {
            left.push(of_the_list(number, "this exception is no longer needed; remove it"));
        }
    }
    left
}

fn of_the_list(line: usize, message: &str) -> Diagnostic {
    Diagnostic { path: LIST.into(), line, rule: "allow", message: message.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(list: &str, expected: &[&str]) {
        let long_file = Diagnostic {
            path: "a.rs".into(),
            line: 3,
            rule: "file-length",
            message: "long".into(),
        };

        let left = remove_exceptions(vec![long_file], list);
        assert_eq!(left.iter().map(|diagnostic| diagnostic.rule).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn an_exception_names_rule_path_and_reason() {
        check("# a comment\n\nfile-length a.rs a table, one row after another\n", &[]);
        check("file-length a.rs", &["file-length", "allow"]);
        check("purity a.rs another rule", &["file-length", "allow"]);
    }

    #[test]
    fn an_unused_exception_is_a_diagnostic() {
        check("file-length a.rs a table\nfile-length b.rs it was long once", &["allow"]);
    }
}
