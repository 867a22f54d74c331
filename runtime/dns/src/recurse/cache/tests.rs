//! Tests of the cache with a clock of their own.

use super::super::message::Query;
use super::super::message::tests::{address, asked, response};
use super::*;
use dnswire::rtype;
use std::assert_matches;

const SECOND: Duration = Duration::from_secs(1);

fn kept(ttl: u32) -> Arc<Response> {
    let message = response([0, 0], &[address(ttl)], &[]);
    Arc::new(Response::read(message.into(), &asked()).expect("well-formed"))
}

#[test]
fn a_response_is_fresh_for_its_ttl_and_then_kept_for_a_day() {
    let mut cache = Cache::new(1 << 20);
    let key = asked().key;
    let start = Instant::now();
    cache.keep(&key, &kept(60), start);
    let mut check = |seconds: u32, expected: &str| {
        let found = match cache.find(&key, start + seconds * SECOND) {
            Found::Fresh(_, age) => format!("{age:?}"),
            Found::Failed(why, stale) => format!("{why} {}", stale.is_some()),
            Found::Nothing(stale) => format!("nothing {}", stale.is_some()),
        };
        assert_eq!(found, expected, "after {seconds} s");
    };
    check(0, "Cached(0)");
    check(59, "Cached(59)");
    check(60, "nothing true");
    check(86_400 + 59, "nothing true");
    check(86_400 + 60, "nothing false");
}

#[test]
fn a_failure_is_remembered_for_a_second_and_keeps_the_expired_response() {
    let mut cache = Cache::new(1 << 20);
    let key = asked().key;
    let start = Instant::now();
    let reason: Arc<str> = "silent".into();
    cache.fail(&key, &reason, start);
    assert_matches!(cache.find(&key, start), Found::Failed(_, None));
    assert_matches!(cache.find(&key, start + SECOND), Found::Nothing(None));
    cache.keep(&key, &kept(60), start);
    assert_matches!(cache.find(&key, start), Found::Fresh(..));
    cache.fail(&key, &reason, start + 70 * SECOND);
    assert_matches!(cache.find(&key, start + 70 * SECOND), Found::Failed(_, Some(_)));
    assert_matches!(cache.find(&key, start + 71 * SECOND), Found::Nothing(Some(_)));
    cache.retain(|kept| *kept == key);
    assert_matches!(cache.find(&key, start + 71 * SECOND), Found::Nothing(Some(_)));
    cache.retain(|_| false);
    assert_matches!(cache.find(&key, start), Found::Nothing(None));
}

#[test]
fn the_memory_is_bounded_and_what_is_used_stays() {
    let mut cache = Cache::new(100_000);
    let start = Instant::now();
    let key = |number: u32| {
        let label = format!("{number:08}");
        Query::own(&[&[8], label.as_bytes(), &[0]].concat(), rtype::A).key
    };
    for number in 0..10_000 {
        cache.keep(&key(number), &kept(60), start);
        assert!(matches!(cache.find(&key(0), start), Found::Fresh(..)), "after {number}");
    }
    let entries = cache.young.iter().chain(&cache.old);
    let bytes: usize = entries.clone().map(|(key, entry)| size(key, entry)).sum();
    assert!(bytes <= 100_000 && entries.count() > 100, "{bytes}");
    let young: usize = cache.young.iter().map(|(key, entry)| size(key, entry)).sum();
    assert_eq!(young, cache.bytes);
    assert_matches!(cache.find(&key(1), start), Found::Nothing(None));
}
