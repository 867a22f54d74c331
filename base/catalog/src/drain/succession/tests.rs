//! Registrations pass through the leader's steps, and through the encoding of the log.

use super::*;
use crate::drain::{Scope, check};
use crate::format::{decode_entry, encode_entry};
use crate::{Guest, GuestChange, Outcome, apply};
use model::{Index, Row, Status, Text, Timestamp};

const AGENT: &str = "agent/n1";
const SOURCE: &str = "source/marathon/main";

#[derive(Default)]
struct Leader {
    view: View,
}

/// Reads `ID NODE PORT TAG…`.
fn instance(text: &str) -> Instance {
    let words = Vec::from_iter(text.split(' '));
    Instance {
        service: "web".into(),
        id: words[0].into(),
        node: words[1].into(),
        port: words[2].parse().unwrap(),
        tags: words[3..].iter().map(Text::new).collect(),
        ..Instance::default()
    }
}

fn registration(owner: &str, instance: &Instance) -> Entry {
    let owner = Owner::new(owner);
    let claim = if owner.reconciles() { Claim::Reconcile } else { Claim::Explicit };
    let node = Command::EnsureNode(instance.node.clone());
    let commands = vec![node, Command::PutInstance(Box::new(instance.clone()))];

    Entry { owner, claim, ..Entry::new(Timestamp(1), commands) }
}

impl Leader {
    fn apply(&mut self, entry: &Entry) {
        let bytes = encode_entry(entry);

        let index = Index(self.view.index().0 + 1);
        let applied = apply(&self.view, [(index, decode_entry(&bytes).unwrap())]);
        assert!(matches!(applied.outcomes[0], Outcome::Done(_)), "{:?}", applied.outcomes);
        self.view = applied.view;
    }

    fn write(&mut self, commands: Vec<Command>) {
        self.apply(&Entry::new(Timestamp(1), commands));
    }

    fn append(&mut self, mut entry: Entry) {
        let succession = Succession::plan(&self.view, &entry).unwrap_or_default();
        self.write(succession.preparation.clone());
        protect(&self.view, &mut entry);
        self.apply(&entry);
        self.write(succession.conclusion(&self.view));
    }

    /// Returns whether the instance is drained.
    fn register(&mut self, owner: &str, instance: &Instance) -> bool {
        self.append(registration(owner, instance));
        self.is_draining(instance)
    }

    fn deregister(&mut self, instance: &Instance) {
        self.write(vec![Command::RemoveInstance(instance.node.clone(), instance.id.clone())]);
    }

    fn is_draining(&self, instance: &Instance) -> bool {
        self.view.is_draining(Tenant::DEFAULT, instance)
    }

    fn row(&self, instance: &Instance) -> &Row<Instance> {
        let key = NodeKey::new(Tenant::DEFAULT, &instance.node).instance(&instance.id);
        self.view.state().instance(&key).unwrap()
    }

    fn drain(&mut self, instance: &Instance, scope: Scope) {
        let selection = Selection::of_service(&self.view, self.row(instance), scope);
        let check = check(instance, "bad disk", Timestamp(0));

        self.write(kept::keep(&self.view, instance, &check, selection));
        self.write(vec![Command::PutCheck(Box::new(check))]);
    }

    fn undo(&mut self, instance: &Instance) {
        self.write(kept::end(&self.view, &instance.service, |it| it.check.instance == instance.id));
    }

    fn kept(&self) -> usize {
        kept::of_service(&self.view, &"web".into()).len()
    }
}

#[test]
fn a_drain_passes_to_the_instances_that_its_scope_covers() {
    let uuids = [1, 2].map(|number| format!("web-{} n1 0", uuid::Uuid::from_u128(number)));

    for (scope, owner, first, second, is_drained) in [
        (Scope::Program, AGENT, "web n1 80", "web n1 81", true),
        (Scope::Program, AGENT, "web-80 n1 80", "WEB-81 N1 81", true),
        (Scope::Program, "http", "h:web:80 n1 80", "h:web:81 n1 81", true),
        (Scope::Program, AGENT, &uuids[0], &uuids[1], true),
        (Scope::Program, AGENT, "web-80 n1 80", "web-81 n2 81", false),
        (Scope::Program, AGENT, "web-1 n1 81", "web-2 n1 82", false),
        (Scope::Program, AGENT, "v1-80 n1 80", "v2-81 n1 81", false),
        (Scope::Program, SOURCE, &uuids[0], &uuids[1], false),
        (Scope::Service, AGENT, "web-1 n1 81", "other n1 82", true),
        (Scope::Service, AGENT, "web-1 n1 81", "web-1 n2 81", false),
        (Scope::Service, SOURCE, "task-1 n1 81", "task-2 n1 82", false),
        (Scope::Service, SOURCE, "task-1 n1 81", "task-1 n1 82", true),
    ] {
        let mut leader = Leader::default();
        leader.register(owner, &instance(first));
        leader.drain(&instance(first), scope);
        leader.deregister(&instance(first));

        assert_eq!(leader.register(owner, &instance(second)), is_drained, "{first}, {second}");
        assert_eq!(leader.kept(), 1, "{first}, {second}");
    }
}

#[test]
fn the_drain_of_a_task_follows_it_to_another_node_and_ends_there() {
    let role = std::sync::Arc::new(model::Mesos::Task(Box::default()));
    let task = |text| {
        let mut task = instance(text);
        task.mesos = Some(role.clone());
        task
    };
    let before = task("marathon:web.1 ip-10-0-0-1 80");
    let after = task("marathon:web.1 a1 80");

    let mut leader = Leader::default();
    leader.register(SOURCE, &before);
    leader.drain(&before, Scope::Program);

    assert!(leader.register(SOURCE, &after));
    assert!(!leader.register(SOURCE, &task("marathon:web.2 a1 81")));

    leader.deregister(&before);
    leader.write(kept::end(&leader.view, &after.service, |drain| drain.is_on(&after.node.fold())));
    assert!(!leader.is_draining(&after));
    assert_eq!(leader.kept(), 0);
}

#[test]
fn the_drain_of_an_agentless_instance_follows_its_address() {
    let at = |text, address: &str| Instance { address: address.into(), ..instance(text) };
    let first = at("web s1 80", "10.0.0.7");
    let guest = Box::new(Guest { instance: first.clone(), ..Guest::default() });

    let mut leader = Leader::default();
    leader.register(AGENT, &first);
    leader.write(vec![Command::Guest("s1".into(), "web".into(), GuestChange::Host(guest))]);
    leader.drain(&first, Scope::Service);

    assert!(leader.register(AGENT, &at("web s2 80", "10.0.0.7")));
    assert!(!leader.register(AGENT, &at("other s1 80", "10.0.0.8")));
}

#[test]
fn a_released_program_stays_in_use_although_its_sibling_is_still_drained() {
    let [released, sibling] = ["web-80 n1 80", "web-81 n1 81"].map(instance);
    let mut leader = Leader::default();
    for instance in [&released, &sibling] {
        leader.register(AGENT, instance);
        leader.drain(instance, Scope::Program);
    }

    leader.undo(&released);
    leader.deregister(&released);
    leader.deregister(&sibling);

    assert!(!leader.register(AGENT, &released));
    assert!(leader.register(AGENT, &sibling));
}

#[test]
fn an_heir_is_never_served_unless_the_drain_ends_during_its_registration() {
    let [first, heir] = ["web-80 n1 80", "web-81 n1 81"].map(instance);
    let mut leader = Leader::default();
    leader.register(AGENT, &first);
    leader.drain(&first, Scope::Program);

    let entry = registration(AGENT, &heir);
    let succession = Succession::plan(&leader.view, &entry).unwrap();
    leader.undo(&first);
    leader.write(succession.preparation.clone());
    leader.apply(&entry);
    assert!(leader.is_draining(&heir));

    leader.write(succession.conclusion(&leader.view));
    assert!(!leader.is_draining(&heir));
    assert_eq!(leader.kept(), 0);
}

#[test]
fn the_drain_of_a_tag_comes_and_goes_with_the_tag_and_leaves_other_drains() {
    let blue = Selection::of_tag("Blue", "");
    let mut leader = Leader::default();
    let of_tag = kept::TagDrain {
        service: "web".into(),
        tag: blue.tag.clone(),
        node: Folded::default(),
        reason: "old".into(),
        since: Timestamp(0),
    };
    leader.write(vec![kept::keep_tag(&leader.view, of_tag)]);

    for (text, is_drained) in [
        ("a n1 80 blue", true),
        ("a n1 80 green", false),
        ("a n1 80 green blue", true),
        ("b n2 80 blue", true),
    ] {
        assert_eq!(leader.register(SOURCE, &instance(text)), is_drained, "{text}");
    }

    leader.drain(&instance("b n2 80"), Scope::Program);
    leader.write(kept::end_tag(&leader.view, &"web".into(), &blue));
    assert!(!leader.is_draining(&instance("a n1 80")));
    assert!(leader.is_draining(&instance("b n2 80")));
    assert_eq!(leader.kept(), 1);
}

#[test]
fn a_check_with_the_reserved_id_overwrites_no_drain() {
    let web = instance("web n1 80");
    let passing =
        Check { id: "_DRAIN:web".into(), status: Status::Passing, ..check(&web, "", Timestamp(0)) };

    for owner in ["http", AGENT, SOURCE] {
        let mut entry = registration(owner, &web);
        entry.commands.push(Command::PutCheck(Box::new(passing.clone())));

        let mut leader = Leader::default();
        leader.append(entry.clone());
        leader.drain(&web, Scope::Program);
        leader.append(entry.clone());
        assert!(leader.is_draining(&web), "{owner}");

        leader.deregister(&web);
        leader.append(entry);
        assert!(leader.is_draining(&web), "{owner}, after its return");
    }
}
