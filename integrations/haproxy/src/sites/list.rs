//! HAProxy's `crt-list` of the delivered certificates: which one is presented for which names. Pure.

use super::leaf::Leaf;
use model::route::Host;
use model::site::Fingerprint;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The most names that an entry excludes; HAProxy limits the length of a line. Further names get the wildcard certificate,
/// which is valid for them too.
const MAX_EXCLUDED: usize = 200;

/// A line of the list.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    pub fingerprint: Fingerprint,
    pub names: Vec<Host>,
    /// The names below its wildcards that belong to other entries.
    pub excluded: Vec<Host>,
}

impl Entry {
    pub fn new(fingerprint: Fingerprint, names: Vec<Host>) -> Entry {
        Entry { fingerprint, names, excluded: Vec::new() }
    }

    /// Reads a line of the file, or of `show ssl crt-list -n`, which adds `:NUMBER` to the path. Release 0.3 wrote
    /// options in brackets after the path.
    pub fn parse(line: &str) -> Option<Entry> {
        let (path, rest) = line.split_once(' ')?;
        let filters = rest.split_once(']').map_or(rest, |(_, filters)| filters);
        let (fingerprint, _) = path.rsplit('/').next()?.split_once(".pem")?;

        let mut entry = Entry::new(fingerprint.parse().ok()?, Vec::new());
        for filter in filters.split_ascii_whitespace() {
            match filter.strip_prefix('!') {
                Some(name) => entry.excluded.push(name.parse().ok()?),
                None => entry.names.push(filter.parse().ok()?),
            }
        }
        Some(entry)
    }

    /// Its line, with the end.
    pub fn line(&self, directory: &Path) -> String {
        let file = file(directory, self.fingerprint);

        format!("{}{}\n", file.display(), filters(&self.names, &self.excluded))
    }
}

/// The file of a certificate and its key. It never changes, so a renewal cannot damage what works.
pub fn file(directory: &Path, fingerprint: Fingerprint) -> PathBuf {
    directory.join(format!("{fingerprint}.pem"))
}

/// The words by which HAProxy selects a line, each after a space.
pub fn filters(names: &[Host], excluded: &[Host]) -> String {
    let names = names.iter().map(|name| format!(" {name}"));
    let excluded = excluded.iter().take(MAX_EXCLUDED).map(|name| format!(" !{name}"));

    names.chain(excluded).collect()
}

/// Whether a certificate for `name` is valid for `host`.
pub fn covers(name: &Host, host: &Host) -> bool {
    name == host || (name.is_wildcard() && host.wildcard().as_ref() == Some(name))
}

/// Whether some client could ask for a name of both lists.
pub fn overlap(one: &[Host], other: &[Host]) -> bool {
    one.iter().any(|name| other.iter().any(|host| covers(name, host) || covers(host, name)))
}

/// The list for a delivery, of which HAProxy accepts `good`. The names of the others keep what they had `before`.
pub fn next(good: Vec<Entry>, failed_names: &[Host], before: &[Entry]) -> Vec<Entry> {
    let mut taken: BTreeSet<Host> = good.iter().flat_map(|entry| entry.names.clone()).collect();
    let mut entries = good;

    // An exact name comes before a wildcard, as it did in HAProxy.
    let mut old: Vec<(&Host, Fingerprint)> = Vec::new();
    for entry in before {
        old.extend(entry.names.iter().map(|name| (name, entry.fingerprint)));
    }
    old.sort_by_key(|(name, _)| name.is_wildcard());

    let mut kept: BTreeMap<Fingerprint, Vec<Host>> = BTreeMap::new();
    for (name, fingerprint) in old {
        for failed in failed_names {
            let common = if covers(failed, name) {
                name
            } else if covers(name, failed) && !taken.contains(name) {
                failed
            } else {
                continue;
            };

            if taken.insert(common.clone()) {
                kept.entry(fingerprint).or_default().push(common.clone());
            }
        }
    }

    entries.extend(kept.into_iter().map(|(fingerprint, names)| Entry::new(fingerprint, names)));
    entries.iter_mut().for_each(|entry| entry.names.sort());
    entries.sort();
    entries
}

/// Keeps wildcards from the names for which HAProxy would prefer them to the name's own entry.
pub fn exclude_outranked(entries: &mut [Entry], leaves: &BTreeMap<Fingerprint, Arc<Leaf>>) {
    for position in 0..entries.len() {
        let entry = &entries[position];
        let Some(leaf) = leaves.get(&entry.fingerprint) else { continue };

        entries[position].excluded = outranked(leaf, &entry.names, entries, leaves);
    }
}

/// The exact names of `entries` that would go to `leaf`, because of a wildcard among its `names`.
pub fn outranked(
    leaf: &Leaf,
    names: &[Host],
    entries: &[Entry],
    leaves: &BTreeMap<Fingerprint, Arc<Leaf>>,
) -> Vec<Host> {
    let mut found = Vec::new();

    for wildcard in names.iter().filter(|name| name.is_wildcard()) {
        for entry in entries {
            if leaves.get(&entry.fingerprint).is_some_and(|other| leaf.outranks(other)) {
                let below = |name: &&Host| !name.is_wildcard() && covers(wildcard, name);
                found.extend(entry.names.iter().filter(below).cloned());
            }
        }
    }

    found.truncate(MAX_EXCLUDED);
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts(names: &str) -> Vec<Host> {
        names.split_whitespace().map(|name| name.parse().unwrap()).collect()
    }

    /// Reads `1=a.test b.test,2=c.test`.
    fn entries(text: &str) -> Vec<Entry> {
        let parts = text.split(',').filter_map(|entry| entry.split_once('='));

        parts
            .map(|(id, names)| Entry::new(Fingerprint([id.parse().unwrap(); 32]), hosts(names)))
            .collect()
    }

    #[test]
    fn the_names_of_a_failed_certificate_keep_what_they_had() {
        for (before, good, failed, expected) in [
            ("1=a.test", "2=a.test", "", "2=a.test"),
            ("1=a.test", "", "", ""),
            ("1=a.test b.test", "2=b.test", "a.test", "1=a.test,2=b.test"),
            ("1=a.test b.test", "", "a.test c.test", "1=a.test"),
            ("1=*.test", "", "a.test", "1=a.test"),
            ("1=*.test", "1=*.test", "a.test", "1=*.test"),
            ("1=*.test,2=a.test", "", "a.test", "2=a.test"),
            ("1=a.test,2=b.test", "3=b.test", "*.test", "1=a.test,3=b.test"),
        ] {
            let found = next(entries(good), &hosts(failed), &entries(before));

            assert_eq!(found, entries(expected), "{before} with {good} and without {failed}");
        }
    }

    #[test]
    fn a_line_is_read_from_the_file_and_from_haproxy() {
        let entry = Entry { excluded: hosts("a.test"), ..entries("1=*.test b.c").remove(0) };
        let line = entry.line(Path::new("/a.pem/b"));

        // HAProxy prints a zero byte after the protocols.
        let shown = line.replace(".pem [", ".pem:12 [").replace(']', "\0]");
        assert_eq!(Entry::parse(&line).as_ref(), Some(&entry));
        assert_eq!(Entry::parse(&shown), Some(entry));
        assert_eq!(Entry::parse("# /a/list"), None);
    }
}
