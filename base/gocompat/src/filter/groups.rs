//! Regular expressions of Go that return what their groups matched.
//!
//! The time of a search is at most proportional to the size of the expression times the length of the
//! text, so the caller limits the text.

use super::pattern::{MAX_NESTING, diagnostic, translate_with_groups};
use regex_automata::nfa::thompson::{self, pikevm::PikeVM};
use regex_automata::util::syntax;
use regex_automata::{Input, PatternID};
use std::ops::Range;

/// The most bytes of the compiled expression.
const MAX_BYTES: usize = 256 << 10;

/// The most groups. The memory of a search is proportional to their number times the size.
const MAX_CAPTURING_GROUPS: usize = 64;

/// A compiled regular expression with groups.
#[derive(Debug, Clone)]
pub struct Groups(PikeVM);

/// Why a regular expression cannot be compiled, in Go's words.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("error parsing regexp: {0}")]
pub struct RegexpError(pub(super) String);

impl Groups {
    /// Compiles a regular expression. The error text is Go's.
    pub fn compile(pattern: &str) -> Result<Groups, RegexpError> {
        let built = translate_with_groups(pattern).and_then(|written| {
            let syntax = syntax::Config::new().utf8(false).nest_limit(MAX_NESTING);
            let parsed = syntax::parse_with(&written, &syntax)
                .map_err(|_| diagnostic("invalid or unsupported Perl syntax", pattern))?;
            let too_large = || diagnostic("expression too large", pattern);
            if parsed.properties().explicit_captures_len() > MAX_CAPTURING_GROUPS {
                return Err(too_large());
            }
            let config = thompson::Config::new().utf8(false).nfa_size_limit(Some(MAX_BYTES));
            let states = thompson::Compiler::new().configure(config).build_from_hir(&parsed);
            states.and_then(PikeVM::new_from_nfa).map_err(|_| too_large())
        });
        built.map(Groups).map_err(RegexpError)
    }

    /// The first match in a text, followed by the text of each group; empty without a match.
    pub fn find<'t>(&self, text: &'t str) -> Vec<&'t str> {
        let mut found = self.0.create_captures();
        self.0.captures(&mut self.0.create_cache(), text, &mut found);
        let spans = found.iter().take_while(|_| found.is_match());
        spans.map(|span| span.and_then(|span| text.get(span.range())).unwrap_or("")).collect()
    }

    /// All matches that do not overlap, each as the ranges of the whole and of its groups.
    pub fn find_all(&self, text: &str) -> impl Iterator<Item = Vec<Option<Range<usize>>>> {
        let mut cache = self.0.create_cache();
        let mut found = self.0.create_captures();
        let mut start = 0;
        let mut last_end = None;
        std::iter::from_fn(move || {
            while start <= text.len() {
                self.0.search(&mut cache, &Input::new(text).range(start..), &mut found);
                let whole = found.get_match()?.range();
                start = whole.end + usize::from(whole.is_empty());
                // As in Go, an empty match is neither inside a character nor directly after another match.
                let is_skipped = whole.is_empty()
                    && (last_end == Some(whole.end) || !text.is_char_boundary(whole.end));
                if !is_skipped {
                    last_end = Some(whole.end);
                    return Some(found.iter().map(|span| Some(span?.range())).collect());
                }
            }
            None
        })
    }

    /// The number of the group with this name.
    pub fn index_of(&self, name: &str) -> Option<usize> {
        self.0.get_nfa().group_info().to_index(PatternID::ZERO, name)
    }

    /// The size of the automaton, to which the time for each byte of a text is proportional.
    pub fn states(&self) -> usize {
        self.0.get_nfa().states().len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(pattern: &str, text: &str, expected: &[&str]) {
        assert_eq!(Groups::compile(pattern).expect("valid").find(text), expected);
    }

    #[test]
    fn groups_are_numbered_as_in_go() {
        check(r"^geo-(.*?)-([^\-]+?)$", "geo-db-main-v1", &["geo-db-main-v1", "db-main", "v1"]);
        check(r"(?:a)(?P<x>b)(c)?(?i:(D))", "xabd", &["abd", "b", "", "d"]);
        check(r"^(\d+)$", "web", &[]);
    }

    #[test]
    fn errors_have_the_texts_of_go() {
        let error = |pattern: &str| Groups::compile(pattern).expect_err("invalid").to_string();
        assert_eq!(error("(a"), "error parsing regexp: missing closing ): `(a`");
        assert!(error(&"(a)".repeat(65)).contains("expression too large"));
    }
}
