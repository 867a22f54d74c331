//! The certificate authority is read from its golden files, and created only once.

use crate::bytes::{load, save};
use crate::golden::{check_entry, check_snapshot};
use crate::samples::entry;
use catalog::format::{decode_entry, encode_entry};
use catalog::{Command, Entry, View, apply};
use model::Index;
use model::authority::{Authority, KeyKind, Root, Settings};

fn put(unchanged: u64) -> Entry {
    let old = Root {
        id: "0a:0b".into(),
        certificate: "root".into(),
        cross_signed: "cross".into(),
        key: "0c0d".into(),
        key_id: "0e:0f".into(),
        key_kind: KeyKind { is_rsa: true, bits: 2048 },
        serial: 7,
        not_before: 100,
        not_after: 900,
        longest_leaf: 60,
        listed_until: Some(500),
        created: Index(2),
    };
    let new = Root { listed_until: None, created: Index(0), ..old.clone() };
    let settings = Settings { key_kind: old.key_kind, is_forced: true, ..Settings::default() };
    let authority = Authority {
        cluster_id: "id".into(),
        roots: vec![old, new],
        settings,
        ..Authority::default()
    };
    Entry {
        request: None,
        ..entry(vec![Command::PutAuthority(Box::new(authority), Index(unchanged))])
    }
}

#[test]
fn the_golden_entry_and_snapshot_are_read() {
    check_entry(13, "entry-put-authority.bin", &put(4));
    let view = apply(&View::default(), [(Index(4), put(0)), (Index(5), put(4))]).view;
    check_snapshot(13, "snapshot.bin", &view);
}

#[test]
fn of_two_servers_that_create_the_authority_only_the_first_succeeds() {
    let view = apply(&View::default(), [(Index(3), put(1))]).view;
    assert_eq!(view.authority(), Ok(None));
    let view = apply(&view, [(Index(4), put(0)), (Index(5), put(0))]).view;
    let row = view.authority().expect("held").expect("created");
    assert_eq!([row.modified, row.roots[0].created, row.roots[1].created], [4, 2, 4].map(Index));
}

#[test]
fn peers_and_bridges_are_stored() {
    let peer = model::authority::PeerAuthority {
        datacenter: "dc2".into(),
        roots: "roots".into(),
        is_shut_out: true,
    };
    let authority =
        Authority { peers: vec![peer], bridges: vec!["link".into()], ..Authority::default() };
    let written = entry(vec![Command::PutAuthority(Box::new(authority), Index(0))]);
    assert_eq!(decode_entry(&encode_entry(&written)), Ok(written.clone()));

    let view = apply(&View::default(), [(Index(1), written)]).view;
    let bytes = save(&view);
    assert_eq!(&load(&bytes).expect("read"), view.state());
}
