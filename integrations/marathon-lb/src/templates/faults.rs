//! Names the file and the line of a mistake in the operator's templates. Pure.

use super::{CAUSE, PREFIX, Texts, lines, parse_replacement};
use crate::Options;
use rutter_core::Finding;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fmt;

/// A mistake in a template of the operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TemplateFault {
    /// The file or variable, with the line if it is known.
    place: String,
    reason: String,
}

impl TemplateFault {
    /// A mistake in the template with this name. Lines count from 1.
    fn new(options: &Options, name: &str, line: Option<usize>, reason: String) -> TemplateFault {
        let mut place = match options.template_origins.get(name) {
            Some(origin) => origin.clone(),
            None => format!("the removal of the template {PREFIX}{name}"),
        };
        place.extend(line.map(|line| format!(", line {line}")));

        TemplateFault { place, reason }
    }

    /// HAProxy rejects what one of the `suspects` has written. `evidence` has its messages and the lines that they name,
    /// and `good` the templates with which it has no objection.
    pub fn rejected(
        options: &Options,
        suspects: &[&str],
        good: &Texts,
        messages: &str,
        evidence: &str,
    ) -> TemplateFault {
        let seen: HashSet<&str> = words(evidence).collect();
        let mut best: Option<(Likelihood, &str, usize)> = None;

        for name in suspects {
            let earlier = good.get(*name).map_or("", String::as_str);
            let text = options.templates.get(*name).map_or("", String::as_str);

            for (index, line) in text.lines().enumerate() {
                let Some(likelihood) = Likelihood::of(line, earlier, &seen) else { continue };
                if best.as_ref().is_none_or(|(highest, ..)| likelihood > *highest) {
                    best = Some((likelihood, name, index + 1));
                }
            }
        }

        let reason = format!("HAProxy rejects it: {messages}");
        match best {
            Some((_, name, line)) => TemplateFault::new(options, name, Some(line), reason),
            None => TemplateFault::new(options, suspects.first().unwrap_or(&"HEAD"), None, reason),
        }
    }

    /// The finding about it. `outcome` says what is used instead.
    pub fn finding(&self, outcome: &str) -> Finding {
        // The reason can quote a password of the template, so only the place leaves this node.
        Finding::failure(CAUSE, format!("{self}; {outcome}")).quoting_output().with_remedy(format!(
            "correct {}; `rutter sinks` on that node has the cause",
            self.place
        ))
    }
}

impl fmt::Display for TemplateFault {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: {}", self.place, self.reason)
    }
}

/// The names of the templates that differ between two sets.
pub fn changed<'t>(now: &'t Texts, before: &'t Texts) -> Vec<&'t str> {
    let names: BTreeSet<&String> = now.keys().chain(before.keys()).collect();

    names
        .into_iter()
        .filter(|name| now.get(*name) != before.get(*name))
        .map(String::as_str)
        .collect()
}

/// The templates that cannot be parsed, by their names.
pub fn unparsable(options: &Options) -> BTreeMap<String, TemplateFault> {
    let mut faults = BTreeMap::new();

    for (name, text) in &options.templates {
        let error = |text: &str| parse_replacement(name, text, options.is_standalone()).err();
        let Some(reason) = error(text) else { continue };

        // The mistake is in the last line of the shortest beginning that has it.
        let mut ends = text.split_inclusive('\n').scan(0, |end, line| {
            *end += line.len();
            Some(*end)
        });
        let index = ends.position(|end| error(&text[..end]).as_ref() == Some(&reason));
        let is_known_template = super::find(name).is_some();
        let line = if is_known_template { index.map(|index| index + 1) } else { None };

        faults.insert(name.clone(), TemplateFault::new(options, name, line, reason));
    }
    faults
}

/// How likely a line of a template has written the line that HAProxy rejects. The earlier fields count more.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Likelihood {
    is_new: bool,
    /// How many of its words the evidence has, in percent.
    share: usize,
    matches: usize,
}

impl Likelihood {
    /// `None` for a line without a directive, and for an old one that has nothing in common with the evidence.
    fn of(line: &str, earlier: &str, seen: &HashSet<&str>) -> Option<Likelihood> {
        let line = lines::without_comment(line).trim();
        let literal = line.split_whitespace().filter(|word| !word.contains(['{', '}']));
        let own: Vec<&str> = literal.flat_map(words).collect();

        let matches = own.iter().filter(|word| seen.contains(*word)).count();
        let is_new = !earlier.lines().any(|known| lines::without_comment(known).trim() == line);
        let share = (100 * matches).checked_div(own.len())?;

        (is_new || matches > 0).then_some(Likelihood { is_new, share, matches })
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    let is_separator = |letter: char| letter.is_whitespace() || "'\"`,;".contains(letter);

    text.split(is_separator).filter(|word| !word.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(name: &str, text: &str) -> Options {
        Options {
            templates: [(name.to_owned(), text.to_owned())].into(),
            template_origins: [(name.to_owned(), "/t/FILE".to_owned())].into(),
            ..Options::default()
        }
    }

    #[test]
    fn a_template_that_cannot_be_parsed_has_its_line_named() {
        for (name, text, expected) in [
            ("BACKEND_HEAD", "\nbackend {backend}\n  mode {mood}\n  a\n", "/t/FILE, line 3"),
            ("HEAD", "global\n  log a\n  daemon\n", "/t/FILE, line 3"),
            ("HEAP", "global\n", "/t/FILE"),
        ] {
            assert_eq!(unparsable(&options(name, text))[name].place, expected, "{text}");
        }
    }

    #[test]
    fn the_rejected_line_is_found_by_its_words() {
        let text =
            "\nbackend {backend}\n  timeout queue 5s\n  timeuot server 77s\n  retries {mode}\n";

        for (earlier, evidence, expected) in [
            ("", "unknown keyword 'timeuot' in 'backend' section\n  timeuot server 77s", 4),
            ("", "'retries' expects a number\n  retries http", 5),
            // Without a hint, the first line that has changed is the best guess.
            ("backend {backend}\n  timeout queue 5s\n", "no", 4),
        ] {
            let good = [("BACKEND_HEAD".to_owned(), earlier.to_owned())].into();
            let options = options("BACKEND_HEAD", text);

            let fault = TemplateFault::rejected(&options, &["BACKEND_HEAD"], &good, "", evidence);
            assert_eq!(fault.place, format!("/t/FILE, line {expected}"), "{evidence}");
        }
    }
}
