//! Weights, service ports, kept drains and guests are read from golden entries and snapshots.

use crate::bytes::{load, save};
use crate::golden::{check_entry, check_snapshot};
use catalog::drain::kept::{InstanceDrain, KeptDrain};
use catalog::format::{decode_entry, encode_entry};
use catalog::steering::{Change, Selector, Steer, WeightRule};
use catalog::{Command, Entry, Guest, GuestChange, GuestReport, View, apply, drain};
use model::{Folded, Index, Instance, Status, Timestamp};
use std::num::NonZeroU16;

const FORMAT: u32 = 16;

#[test]
fn golden_entries_and_snapshots_are_read() {
    let instance = Instance {
        node: "n1".into(),
        id: "a".into(),
        service: "web".into(),
        ..Instance::default()
    };
    let mut check = drain::check(&instance, "why", Timestamp(0));
    check.notes = "draining since today".into();
    check.fact = None;
    let selector =
        Selector { id: Folded::new("a"), node: Folded::new("n1"), tag: Folded::new("v1") };
    let guest =
        Guest { instance: instance.clone(), checks: vec![check.clone()], ..Guest::default() };
    let report = GuestReport {
        check: check.id.clone(),
        status: Status::Warning,
        output: "slow".into(),
        index: Index(0),
    };

    let of_service = [
        Change::RemoveWeight(selector.clone()),
        Change::ForgetDrains(selector),
        Change::SetWeight(WeightRule { selector: Selector::default(), weight: NonZeroU16::MIN }),
        Change::SetPort(NonZeroU16::new(8080)),
        Change::KeepDrain(Box::new(KeptDrain::Instance(InstanceDrain {
            check,
            selections: vec![],
        }))),
    ];
    let of_guest = [
        GuestChange::Release,
        GuestChange::Forget,
        GuestChange::Host(Box::new(guest)),
        GuestChange::Report(Box::new(report)),
    ];

    let mut commands =
        vec![Command::EnsureNode("n1".into()), Command::PutInstance(Box::new(instance))];
    commands.extend(
        of_service.map(|change| Command::Steer(Box::new(Steer { service: "web".into(), change }))),
    );
    commands.extend(of_guest.map(|change| Command::Guest("n1".into(), "a".into(), change)));

    let entry = Entry::new(Timestamp(1_000), commands);
    check_entry(FORMAT, "entry-with-steering.bin", &entry);

    let view = apply(&View::default(), [(Index(1), entry)]).view;
    check_snapshot(FORMAT, "snapshot-with-steering.bin", &view);
}

#[test]
fn ports_for_tcp_and_for_http_are_stored() {
    let port = NonZeroU16::MAX;

    for change in [Change::SetPort(Some(port)), Change::SetHttpPort(port)] {
        let instance = Instance {
            node: "n1".into(),
            id: "a".into(),
            service: "web".into(),
            ..Instance::default()
        };
        let commands = vec![
            Command::EnsureNode("n1".into()),
            Command::PutInstance(Box::new(instance)),
            Command::Steer(Box::new(Steer { service: "web".into(), change })),
        ];
        let entry = Entry::new(Timestamp(1_000), commands);
        assert_eq!(decode_entry(&encode_entry(&entry)).as_ref(), Ok(&entry));

        let view = apply(&View::default(), [(Index(1), entry)]).view;
        let bytes = save(&view);
        assert_eq!(&load(&bytes).expect("read"), view.state());
    }
}
