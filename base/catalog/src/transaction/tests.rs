//! Tests transactions on small states: order, failures, rollback, returned rows.

use super::*;
use crate::entry::KvCondition::{Acquire, Always, Release, Unchanged};
use crate::entry::Outcome;
use crate::tables::rig::{
    HELD, Rig, delete_kv, kv_key, put_check, put_instance, put_kv, put_node, session_id,
};
use crate::{Holdings, Interest, NotCached, Watch, apply};
use model::{Nanos, Session, Timestamp};

fn kv(key: &str) -> RowName {
    RowName::Kv(KvKey::new(key.as_bytes()))
}

fn does(command: Command) -> Operation {
    Operation { does: Some(Box::new(command)), ..Operation::default() }
}

fn expects(row: RowName, is: Condition) -> Operation {
    Operation { expects: Some(Expectation { row, is }), ..Operation::default() }
}

impl Operation {
    fn showing(self, selection: Selection) -> Operation {
        Operation { shows: Some(selection), ..self }
    }
}

fn transact(
    rig: &mut Rig,
    operations: Vec<Operation>,
) -> Result<Vec<Shown>, Vec<OperationFailure>> {
    match rig.run([Command::Transact(operations)]) {
        Outcome::Done(mut replies) => match replies.remove(0) {
            Reply::Shown(shown) => Ok(shown),
            other => panic!("{other:?}"),
        },
        Outcome::Refused(Rejection::Failed(failures)) => Err(failures),
        Outcome::Refused(other) => panic!("{other:?}"),
    }
}

#[track_caller]
fn check_fails(rig: &mut Rig, operations: Vec<Operation>, expected: &[(u32, Cause)]) {
    let before = rig.view.state().clone();
    let failures = transact(rig, operations).expect_err("something fails");
    let found: Vec<_> = failures.into_iter().map(|one| (one.operation, one.cause)).collect();
    assert_eq!(found, expected);
    let mut after = rig.view.state().clone();
    after.index = before.index;
    assert_eq!(after, before, "nothing changed");
}

fn session(rig: &mut Rig, number: u128, lock_delay: Nanos) {
    let node = "n1".into();
    let session = Session { id: session_id(number), node, lock_delay, ..Session::default() };
    rig.does(Command::CreateSession(Box::new(session)));
}

/// A rig with a node, an instance, a check, and a session without lock-delay.
fn rig() -> Rig {
    let mut rig = Rig::new();
    rig.does(put_node("n1", 1, "10.0.0.1"));
    rig.does(put_instance("n1", "web-1", "web"));
    rig.does(put_check("n1", "c", "web-1", "passing"));
    session(&mut rig, 1, Nanos(0));
    rig
}

#[test]
fn each_operation_sees_the_changes_of_those_before_it() {
    let mut rig = rig();
    let shown = transact(
        &mut rig,
        vec![
            does(put_kv("t/1", "one", Always)).showing(Selection::Head(kv("t/1"))),
            does(put_kv("t/2", "two", Always)),
            expects(kv("t/2"), Condition::Present).showing(Selection::KvTree(KvKey::new(b"t/"))),
            does(Command::KvDeleteTree(KvKey::new(b"t/"))),
            expects(kv("t/1"), Condition::Absent).showing(Selection::KvTree(KvKey::new(b"t/"))),
            does(put_node("n2", 0, "10.0.0.2")),
            does(put_instance("n2", "db", "db"))
                .showing(Selection::Row(RowName::Instance("N2".into(), "DB".into()))),
            expects(kv("never"), Condition::Unchanged(Index(0))).showing(Selection::Row(kv("no"))),
        ],
    )
    .expect("all of them hold");
    let rows: Vec<_> = shown
        .iter()
        .map(|shown| match &shown.row {
            AnyRow::Kv(key, row) => (shown.operation, key.to_string(), row.value.len()),
            AnyRow::Instance(row) => (shown.operation, row.id.to_string(), 0),
            other => panic!("{other:?}"),
        })
        .collect();
    let expected = [(0, "t/1", 0), (2, "t/1", 3), (2, "t/2", 3), (6, "db", 0)];
    assert_eq!(rows, expected.map(|(n, name, size)| (n, name.to_owned(), size)));
    assert!(shown.iter().all(|shown| shown.row.modified() == rig.view.index()));
    assert!(rig.kv("t/1").is_none() && rig.instance("n2", "db").is_some());
}

/// Story 13, steps 32 and 33.
#[test]
fn every_failure_is_reported_and_nothing_is_changed() {
    let mut rig = rig();
    let set = rig.does(put_kv("a", "1", Always));
    check_fails(
        &mut rig,
        vec![
            does(put_kv("x", "1", Always)),
            does(Command::RemoveNode("n1".into())),
            expects(kv("a"), Condition::Absent),
            expects(kv("nope"), Condition::Present),
            expects(kv("a"), Condition::ChangedAt(Index(1))),
            expects(kv("a"), Condition::Unchanged(Index(0))),
            expects(kv("nope"), Condition::Unchanged(set)),
            expects(kv("a"), Condition::HeldBy(Some(session_id(1)))),
            expects(kv("nope"), Condition::HeldBy(None)),
            expects(RowName::Node("n1".into()), Condition::Present),
            does(put_kv("a", "2", Unchanged(Index(1)))),
            does(put_kv("a", "2", Release(session_id(1)))),
            does(delete_kv("a", Some(1))),
            does(put_kv("l", "", Acquire(session_id(9)))),
            does(put_instance("n1", "i", "s")),
        ],
        &[
            (2, Cause::Present),
            (3, Cause::Absent),
            (4, Cause::Changed(set)),
            (5, Cause::Changed(set)),
            (6, Cause::Absent),
            (7, Cause::HeldBy(None)),
            (8, Cause::Absent),
            (9, Cause::Absent),
            (10, Cause::ConditionFailed),
            (11, Cause::ConditionFailed),
            (12, Cause::ConditionFailed),
            (13, Cause::Refused(Box::new(Rejection::InvalidSession(session_id(9))))),
            (14, Cause::Refused(Box::new(Rejection::MissingNode("n1".into())))),
        ],
    );
}

#[test]
fn a_failed_operation_does_not_affect_those_after_it() {
    let mut rig = rig();
    check_fails(
        &mut rig,
        vec![
            Operation {
                does: does(put_kv("k", "", Always)).does,
                ..expects(kv("no"), Condition::Present)
            },
            expects(kv("k"), Condition::Absent),
        ],
        &[(0, Cause::Absent)],
    );
}

#[test]
fn a_row_is_found_by_every_kind_of_name() {
    let mut rig = rig();
    rig.does(put_kv("k", "v", Acquire(session_id(1))));
    let node = NodeId::from_u128(1);
    let n1 = || "N1".into();
    for name in [
        RowName::Node(n1()),
        RowName::NodeId(node),
        RowName::Instance(n1(), "WEB-1".into()),
        RowName::Check(n1(), "C".into()),
        kv("k"),
    ] {
        let shows = Selection::Row(name.clone());
        let shown = transact(&mut rig, vec![Operation::default().showing(shows)]).expect("shown");
        let at = shown[0].row.modified();
        let holds = |is| expects(name.clone(), is);
        let held = vec![holds(Condition::Unchanged(at)), holds(Condition::ChangedAt(at))];
        assert_eq!(transact(&mut rig, held), Ok(Vec::new()), "{name:?}");
        if !matches!(name, RowName::Kv(_)) {
            let held = vec![holds(Condition::HeldBy(None))];
            check_fails(&mut rig, held, &[(0, Cause::HeldBy(None))]);
        }
    }
    let held = vec![expects(kv("k"), Condition::HeldBy(Some(session_id(1))))];
    assert_eq!(transact(&mut rig, held), Ok(Vec::new()));
}

#[test]
fn locks_work_as_in_single_writes() {
    let mut rig = rig();
    session(&mut rig, 2, Nanos::seconds(10));
    let lock = |number| vec![does(put_kv("l", "v", Acquire(session_id(number))))];
    assert_eq!(transact(&mut rig, lock(2)), Ok(Vec::new()));
    check_fails(&mut rig, lock(1), &[(0, Cause::ConditionFailed)]);
    let ends = vec![does(Command::DestroySession(session_id(2))), lock(1).remove(0)];
    check_fails(&mut rig, ends, &[(1, Cause::LockDelayed)]);
    rig.does(Command::DestroySession(session_id(2)));
    check_fails(&mut rig, lock(1), &[(0, Cause::LockDelayed)]);
    rig.now += 10_000;
    assert_eq!(transact(&mut rig, lock(1)), Ok(Vec::new()));
    assert_eq!(
        rig.kv("l").map(|row| (row.lock_index, row.session)),
        Some((2, Some(session_id(1))))
    );
}

#[test]
fn a_transaction_without_changes_changes_no_index_and_no_history() {
    let mut rig = rig();
    let set = rig.does(put_kv("a", "1", Always));
    let tables = rig.view.tables();
    let history = rig.view.state().history.clone();
    let operations = vec![
        does(put_kv("a", "1", Always)).showing(Selection::Head(kv("a"))),
        does(put_node("n1", 1, "10.0.0.1")),
        does(delete_kv("absent", None)),
    ];
    let entry = crate::Entry::new(Timestamp(rig.now), vec![Command::Transact(operations)]);
    let applied = apply(&rig.view, [(Index(99), entry)]);
    assert!(applied.touched.is_empty());
    assert_eq!((applied.view.tables(), &applied.view.state().history), (tables, &history));
    let [Outcome::Done(replies)] = applied.outcomes.as_slice() else { panic!() };
    let [Reply::Shown(shown)] = replies.as_slice() else { panic!() };
    assert_eq!(shown[0].row.modified(), set);
}

#[test]
fn a_transaction_is_one_entry_of_history_and_wakes_the_readers_of_its_keys() {
    let mut rig = rig();
    let before = rig.view.clone();
    let operations = vec![
        does(put_kv("a", "1", Always)),
        does(put_kv("a", "2", Always)),
        does(Command::RemoveNode("n1".into())),
    ];
    let entry = |commands| crate::Entry::new(Timestamp(1_000), commands);
    let applied = apply(&rig.view, [(Index(50), entry(vec![Command::Transact(operations)]))]);
    rig.view = applied.view;
    for watch in [
        Watch::Kv(kv_key("a")),
        Watch::Nodes(Tenant::DEFAULT),
        Watch::Service(crate::tables::rig::service_key("web")),
        Watch::Sessions(Tenant::DEFAULT),
    ] {
        assert!(applied.touched.concerns(&watch), "{watch:?}");
    }
    assert!(!applied.touched.concerns(&Watch::Kv(kv_key("b"))));
    let past = rig.view.state().as_of(before.index()).expect("within the window");
    assert_eq!(past.state.nodes, before.state().nodes);
    assert_eq!(past.state.kv, before.state().kv);
    assert_eq!(past.state.tables, before.tables());
}

#[test]
fn evaluating_operations_returns_what_a_transaction_would_return() {
    let mut rig = rig();
    rig.does(put_kv("t/1", "one", Always));
    let operations = [
        expects(kv("t/1"), Condition::Present).showing(Selection::Row(kv("t/1"))),
        expects(kv("t/2"), Condition::Absent).showing(Selection::KvTree(KvKey::new(b"t/"))),
    ];
    let seen = rig.view.evaluate(Tenant::DEFAULT, &operations).expect(HELD);
    assert_eq!(seen, transact(&mut rig, operations.to_vec()));
    let fails = [expects(kv("t/1"), Condition::Absent), expects(kv("t/2"), Condition::Present)];
    let failed = rig.view.evaluate(Tenant::DEFAULT, &fails).expect(HELD);
    assert_eq!(failed, transact(&mut rig, fails.to_vec()));
    assert_eq!(failed.expect_err("both fail").len(), 2);
}

#[test]
fn the_size_of_the_returned_rows_is_limited() {
    const VALUES: u64 = 8;
    let mut rig = rig();
    let value = "v".repeat((MAX_SHOWN / 4 / VALUES) as usize);
    for number in 0..VALUES {
        rig.does(put_kv(&format!("t/{number}"), &value, Always));
    }
    let tree = || Operation::default().showing(Selection::KvTree(KvKey::new(b"t/")));
    let head = || Operation::default().showing(Selection::Head(kv("t/1")));
    let fit = vec![head(), tree(), tree(), tree(), head()];
    assert_eq!(transact(&mut rig, fit).map(|shown| shown.len() as u64), Ok(3 * VALUES + 2));
    let over = [tree(), tree(), tree(), tree(), tree()];
    let expected = [(3, Cause::TooMuch), (4, Cause::TooMuch)];
    check_fails(&mut rig, over.to_vec(), &expected);
    let seen = rig.view.evaluate(Tenant::DEFAULT, &over).expect(HELD).expect_err("too much");
    let found: Vec<_> = seen.into_iter().map(|one| (one.operation, one.cause)).collect();
    assert_eq!(found, expected);
}

#[test]
fn evaluating_operations_on_rows_that_are_not_held_returns_an_error() {
    let rig = rig();
    let held = [Interest::Kv(kv_key("t/"))].into_iter().collect();
    let view = rig.view.restricted(Holdings::Only(held));
    let evaluate = |operation| view.evaluate(Tenant::DEFAULT, &[operation]);
    assert!(evaluate(expects(kv("t/1"), Condition::Absent)).is_ok());
    let tree = Selection::KvTree(KvKey::new(b"t/"));
    assert!(evaluate(Operation::default().showing(tree)).is_ok());
    let n1 = crate::tables::rig::node_key("n1");
    let missing = |name| evaluate(Operation::default().showing(Selection::Row(name)));
    assert_eq!(missing(kv("u")), Err(NotCached(Interest::Key(kv_key("u")))));
    let check = RowName::Check("n1".into(), "c".into());
    assert_eq!(missing(check), Err(NotCached(Interest::Node(n1))));
    let by_id = RowName::NodeId(NodeId::nil());
    assert_eq!(missing(by_id), Err(NotCached(Interest::Nodes(Tenant::DEFAULT))));
}
