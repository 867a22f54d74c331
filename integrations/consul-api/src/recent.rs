//! Remembers which reads were requested with `?cached` before, for the `X-Cache` header.
//!
//! No response is served from a cache in Consul's sense: all are current, as `Age: 0` says. But clients and
//! their metrics expect a `MISS` for the first request and a `HIT` for later ones. So a hash of each read is
//! kept in a table of fixed size. If a later read overwrites it, the next request is a `MISS` again, which is
//! always correct.

use catalog::Token;
use rutter_http::target::Query;
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicU64, Ordering};

/// The number of remembered reads.
const SLOTS: usize = 4096;

/// Parameters that do not change the result: its encoding, the consistency, and the waiting time.
const IGNORED_PARAMETERS: &[&str] =
    &["cached", "pretty", "index", "wait", "stale", "leader", "max_stale", "token"];

/// The reads that were requested with `?cached`.
pub struct Recent {
    hasher: RandomState,
    slots: Box<[AtomicU64]>,
}

impl Default for Recent {
    fn default() -> Recent {
        let slots = (0..SLOTS).map(|_| AtomicU64::new(0)).collect();
        Recent { hasher: RandomState::new(), slots }
    }
}

impl Recent {
    /// Whether this read was requested with this token before. Remembers it.
    pub fn is_repeated(&self, path: &str, query: &Query, token: &Token) -> bool {
        let mut pairs: Vec<_> =
            query.pairs().filter(|(name, _)| !IGNORED_PARAMETERS.contains(name)).collect();
        // The order of different names is irrelevant, that of one name's values is not.
        pairs.sort_by_key(|(name, _)| *name);
        let hash = self.hasher.hash_one((path, pairs, token.digest())) | 1;
        let slot = usize::try_from(hash >> 32).unwrap_or_default() % SLOTS;
        self.slots[slot].swap(hash, Ordering::Relaxed) == hash
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_that_do_not_change_the_result_are_ignored() {
        let recent = Recent::default();
        let none = Token::default();
        for (path, query, token, before) in [
            ("/v1/catalog/services", "cached", &none, false),
            ("/v1/catalog/services", "cached&pretty&index=7&wait=1s", &none, true),
            ("/v1/catalog/services", "dc=dc1&cached", &none, false),
            ("/v1/catalog/services", "cached=1&dc=dc1", &none, true),
            ("/v1/catalog/services", "cached", &Token::new("t"), false),
            ("/v1/catalog/service/a", "cached&tag=x&tag=y", &none, false),
            ("/v1/catalog/service/a", "tag=x&cached&tag=y", &none, true),
            ("/v1/catalog/service/a", "tag=y&tag=x", &none, false),
        ] {
            let parsed = Query::parse(query).expect("a query");
            assert_eq!(recent.is_repeated(path, &parsed, token), before, "{path}?{query}");
        }
    }
}
