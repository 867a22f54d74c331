//! The ids of the instances that this source lists.

use super::task::Task;
use model::{InstanceId, Text};

/// The id of a task: the first one, or the second one if another framework has a task with the same id.
pub fn of_task(task: &Task) -> [InstanceId; 2] {
    let Task { id, framework, .. } = task;
    [InstanceId::new(format!("mesos:{id}")), InstanceId::new(format!("mesos:{id}@{framework}"))]
}

/// The id of a framework.
pub fn of_framework(id: &Text) -> InstanceId {
    InstanceId::new(format!("mesos-framework:{id}"))
}

/// The id of an agent.
pub fn of_agent(id: &Text) -> InstanceId {
    InstanceId::new(format!("mesos-agent:{id}"))
}

/// The id of a master.
pub fn of_master(host: &str, port: u16) -> InstanceId {
    InstanceId::new(format!("mesos-master:{host}:{port}"))
}

/// The host in the id of a master.
pub fn host_of_master(id: &InstanceId) -> Option<&str> {
    let (host, _port) = id.as_str().strip_prefix("mesos-master:")?.rsplit_once(':')?;
    Some(host)
}
