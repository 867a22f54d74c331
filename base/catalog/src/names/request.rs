//! Finds the entry that a request means. HAProxy's rules in `haproxy/render/paths` do the same.
//!
//! Programs differ in how they read `//admin`, `/%61dmin`, `/x/../admin` and `/ADMIN`. A path must not escape its
//! protection by a spelling that the load balancer reads in one way, and the program in another.

use super::table::{Entry, Site};

/// The most segments `..` that are resolved in a request. HAProxy has no loops, so each costs it a further rule.
pub const MAX_PARENT_SEGMENTS: usize = 8;

impl Site {
    /// The entry that gets a request. `path` is as the client sends it, without the query.
    pub fn entry_of_request(&self, path: &str) -> Option<&Entry> {
        let normal = normalised(path);

        let stricter = self.strict_entry_at(&normal).or_else(|| self.strict_entry_at(path));
        stricter.or_else(|| self.entry_at(&normal))
    }

    /// Whether an entry has every restriction of the whole host, and a further one.
    pub fn is_stricter(&self, entry: &Entry) -> bool {
        let Some(root) = self.entry_at("") else { return false };

        let is_as_strict = entry.protection.covers(&root.protection)
            && (entry.exposure.is_https || !root.exposure.is_https)
            && !(entry.exposure.reaches_beyond(&root.exposure) && entry.exposure.group.is_none());
        is_as_strict && (entry.protection != root.protection || entry.exposure != root.exposure)
    }

    /// The longest entry that matches without regard to case, if it is stricter than the whole host.
    fn strict_entry_at(&self, path: &str) -> Option<&Entry> {
        let path = format!("{}/", path.to_ascii_lowercase());
        let matches =
            |entry: &&Entry| path.starts_with(&format!("{}/", entry.path().to_ascii_lowercase()));

        let matching = self.entries.iter().filter(matches);
        let longest = matching.max_by_key(|entry| (entry.path().len(), self.is_stricter(entry)))?;
        self.is_stricter(longest).then_some(longest)
    }
}

/// A path as the most liberal program reads it: decoded, without parameters, and without empty and dot segments.
fn normalised(path: &str) -> String {
    let decoded = percent_encoding::percent_decode_str(path).decode_utf8_lossy();
    let mut segments = Vec::new();

    for segment in decoded.split(['/', '\\']) {
        match segment.split(';').next().unwrap_or_default() {
            "" | "." => {}
            ".." => drop(segments.pop()),
            name => segments.push(name),
        }
    }
    format!("/{}", segments.join("/"))
}
