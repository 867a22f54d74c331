//! Tests the rows of sources: finding them by owner, and the nodes that sources create and share.

use crate::logs::Writer;
use catalog::{Claim, Command, Entry, NodeKey, Outcome, Owned, View, apply};
use model::{Instance, Node, Owner, Tenant, Timestamp};
use reconcile::{Conflict, Contested, Desired, DesiredNode, Difference, reconcile};
use std::collections::BTreeMap;

const ADDRESS: &str = "10.0.0.9";

fn source(name: &str) -> Owner {
    Owner::source("file", name)
}

/// A catalog in which each write is one entry.
#[derive(Default)]
struct World(View);

impl World {
    #[track_caller]
    fn write(&mut self, owner: &Owner, commands: Vec<Command>) {
        let claim = if owner.reconciles() { Claim::Reconcile } else { Claim::Explicit };
        let entry = Entry { owner: owner.clone(), claim, ..Entry::new(Timestamp(1), commands) };
        let applied = apply(&self.0, [(model::Index(self.0.index().0 + 1), entry)]);
        assert!(matches!(applied.outcomes[0], Outcome::Done(_)), "{:?}", applied.outcomes);
        self.0 = applied.view;
    }

    fn compare(&self, owner: &Owner, desired: &Desired) -> Difference {
        reconcile(&self.0, Tenant::DEFAULT, owner, desired).expect("a server holds everything")
    }

    /// Reconciles the catalog with a source's wanted rows; returns the conflicts.
    #[track_caller]
    fn reads(&mut self, owner: &Owner, desired: &Desired) -> Vec<Conflict> {
        let found = self.compare(owner, desired);
        self.write(owner, [found.writes, found.removals].concat());
        found.conflicts
    }

    /// Each node as `name address owner: instances`.
    fn nodes(&self) -> Vec<String> {
        let nodes = self.0.nodes(Tenant::DEFAULT).unwrap().value.into_iter();
        let shown = nodes.map(|node| {
            let on = self.0.instances_on(&NodeKey::new(Tenant::DEFAULT, &node.name)).unwrap();
            let ids: Vec<&str> = on.iter().map(|row| row.id.as_str()).collect();
            format!("{} {} {}: {}", node.name, node.address, node.owner, ids.join(" "))
        });
        shown.collect()
    }
}

fn instance(node: &str, id: &str) -> Instance {
    Instance { node: node.into(), id: id.into(), service: "web".into(), ..Instance::default() }
}

/// The wanted rows for these instances, given as `(node, id)`. Each node has its address as name.
fn wants(rows: &[(&str, &str)]) -> Desired {
    let node = |(node, id): &(&str, &str)| DesiredNode {
        name: (*node).into(),
        address: (*node).into(),
        instances: vec![instance(node, id)],
        checks: vec![],
    };
    Desired { nodes: rows.iter().map(node).collect() }
}

#[test]
fn instances_that_a_source_no_longer_lists_are_removed_with_the_nodes_it_created() {
    let mut world = World::default();
    let main = source("main");
    world.reads(&main, &wants(&[("10.0.0.1", "a"), ("10.0.0.2", "b"), ("10.0.0.2", "c")]));
    let owned = world.0.owned(Tenant::DEFAULT, &main).unwrap();
    assert_eq!(owned, Owned { nodes: 2, instances: 3, checks: 0 });
    let after = wants(&[("10.0.0.2", "c")]);
    world.reads(&main, &after);
    assert_eq!(world.nodes(), ["10.0.0.2 10.0.0.2 source/file/main: c"]);
    assert_eq!(world.compare(&main, &after), Difference::default());
    world.reads(&main, &Desired::default());
    assert_eq!(world.nodes(), [""; 0]);
    assert_eq!(world.0.sources(Tenant::DEFAULT).count(), 0);
}

#[test]
fn a_node_that_two_sources_share_is_removed_when_neither_uses_it() {
    for leaves_first in ["main", "other"] {
        let mut world = World::default();
        let main = source("main");
        let other = source("other");
        let a = wants(&[(ADDRESS, "a")]);
        let b = wants(&[(ADDRESS, "b")]);
        // Both compare before either writes.
        let planned = [(&main, world.compare(&main, &a)), (&other, world.compare(&other, &b))];
        for (owner, found) in planned {
            world.write(owner, found.writes);
        }
        assert_eq!(world.nodes(), ["10.0.0.9 10.0.0.9 source/file/main: a b"]);
        let (first, last) = match leaves_first {
            "main" => (&main, (&other, &b, "10.0.0.9 10.0.0.9 source/file/other: b")),
            _ => (&other, (&main, &a, "10.0.0.9 10.0.0.9 source/file/main: a")),
        };
        world.reads(first, &Desired::default());
        let (last, desired, left) = last;
        assert_eq!(world.nodes(), [left]);
        assert_eq!(world.compare(last, desired), Difference::default());
        assert_eq!(world.0.owned(Tenant::DEFAULT, first).unwrap(), Owned::default());
        world.reads(last, &Desired::default());
        assert_eq!(world.nodes(), [""; 0]);
    }
}

#[test]
fn a_node_is_not_removed_if_an_instance_was_registered_after_the_comparison() {
    let mut world = World::default();
    let main = source("main");
    let other = source("other");
    world.reads(&main, &wants(&[(ADDRESS, "a")]));
    let leaves = world.compare(&main, &Desired::default());
    world.reads(&other, &wants(&[(ADDRESS, "b")]));
    world.write(&main, leaves.removals);
    assert_eq!(world.nodes(), ["10.0.0.9 10.0.0.9 source/file/other: b"]);
    // A source cannot remove a node that still has its own instances either.
    world.write(&other, vec![Command::RemoveNode(ADDRESS.into())]);
    assert_eq!(world.nodes(), ["10.0.0.9 10.0.0.9 source/file/other: b"]);
}

#[test]
fn a_source_does_not_change_a_node_of_another_owner() {
    let node = |address: &str| {
        Command::PutNode(Node { name: "n1".into(), address: address.into(), ..Node::default() })
    };
    let agent = Owner::agent(&model::Folded::new("n1"));
    let main = source("main");
    let desired = Desired {
        nodes: vec![DesiredNode {
            name: "n1".into(),
            address: ADDRESS.into(),
            instances: vec![instance("n1", "a")],
            checks: vec![],
        }],
    };
    for (owner, is_first) in
        [(&agent, true), (&agent, false), (&Owner::http(), true), (&Owner::http(), false)]
    {
        let mut world = World::default();
        let planned = world.compare(&main, &desired).writes;
        if is_first {
            world.write(owner, vec![node("10.0.0.1")]);
            world.write(&main, planned);
        } else {
            world.write(&main, planned);
            world.write(owner, vec![node("10.0.0.1")]);
        }
        assert_eq!(world.nodes(), [format!("n1 10.0.0.1 {owner}: a")]);
        assert_eq!(world.compare(&main, &desired), Difference::default());
        world.reads(&main, &Desired::default());
        assert_eq!(world.nodes(), [format!("n1 10.0.0.1 {owner}: ")]);
    }
}

#[test]
fn conflicts_are_reported_for_rows_of_other_reconcilers_and_for_duplicates() {
    let mut world = World::default();
    let main = source("main");
    let other = source("other");
    world.reads(&main, &wants(&[(ADDRESS, "a")]));
    let conflicts = world.reads(&other, &wants(&[(ADDRESS, "A"), (ADDRESS, "b"), (ADDRESS, "B")]));
    let node = NodeKey::new(Tenant::DEFAULT, &ADDRESS.into());
    let contested = |id: &str| Contested::Instance(node.instance(&id.into()));
    let expected = [("a", &main), ("b", &other)]
        .map(|(id, owner)| Conflict { row: contested(id), owner: owner.clone() });
    assert_eq!(conflicts, expected);
    assert_eq!(world.nodes(), ["10.0.0.9 10.0.0.9 source/file/main: a b"]);
}

#[test]
fn the_index_by_owner_agrees_with_the_rows() {
    let mut counted = 0;
    for seed in 0..20 {
        let mut writer = Writer::new(seed);
        for _ in 0..200 {
            writer.step();
            for tenant in [Tenant(0), Tenant(1)] {
                let expected = by_scan(&writer.view, tenant);
                let sources = writer.view.sources(tenant);
                assert!(sources.eq(expected.keys()), "seed {seed}");
                for (owner, owned) in expected {
                    assert_eq!(writer.view.owned(tenant, &owner).unwrap(), owned, "seed {seed}");
                    let rows = writer.view.rows_of(tenant, &owner).unwrap();
                    let lengths = (rows.nodes.len(), rows.instances.len(), rows.checks.len());
                    assert_eq!(lengths, (owned.nodes, owned.instances, owned.checks));
                    counted += 1;
                }
            }
        }
    }
    assert!(counted > 1_000, "only {counted} were there to count");
}

fn by_scan(view: &View, tenant: Tenant) -> BTreeMap<Owner, Owned> {
    let mut found: BTreeMap<Owner, Owned> = BTreeMap::new();
    for row in view.nodes(tenant).unwrap().value {
        found.entry(row.owner.clone()).or_default().nodes += 1;
    }
    for row in view.services(tenant).unwrap().value {
        found.entry(row.owner.clone()).or_default().instances += 1;
    }
    for row in view.checks(tenant).unwrap().value {
        found.entry(row.owner.clone()).or_default().checks += 1;
    }
    found.retain(|owner, _| owner.is_source());
    found
}
