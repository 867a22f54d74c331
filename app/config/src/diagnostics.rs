//! Selects the diagnostics that are shown: the causes, and no more than a person can read.
//!
//! If a file cannot be parsed or a key was rejected, a setting may only seem to be missing. `data_dir cannot be empty`
//! would mislead a user whose file has a `data_dir` and a wrong comma.

/// The most diagnostics that are shown; the others are counted.
pub(super) const MAX_DIAGNOSTICS: usize = 100;

/// The most characters of a diagnostic or warning. Longer ones lose their middle, because they begin with the file and
/// end with the remedy.
const MAX_LENGTH: usize = 1000;

/// How many of these characters are at the end.
const ENDING: usize = 300;

/// Keys that the files contain but do not set, because they could not be parsed or were rejected.
#[derive(Debug, Default)]
pub(super) struct Missed {
    /// Keys such as `ports.http`.
    pub keys: Vec<String>,
    /// Whether a whole file could not be parsed.
    pub whole_files: bool,
}

impl Missed {
    /// Adds those of another file, up to the number of diagnostics that are shown.
    pub fn join(&mut self, other: Missed) {
        let room = MAX_DIAGNOSTICS.saturating_sub(self.keys.len());
        self.keys.extend(other.keys.into_iter().take(room));
        self.whole_files |= other.whole_files;
    }

    /// Whether a diagnostic about these keys may only be a consequence of a missed key. `placed` is true if the
    /// diagnostic is about a key that was read.
    pub fn explains(&self, keys: &[&str], placed: bool) -> bool {
        let is_any_missed = self.keys.iter().any(|missed| keys.contains(&missed.as_str()));
        is_any_missed || (self.whole_files && !placed)
    }
}

/// All diagnostics within the limits, one a line.
pub(super) fn together(mut diagnostics: Vec<String>) -> String {
    diagnostics.dedup();
    let more = diagnostics.len().saturating_sub(MAX_DIAGNOSTICS);
    diagnostics.truncate(MAX_DIAGNOSTICS);
    let mut lines: Vec<String> = diagnostics.into_iter().map(shortened).collect();
    if more > 0 {
        lines.push(format!("and {more} more"));
    }
    lines.join("\n")
}

/// The text, without its middle if it is too long.
pub(super) fn shortened(text: String) -> String {
    if text.len() <= MAX_LENGTH {
        return text;
    }
    let count = text.chars().count();
    if count <= MAX_LENGTH {
        return text;
    }
    let begin: String = text.chars().take(MAX_LENGTH - ENDING).collect();
    let end: String = text.chars().skip(count - ENDING).collect();
    format!("{begin}… ({} characters left out) …{end}", count - MAX_LENGTH)
}

/// The known key that is most similar to the last part of `path`.
///
/// The search is skipped if so many errors were `reported` already that this error will not be shown.
pub(super) fn nearest(
    path: &str,
    known: impl Iterator<Item = &'static str>,
    reported: usize,
) -> Option<&'static str> {
    if reported >= MAX_DIAGNOSTICS {
        return None;
    }

    let name = path.rsplit('.').next().unwrap_or(path);
    algorithms::spelling::nearest(name, known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_loses_its_middle() {
        let short = "ä".repeat(MAX_LENGTH);
        assert_eq!(shortened(short.clone()), short);
        let long = shortened(format!("a.hcl:1: {} is none", "ä".repeat(1 << 20)));
        assert!(long.starts_with("a.hcl:1: ää") && long.ends_with("ää is none"), "{long}");
        assert!(long.chars().count() < MAX_LENGTH + 50, "{}", long.len());
    }

    #[test]
    fn diagnostics_over_the_limit_are_only_counted() {
        let many = (0..MAX_DIAGNOSTICS + 7).map(|n| n.to_string()).collect();
        let shown = together(many);
        assert_eq!(shown.lines().count(), MAX_DIAGNOSTICS + 1);
        assert!(shown.ends_with("\n99\nand 7 more"), "{shown}");
    }

    #[test]
    fn diagnostics_caused_by_missed_keys_are_recognised() {
        let keys = vec!["ports.http".to_owned(), "server".to_owned()];
        let missed = Missed { keys, whole_files: false };
        for (keys, explained) in [
            (vec!["bootstrap", "server"], true),
            (vec!["ports.dns", "ports.http"], true),
            (vec!["data_dir"], false),
        ] {
            assert_eq!(missed.explains(&keys, false), explained, "{keys:?}");
        }
        let file = Missed { whole_files: true, ..Missed::default() };
        assert!(file.explains(&["data_dir"], false));
        assert!(!file.explains(&["log_level"], true));
    }
}
