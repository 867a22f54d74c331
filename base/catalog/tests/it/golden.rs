//! Golden files: every version must read those of all formats.
//!
//! `tests/golden/format-N` has what the first version with format N wrote. `UPDATE_GOLDEN=1` writes the
//! files of the newest format that are missing. This is only for a format that has not been
//! released yet; a new command, outcome or table after that needs a new format.

use crate::bytes::{load, save};
use crate::samples::{self, commands, entry, outcomes};
use catalog::format::{
    FORMAT, PREVIOUS_FORMAT, decode_entry, decode_outcome, encode_entry, encode_outcome, format_of,
};
use catalog::{
    Claim, Command, Entry, KvCondition, KvWrite, Outcome, REQUEST_WINDOW, Rejection, View, apply,
};
use model::{
    Check, CheckId, Index, Instance, InstanceId, KvKey, Node, NodeName, Owner, Session, Status,
    Timestamp,
};
use std::fs;
use std::path::PathBuf;

/// The golden file of a format with this name.
#[track_caller]
#[allow(clippy::disallowed_methods, reason = "a test reads what is committed beside it")]
pub fn of_format(format: u32, name: &str) -> Vec<u8> {
    let path = path(format, name);
    fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn path(format: u32, name: &str) -> PathBuf {
    let golden = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden");
    golden.join(format!("format-{format}")).join(name)
}

/// Checks that the golden file of a format has the same entry, outcome or state as the bytes that this version writes.
#[track_caller]
#[allow(clippy::disallowed_methods, reason = "a test reads what is committed beside it")]
pub fn check_golden(format: u32, name: &str, now: &[u8]) {
    let path = path(format, name);
    if format == FORMAT && std::env::var_os("UPDATE_GOLDEN").is_some() && !path.exists() {
        fs::create_dir_all(path.parent().expect("it has a directory")).expect("made");
        fs::write(&path, now).expect("golden bytes are written");
    }

    let golden = of_format(format, name);
    assert_eq!(format_of(&golden), format, "{name}");
    assert_eq!(format_of(now), format.max(PREVIOUS_FORMAT), "{name}");

    if name.starts_with("snapshot") {
        assert_eq!(load(&golden).expect("read"), load(now).expect("read"), "{name}");
    } else if format >= PREVIOUS_FORMAT {
        assert!(golden == now, "{name}: its bytes are not those that were committed");
    } else if name.starts_with("outcome") {
        assert_eq!(decode_outcome(&golden).expect("read"), decode_outcome(now).expect("read"));
    } else {
        assert_eq!(decode_entry(&golden).expect("read"), decode_entry(now).expect("read"));
    }
}

/// Checks an entry against its golden file, and that it is read back.
#[track_caller]
pub fn check_entry(format: u32, name: &str, entry: &Entry) {
    let bytes = encode_entry(entry);
    check_golden(format, name, &bytes);
    assert_eq!(decode_entry(&bytes).as_ref(), Ok(entry), "{name}");
}

/// Checks an outcome against its golden file, and that it is read back.
#[track_caller]
pub fn check_outcome(format: u32, name: &str, outcome: &Outcome) {
    let bytes = encode_outcome(outcome);
    check_golden(format, name, &bytes);
    assert_eq!(decode_outcome(&bytes).as_ref(), Ok(outcome), "{name}");
}

/// Checks the snapshot of a view against its golden file, and that it is read back. Returns the snapshot.
#[track_caller]
pub fn check_snapshot(format: u32, name: &str, view: &View) -> Vec<u8> {
    let bytes = save(view);
    check_golden(format, name, &bytes);
    assert_eq!(&load(&bytes).expect("read"), view.state(), "{name}");
    bytes
}

/// Checks that all golden files of an older format are read. The commands in `unknown` did not exist yet.
#[track_caller]
fn check_format(format: u32, unknown: &[&str]) {
    for (name, command) in commands().into_iter().filter(|(name, _)| !unknown.contains(name)) {
        let read = decode_entry(&of_format(format, &format!("entry-{name}.bin")));
        assert_eq!(read, Ok(entry(vec![command])), "{name}");
    }
    for (number, outcome) in outcomes().into_iter().enumerate() {
        let read = decode_outcome(&of_format(format, &format!("outcome-{number:02}.bin")));
        assert_eq!(read, Ok(outcome), "{number}");
    }
    let state = load(&of_format(format, "snapshot.bin")).expect("read");
    assert_eq!(&state, view_of_format(format).state());
}

/// The commands that format 4 added.
const MESOS: [&str; 4] =
    ["put-mesos-task", "put-mesos-framework", "put-mesos-agent", "put-mesos-master"];

#[test]
fn files_of_older_formats_are_read() {
    let since_6 = ["take-lease"];
    let since_5 = [&since_6[..], &["put-task-of-app"]].concat();
    let since_4 = [&since_5[..], &MESOS].concat();
    let since_3 = [&since_4[..], &["hold-instance", "end-holds"]].concat();
    let since_2 = [&since_3[..], &["put-instance-with-ports"]].concat();
    check_format(1, &since_2);
    check_format(2, &since_3);
    check_format(3, &since_4);
    check_format(4, &since_5);
    check_format(5, &since_6);
}

#[test]
fn entries_and_outcomes_are_written_in_the_format_of_the_previous_release() {
    for (name, command) in commands() {
        let entry = entry(vec![command]);
        let bytes = encode_entry(&entry);

        assert_eq!(format_of(&bytes), PREVIOUS_FORMAT, "{name}");
        assert_eq!(decode_entry(&bytes), Ok(entry), "{name}");
    }

    for outcome in outcomes() {
        let bytes = encode_outcome(&outcome);

        assert_eq!(format_of(&bytes), PREVIOUS_FORMAT, "{outcome:?}");
        assert_eq!(decode_outcome(&bytes), Ok(outcome));
    }
}

#[test]
fn entries_with_a_lease_a_fence_or_the_time_of_the_first_try_are_read() {
    let plain = entry(vec![Command::EnsureNode("n1".into())]);
    let fenced = Entry { fence: Some(Index(7)), ..plain.clone() };
    let forwarded = Entry { first_tried: Some(Timestamp(1_699_999_999_999)), ..plain };
    let (_, take) = commands().into_iter().find(|(name, _)| *name == "take-lease").unwrap();

    for (name, entry) in [
        ("entry-fenced.bin", fenced),
        ("entry-forwarded.bin", forwarded),
        ("entry-take-lease.bin", entry(vec![take])),
    ] {
        check_entry(6, name, &entry);
    }
}

#[test]
fn outcomes_about_a_lost_lease_are_read() {
    for (name, holder) in
        [("outcome-lease-lost.bin", Some("n2".into())), ("outcome-lease-free.bin", None)]
    {
        let owner = Owner::source("marathon", "main");
        let outcome = Outcome::Refused(Rejection::LeaseLost { owner, holder });
        check_outcome(6, name, &outcome);
    }
}

/// A view with rows in every table, and its past.
fn full_view() -> View {
    let explicit = |commands| Entry { claim: Claim::Explicit, ..entry(commands) };
    let passing = Check {
        node: NodeName::from("Node-1"),
        id: CheckId::from("serfHealth"),
        status: Status::Passing,
        ..Check::default()
    };
    let on_service = Check { status: Status::Warning, ..samples::check() };
    let short = Session {
        id: uuid::Uuid::from_u128(1),
        node: NodeName::from("Node-1"),
        ..samples::session()
    };
    let kv = |key: &[u8], condition| {
        Command::KvPut(KvWrite {
            key: KvKey::new(key),
            value: b"1"[..].into(),
            flags: 1,
            condition,
        })
    };
    let log = [
        explicit(vec![
            Command::PutNode(samples::node()),
            Command::PutInstance(Box::new(samples::instance())),
            Command::PutCheck(Box::new(passing)),
            Command::PutCheck(Box::new(on_service)),
        ]),
        explicit(vec![Command::PutNode(Node { name: NodeName::from("gone"), ..Node::default() })]),
        explicit(vec![Command::RemoveNode(NodeName::from("gone"))]),
        explicit(vec![
            Command::CreateSession(Box::new(samples::session())),
            Command::CreateSession(Box::new(short.clone())),
        ]),
        explicit(vec![
            kv(b"locked", KvCondition::Acquire(samples::SESSION)),
            kv(b"lost", KvCondition::Acquire(short.id)),
            kv(b"plain", KvCondition::Always),
        ]),
        explicit(vec![Command::DestroySession(short.id)]),
        explicit(vec![kv(b"plain", KvCondition::Unchanged(Index(1)))]),
        explicit(vec![Command::RemoveInstance(NodeName::from("gone"), InstanceId::from("x"))]),
    ];
    let numbered = log.into_iter().enumerate().map(|(number, mut entry)| {
        entry.time = Timestamp(entry.time.0 + number as u64);
        entry.request = entry.request.map(|mut request| {
            request.sequence += number as u64;
            request
        });
        (Index(10 + number as u64), entry)
    });
    apply(&View::default(), numbered).view
}

/// [`full_view`], and the row that each later format up to this one first had.
fn view_of_format(format: u32) -> View {
    let put = |instance| Command::PutInstance(Box::new(instance));
    let additions = [
        (2, put(samples::instance_with_ports())),
        (3, Command::HoldInstance("Node-1".into(), "web-1".into())),
        (4, put(samples::mesos_task())),
        (5, put(Instance { id: "marathon:1".into(), ..samples::task_of_app() })),
        (6, samples::take_lease(None)),
    ];

    let mut view = full_view();
    for (index, (since, command)) in (50..).zip(additions) {
        if since <= format {
            let entry = Entry { request: None, ..entry(vec![command]) };
            view = apply(&view, [(Index(index), entry)]).view;
        }
    }
    view
}

#[test]
fn a_snapshot_with_rows_in_all_tables_of_format_6_is_read() {
    let view = view_of_format(6);
    let bytes = check_snapshot(6, "snapshot.bin", &view);
    for table in 1..=15 {
        let rows = crate::bytes::table(&bytes, table);
        assert!(!rows.is_empty(), "the golden snapshot has nothing in table {table}");
    }
}

#[test]
fn a_snapshot_that_forgot_requests_is_read() {
    let view = full_view();
    let mut later = entry(vec![Command::KvDelete(KvKey::new(b"plain"), None)]);
    later.time = Timestamp(view.time().0 + REQUEST_WINDOW);
    later.request = None;
    let view = apply(&view, [(Index(100), later)]).view;
    let bytes = check_snapshot(4, "snapshot-forgotten.bin", &view);
    assert!(crate::bytes::table(&bytes, 11).is_empty(), "every request was forgotten");
}
