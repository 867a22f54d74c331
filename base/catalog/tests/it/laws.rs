//! Properties that must hold for every log.

use crate::answers::{Answer, answer, check_lookups, watches};
use crate::bytes::{load, save, table};
use crate::logs::{Dice, Writer, log, steps};
use catalog::format::{decode_entry, encode_entry};
use catalog::{Applied, Entry, Outcome, Touched, ValueDigest, View, Watch, apply};
use model::{Index, Tenant};
use std::collections::BTreeSet;
use testkit::scheduled;

pub const SEEDS: u64 = 15;
pub const LENGTH: usize = 500;

/// The seeds of the laws, each of which takes about a second for a seed.
fn seeds() -> std::ops::Range<u64> {
    scheduled::seeds(0..4, 2 * SEEDS)
}

/// The number of the KV store among the tables of a snapshot.
const VALUES: u8 = 7;

/// The numbers that tables of rows may have in a snapshot, those to come included: all but its head and
/// end, and what recent entries did.
fn tables_of_rows() -> impl Iterator<Item = u8> {
    (2..255).filter(|number| !(11..=13).contains(number))
}

#[test]
fn the_same_log_gives_the_same_bytes_however_it_is_batched() {
    for seed in seeds() {
        let (log, _) = log(seed, LENGTH);
        let at_once = apply(&View::default(), log.clone());
        let mut dice = Dice::new(seed);
        let mut view = View::default();
        let mut outcomes = Vec::new();
        let mut rest = log.as_slice();
        while !rest.is_empty() {
            let (batch, later) = rest.split_at((1 + dice.below(40)).min(rest.len()));
            let applied = apply(&view, batch.to_vec());
            outcomes.extend(applied.outcomes);
            view = applied.view;
            if dice.one_in(3) {
                let restored = load(&save(&view)).expect("what was written is read");
                assert_eq!(&restored, view.state(), "seed {seed}: derived tables too");
                view = View::default().replaced_by(restored);
            }
            rest = later;
        }
        assert_eq!(outcomes, at_once.outcomes, "seed {seed}");
        assert_eq!(view.state(), at_once.view.state(), "seed {seed}");
        assert!(save(&view) == save(&at_once.view), "seed {seed}: the bytes differ");
    }
}

/// The leader applies the entries that it has proposed, the other servers those that they have decoded.
#[test]
fn decoded_entries_have_the_same_effect_and_servers_the_same_digest() {
    for seed in seeds() {
        let (log, _) = log(seed, LENGTH);
        let decoded = log.iter().map(|(index, entry)| {
            (*index, decode_entry(&encode_entry(entry)).expect("what was written is read"))
        });
        let [leader, follower] =
            [log.clone(), decoded.collect()].map(|log| apply(&View::default(), log));
        assert_eq!(leader.outcomes, follower.outcomes, "seed {seed}");
        assert_eq!(leader.view.digest(), follower.view.digest(), "seed {seed}");
        let restored = load(&save(&leader.view)).expect("what was written is read");
        let restored = View::default().replaced_by(restored);
        assert_eq!(restored.digest(), leader.view.digest(), "seed {seed}: after a snapshot");
        let (last, before) = log.split_last().expect("it has entries");
        let before = apply(&View::default(), before.to_vec()).view;
        assert_ne!(before.digest(), leader.view.digest(), "seed {seed}: before {last:?}");
    }
}

#[test]
#[ignore = "full tier: slow"]
fn a_past_state_is_restored_exactly() {
    let mut compared = 0;
    for seed in seeds() {
        let mut writer = Writer::of_any_kind(seed);
        let mut views = vec![writer.view.clone()];
        for _ in 0..LENGTH / 2 {
            writer.step();
            views.push(writer.view.clone());
            if !writer.dice.one_in(60) {
                continue;
            }
            for then in &views {
                compared += usize::from(check_past(&writer.view, then, seed));
            }
        }
    }
    assert!(
        compared > scheduled::size(250, 1_000),
        "only {compared} views of the past could be compared"
    );
}

/// Checks that `now` can restore the state of `then`, and returns true; false if `then` is outside of
/// the history.
fn check_past(now: &View, then: &View, seed: u64) -> bool {
    let window = now.state().window();
    let past = match now.state().as_of(then.index()) {
        Ok(past) => past,
        Err(error) => {
            assert_eq!(error, window);
            assert!(then.index() < window.oldest || then.index() > window.newest);
            return false;
        }
    };
    let shown = View::default().replaced_by(past.state);
    assert_eq!(shown.index(), then.index());
    assert_eq!(shown.tables(), then.tables(), "seed {seed} at {}", then.index());
    let was = save(then);
    let is = save(&shown);
    // Of values in the past only a digest is known.
    for number in tables_of_rows().filter(|number| *number != VALUES) {
        assert!(table(&was, number) == table(&is, number), "seed {seed}: table {number}");
    }
    for tenant in [Tenant(0), Tenant(1)] {
        let prefix = catalog::KvRowKey::new(tenant, b"");
        let rows = then.kv_list(&prefix).expect("held").value;
        let shown_rows = shown.kv_list(&prefix).expect("held").value;
        assert_eq!(rows.len(), shown_rows.len());
        for ((key, row), (shown_key, shown_row)) in rows.into_iter().zip(shown_rows) {
            assert_eq!(key, shown_key);
            assert_eq!(
                (row.created, row.modified, &row.owner),
                (shown_row.created, shown_row.modified, &shown_row.owner)
            );
            assert_eq!(
                (row.flags, row.lock_index, row.session),
                (shown_row.flags, shown_row.lock_index, shown_row.session)
            );
            match past.digests.get(&catalog::KvRowKey::new(tenant, key.as_bytes())) {
                Some(digest) => assert_eq!(*digest, ValueDigest::of(&row.value)),
                None => assert_eq!(row.value, shown_row.value),
            }
        }
    }
    true
}

/// Applies a log entry by entry, and calls `check` with the rows of every watch before and after each.
fn each_step(seed: u64, mut check: impl FnMut(&Entry, &Applied, &[(Watch, Answer, Answer)])) {
    let mut writer = Writer::of_any_kind(seed);
    let watches = watches();
    let mut before: Vec<Answer> = watches.iter().map(|w| answer(&writer.view, w)).collect();
    for _ in 0..LENGTH {
        let ((_, entry), applied) = writer.step();
        let after: Vec<Answer> = watches.iter().map(|w| answer(&writer.view, w)).collect();
        let both = watches.iter().cloned().zip(before).zip(after.iter().cloned());
        let answers: Vec<_> = both.map(|((watch, old), new)| (watch, old, new)).collect();
        check(&entry, &applied, &answers);
        before = after;
    }
    check_lookups(&writer.view);
}

#[test]
#[ignore = "full tier: slow"]
fn no_index_that_a_reader_sees_ever_decreases() {
    for seed in seeds() {
        each_step(seed, |entry, applied, answers| {
            for (watch, old, new) in answers {
                for (was, is) in old.indexes.iter().zip(&new.indexes) {
                    assert!(is >= was, "seed {seed}: {watch:?} fell from {was} to {is}: {entry:?}");
                    assert!(*is >= Index(1) && *is <= applied.view.index());
                }
            }
        });
    }
}

#[test]
#[ignore = "full tier: slow"]
fn every_change_increases_an_index() {
    for seed in seeds() {
        each_step(seed, |entry, _, answers| {
            for (watch, old, new) in
                answers.iter().filter(|(_, old, new)| !old.has_same_indexed_rows(new))
            {
                let moved = old.indexes.iter().zip(&new.indexes).any(|(was, is)| is > was);
                assert!(moved, "seed {seed}: no index of {watch:?} increased: {entry:?}");
            }
        });
    }
}

#[test]
#[ignore = "full tier: slow"]
fn exactly_the_changed_keys_are_touched() {
    for seed in seeds() {
        each_step(seed, |entry, applied, answers| {
            for (watch, old, new) in answers {
                let changed = !old.same(new);
                let touched = applied.touched.concerns(watch);
                assert!(touched || !changed, "seed {seed}: {watch:?} not touched: {entry:?}");
                // Several commands may undo each other, so this is only exact for a single one.
                if steps(entry) <= 1 {
                    assert!(changed || !touched, "seed {seed}: {watch:?} touched: {entry:?}");
                }
            }
            if answers.iter().all(|(_, old, new)| old.same(new)) && steps(entry) <= 1 {
                assert!(applied.touched.is_empty(), "seed {seed}: {:?}", applied.touched);
            }
        });
    }
}

#[test]
fn a_batch_touches_the_keys_of_all_its_entries() {
    for seed in seeds() {
        let (log, _) = log(seed, 60);
        let mut view = View::default();
        let mut one_by_one = BTreeSet::new();
        for entry in log.clone() {
            let applied = apply(&view, [entry]);
            one_by_one.extend(applied.touched.keys().cloned());
            view = applied.view;
        }
        let applied = apply(&View::default(), log);
        assert!(applied.touched.keys().eq(&one_by_one));
        assert!(!applied.touched.is_everything());
        assert!(Touched::everything().concerns(&Watch::Nodes(Tenant(7))));
    }
}

#[test]
#[ignore = "full tier: slow"]
fn a_refused_entry_changes_only_the_index() {
    let mut refused = 0;
    for seed in seeds() {
        let mut writer = Writer::of_any_kind(seed);
        for _ in 0..LENGTH {
            let before = writer.view.clone();
            let (_, applied) = writer.step();
            if !matches!(applied.outcomes[0], Outcome::Refused(_)) {
                continue;
            }
            refused += 1;
            assert!(applied.touched.is_empty());
            assert_eq!(before.tables(), applied.view.tables());
            let was = save(&before);
            let is = save(&applied.view);
            for number in tables_of_rows() {
                assert!(table(&was, number) == table(&is, number), "seed {seed}: table {number}");
            }
        }
    }
    assert!(refused > scheduled::size(50, 200), "only {refused} refusals");
}
