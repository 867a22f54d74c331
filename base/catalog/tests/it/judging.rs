//! Tests the cost of finding the causes for which instances are withheld.

use crate::registrations::explicit;
use catalog::why::{Judge, MAX_CAUSES, Terms};
use catalog::{Command, NodeKey, View, apply};
use model::{Check, Index, Instance, Node, Status, Tenant};
use testkit::alloc::peak_of;

/// A view of one node with this many instances, and this many failing checks of the node itself.
fn failing(instances: usize, checks: usize) -> View {
    let mut commands = vec![Command::PutNode(Node {
        name: "n1".into(),
        address: "10.0.0.1".into(),
        ..Node::default()
    })];
    commands.extend((0..instances).map(|number| {
        Command::PutInstance(Box::new(Instance {
            node: "n1".into(),
            id: format!("web-{number}").as_str().into(),
            service: "web".into(),
            ..Instance::default()
        }))
    }));
    commands.extend((0..checks).map(|number| {
        Command::PutCheck(Box::new(Check {
            node: "n1".into(),
            id: format!("disk-{number:04}").as_str().into(),
            status: Status::Critical,
            ..Check::default()
        }))
    }));
    apply(&View::default(), vec![(Index(1), explicit(commands))]).view
}

#[test]
fn the_checks_of_a_node_are_not_copied_for_each_instance() {
    let view = failing(1_000, 1_000);
    let node = NodeKey::new(Tenant::DEFAULT, &"n1".into());
    let instances: Vec<_> = view.instances_on(&node).expect("held").into_iter().collect();
    let judge = Judge::new(Terms::dns(false), &view, Tenant::DEFAULT);
    let (judged, peak) = peak_of(|| {
        let mut explained = 0;
        let judged = instances.iter().map(|instance| {
            let mut causes = judge.causes(instance);
            causes.settle(&mut explained);
            causes
        });
        judged.collect::<Vec<_>>()
    });
    assert!(judged.iter().all(|causes| causes.count == 1_000 && causes.first.len() == MAX_CAUSES));
    // All causes of all instances would be a million.
    let kept = 1_000 * MAX_CAUSES * size_of::<catalog::why::Cause>();
    assert!(peak < 4 * kept as isize, "{peak} bytes for {kept} of causes");
}
