//! Which container of a pod serves the pod's clients.
//!
//! That is the container with the pod's first port. Mesos does not keep the order of containers, so the lowest port stands
//! in for the first: Marathon gives a pod consecutive host ports, unless it reaches the end of a free range.

use super::task::Task;
use super::tasks::Tasks;
use crate::task::container;
use model::Text;
use std::collections::BTreeSet;

/// The ids of the tasks that have a port, but not the first port of their pod.
///
/// A task stays among them until it ends, so that it gets no clients when the main container ends before it.
#[derive(Debug, Default)]
pub struct Sidecars(BTreeSet<Text>);

impl Sidecars {
    /// Looks at the pods of the `changed` tasks, and adds the tasks that have become sidecars to those.
    pub fn update(&mut self, tasks: &Tasks, changed: &mut BTreeSet<Text>) {
        self.0.retain(|id| !changed.contains(id) || tasks.with_id(id).next().is_some());

        let pods: BTreeSet<&str> = changed.iter().filter_map(|id| pod_prefix(id)).collect();
        let mut found = Vec::new();
        for pod in pods {
            let mut containers: Vec<&Task> =
                tasks.with_prefix(pod).filter(|task| !task.ports.is_empty()).collect();
            containers.sort_by_key(|task| task.ports[0].number);

            // A pod with a volume starts again under the same prefix, so one container can have several tasks.
            let Some(main) = containers.first() else { continue };
            let others = containers.iter().filter(|task| task.name != main.name);
            found.extend(others.map(|task| task.id.clone()));
        }

        for id in found {
            if self.0.insert(id.clone()) {
                changed.insert(id);
            }
        }
    }

    pub fn contains(&self, id: &Text) -> bool {
        self.0.contains(id)
    }
}

/// What the ids of the containers in one instance of a pod begin with: `pod.instance-UUID.`.
fn pod_prefix(id: &str) -> Option<&str> {
    container(id)?;
    let (_, instance) = id.rsplit_once(".instance-")?;
    let (_, own) = instance.split_once('.')?;

    id.strip_suffix(own)
}
