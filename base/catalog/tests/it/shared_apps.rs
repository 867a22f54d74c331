//! The tasks of an app share its definition in memory, also after a restart.

use crate::bytes::{load, save};
use crate::samples;
use catalog::format::{decode_entry, encode_entry};
use catalog::{Claim, Command, Entry, NodeKey, View, apply};
use model::{App, Index, Instance, InstanceId, Mesos, MesosTask, Node, Tenant, Text};
use std::sync::Arc;

const TASKS: usize = 3;

/// The task `number` of an app of this version; `None` for the same task from a source that has no apps.
fn task(number: usize, version: Option<&str>) -> Command {
    let app = |version: &str| Arc::new(App { version: version.into(), ..App::default() });
    let id = Text::from(format!("web.{number}"));
    let source = if version.is_some() { "marathon" } else { "mesos" };
    let task = MesosTask { id: id.clone(), app: version.map(app), ..MesosTask::default() };
    Command::PutInstance(Box::new(Instance {
        id: InstanceId::new(format!("{source}:{id}")),
        service: "web".into(),
        ..samples::mesos(Mesos::Task(Box::new(task)))
    }))
}

/// The apps in the memory of a state with these tasks, by version.
fn apps(view: &View, version: &str) -> Vec<Arc<App>> {
    let node = NodeKey::new(Tenant(3), &"Node-1".into());
    let rows = view.instances_on(&node).expect("all rows are here").into_iter();
    let apps = rows.filter_map(|row| row.app().cloned());
    apps.filter(|app| app.version == version).collect()
}

#[test]
fn the_tasks_of_an_app_share_its_definition() {
    let node = Command::PutNode(Node { name: "Node-1".into(), ..Node::default() });
    // Another source lists the same tasks, and there is a task of an older version between the new ones.
    let others = (0..TASKS).map(|number| task(number, None));
    let old = [task(9, Some("1")), task(1, Some("1"))];
    let new = [0, 2, 3].map(|number| task(number, Some("2")));
    let commands = [node].into_iter().chain(others).chain(old).chain(new).collect();
    let entry = Entry { claim: Claim::Explicit, request: None, ..samples::entry(commands) };
    // As each server applies it.
    let entry = decode_entry(&encode_entry(&entry)).expect("it was encoded");
    let view = apply(&View::default(), [(Index(1), entry)]).view;
    let restarted = view.replaced_by(load(&save(&view)).expect("it was saved"));
    for view in [view, restarted] {
        for (version, count) in [("1", 2), ("2", 3)] {
            let apps = apps(&view, version);
            assert_eq!(apps.len(), count);
            assert!(apps.iter().all(|app| Arc::ptr_eq(app, &apps[0])), "version {version}");
        }
    }
}
