//! Changes, differences and past views of small catalogs.

use super::*;
use crate::entry::{Command, HistoryLimits, KvCondition::Always};
use crate::tables::rig::{
    Rig, delete_kv, kv_key, node_key, put_check, put_instance, put_kv, put_node, service_key,
};
use model::Timestamp;

fn name(version: &Version) -> String {
    match version {
        Version::Node(row) => format!("{}={}", row.name, row.address),
        Version::Instance(row) => format!("{}={}", row.id, row.service),
        Version::Check(row) => format!("{}={}", row.id, row.status),
        Version::Key(key, _, digest) => format!("{key}={}", digest.size),
        other => format!("{other:?}"),
    }
}

fn lines(changes: impl IntoIterator<Item = Change>) -> Vec<String> {
    let side = |version: &Option<Version>| version.as_ref().map_or("-".to_owned(), name);
    let line = |it: Change| format!("{} {} {}", it.index, side(&it.before), side(&it.after));
    changes.into_iter().map(line).collect()
}

#[track_caller]
fn check(rig: &Rig, subject: Subject, since: u64, expected: &[&str]) {
    assert_eq!(lines(rig.view.changes_of(&subject, Index(since)).expect("held")), expected);
}

fn web() -> Subject {
    Subject::Service(service_key("WEB"), None)
}

/// `web` is on n1 from index 3 to 7, when its instance becomes one of `cache`.
fn moving_instance() -> Rig {
    let mut rig = Rig::new();
    rig.does(put_node("n1", 0, "10.0.0.1"));
    rig.does(put_check("n1", "disk", "", "passing"));
    rig.does(put_instance("n1", "a", "web"));
    rig.does(put_instance("n1", "b", "db"));
    rig.does(put_check("n1", "disk", "", "critical"));
    rig.does(put_check("n1", "lag", "b", "warning"));
    rig.does(put_instance("n1", "a", "cache"));
    rig.does(put_check("n1", "disk", "", "passing"));
    rig
}

#[test]
fn a_service_has_the_changes_of_a_node_only_while_it_has_an_instance_there() {
    let rig = moving_instance();
    check(&rig, web(), 0, &["7 a=web a=cache", "5 disk=passing disk=critical", "3 - a=web"]);
    check(&rig, web(), 5, &["7 a=web a=cache"]);
    check(&rig, web(), u64::MAX, &[]);
    check(&rig, Subject::Service(service_key("web"), Some(Folded::new("n2"))), 0, &[]);
    let cache = Subject::Service(service_key("cache"), None);
    check(&rig, cache, 0, &["8 disk=critical disk=passing", "7 a=web a=cache"]);
    check(
        &rig,
        Subject::Node(node_key("N1")),
        6,
        &["8 disk=critical disk=passing", "7 a=web a=cache"],
    );
}

#[test]
fn a_removed_node_is_listed_with_all_rows_of_the_service() {
    let mut rig = moving_instance();
    rig.does(Command::RemoveNode("n1".into()));
    let db = Subject::Service(service_key("db"), None);
    check(&rig, db, 8, &["9 n1=10.0.0.1 -", "9 b=db -", "9 disk=passing -", "9 lag=warning -"]);
}

#[test]
fn a_row_that_an_entry_writes_twice_has_one_change() {
    let mut rig = Rig::new();
    rig.does(put_kv("a/k", "1", Always));
    rig.run([put_kv("a/k", "22", Always), put_kv("a/k", "333", Always)]);
    rig.run([put_kv("a/t", "1", Always), delete_kv("a/t", None), put_kv("b", "", Always)]);
    check(&rig, Subject::Prefix(kv_key("a/")), 0, &["2 a/k=1 a/k=3", "1 - a/k=1"]);
    check(&rig, Subject::Key(kv_key("a/")), 0, &[]);
    check(&rig, Subject::Everything(Tenant::DEFAULT), 2, &["3 - b=0"]);
}

#[test]
fn a_difference_omits_rows_that_are_as_they_were() {
    let mut rig = moving_instance();
    rig.does(Command::RemoveInstance("n1".into(), "b".into()));
    let difference = |since| {
        lines(rig.view.difference(&Subject::Node(node_key("n1")), Index(since)).expect("held"))
    };
    assert_eq!(difference(3), ["7 a=web a=cache"]);
    assert_eq!(
        difference(6),
        ["7 a=web a=cache", "9 b=db -", "8 disk=critical disk=passing", "9 lag=warning -"]
    );
    assert_eq!(difference(9), [""; 0]);
}

#[test]
fn a_past_view_has_the_rows_and_the_history_of_its_index() {
    let rig = moving_instance();
    let past = rig.view.at(Index(5)).expect("within the window");
    let rows = past.rows_in(&web()).expect("held");
    let rows: Vec<String> = rows.iter().map(|(_, version)| name(version)).collect();
    assert_eq!(rows, ["n1=10.0.0.1", "a=web", "disk=critical"]);
    let changes = lines(past.changes_of(&web(), Index(0)).expect("held"));
    assert_eq!(changes, ["5 disk=passing disk=critical", "3 - a=web"]);
}

#[test]
fn a_past_value_is_known_if_the_key_has_it_again() {
    let mut rig = Rig::new();
    let first = rig.does(put_kv("k", "one", Always));
    let second = rig.does(put_kv("k", "two", Always));
    rig.does(put_kv("k", "one", Always));
    let read = |index| {
        let past = rig.view.at(index).expect("within the window");
        let value = past.kv(&kv_key("k")).expect("held").value.expect("written").value.to_vec();
        (value, past.lost_value(&kv_key("k")))
    };
    assert_eq!(read(first), (b"one".to_vec(), None));
    assert_eq!(read(second), (Vec::new(), Some(crate::ValueDigest::of(b"two"))));
}

#[test]
fn a_time_selects_the_last_entry_until_then_also_after_days_without_changes() {
    let mut rig = Rig::new();
    let day = HistoryLimits::default().age_ms;
    let mut times = Vec::new();
    for (pause, value) in [(1_000, "1"), (1_000, "2"), (3 * day, "3")] {
        rig.now += pause;
        rig.does(put_kv("k", value, Always));
        times.push(rig.now);
    }
    let index = |time| rig.view.index_at_time(Timestamp(time)).map(|index| index.0);
    assert_eq!([index(times[2] - 1), index(times[2]), index(u64::MAX)], [2, 3, 3].map(Some));
    assert_eq!([index(times[1]), index(times[1] - 1)], [Some(2), None]);
}
