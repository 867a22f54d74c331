//! Finds directives in the lines of a configuration.

/// The lines that are no comments, each as its first word and the rest.
pub fn directives(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.lines().map(|line| first_word(without_comment(line))).filter(|(name, _)| !name.is_empty())
}

/// The arguments of each directive of this name.
pub fn arguments<'t>(text: &'t str, name: &str) -> impl Iterator<Item = &'t str> {
    // Few lines of a large file have the name, and the others need not be parsed.
    let candidates = text.lines().filter(move |line| line.contains(name));

    candidates.flat_map(directives).filter(move |(found, _)| *found == name).map(|(_, rest)| rest)
}

/// Whether there is a directive of one of these names.
pub fn has(text: &str, names: &[&str]) -> bool {
    names.iter().any(|name| text.contains(name) && arguments(text, name).next().is_some())
}

/// The first word and the rest, without the spaces around them.
pub fn first_word(text: &str) -> (&str, &str) {
    let text = text.trim();
    text.split_once([' ', '\t']).map_or((text, ""), |(first, rest)| (first, rest.trim_start()))
}

/// A line up to the first `#` that is neither in quotes nor escaped.
pub fn without_comment(line: &str) -> &str {
    let mut starts = line.match_indices('#').map(|(at, _)| &line[..at]);
    starts
        .find(|start| !start.ends_with('\\') && super::quote::words(start).is_ok())
        .unwrap_or(line)
}

/// A name as HAProxy reads it.
pub fn unquoted(name: &str) -> String {
    name.replace(['"', '\''], "")
}
