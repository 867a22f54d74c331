//! Tests invariant 1: which rows an entry may write or remove, and how a reconciler corrects its own.

use crate::bytes::{edited, load, save};
use crate::logs::{Dice, NODES, Writer};
use catalog::{
    Applied, CheckKey, Claim, Command, Entry, InstanceKey, NodeKey, Outcome, Rejection, View, apply,
};
use model::{
    Check, CheckId, Index, Instance, InstanceId, Node, NodeName, Owner, ServiceName, Status,
    Tenant, Text, Timestamp,
};
use reconcile::{Conflict, Desired, DesiredNode, Difference, reconcile};
use std::assert_matches;

const AGENT: &str = "agent/n1";
const SOURCE: &str = "source/marathon/main";
const CLIENT: &str = "http";

fn entry(owner: &str, claim: Claim, commands: Vec<Command>) -> Entry {
    Entry { owner: Owner::new(owner), claim, ..Entry::new(Timestamp(1), commands) }
}

fn step(view: &View, entry: Entry) -> Applied {
    apply(view, [(Index(view.index().0 + 1), entry)])
}

fn instance(port: i64) -> Command {
    Command::PutInstance(Box::new(Instance {
        node: NodeName::from("n1"),
        id: InstanceId::from("web"),
        service: ServiceName::from("web"),
        port,
        ..Instance::default()
    }))
}

fn check_row(output: &str) -> Command {
    Command::PutCheck(Box::new(Check {
        node: NodeName::from("n1"),
        id: CheckId::from("alive"),
        output: Text::new(output),
        ..Check::default()
    }))
}

fn node(address: &str) -> Command {
    let name = NodeName::from("n1");
    let address = Text::new(address);
    Command::PutNode(Node { name, address, ..Node::default() })
}

fn node_key() -> NodeKey {
    NodeKey::new(Tenant::DEFAULT, &NodeName::from("n1"))
}

fn instance_key() -> InstanceKey {
    node_key().instance(&InstanceId::from("web"))
}

fn check_key() -> CheckKey {
    node_key().check(&CheckId::from("alive"))
}

/// A view in which `owner` has a node, an instance and a check.
fn owned_by(owner: &str) -> View {
    let commands = vec![node("10.0.0.1"), instance(1), check_row("1")];
    step(&View::default(), entry(owner, Claim::Explicit, commands)).view
}

fn owners(view: &View) -> [Option<&str>; 3] {
    let node = view.node(&node_key()).expect("held").value;
    let instance = view.instance(&instance_key()).expect("held");
    let check = view.check(&check_key()).expect("held");
    [
        node.map(|row| row.owner.as_str()),
        instance.map(|row| row.owner.as_str()),
        check.map(|row| row.owner.as_str()),
    ]
}

/// Checks the owner of a row after `writer` has written a row of `owner`; `None` if that is refused.
/// With `same`, the written values are equal to the existing ones. Tests an instance, a check and,
/// unless a source is involved, a node.
#[track_caller]
fn check(owner: &str, writer: &str, claim: Claim, same: bool, expected: Option<&str>) {
    let before = owned_by(owner);
    let writes = match same {
        true => [node("10.0.0.1"), instance(1), check_row("1")],
        false => [node("10.0.0.2"), instance(2), check_row("2")],
    };
    let between_reconcilers = claim == Claim::Reconcile && [owner, writer].contains(&SOURCE);
    let first = usize::from(between_reconcilers);
    for (which, command) in writes.into_iter().enumerate().skip(first) {
        let applied = step(&before, entry(writer, claim, vec![command]));
        match (&applied.outcomes[0], expected) {
            (Outcome::Done(_), Some(expected)) => {
                assert_eq!(owners(&applied.view)[which], Some(expected), "row {which}");
            }
            (Outcome::Refused(Rejection::OwnedByOther { owner: found, .. }), None) => {
                assert_eq!(found.as_str(), owner);
            }
            (outcome, _) => panic!("row {which}: {outcome:?}"),
        }
        assert!(!same || applied.touched.is_empty(), "readers see no change of owner");
    }
}

#[test]
fn a_reconciler_may_replace_rows_of_clients_but_not_of_other_reconcilers() {
    use Claim::{Explicit, Reconcile};
    // owner of the row, writer, claim, whether the values are equal, owner afterwards
    check(CLIENT, CLIENT, Explicit, false, Some(CLIENT));
    check(AGENT, CLIENT, Explicit, false, Some(CLIENT));
    check(SOURCE, CLIENT, Explicit, false, Some(CLIENT));
    check(CLIENT, AGENT, Reconcile, false, Some(AGENT));
    check(AGENT, AGENT, Reconcile, false, Some(AGENT));
    check(SOURCE, AGENT, Reconcile, false, None);
    check(AGENT, SOURCE, Reconcile, false, None);
    check("leader", AGENT, Reconcile, false, None);
    // Equal values change nothing, except that a reconciler becomes the owner.
    check(AGENT, CLIENT, Explicit, true, Some(AGENT));
    check(CLIENT, AGENT, Reconcile, true, Some(AGENT));
    check(SOURCE, AGENT, Reconcile, true, None);
}

/// Checks which rows of `owner` (node, instance, check) are left after `remover` tried to remove them.
#[track_caller]
fn check_removal(owner: &str, remover: &str, claim: Claim, expected: [bool; 3]) {
    let name = || NodeName::from("n1");
    let commands = vec![
        Command::RemoveCheck(name(), CheckId::from("alive")),
        Command::RemoveInstance(name(), InstanceId::from("web")),
        Command::RemoveNode(name()),
    ];
    let applied = step(&owned_by(owner), entry(remover, claim, commands));
    assert_matches!(applied.outcomes[0], Outcome::Done(_));
    assert_eq!(owners(&applied.view).map(|owner| owner.is_some()), expected);
}

#[test]
fn a_client_can_remove_any_row_and_a_reconciler_only_its_own() {
    check_removal(AGENT, CLIENT, Claim::Explicit, [false; 3]);
    check_removal(SOURCE, CLIENT, Claim::Explicit, [false; 3]);
    check_removal(AGENT, AGENT, Claim::Reconcile, [false; 3]);
    check_removal(CLIENT, AGENT, Claim::Reconcile, [true; 3]);
    check_removal(SOURCE, AGENT, Claim::Reconcile, [true; 3]);
}

#[test]
fn a_reconciler_does_not_remove_a_node_with_rows_of_others() {
    let mut view = step(&View::default(), entry(AGENT, Claim::Reconcile, vec![node("")])).view;
    view = step(&view, entry(SOURCE, Claim::Reconcile, vec![instance(1)])).view;
    let remove = || vec![Command::RemoveNode(NodeName::from("n1"))];
    let kept = step(&view, entry(AGENT, Claim::Reconcile, remove()));
    assert_eq!(owners(&kept.view), [Some(AGENT), Some(SOURCE), None]);
    let gone = step(&view, entry(CLIENT, Claim::Explicit, remove()));
    assert_eq!(owners(&gone.view), [None, None, None]);
}

fn desired(dice: &mut Dice, node: &str) -> DesiredNode {
    let name = NodeName::from(node);
    let mut desired = DesiredNode { name: name.clone(), ..DesiredNode::default() };
    for id in ["web-1", "web-2", "cache"] {
        if !dice.one_in(3) {
            desired.instances.push(Instance {
                node: name.clone(),
                id: InstanceId::from(id),
                service: ServiceName::from(dice.pick(&["web", "cache"])),
                port: dice.below(2) as i64,
                ..Instance::default()
            });
        }
    }
    let watched = desired.instances.first().map(|instance| instance.id.clone());
    for (id, instance) in [("alive", InstanceId::default()), ("ttl", watched.unwrap_or_default())] {
        if !dice.one_in(3) {
            desired.checks.push(Check {
                node: name.clone(),
                id: CheckId::from(id),
                status: Status::parse(dice.pick(&["passing", "critical"])),
                instance,
                ..Check::default()
            });
        }
    }
    desired
}

/// The instances and node checks of all other owners. Checks of instances are omitted, because they are
/// removed with their instance, whatever their owner is.
fn of_others(view: &View, owner: &Owner) -> Vec<String> {
    let instances = view.services(Tenant::DEFAULT).expect("held").value.into_iter();
    let instances = instances.filter(|row| row.owner != *owner).map(|row| format!("{row:?}"));
    let checks = view.checks(Tenant::DEFAULT).expect("held").value.into_iter();
    let checks = checks.filter(|row| row.owner != *owner && row.instance.is_empty());
    instances.chain(checks.map(|row| format!("{row:?}"))).collect()
}

/// Applies each command in an entry of its own, as a reconciler may; none may be refused.
#[track_caller]
fn execute(view: &mut View, owner: &Owner, found: &Difference) {
    for command in found.writes.iter().chain(&found.removals) {
        let fence = view.lease(Tenant::DEFAULT, owner).map(|lease| lease.term);
        let entry = entry(owner.as_str(), Claim::Reconcile, vec![command.clone()]);
        let applied = step(view, Entry { fence, ..entry });
        assert!(matches!(applied.outcomes[0], Outcome::Done(_)), "{:?}", applied.outcomes);
        *view = applied.view;
    }
}

#[test]
fn reconciling_converges_in_one_pass_and_keeps_rows_of_others() {
    let mut converged = 0;
    let mut contested = 0;
    for seed in 0..200 {
        let mut writer = Writer::new(seed);
        for _ in 0..60 {
            writer.step();
        }
        let mut view = writer.view;
        let mut dice = Dice::new(seed);
        let owner = Owner::new(dice.pick(&[AGENT, SOURCE]));
        let nodes = if owner.is_source() { &NODES[..] } else { &["n1"] };
        let nodes = nodes.iter().map(|node| desired(&mut dice, node)).collect();
        let desired = Desired { nodes };
        let before = of_others(&view, &owner);
        let found = reconcile(&view, Tenant::DEFAULT, &owner, &desired).expect("held");
        execute(&mut view, &owner, &found);
        let again = reconcile(&view, Tenant::DEFAULT, &owner, &desired).expect("held");
        let is_anothers = |conflict: &&Conflict| conflict.owner != owner;
        match found.conflicts.iter().filter(is_anothers).count() {
            0 => {
                assert_eq!((again.writes, again.removals), (vec![], vec![]), "seed {seed}");
                converged += 1;
            }
            conflicts => {
                assert!(again.writes.len() <= conflicts, "seed {seed}: {again:?}");
                contested += 1;
            }
        }
        let after = of_others(&view, &owner);
        let taken: Vec<_> = before.iter().filter(|row| !after.contains(row)).collect();
        assert!(
            taken.iter().all(|row| row.contains("owner: Owner(\"http\")")),
            "seed {seed}: {taken:?}"
        );
        assert!(after.iter().all(|row| before.contains(row)), "seed {seed}");
    }
    assert!(converged > 30 && contested > 30, "{converged} converged, {contested} contested");
}

#[test]
fn a_reconciler_without_changes_proposes_nothing() {
    let mut dice = Dice::new(1);
    let mut here = desired(&mut dice, "n1");
    while here.instances.is_empty() || here.checks.is_empty() {
        here = desired(&mut dice, "n1");
    }
    let taken = Command::RemoveInstance(here.name.clone(), here.instances[0].id.clone());
    let owner = Owner::new(AGENT);
    let desired = Desired { nodes: vec![here] };
    let compare =
        |view: &View, desired| reconcile(view, Tenant::DEFAULT, &owner, desired).expect("held");
    let mut view = View::default();
    let found = compare(&view, &desired);
    execute(&mut view, &owner, &found);
    let bytes = save(&view);
    assert_eq!(compare(&view, &desired), Difference::default());

    // A row that a client removed is written again.
    view = step(&view, entry(CLIENT, Claim::Explicit, vec![taken])).view;
    let found = compare(&view, &desired);
    assert!(!found.writes.is_empty());
    execute(&mut view, &owner, &found);
    assert_eq!(compare(&view, &desired), Difference::default());
    assert!(save(&view) != bytes, "the rows are new ones");

    let found = compare(&view, &Desired::default());
    execute(&mut view, &owner, &found);
    let left = view.counts().filter(|(table, _)| ["instances", "checks"].contains(table));
    assert_eq!(left.map(|(_, count)| count).collect::<Vec<_>>(), [0, 0]);
}

#[test]
fn a_row_in_a_snapshot_is_counted_on_the_node_that_it_names() {
    let view = owned_by(SOURCE);
    // The tables of instances and of checks, where each record begins with its key.
    for number in [4, 6] {
        let snapshot = edited(save(&view), |table, payload| {
            if table == number {
                let at = payload.windows(2).position(|name| name == b"n1").expect("it has a key");
                payload[at + 1] = b'2';
            }
        });
        assert_ne!(snapshot, save(&view));
        assert!(load(&snapshot).expect("it is whole") == *view.state(), "table {number}");
    }
}
