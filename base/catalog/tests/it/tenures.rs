//! Leases with a tenure, apps and the ends of tasks keep their bytes, and a snapshot restores them.

use crate::bytes::{load, save, table};
use crate::golden::check_bytes;
use catalog::format::{decode_entry, encode_entry};
use catalog::{Command, Entry, TakeLease, Tenure, View, apply};
use model::{App, DefinedApp, Index, Instance, Mesos, Nanos, Owner, Text, Timestamp};
use std::sync::Arc;

const FORMAT: u32 = 16;

/// The numbers of the tables of apps and of ended tasks.
const NEW_TABLES: [u8; 2] = [30, 31];

fn entry(kind: &str, commands: Vec<Command>) -> Entry {
    Entry { owner: Owner::source(kind, "main"), ..Entry::new(Timestamp(1_000), commands) }
}

fn take_lease() -> Command {
    let last_success = Some(Timestamp(900));
    let tenure = Tenure { is_vacant: true, last_success, stale_after: Nanos::seconds(60) };

    Command::TakeLease(TakeLease {
        holder: Some("n1".into()),
        expected: None,
        tenure: Some(tenure),
    })
}

fn put_app(id: &str) -> Command {
    let app = App { id: id.into(), version: "v1".into(), ..App::default() };
    let labels = [(Text::new("HAPROXY_GROUP"), Text::new("external"))].into_iter().collect();
    let service = "web".into();

    Command::PutApp(Box::new(DefinedApp {
        app: Arc::new(app),
        service,
        labels,
        is_suspended: true,
    }))
}

fn put_task(id: &str) -> Command {
    let mut instance =
        Instance { node: "n1".into(), id: id.into(), service: "web".into(), ..Instance::default() };
    instance.mesos = Some(Arc::new(Mesos::Task(Box::default())));

    Command::PutInstance(Box::new(instance))
}

#[test]
fn entries_and_snapshots_keep_their_bytes() {
    let mut view = View::default();
    let of_mesos = vec![take_lease(), Command::EnsureNode("n1".into()), put_task("mesos:web.1")];
    let of_marathon = vec![
        put_app("/web"),
        put_app("/gone"),
        Command::RemoveApp("/gone".into()),
        put_task("marathon:web.1"),
        Command::EndTask("n1".into(), "marathon:web.1".into()),
    ];

    for (index, (kind, commands)) in (1..).zip([("mesos", of_mesos), ("marathon", of_marathon)]) {
        let entry = entry(kind, commands);
        let bytes = encode_entry(&entry);
        check_bytes(FORMAT, &format!("entry-of-{kind}.bin"), &bytes);
        assert_eq!(decode_entry(&bytes).as_ref(), Ok(&entry));

        view = apply(&view, [(Index(index), entry)]).view;
    }

    let bytes = save(&view);
    check_bytes(FORMAT, "snapshot.bin", &bytes);
    assert_eq!(&load(&bytes).expect("read"), view.state());
    assert!(NEW_TABLES.into_iter().all(|number| !table(&bytes, number).is_empty()));
}
