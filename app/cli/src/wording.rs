//! Phrases that several commands print.

/// Joins the first `most` names, and counts the others.
pub fn abridged(names: &[String], most: usize) -> String {
    part_of(&names[..names.len().min(most)], names.len())
}

/// Joins the names that are shown, and counts the rest of `total`.
pub fn part_of(shown: &[String], total: usize) -> String {
    match total.saturating_sub(shown.len()) {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}
