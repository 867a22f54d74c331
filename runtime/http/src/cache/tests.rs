//! A cached response always equals the one that would be made from the current view.

use super::*;
use crate::target::Query;
use catalog::{Acl, KvRowKey, Touched, View};
use doubles::touched_by_put;
use model::{Index, Owner, Tenant};
use model::{Node, Row};

fn audience(acl: Acl) -> Audience {
    Audience::of(&View::new(acl).authorizer(&catalog::Token::default()), false)
}

/// Parameters that affect only how a response is sent.
const IGNORED: [&str; 5] = ["index", "wait", "pretty", "stale", "token"];

fn watch(key: &str) -> Watch {
    Watch::Kv(KvRowKey::new(Tenant::DEFAULT, key.as_bytes()))
}

struct Rig {
    cache: ResponseCache,
    marks: KeyVersions,
}

impl Rig {
    fn of(budget: usize) -> Rig {
        Rig { cache: ResponseCache::new(budget, Metrics::default()), marks: KeyVersions::default() }
    }

    fn store(&self, path: &str, query: &str, acl: Acl, key: &str, body: &str) {
        let query = Query::parse(query).unwrap();
        let audience = audience(acl);
        let key_of = ReadKey { path, query: &query, ignored: &IGNORED, audience };
        let since = self.marks.shown();
        let at = self.at();
        let watches = vec![watch(key)];
        let info = ReadInfo {
            watches,
            filtered: false,
            since,
            at,
            index: at,
            until_changed: true,
            cost: Duration::ZERO,
        };
        self.cache.store_read(&key_of, info, Body::Json(Bytes::from(body.to_owned())), &self.marks);
    }

    fn read(&self, path: &str, query: &str, acl: Acl) -> Option<Bytes> {
        let query = Query::parse(query).unwrap();
        let audience = audience(acl);
        let key = ReadKey { path, query: &query, ignored: &IGNORED, audience };
        match self.cache.find_read(&key, &self.marks, self.at())?.body {
            Body::Json(text) => Some(text),
            other => panic!("{other:?}"),
        }
    }

    /// The index of the newest view.
    fn at(&self) -> Index {
        Index(1 + self.marks.shown())
    }
}

#[test]
fn the_key_of_a_response_has_everything_that_it_depends_on() {
    let rig = Rig::of(1 << 20);
    rig.store("/a", "tag=x&passing", Acl::Off, "k", "one");
    for (path, query, acl, is_found) in [
        ("/a", "tag=x&passing", Acl::Off, true),
        ("/a", "tag=x&index=7&wait=1s&passing&pretty&stale&token=t", Acl::Off, true),
        ("/a", "tag=x&passing", Acl::DENY, false),
        ("/a", "passing&tag=x", Acl::Off, false),
        ("/a", "tag=y&passing", Acl::Off, false),
        ("/a", "tag=x", Acl::Off, false),
        ("/b", "tag=x&passing", Acl::Off, false),
    ] {
        assert_eq!(rig.read(path, query, acl).is_some(), is_found, "{path}?{query} {acl:?}");
    }
}

#[test]
fn a_change_of_a_key_invalidates_the_response() {
    let rig = Rig::of(1 << 20);
    rig.store("/a", "", Acl::Off, "k", "one");
    rig.marks.publish(&touched_by_put("k"), || {
        assert!(rig.read("/a", "", Acl::Off).is_some(), "it is valid for the previous view");
    });
    assert_eq!(rig.read("/a", "", Acl::Off), None);
    rig.store("/a", "", Acl::Off, "k", "two");
    assert_eq!(rig.read("/a", "", Acl::Off).as_deref(), Some(&b"two"[..]));
    rig.marks.publish(&Touched::everything(), || {});
    assert_eq!(rig.read("/a", "", Acl::Off), None);
}

/// Otherwise nobody would request the rows again, and a client agent would release them while a query waits.
#[test]
fn a_view_that_replaces_all_rows_invalidates_responses_at_the_same_index() {
    let rig = Rig::of(1 << 20);
    rig.store("/a", "", Acl::Off, "k", "one");
    let query = Query::default();
    let audience = audience(Acl::Off);
    let at = rig.at();
    let key = ReadKey { path: "/a", query: &query, ignored: &IGNORED, audience };
    assert!(rig.cache.find_read(&key, &rig.marks, at).is_some());
    rig.marks.publish(&Touched::everything(), || {});
    assert!(rig.cache.find_read(&key, &rig.marks, at).is_none());
}

#[test]
fn the_size_is_limited_and_used_entries_stay_longest() {
    let rig = Rig::of(100_000);
    let body = "x".repeat(5_000);
    for number in 0..200 {
        rig.store(&format!("/{number}"), "", Acl::Off, "k", &body);
        assert!(rig.cache.bytes() <= 100_000, "{}", rig.cache.bytes());
        assert!(number == 0 || rig.read("/0", "", Acl::Off).is_some(), "{number}");
    }
    let held = (0..200).filter(|n| rig.read(&format!("/{n}"), "", Acl::Off).is_some()).count();
    assert!((10..20).contains(&held), "{held}");
    rig.store("/large", "", Acl::Off, "k", &"x".repeat(30_000));
    assert_eq!(rig.read("/large", "", Acl::Off), None, "larger than a quarter of the cache");
    assert!(rig.cache.metrics.dropped.get() > 0);
}

fn row_of<T>(claim: T) -> Row<T> {
    Row { claim, owner: Owner::http(), created: Index(1), modified: Index(1) }
}

#[test]
fn a_row_is_rendered_once_and_its_replacement_again() {
    let cache = ResponseCache::new(1 << 20, Metrics::default());
    let row = || AnyRow::Node(Arc::new(row_of(Node::default())));
    let first = row();
    let second = row();
    let mut out = Vec::new();
    for (row, text) in [(&first, "a"), (&first, "b"), (&second, "c"), (&first, "d")] {
        cache.append_row(&mut out, row, |out| out.extend_from_slice(text.as_bytes()));
    }
    assert_eq!(String::from_utf8(out).unwrap(), "aaca");
}
