//! Groups commands into log entries.
//!
//! An instance and its checks are in the same entry, so that no reader sees it without them. They are
//! only split if the log rejects the entry.

use catalog::Command;
use catalog::copies::TAG_OVERHEAD;
use model::{Folded, InstanceId, NodeName, Text};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The maximum number of commands in an entry. A single instance with its checks may exceed it.
const MAX_COMMANDS: usize = 256;

/// The most bytes of tags and metadata in an entry, which is the usual limit of the log. The tasks of an app share their
/// labels in memory, so an entry with hundreds of them could need gigabytes before the log rejects it.
const MAX_LABEL_BYTES: usize = 4 << 20;

/// Commands that belong together.
type Unit = Vec<Command>;
/// The commands of one entry.
pub type Batch = Vec<Unit>;

/// The folded node name and id of an instance.
type NodeAndId = (Folded, Folded);

/// The batches that are still to be proposed, in order.
#[derive(Debug)]
pub struct Batches {
    waiting: VecDeque<Batch>,
    /// Instances that were dropped; their checks are dropped too.
    dropped: BTreeSet<NodeAndId>,
}

/// The result of [`Batches::split`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Split {
    /// The two halves of the batch are next.
    Halves,
    /// The batch was a single command, which was dropped.
    Alone,
}

impl Batches {
    /// Groups commands that are in the order of [`reconcile`](super::reconcile).
    pub fn new(commands: Vec<Command>) -> Batches {
        let mut waiting: VecDeque<Batch> = VecDeque::new();
        let mut free = 0;
        let mut free_bytes = 0;

        for unit in units(commands) {
            let bytes: usize = unit.iter().map(label_bytes).sum();
            match waiting.back_mut() {
                Some(batch) if unit.len() <= free && bytes <= free_bytes => {
                    free -= unit.len();
                    free_bytes -= bytes;
                    batch.push(unit);
                }
                _ => {
                    free = MAX_COMMANDS.saturating_sub(unit.len());
                    free_bytes = MAX_LABEL_BYTES.saturating_sub(bytes);
                    waiting.push_back(vec![unit]);
                }
            }
        }
        Batches { waiting, dropped: BTreeSet::new() }
    }

    /// Returns a batch, which is next again.
    pub fn put_back(&mut self, batch: Batch) {
        self.waiting.push_front(batch);
    }

    /// Splits a batch that was rejected.
    pub fn split(&mut self, mut batch: Batch) -> Split {
        let (first, second) = match &mut batch[..] {
            [unit] if unit.len() == 1 => {
                if let Command::PutInstance(instance) = &unit[0] {
                    self.dropped.insert(node_and_id(&instance.node, &instance.id));
                }
                return Split::Alone;
            }
            [unit] => {
                let second = unit.split_off(unit.len() / 2);
                (batch, vec![second])
            }
            _ => {
                let second = batch.split_off(batch.len() / 2);
                (batch, second)
            }
        };
        self.waiting.push_front(second);
        self.waiting.push_front(first);
        Split::Halves
    }

    fn is_dropped(&self, command: &Command) -> bool {
        matches!(command, Command::PutCheck(check)
            if self.dropped.contains(&node_and_id(&check.node, &check.instance)))
    }
}

/// Returns the next batch, without the checks of dropped instances.
impl Iterator for Batches {
    type Item = Batch;

    fn next(&mut self) -> Option<Batch> {
        loop {
            let mut batch = self.waiting.pop_front()?;
            if !self.dropped.is_empty() {
                batch.iter_mut().for_each(|unit| unit.retain(|command| !self.is_dropped(command)));
                batch.retain(|unit| !unit.is_empty());
            }
            if !batch.is_empty() {
                return Some(batch);
            }
        }
    }
}

/// The approximate memory that the tags and metadata of a command need while it is encoded.
fn label_bytes(command: &Command) -> usize {
    match command {
        Command::PutInstance(instance) => {
            let meta = instance.meta.iter().flatten().flat_map(|(key, value)| [key, value]);
            text_bytes(instance.tags.iter().chain(meta))
        }
        Command::PutCheck(check) => text_bytes(check.service_tags.iter()),
        _ => 0,
    }
}

fn text_bytes<'t>(texts: impl Iterator<Item = &'t Text>) -> usize {
    texts.map(|text| TAG_OVERHEAD + text.len()).sum()
}

fn node_and_id(node: &NodeName, id: &InstanceId) -> NodeAndId {
    (node.fold(), id.fold())
}

fn units(commands: Vec<Command>) -> Vec<Unit> {
    let mut units: Vec<Unit> = Vec::with_capacity(commands.len());
    let mut of_instance: BTreeMap<NodeAndId, usize> = BTreeMap::new();
    for command in commands {
        let unit_of_instance = match &command {
            Command::PutInstance(instance) => {
                of_instance.insert(node_and_id(&instance.node, &instance.id), units.len());
                None
            }
            Command::PutCheck(check) => {
                of_instance.get(&node_and_id(&check.node, &check.instance)).copied()
            }
            _ => None,
        };
        match unit_of_instance {
            Some(unit) => units[unit].push(command),
            None => units.push(vec![command]),
        }
    }
    units
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{Check, Instance};

    fn put(id: &str) -> Command {
        Command::PutInstance(Box::new(Instance { id: id.into(), ..Instance::default() }))
    }

    fn check(id: &str, of: &str) -> Command {
        Command::PutCheck(Box::new(Check {
            id: id.into(),
            instance: of.into(),
            ..Check::default()
        }))
    }

    fn lengths(batch: &Batch) -> Vec<usize> {
        batch.iter().map(Vec::len).collect()
    }

    #[test]
    fn instances_with_large_labels_get_smaller_batches() {
        let labels = [(Text::new("label"), Text::from("x".repeat(1 << 20)))];
        let task = Instance { meta: Some(labels.into_iter().collect()), ..Instance::default() };

        let batches = Batches::new(vec![Command::PutInstance(Box::new(task)); 7]);
        assert_eq!(batches.map(|batch| batch.len()).collect::<Vec<_>>(), [3, 3, 1]);
    }

    #[test]
    fn an_instance_and_its_checks_are_in_the_same_batch() {
        let instances = (0..200).map(|number| put(&number.to_string()));
        let checks = (0..200).map(|number| check(&format!("c{number}"), &number.to_string()));
        let mut batches = Batches::new(instances.chain(checks).chain([check("n", "")]).collect());
        assert_eq!(lengths(&batches.next().unwrap()), [2; 128]);
        let rest = batches.next().unwrap();
        assert_eq!(lengths(&rest), [vec![2; 72], vec![1]].concat());
        assert_eq!(batches.next(), None);
    }

    #[test]
    fn a_rejected_batch_is_halved_until_one_command_is_dropped_with_its_dependants() {
        let commands = vec![put("A"), put("b"), check("a1", "a"), check("a2", "a"), check("n", "")];
        let mut batches = Batches::new(commands);
        let mut alone = Vec::new();
        let mut seen = Vec::new();
        while let Some(batch) = batches.next() {
            let holds_a = batch.concat().contains(&put("A"));
            seen.push(lengths(&batch));
            if holds_a && batches.split(batch.clone()) == Split::Alone {
                alone.extend(batch.concat());
            }
        }
        assert_eq!(alone, [put("A")]);
        assert_eq!(seen, [vec![3, 1, 1], vec![3], vec![1], vec![1, 1]]);
    }
}
