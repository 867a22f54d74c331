//! While Marathon and Mesos write at random, every reader learns of each change of a task's health.

use crate::acl::{links, policy, token};
use crate::bytes::{load, save};
use crate::logs::Dice;
use crate::replicas::view_of;
use crate::topics::changed_topics;
use crate::visibility::visibility;
use catalog::acl::Change;
use catalog::{
    Command, Entry, Health, Interest, Interests, Replica, ServiceKey, Token, Touched, View, Watch,
    apply,
};
use model::acl::{Enabled, Object, Settings};
use model::{App, DefinedApp, Index, Instance, Mesos, MesosTask, Owner, Tenant, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;

const TENANT: Tenant = Tenant::DEFAULT;
const HELD: &str = "the view holds the service";
const NARROW: &str = r#"service "web" { policy = "read" } node_prefix "" { policy = "read" }"#;

fn web() -> ServiceKey {
    ServiceKey::new(TENANT, &"web".into())
}

fn write(view: &mut View, owner: Owner, commands: Vec<Command>) -> Touched {
    let entry = Entry { owner, ..Entry::new(Timestamp(1_000), commands) };
    let applied = apply(view, [(Index(view.index().0 + 1), entry)]);

    *view = applied.view;
    applied.touched
}

/// A secured cluster with the node `n1`, and the token `s0` that may read only `web`.
fn cluster() -> View {
    let settings = Settings { default_allows: false, checks_key_lists: false };
    let enabled = Object::Enabled(Enabled { settings, datacenter: "dc1".into() });
    let acl = [
        Change::Create(enabled, None),
        Change::Create(policy(0, NARROW), None),
        token(0, links(&[0], &[])),
    ];

    let mut view = View::default();
    write(&mut view, Owner::http(), acl.map(|change| Command::Acl(change.into())).into());
    write(&mut view, Owner::http(), vec![Command::EnsureNode("n1".into())]);
    view
}

fn put_task(source: &str, id: &str, framework: &str) -> Command {
    let task = MesosTask { id: id.into(), framework: framework.into(), ..MesosTask::default() };
    let mut row = Instance {
        node: "n1".into(),
        id: format!("{source}:{id}").as_str().into(),
        service: "web".into(),
        ..Instance::default()
    };

    row.mesos = Some(Arc::new(Mesos::Task(Box::new(task))));
    Command::PutInstance(Box::new(row))
}

fn put_app(service: &str, version: &str) -> Command {
    let app = Arc::new(App { id: "/web".into(), version: version.into(), ..App::default() });
    Command::PutApp(Box::new(DefinedApp { app, service: service.into(), ..DefinedApp::default() }))
}

fn random_write(view: &mut View, dice: &mut Dice) -> Touched {
    let source = dice.pick(&["marathon", "mesos"]);
    let owner = Owner::source(source, dice.pick(&["main", "main", "team"]));
    let id = dice.pick(&["web.1", "web.2", "web.3"]);

    let command = match dice.below(7) {
        0 if source == "marathon" => put_app(dice.pick(&["web", "web", "hidden"]), id),
        1 if source == "marathon" => Command::RemoveApp("/web".into()),
        2..4 => Command::RemoveInstance("n1".into(), format!("{source}:{id}").as_str().into()),
        _ => put_task(source, id, dice.pick(&["marathon", "marathon", "other"])),
    };
    write(view, owner, vec![command])
}

fn health(view: &View) -> BTreeMap<String, Health> {
    let offers = view.service(&web()).expect(HELD).into_iter();
    offers.map(|it| (it.instance.id.to_string(), view.health(TENANT, it.instance))).collect()
}

fn index(view: &View) -> Index {
    view.service_mark(&web()).expect(HELD).health
}

/// Blocking queries need the index and the service's key, and DNS needs each instance.
#[track_caller]
fn assert_announced(before: &View, now: &View, touched: &Touched) {
    assert!(index(now) >= index(before));

    let (was, is) = (health(before), health(now));
    for id in was.keys().chain(is.keys()).filter(|id| was.get(*id) != is.get(*id)) {
        assert!(index(now) > index(before), "{id}");
        assert!(touched.concerns(&Watch::Service(web())), "{id}");
        assert!(touched.instances().any(|(key, _)| key.id.as_str() == id), "{id}");
    }
}

#[test]
fn servers_and_an_agent_with_a_narrow_token_agree_and_wake_their_readers() {
    let mut dice = Dice::new(1);
    let mut server = cluster();
    let permissions = visibility(&server, &[Token::new("s0")], false);
    let interest = [Interest::Service(web())];
    let mut agent = Replica::default();

    let first = server.visible_changes(
        agent.position(),
        None,
        agent.interests(),
        &interest,
        None,
        &permissions,
    );
    agent.apply(first, &interest);

    let mut unconfirmed = 0;
    for step in 0..600 {
        let before = server.clone();
        let touched = random_write(&mut server, &mut dice);
        assert_announced(&before, &server, &touched);

        // A server sends changes only to the agents that their topics concern.
        let held = Interests::from_iter(interest.clone());
        if !changed_topics(&before, &server, &held, &permissions).is_empty() {
            let known = Some(&permissions);
            let changes =
                server.visible_changes(agent.position(), None, &held, &[], known, &permissions);

            let cached = view_of(&agent);
            let touched = agent.apply(changes, &[]);
            if !health(&server).is_empty() {
                assert_announced(&cached, &view_of(&agent), &touched);
                assert_eq!(index(&view_of(&agent)), index(&server), "step {step}");
            }
        }
        assert_eq!(health(&view_of(&agent)), health(&server), "step {step}");

        if step % 100 == 0 {
            assert_eq!(&load(&save(&server)).expect("it is read"), server.state(), "step {step}");
        }
        unconfirmed += health(&server).values().filter(|it| **it == Health::Critical).count();
    }

    assert!(unconfirmed > 100, "{unconfirmed}");
}
