//! Numbers the UUIDs of a report.
//!
//! They are names, but whoever knows the id of a session or of a prepared query can use it.

use regex::{Captures, Regex};
use std::collections::HashMap;

/// Replaces each UUID by `id-N`. Equal ones get the same number in all files, so lines can still be related.
pub fn replace_ids<'f>(files: impl Iterator<Item = &'f mut String>) {
    let uuid = Regex::new("[[:xdigit:]]{8}(?:-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}")
        .expect("the pattern is valid");
    let mut numbers = HashMap::new();

    for text in files {
        let replaced = uuid.replace_all(text, |id: &Captures<'_>| {
            let next = numbers.len() + 1;
            format!("id-{}", numbers.entry(id[0].to_owned()).or_insert(next))
        });
        *text = replaced.into_owned();
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn equal_ids_get_the_same_number() {
        let mut files = [7, 8, 7].map(|n| format!("/0f6b1c1e-1111-4222-8333-44445555666{n}"));
        super::replace_ids(files.iter_mut());

        assert_eq!(files, ["/id-1", "/id-2", "/id-1"]);
    }
}
