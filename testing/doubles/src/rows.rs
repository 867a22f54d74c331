//! Rows for tests, as the Marathon source writes them.

use crate::entry;
use catalog::{Acl, Command, InstanceKey, View, apply};
use model::{
    AddressSource, App, Check, CheckId, Folded, Index, Instance, Mesos, MesosTask, NO_RESULT, Node,
    Phase, Status, TaskAddress, TaskPort, Tenant, Text, TextMap,
};
use std::sync::Arc;

/// A view after these commands, each of which is an entry of its own.
pub fn view(commands: impl IntoIterator<Item = Command>) -> View {
    let entries = (1..).map(Index).zip(commands.into_iter().map(|command| entry(vec![command])));
    let applied = apply(&View::new(Acl::Off), entries);
    let is_done = |outcome: &catalog::Outcome| matches!(outcome, catalog::Outcome::Done(_));
    assert!(applied.outcomes.iter().all(is_done), "{:?}", applied.outcomes);
    applied.view
}

/// The key of an instance's row.
pub fn key(node: &str, id: &str) -> InstanceKey {
    InstanceKey { tenant: Tenant::DEFAULT, node: Folded::new(node), id: Folded::new(id) }
}

/// A node.
pub fn node(name: &str, address: &str) -> Command {
    let node = Node { name: name.into(), address: address.into(), ..Node::default() };
    Command::PutNode(node)
}

/// A check of an instance on a node; without an instance, of the node.
pub fn check(node: &str, instance: &str, id: &str, status: Status) -> Command {
    Command::PutCheck(Box::new(Check {
        node: node.into(),
        id: CheckId::new(id),
        instance: instance.into(),
        status,
        ..Check::default()
    }))
}

/// A task of Marathon.
#[derive(Debug, Clone, Default)]
#[expect(missing_docs, reason = "the fields are those of the rows")]
pub struct TaskRow {
    pub id: String,
    pub node: String,
    pub app: App,
    pub labels: Vec<(String, String)>,
    pub ports: Vec<TaskPort>,
    pub addresses: Vec<String>,
    pub phase: Phase,
    /// The results of its health checks; `None` if there is no result yet.
    pub health: Vec<Option<bool>>,
}

impl TaskRow {
    /// The commands that write its rows.
    pub fn commands(&self) -> Vec<Command> {
        let address = |text: &String| TaskAddress {
            ip: text.parse().expect("an address"),
            from: AddressSource::NetworkInfo,
        };
        let task = MesosTask {
            id: Text::new(&self.id),
            name: "web".into(),
            framework: "marathon".into(),
            addresses: self.addresses.iter().map(address).collect(),
            ports: self.ports.clone(),
            app: Some(Arc::new(self.app.clone())),
            ..MesosTask::default()
        };
        let labels = self.labels.iter().map(|(name, value)| (name.into(), value.into()));
        let id = format!("marathon:{}", self.id);
        let mut instance = Instance {
            node: self.node.as_str().into(),
            id: id.as_str().into(),
            service: "web".into(),
            tags: ["marathon".into()].into(),
            meta: Some(labels.collect::<TextMap>()),
            ..Instance::default()
        };
        instance.phase = self.phase;
        instance.mesos = Some(Arc::new(Mesos::Task(Box::new(task))));
        let mut commands = vec![Command::PutInstance(Box::new(instance))];
        for (position, result) in self.health.iter().enumerate() {
            let number = if position == 0 { String::new() } else { format!("-{}", position + 1) };
            let status = match result {
                Some(true) => Status::Passing,
                _ => Status::Critical,
            };
            let mut command = check(&self.node, &id, &format!("{id}:health{number}"), status);
            if let (Command::PutCheck(check), None) = (&mut command, result) {
                check.output = NO_RESULT.into();
            }
            commands.push(command);
        }
        commands
    }
}
