//! Each index finds what a scan of its table finds, in every state of a generated log.

use crate::laws::{LENGTH, SEEDS};
use crate::logs::{Dice, KEYS, Writer};
use catalog::{
    Acl, Command, Entry, KvCondition, KvRowKey, KvWrite, NodeKey, ServiceTags, View, apply,
};
use model::{Index, Instance, KvKey, Node, Tenant, Timestamp};
use std::collections::BTreeMap;
use std::net::IpAddr;

const TENANT: Tenant = Tenant::DEFAULT;

fn check_addresses(view: &View, addresses: &[&str]) {
    for address in addresses {
        let ip: IpAddr = address.parse().expect("an address");
        let (nodes, offers) = view.at_address(TENANT, ip).expect("held");

        let mut all_nodes = view.nodes(TENANT).expect("held").value;
        all_nodes.retain(|node| node.address.parse() == Ok(ip));
        assert_eq!(nodes, all_nodes, "{address}");

        let mut instances = view.services(TENANT).expect("held").value;
        instances.retain(|instance| instance.address.parse() == Ok(ip));
        instances.sort_by_key(|instance| (instance.node.fold(), instance.id.fold()));
        assert_eq!(
            Vec::from_iter(offers.iter().map(|offer| offer.instance)),
            instances,
            "{address}"
        );

        assert_eq!(view.has_address(TENANT, ip), !nodes.is_empty() || !instances.is_empty());
    }
}

fn check_statuses(view: &View) {
    for status in ["passing", "warning", "critical", "unknown"] {
        let mut checks = view.checks(TENANT).expect("held").value;
        checks.retain(|check| check.status.as_str() == status);
        assert_eq!(view.checks_in_state(TENANT, status).expect("held"), checks, "{status}");
    }
}

fn check_service_names(view: &View) {
    let instances = view.services(TENANT).expect("held").value.into_iter();
    let expected = ServiceTags::of(instances.map(|row| &row.claim));
    assert_eq!(view.service_names(TENANT).expect("held").value, expected);
}

fn check_sessions(view: &View) {
    for node in view.nodes(TENANT).expect("held").value {
        let key = NodeKey::new(TENANT, &node.name);
        let mut sessions = view.sessions(TENANT).expect("held").value;
        sessions.retain(|session| session.node.fold() == key.node);
        assert_eq!(view.sessions_on(&key).expect("held").value, sessions);
    }
}

#[test]
fn the_indexes_of_the_registry_follow_every_entry() {
    for seed in 0..SEEDS / 3 {
        let mut writer = Writer::new(seed);
        for _ in 0..LENGTH {
            let view = writer.step().1.view;
            check_addresses(&view, &["10.0.0.1", "10.0.0.2", "10.0.0.3"]);
            check_statuses(&view);
            check_service_names(&view);
            check_sessions(&view);
        }
    }
}

fn write(view: &View, command: Command) -> View {
    let index = Index(view.index().0 + 1);
    apply(view, [(index, Entry::new(Timestamp(1), vec![command]))]).view
}

#[test]
fn an_instance_is_found_by_every_spelling_of_its_address() {
    let mut dice = Dice::new(1);
    let node = Node { name: "n1".into(), address: "fd00::1".into(), ..Node::default() };
    let mut view = write(&View::new(Acl::Off), Command::PutNode(node));

    for _ in 0..200 {
        let instance = Instance {
            node: "n1".into(),
            id: dice.pick(&["a", "B", "b", "c"]).into(),
            service: dice.pick(&["web", "db"]).into(),
            address: dice
                .pick(&["fd00::1", "FD00:0::1", "fd00::2", "10.0.0.1", "host.test", ""])
                .into(),
            port: dice.below(3) as i64,
            ..Instance::default()
        };
        view = write(&view, Command::PutInstance(Box::new(instance)));
        check_addresses(&view, &["fd00::1", "fd00::2", "10.0.0.1"]);
    }
}

#[test]
fn the_index_of_a_prefix_is_the_last_write_or_deletion_below_it() {
    let deep = "d/".repeat(12);
    let mut keys: Vec<Vec<u8>> = KEYS.iter().map(|key| key.as_bytes().to_vec()).collect();
    keys.extend(
        ["a/", "a//", "a/b/", "a/b/d/e", "a0", "/", "/x"].map(|key| key.as_bytes().to_vec()),
    );
    keys.extend([format!("{deep}x"), format!("{deep}y/z")].map(String::into_bytes));
    keys.extend([b"a/\xff/x".to_vec(), b"a/\xff\xff".to_vec()]);
    keys.retain(|key| !key.is_empty());

    let mut dice = Dice::new(1);
    let mut view = View::new(Acl::Off);
    let mut last_changes: BTreeMap<Vec<u8>, Index> = BTreeMap::new();

    for number in 0..300_u32 {
        let key = &keys[dice.below(keys.len())];
        let exists = view.kv(&KvRowKey::new(TENANT, key)).expect("held").value.is_some();
        let command = match exists && dice.one_in(2) {
            true => Command::KvDelete(KvKey::new(key), None),
            false => Command::KvPut(KvWrite {
                key: KvKey::new(key),
                value: number.to_be_bytes().into(),
                flags: 0,
                condition: KvCondition::Always,
            }),
        };
        view = write(&view, command);
        last_changes.insert(key.clone(), view.index());

        for key in &keys {
            for prefix in (1..=key.len()).map(|length| &key[..length]) {
                let below = last_changes.iter().filter(|(key, _)| key.starts_with(prefix));
                let expected = below.map(|(_, index)| *index).max().unwrap_or(view.tables().kv);
                let found = view.kv_index(&KvRowKey::new(TENANT, prefix)).expect("held");
                assert_eq!(found, expected, "{}", prefix.escape_ascii());
            }
        }
    }
}
