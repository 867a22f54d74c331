//! Log entries and snapshots: any bytes are decoded or rejected, and decoded values stay the same when encoded again.

use crate::world;
use catalog::format::{
    FORMAT, decode_check, decode_entry, decode_instance, decode_outcome, encode_check,
    encode_entry, encode_instance, encode_outcome, read_snapshot, write_snapshot,
};
use catalog::{Acl, Entry, State, View};
use std::sync::LazyLock;

static VIEW: LazyLock<View> = LazyLock::new(world::view);

/// An entry, an outcome, or a row of an agent's store, according to the first byte.
pub fn entry(bytes: &[u8]) {
    let Some((&choice, bytes)) = bytes.split_first() else { return };
    match choice % 4 {
        0 => {
            if let Ok(entry) = decode_entry(bytes) {
                entry_survives(&entry);
                // Applied or rejected: no entry of a log may end a server.
                let applied = world::write(&VIEW, entry);
                view_survives(&applied.view);
                outcomes_survive(&applied.outcomes);
            }
        }
        1 => {
            if let Ok(outcome) = decode_outcome(bytes) {
                outcomes_survive(&[outcome]);
            }
        }
        2 => {
            if let Ok(instance) = decode_instance(bytes) {
                let again = decode_instance(&encode_instance(&instance));
                assert_eq!(again, Ok(instance));
            }
        }
        _ => {
            if let Ok(check) = decode_check(bytes) {
                let again = decode_check(&encode_check(&check));
                assert_eq!(again, Ok(check));
            }
        }
    }
}

fn outcomes_survive(outcomes: &[catalog::Outcome]) {
    for outcome in outcomes {
        assert_eq!(decode_outcome(&encode_outcome(outcome)).as_ref(), Ok(outcome));
    }
}

/// An entry must be the same after it was encoded and decoded.
pub fn entry_survives(entry: &Entry) {
    assert_eq!(decode_entry(&encode_entry(entry)).as_ref(), Ok(entry));
}

/// A view must be the same after it was written to a snapshot and read.
pub fn view_survives(view: &View) {
    let saved = save(view);
    let loaded = read_snapshot(&mut saved.as_slice()).expect("a written snapshot can be read");
    assert!(loaded == *view.state(), "a snapshot lacks something");
}

fn save(view: &View) -> Vec<u8> {
    let mut bytes = Vec::new();
    write_snapshot(view, &mut bytes).expect("memory takes every byte");
    bytes
}

/// Snapshots, either unchanged or as frames (a table's number, a length in two bytes, records) to which checksums are
/// added here, since a fuzzer cannot guess those. The first byte then chooses the format.
pub fn snapshot(bytes: &[u8]) {
    let Some((&choice, bytes)) = bytes.split_first() else { return };
    let framed = (choice != 0).then(|| frames(1 + (choice - 1) % FORMAT as u8, bytes));
    let mut given = framed.as_deref().unwrap_or(bytes);
    if let Ok(state) = read_snapshot(&mut given) {
        let _ = state.as_of(state.window().oldest);
        loads_again(state);
    }
}

/// A state that was decoded from any bytes may have rows that `apply` never makes; it must still survive a snapshot.
fn loads_again(state: State) {
    let saved = save(&View::new(Acl::Off).replaced_by(state));
    let loaded = read_snapshot(&mut saved.as_slice()).expect("a written snapshot can be read");
    assert_eq!(save(&View::new(Acl::Off).replaced_by(loaded)), saved, "a snapshot changed");
}

fn frames(format: u8, mut rest: &[u8]) -> Vec<u8> {
    let mut out = [b"RUTTERSN", &[format, 0, 0, 0][..]].concat();
    while let [table, high, low, payload @ ..] = rest {
        let length = usize::from(*high) << 8 | usize::from(*low);
        let (payload, after) = payload.split_at(length.min(payload.len()));
        let size = (payload.len() as u32).to_le_bytes();
        let mut sum = crc32fast::Hasher::new();
        sum.update(&[*table]);
        sum.update(&size);
        sum.update(payload);
        out.push(*table);
        out.extend_from_slice(&size);
        out.extend_from_slice(&sum.finalize().to_le_bytes());
        out.extend_from_slice(payload);
        rest = after;
    }
    out
}
