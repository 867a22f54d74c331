//! All configuration keys, each with its type, leniency, behaviour at a reload and description (decision 0059).
//!
//! To add a key, write its row in `table`, and use its value in the module of its feature. A `field` also needs a field
//! in `Raw`. Then run `cargo xtask golden --update config`, which rewrites the reference in the manual.

mod key;
pub mod own;
#[cfg(test)]
mod reference;
mod table;
#[cfg(test)]
mod tests;

pub use key::{Key, Leniency, Target, Type};
pub use table::{SHARED_WITH_INTEGRATIONS, TOP_LEVEL};

use std::sync::LazyLock;

/// A key with its full path, such as `acl.tokens.agent`.
pub struct Entry {
    pub path: String,
    pub key: &'static Key,
}

/// All keys in the order of the table, each block before its keys.
pub fn all() -> &'static [Entry] {
    static ALL: LazyLock<Vec<Entry>> = LazyLock::new(|| {
        let mut entries = Vec::new();
        flatten("", TOP_LEVEL, &mut entries);
        for block in SHARED_WITH_INTEGRATIONS {
            flatten(&format!("{}.", block.name), block.children(), &mut entries);
        }
        entries
    });
    &ALL
}

fn flatten(prefix: &str, keys: &'static [Key], entries: &mut Vec<Entry>) {
    for key in keys {
        entries.push(Entry { path: format!("{prefix}{}", key.name), key });
        flatten(&format!("{prefix}{}.", key.name), key.children(), entries);
    }
}

/// The key at a path that is spelled as in the table.
pub fn at(path: &str) -> Option<&'static Key> {
    all().iter().find(|entry| entry.path == path).map(|entry| entry.key)
}

/// The key that a file means by `name`, which may be in any case.
pub fn named(keys: &'static [Key], name: &str) -> Option<&'static Key> {
    keys.iter().find(|key| key.name.eq_ignore_ascii_case(name))
}

/// The paths of the older names of a key.
pub fn aliases(path: &str) -> impl Iterator<Item = &'static str> {
    // Each unset key asks for these at a start, so the whole table is searched only once.
    static ALIASES: LazyLock<Vec<&Entry>> =
        LazyLock::new(|| all().iter().filter(|entry| entry.key.alias_of.is_some()).collect());

    let own = ALIASES.iter().filter(move |entry| entry.key.alias_of == Some(path));
    own.map(|entry| entry.path.as_str())
}

/// Whether a reload applies a change at this path, such as `dns_config.node_ttl` or `node_meta.rack`.
pub fn is_reloadable(path: &str) -> bool {
    let covers_path = |entry: &Entry| {
        let rest = path.strip_prefix(entry.path.as_str());
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    };

    all().iter().any(|entry| entry.key.is_reloadable && covers_path(entry))
        || integration::blocks().any(|block| block.is_reloadable(path))
}

/// What the operator loses because the key at this path has no effect.
pub fn consequence(path: &str) -> Option<&'static str> {
    at(path)?.consequence
}

/// The warning about a value that is not applied: its feature is missing, or else its type is wrong.
pub fn no_effect(path: &str) -> String {
    match consequence(path) {
        Some(consequence) => {
            format!("{path} is accepted but has no effect in this version: {consequence}")
        }
        None => format!("{path} is accepted but has no effect: its value has the wrong type"),
    }
}
