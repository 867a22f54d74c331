//! The ranges and addresses of virtual IPs are read from golden entries and snapshots.

use crate::bytes::table;
use crate::golden::{check_entry, check_snapshot};
use crate::samples::entry;
use catalog::{Command, Entry, View, apply};
use model::{Index, Instance, Nanos, Text};

#[test]
fn golden_entries_and_snapshots_are_read() {
    let entry = |commands| Entry { request: None, ..entry(commands) };
    let put = |name: &str| {
        let meta = Some([(Text::new("VIP_0"), format!("{name}:80").into())].into_iter().collect());
        let node = "n1".into();
        let id = name.into();
        let service = name.into();
        let instance = Instance { node, id, service, port: 1, meta, ..Instance::default() };
        Command::PutInstance(Box::new(instance))
    };
    let first = entry(vec![Command::EnsureNode("n1".into()), put("web"), put("gone")]);
    let view = apply(&View::default(), [(Index(1), first)]).view;
    let range =
        |text: &str| Command::PutVipRange(text.parse().expect("a range"), Nanos::seconds(60));
    let ranges = entry(vec![range("11.0.0.0/8"), range("fd01:c::/64")]);
    check_entry(9, "entry-put-vip-range.bin", &ranges);
    let removal = entry(vec![Command::RemoveInstance("n1".into(), "gone".into())]);
    let view = apply(&view, [(Index(2), ranges), (Index(3), removal)]).view;
    let bytes = check_snapshot(9, "snapshot.bin", &view);
    assert!((24..=25).all(|number| !table(&bytes, number).is_empty()));
}
