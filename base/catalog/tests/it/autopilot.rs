//! The configuration of autopilot is read from its golden files, and written only with the right index.

use crate::golden::{check_entry, check_snapshot};
use crate::samples::entry;
use catalog::{Command, Entry, View, apply};
use model::{Autopilot, Index, Nanos};

fn put(unchanged: Option<u64>) -> Entry {
    let configuration = Autopilot {
        cleanup_dead_servers: true,
        last_contact_threshold: Nanos::seconds(1),
        max_trailing_logs: 10,
        min_quorum: 3,
        server_stabilization_time: Nanos::seconds(30),
        redundancy_zone_tag: "zone".into(),
        disable_upgrade_migration: true,
        upgrade_version_tag: "build".into(),
    };
    let command = Command::PutAutopilot(Box::new(configuration), unchanged.map(Index));
    Entry { request: None, ..entry(vec![command]) }
}

#[test]
fn the_golden_entry_and_snapshot_are_read() {
    check_entry(10, "entry-put-autopilot.bin", &put(Some(1)));
    let view = apply(&View::default(), [(Index(4), put(Some(1))), (Index(5), put(None))]).view;
    check_snapshot(10, "snapshot.bin", &view);
}

#[test]
fn a_write_with_another_index_changes_nothing() {
    let modified = |view: &View| view.autopilot().map(|row| row.modified.0);
    let view = apply(&View::default(), [(Index(4), put(Some(0))), (Index(5), put(Some(2)))]).view;
    assert_eq!(modified(&view), None);
    let view = apply(&view, [(Index(6), put(Some(1))), (Index(7), put(Some(1)))]).view;
    assert_eq!(modified(&view), Some(6));
    assert_eq!(modified(&apply(&view, [(Index(8), put(Some(6)))]).view), Some(8));
}
