//! Leases with a tenure, apps and the ends of tasks are read from golden entries and snapshots. Rows age.

use crate::bytes::{load, save, table};
use crate::golden::{check_entry, check_snapshot};
use catalog::ageing::{self, Age};
use catalog::{Command, Entry, TakeLease, Tenure, View, apply};
use model::{App, DefinedApp, Index, Instance, Mesos, Nanos, Owner, Text, Timestamp};
use std::sync::Arc;

const FORMAT: u32 = 16;

/// The numbers of the tables of apps and of ended tasks.
const NEW_TABLES: [u8; 2] = [30, 31];

fn entry(kind: &str, commands: Vec<Command>) -> Entry {
    Entry { owner: Owner::source(kind, "main"), ..Entry::new(Timestamp(1_000), commands) }
}

fn take_lease(system: Option<u64>) -> Command {
    let last_success = Some(Timestamp(900));
    let tenure = Tenure { is_vacant: true, last_success, stale_after: Nanos::seconds(60), system };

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
fn golden_entries_and_snapshots_are_read() {
    let mut view = View::default();
    let of_mesos =
        vec![take_lease(None), Command::EnsureNode("n1".into()), put_task("mesos:web.1")];
    let of_marathon = vec![
        put_app("/web"),
        put_app("/gone"),
        Command::RemoveApp("/gone".into()),
        put_task("marathon:web.1"),
        Command::EndTask("n1".into(), "marathon:web.1".into()),
    ];

    for (index, (kind, commands)) in (1..).zip([("mesos", of_mesos), ("marathon", of_marathon)]) {
        let entry = entry(kind, commands);
        check_entry(FORMAT, &format!("entry-of-{kind}.bin"), &entry);

        view = apply(&view, [(Index(index), entry)]).view;
    }

    let bytes = check_snapshot(FORMAT, "snapshot.bin", &view);
    assert!(NEW_TABLES.into_iter().all(|number| !table(&bytes, number).is_empty()));
}

#[test]
fn a_lease_keeps_the_identity_of_its_system() {
    let entry = entry("kubernetes", vec![take_lease(Some(7))]);
    check_entry(FORMAT, "entry-with-system.bin", &entry);

    let view = apply(&View::default(), [(Index(1), entry)]).view;
    assert_eq!(&load(&save(&view)).expect("read"), view.state());
}

#[test]
fn a_task_that_two_sources_list_ages_only_when_both_are_known_to_be_stale() {
    use Age::{Fresh, Stale};

    let marathon = Owner::source("marathon", "main");
    let corrections = |view: &View, of_marathon: Age, of_mesos: Option<Age>| {
        let age_of = |owner: &Owner| if *owner == marathon { Some(of_marathon) } else { of_mesos };
        ageing::corrections(view, &marathon, age_of).expect("a server holds everything")
    };

    let entries = [
        entry("mesos", vec![Command::EnsureNode("n1".into()), put_task("mesos:web.1")]),
        entry("marathon", vec![put_task("marathon:web.1")]),
    ];
    let healthy = apply(&View::default(), (1..).map(Index).zip(entries)).view;
    assert_eq!(corrections(&healthy, Stale, Some(Fresh)), []);
    assert_eq!(corrections(&healthy, Stale, None), []);

    let ageing = corrections(&healthy, Stale, Some(Stale));
    assert!(matches!(ageing[..], [Command::PutCheck(_)]), "{ageing:?}");

    let of_leader = Entry { owner: Owner::leader(), ..Entry::new(Timestamp(2_000), ageing) };
    let aged = apply(&healthy, [(Index(3), of_leader)]).view;
    let revival = [Command::RemoveCheck("n1".into(), "marathon:web.1:stale".into())];
    assert_eq!(corrections(&aged, Stale, Some(Stale)), []);
    assert_eq!(corrections(&aged, Stale, None), [], "a new leader revives nothing");
    assert_eq!(corrections(&aged, Stale, Some(Fresh)), revival);
    assert_eq!(corrections(&aged, Fresh, None), revival);
}
