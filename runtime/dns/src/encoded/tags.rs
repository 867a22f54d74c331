//! Hashes of tags, by which rows are found. They ignore case, and their seed differs between processes.

use foldhash::quality::RandomState;
use model::{Folded, Text};
use std::hash::BuildHasher;

/// The hashes for a row with these tags, and with named ports if `has_ports`.
///
/// `a.b.web` makes `b.web` an existing name, so each part of a tag after a dot is added with [`above`]; and
/// `port`, because of `http.port.web`. Tags that are longer than a DNS name cannot be queried and are skipped.
pub(crate) fn tag_hashes(hasher: &RandomState, tags: &[Text], has_ports: bool) -> Vec<u64> {
    let hash = |tag: &str| hasher.hash_one(Folded::new(tag).as_str().as_bytes());
    let all = tags.iter().flat_map(|tag| {
        let queryable = if tag.len() < dnswire::MAX_NAME { tag.as_str() } else { "" };
        let ends = queryable.match_indices('.').map(|(at, _)| above(hash(&tag[at + 1..])));
        std::iter::once(hash(tag)).chain(ends)
    });
    all.chain(has_ports.then(|| above(hash("port")))).collect()
}

/// The hash for rows that have a tag below this one: a tag that ends in a dot and this tag.
pub(crate) fn above(tag: u64) -> u64 {
    !tag
}
