//! A restore replaces all rows, and raises every index.

use crate::bytes::{edited, load, save, table};
use crate::golden::{check_entry, check_golden, check_outcome, of_format};
use crate::logs::log;
use crate::samples;
use catalog::acl::Change;
use catalog::acl::templates::built_in_policies;
use catalog::format::{decode_entry, encode_entry, format_of, inspect_snapshot};
use catalog::{
    Command, Entry, KvCondition, KvRowKey, KvWrite, Outcome, Rejection, Restore, RestoreStep,
    RestoredAccess, RestoredAuthority, View, apply,
};
use flate2::Compression;
use flate2::write::DeflateEncoder;
use model::acl::{AuthMethod, BindingRule, Kind, Links, Object, Policy, Secret, Token};
use model::authority::{Authority, Root};
use model::{Index, KvKey, Owner, Tenant, Timestamp};
use std::assert_matches;
use std::io::Write;
use uuid::Uuid;

const ORIGIN: Uuid = Uuid::from_u128(0xc1);

fn entry(command: Command) -> Entry {
    Entry { request: None, tenant: Tenant::DEFAULT, ..samples::entry(vec![command]) }
}

fn put(key: &str) -> Entry {
    let key = KvKey::new(key.as_bytes());
    let value = b"1"[..].into();
    entry(Command::KvPut(KvWrite { key, value, flags: 0, condition: KvCondition::Always }))
}

/// The entries that restore these bytes, in three chunks. They are not compressed, so no library decides their bytes.
fn steps(id: u128, snapshot: &[u8]) -> Vec<Entry> {
    let format = format_of(snapshot);

    let mut stored = DeflateEncoder::new(Vec::new(), Compression::none());
    stored.write_all(snapshot).expect("memory takes every byte");
    let stored = stored.finish().expect("memory takes every byte");
    let chunks =
        stored.chunks(stored.len().div_ceil(3)).map(|it| RestoreStep::Chunk(it.to_vec().into()));
    let id = Uuid::from_u128(id);
    let steps = (0..).zip(chunks.chain([RestoreStep::Finish(ORIGIN)]));
    steps
        .map(|(number, step)| {
            entry(Command::Restore(Box::new(Restore {
                id,
                format,
                number,
                step,
                authority: RestoredAuthority::OfBackup,
                access: RestoredAccess::Unrecorded,
            })))
        })
        .collect()
}

/// Applies entries at the next positions of the log. Returns the view and the last outcome.
fn run(view: &View, entries: impl IntoIterator<Item = Entry>) -> (View, Outcome) {
    let mut applied = apply(view, (view.position_of(view.index()) + 1..).map(Index).zip(entries));
    (applied.view, applied.outcomes.pop().expect("there is an entry"))
}

pub fn restore(view: &View, backup: &View) -> View {
    let (restored, outcome) = run(view, steps(1, &save(&backup.for_backup())));
    assert_matches!(outcome, Outcome::Done(_));
    restored
}

/// All indexes of nodes, instances, checks and keys, in the order of the rows.
fn indexes(view: &View) -> Vec<Index> {
    let tenant = Tenant::DEFAULT;
    let held = "a server holds everything";
    let mut all = Vec::new();
    all.extend(
        view.nodes(tenant).expect(held).value.iter().flat_map(|it| [it.created, it.modified]),
    );
    all.extend(
        view.services(tenant).expect(held).value.iter().flat_map(|it| [it.created, it.modified]),
    );
    all.extend(
        view.checks(tenant).expect(held).value.iter().flat_map(|it| [it.created, it.modified]),
    );
    let keys = view.kv_list(&KvRowKey::new(tenant, b"")).expect(held).value;
    all.extend(keys.iter().flat_map(|(_, it)| [it.created, it.modified]));
    for key in view.service_keys(tenant).expect(held) {
        let mark = view.service_mark(key).expect(held);
        all.extend([mark.instances, mark.health]);
    }
    all.extend(view.tombstones().map(|(index, _)| index));
    all
}

#[test]
fn restored_rows_keep_the_order_of_their_indexes_above_all_earlier_ones() {
    for (seed, saved, later) in [(1, 200, 400), (2, 400, 3), (3, 300, 300)] {
        let backup = apply(&View::default(), log(seed, saved).0).view;
        let before = apply(&View::default(), log(seed + 10, later).0).view;
        let after = restore(&before, &backup);
        let rows = |view: &View| view.counts().filter(|it| it.0 != "leases").collect::<Vec<_>>();
        assert_eq!(rows(&after), rows(&backup));
        let old = indexes(&backup);
        let new = indexes(&after);
        assert!(old.len() > 4 && old.len() == new.len());
        for (old_one, new_one) in old.iter().zip(&new) {
            assert!(before.index() < *new_one && old_one <= new_one && *new_one < after.index());
            assert!(old.iter().zip(&new).all(|(old, new)| old.cmp(old_one) == new.cmp(new_one)));
        }
        assert!(after.index() > backup.index());
        let next = run(&after, [put("next")]).0;
        assert_eq!(next.index(), Index(after.index().0 + 1));
        assert_eq!(&load(&save(&next)).expect("read"), next.state());
    }
}

#[test]
fn the_snapshot_of_each_format_is_restored() {
    // Format 14 has only added an entry.
    for format in (1..=catalog::format::FORMAT).filter(|format| *format != 14) {
        let bytes = of_format(format, "snapshot.bin");
        let saved = View::default().replaced_by(load(&bytes).expect("read"));
        let (restored, outcome) = run(&View::default(), steps(1, &bytes));
        assert!(matches!(outcome, Outcome::Done(_)), "{format}: {outcome:?}");
        assert!(restored.counts().eq(saved.for_backup().counts()), "{format}");
    }
}

#[test]
fn repeated_restores_do_not_multiply_the_index() {
    let mut view = run(&View::default(), [put("a"), put("b")]).0;
    for _ in 0..100 {
        view = restore(&view, &view);
    }
    assert!(view.index() < Index(1000), "{}", view.index());
}

#[test]
fn a_restore_that_is_damaged_overtaken_or_abandoned_changes_no_row() {
    let before = run(&View::default(), [put("kept")]).0;
    let snapshot = save(&run(&View::default(), [put("other")]).0.for_backup());
    let [first, second] = [1, 2].map(|id| steps(id, &snapshot));
    let late = Entry { time: Timestamp(first[3].time.0 + 300_000), ..first[3].clone() };
    let with_others =
        Entry { commands: [&first[0].commands[..], &put("x").commands].concat(), ..put("x") };
    for (entries, why) in [
        (steps(1, &snapshot[..snapshot.len() - 1]), "damaged"),
        ([&first[..2], &second[..1], &first[2..]].concat(), "another restore"),
        ([&first[..1], &first[2..]].concat(), "another restore"),
        ([&first[..3], &[late]].concat(), "paused"),
        (vec![with_others], "other commands"),
    ] {
        let (after, outcome) = run(&before, entries);
        assert_matches!(&outcome, Outcome::Refused(it) if it.to_string().contains(why));
        assert_eq!((indexes(&after), after.tables()), (indexes(&before), before.tables()));
    }
}

#[test]
fn golden_entries_and_snapshots_are_read() {
    let backup = apply(&View::default(), [(Index(70), put("saved"))]).view.for_backup();
    let snapshot = in_format_1(&save(&backup));
    assert_eq!(inspect_snapshot(&mut &snapshot[..]).expect("read").tables["Kv"].rows, 1);
    let steps = steps(1, &snapshot);
    for (name, entry) in
        [("entry-restore-piece.bin", &steps[0]), ("entry-restore-finish.bin", &steps[3])]
    {
        check_entry(12, name, entry);
    }
    let refused = Outcome::Refused(Rejection::NotRestored("why".into()));
    check_outcome(12, "outcome-not-restored.bin", &refused);
    // One restore is complete, and a second one is halfway.
    let restored = restore(&View::default(), &backup);
    assert_eq!(restored.for_backup().restored_from(), None, "a backup has no trace of a restore");
    let view = run(&restored, steps[..2].to_vec()).0;
    let bytes = save(&view);
    check_golden(12, "snapshot.bin", &bytes);
    assert!(!table(&bytes, 254).is_empty());
    let loaded = view.replaced_by(load(&bytes).expect("read"));
    assert_eq!(loaded.state(), view.state());
    assert_matches!(run(&loaded, steps[2..].to_vec()).1, Outcome::Done(_));
}

/// A simple backup with the bytes of format 1, which the golden chunks hold. Its head lacks the last two fields.
fn in_format_1(snapshot: &[u8]) -> Vec<u8> {
    let head = table(snapshot, 1);
    let other_frames = &snapshot[12 + 9 + head.len()..];
    let fields = head[1..].strip_suffix(&[7 << 3, 21, 10 << 3, 1]).expect("they come last");
    let head = [&[u8::try_from(fields.len()).unwrap()], fields].concat();

    let length = u32::try_from(head.len()).unwrap().to_le_bytes();
    let start = [&snapshot[..8], &1_u32.to_le_bytes(), &[1], &length, &[0; 4]].concat();
    edited([&start, &head, other_frames].concat(), |_, _| {})
}

/// A catalog whose authority has roots with these names, the active one last.
fn with_roots(names: &str) -> View {
    let root =
        |name: char| Root { id: name.to_string().into(), longest_leaf: 60, ..Root::default() };
    let authority = Authority { roots: names.chars().map(root).collect(), ..Authority::default() };

    match names {
        "" => run(&View::default(), [put("a")]).0,
        _ => run(&View::default(), [entry(Command::PutAuthority(Box::new(authority), Index(0)))]).0,
    }
}

#[test]
fn the_entry_decides_which_roots_a_cluster_has_after_a_restore() {
    use RestoredAuthority::{OfBackup, OfBoth, OfCluster};

    for (running, saved, choice, expected) in [
        ("bc", "a", OfBackup, "a"),
        ("bc", "a", OfCluster, "bc"),
        ("bc", "", OfCluster, "bc"),
        ("n", "ab", OfBoth, "nab"),
        ("a", "ab", OfBoth, "ab"),
        ("n", "", OfBoth, "n"),
        ("", "a", OfBoth, "a"),
    ] {
        let mut entries = steps(1, &save(&with_roots(saved).for_backup()));
        for entry in &mut entries {
            let [Command::Restore(restore)] = &mut entry.commands[..] else { panic!("not a step") };
            restore.authority = choice;

            let bytes = encode_entry(entry);
            assert_eq!(decode_entry(&bytes).as_ref(), Ok(&*entry));
        }

        let (after, _) = run(&with_roots(running), entries);
        let roots = &after.authority().expect("held").expect("an authority").roots;
        let names = String::from_iter(roots.iter().map(|root| root.id.as_str()));
        assert_eq!(names, expected, "{running} {saved} {choice:?}");

        // The root of the new cluster must leave the list in time.
        assert_eq!(roots[0].listed_until.is_some(), expected == "nab");
    }
}

#[test]
fn a_cluster_with_only_the_policies_of_initial_tokens_is_new() {
    for (name, owner, expected) in [
        ("initial-dns", Owner::leader(), None),
        ("initial-dns", Owner::http(), Some("policies")),
        ("dns", Owner::leader(), Some("policies")),
    ] {
        let policy = Policy { id: Uuid::from_u128(77), name: name.into(), ..Policy::default() };
        let changes = built_in_policies().into_iter().chain([policy]).map(|policy| {
            let change = Change::Create(Object::Policy(policy), None);
            Entry { owner: owner.clone(), ..entry(Command::Acl(Box::new(change))) }
        });

        assert_eq!(run(&View::default(), changes).0.data_of_clients(), expected, "{name}");
    }
}

const OWN: Uuid = Uuid::from_u128(0xc2);

fn change(view: &View, change: Change) -> View {
    let entry = Entry { owner: Owner::http(), ..entry(Command::Acl(Box::new(change))) };
    run(view, [entry]).0
}

/// Adds a token whose secret is its number, with the policy 77.
fn with_token(view: &View, number: u128) -> View {
    let links = Links { policies: vec![Uuid::from_u128(77)], ..Links::default() };
    let token = Token { accessor: Uuid::from_u128(number), links, ..Token::default() };

    change(view, Change::Create(Object::Token(token), Some(Secret(number.to_string().into()))))
}

fn has_token(view: &View, number: u128) -> bool {
    view.acl(Tenant::DEFAULT).presented(&catalog::Token::new(&number.to_string())).is_some()
}

fn steps_with_access(backup: &View, origin: Uuid, access: RestoredAccess) -> Vec<Entry> {
    let mut entries = steps(1, &save(&backup.for_backup()));

    for entry in &mut entries {
        let [Command::Restore(restore)] = &mut entry.commands[..] else { panic!("not a step") };
        restore.access = access;
        if let RestoreStep::Finish(cluster) = &mut restore.step {
            *cluster = origin;
        }
    }
    entries
}

/// Restores a backup into the cluster [`OWN`], and decides about its access control as a server does.
fn restore_from(view: &View, backup: &View, origin: Uuid) -> View {
    let access = if view.has_later_access_than(origin, backup.index(), &[OWN]) {
        RestoredAccess::OfCluster
    } else {
        RestoredAccess::OfBackup(backup.index())
    };

    let (restored, outcome) = run(view, steps_with_access(backup, origin, access));
    assert_matches!(outcome, Outcome::Done(_));
    restored.replaced_by(load(&save(&restored)).expect("read"))
}

fn without_token(view: &View, number: u128) -> View {
    change(view, Change::Remove(Kind::Token.key(Uuid::from_u128(number))))
}

#[test]
fn a_token_that_was_replaced_stays_deleted_and_its_successor_stays_valid() {
    let backup = with_token(&run(&View::default(), [put("saved")]).0, 10);
    let rotated = without_token(&with_token(&run(&backup, [put("later")]).0, 11), 10);

    let restored = restore_from(&rotated, &backup, OWN);
    assert_eq!((has_token(&restored, 10), has_token(&restored, 11)), (false, true));
    assert_eq!(
        indexes(&restored).len(),
        indexes(&backup).len(),
        "the keys are those of the backup"
    );
}

#[test]
fn a_deleted_policy_returns_but_its_tokens_do_not_get_it_back() {
    let old = Uuid::from_u128(77);
    let policy = Policy { id: old, name: "keys".into(), ..Policy::default() };
    let backup =
        with_token(&change(&View::default(), Change::Create(Object::Policy(policy), None)), 10);
    let policies = |view: &View| {
        Vec::from_iter(view.acl(Tenant::DEFAULT).all(Kind::Policy).map(|row| row.key()))
    };

    let deleted = change(&backup, Change::Remove(Kind::Policy.key(old)));
    let restored = restore_from(&deleted, &backup, OWN);
    assert_matches!(&policies(&restored)[..], [key] if *key != Kind::Policy.key(old));
    assert_eq!(policies(&restore_from(&restored, &backup, OWN)), policies(&restored));

    // A login would get it by its name.
    let method = AuthMethod { name: "m".into(), ..AuthMethod::default() };
    let rule = BindingRule {
        auth_method: "m".into(),
        bind_type: "policy".into(),
        ..BindingRule::default()
    };
    let bound = change(&deleted, Change::Create(Object::AuthMethod(method), None));
    let bound = change(&bound, Change::Create(Object::BindingRule(rule), None));
    assert_eq!(policies(&restore_from(&bound, &backup, OWN)), []);
}

#[test]
fn a_rebuilt_cluster_takes_tokens_only_from_a_backup_that_is_newer_than_its_own_beginning() {
    let older = with_token(&View::default(), 10);
    let newer = with_token(&older, 11);

    let rebuilt = restore_from(&with_token(&View::default(), 99), &older, ORIGIN);
    assert_eq!((has_token(&rebuilt, 10), has_token(&rebuilt, 99)), (true, false));

    // The operator notices that there is a newer backup.
    let rebuilt = restore_from(&rebuilt, &newer, ORIGIN);
    assert!(has_token(&rebuilt, 11));

    let mut view = without_token(&rebuilt, 10);
    for (backup, origin) in [(&rebuilt, OWN), (&older, ORIGIN), (&newer, ORIGIN)] {
        view = restore_from(&view, backup, origin);
        assert_eq!((has_token(&view, 10), has_token(&view, 11)), (false, true));
    }
}

#[test]
fn an_own_backup_undoes_the_restore_of_another_clusters_tokens() {
    let own = with_token(&View::default(), 10);
    let foreign = with_token(&View::default(), 20);

    for mistaken in [restore_from(&own, &foreign, ORIGIN), restore(&own, &foreign)] {
        let undone = restore_from(&mistaken, &own, OWN);
        assert_eq!((has_token(&undone, 10), has_token(&undone, 20)), (true, false));
    }
}

#[test]
fn restores_that_decide_about_access_keep_their_bytes() {
    let backup = with_token(&View::default(), 10);

    for (name, access) in [
        ("entry-restore-with-access-of-backup.bin", RestoredAccess::OfBackup(backup.index())),
        ("entry-restore-with-access-of-cluster.bin", RestoredAccess::OfCluster),
    ] {
        let mut finish = steps_with_access(&backup, ORIGIN, access).pop().expect("it has steps");
        let [Command::Restore(restore)] = &mut finish.commands[..] else { panic!("not a step") };
        restore.format = 11;

        check_entry(22, name, &finish);
    }

    let restored = restore_from(&View::default(), &backup, ORIGIN);
    check_golden(22, "snapshot.bin", &save(&restored));
    assert_eq!(format_of(&save(&restored.for_backup())), 21, "0.3 reads its backups");
}
