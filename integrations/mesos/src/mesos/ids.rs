//! The ids of the instances that this source lists.

use super::task::Task;
use model::{InstanceId, Text};

/// The id of a task: the first one, or the second one if another framework has a task with the same id.
pub fn of_task(task: &Task) -> [InstanceId; 2] {
    let Task { id, framework, .. } = task;
    [InstanceId::new(format!("mesos:{id}")), InstanceId::new(format!("mesos:{id}@{framework}"))]
}

/// The id of a framework.
pub fn of_framework(id: &Text) -> [InstanceId; 1] {
    [InstanceId::new(format!("mesos-framework:{id}"))]
}

/// The id of an agent.
pub fn of_agent(id: &Text) -> [InstanceId; 1] {
    [InstanceId::new(format!("mesos-agent:{id}"))]
}
