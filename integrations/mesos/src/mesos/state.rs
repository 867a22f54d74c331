//! Reads a whole cluster from JSON that arrives in parts: the master's state, or the first record of the operator API.
//!
//! Each agent and task is parsed alone. A task whose JSON is the same as in the last read is not parsed again, which
//! makes an unchanged state cheap.

use super::loose;
use super::members::{Agent, Framework};
use super::objects;
use super::split::{Chunk, Plan, SplitError, Splitter};
use super::task::{State, Task};
use foldhash::fast::RandomState;
use model::Text;
use std::borrow::Cow;
use std::collections::HashMap;
use std::hash::BuildHasher;
use std::mem;
use std::sync::Arc;

/// The most errors that are reported.
const MAX_UNREADABLE: usize = 20;
/// How many bytes of the JSON they show.
const SHOWN: usize = 100;

/// The most completed tasks whose ids are read. A master keeps 1,000 for each framework.
const MAX_COMPLETED: usize = 500_000;

/// What a chunk of the JSON is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Kind {
    /// An agent.
    Agent,
    /// A framework, in the operator API.
    Framework,
    /// A task.
    Task,
    /// A task of an agent that the master cannot reach.
    UnreachableTask,
    /// A task that has ended, of which only the id is read.
    CompletedTask,
}

/// The state as `/master/state` returns it. Completed tasks are most of it on a busy cluster.
pub const STATE: Plan<Kind> = Plan::Object(&[
    ("slaves", Plan::Array(&Plan::Deliver(Kind::Agent))),
    ("frameworks", Plan::Array(&Plan::Object(FRAMEWORK))),
    ("completed_frameworks", Plan::Array(&Plan::Object(COMPLETED_FRAMEWORK))),
    ("orphan_tasks", Plan::Skip),
    ("flags", Plan::Skip),
]);

const FRAMEWORK: &[(&str, Plan<Kind>)] = &[
    ("tasks", Plan::Array(&Plan::Deliver(Kind::Task))),
    ("unreachable_tasks", Plan::Array(&Plan::Deliver(Kind::UnreachableTask))),
    ("completed_tasks", Plan::Array(&Plan::Deliver(Kind::CompletedTask))),
    ("executors", Plan::Skip),
    ("completed_executors", Plan::Skip),
    ("offers", Plan::Skip),
];

const COMPLETED_FRAMEWORK: &[(&str, Plan<Kind>)] = &[
    ("tasks", Plan::Skip),
    ("unreachable_tasks", Plan::Skip),
    ("completed_tasks", Plan::Array(&Plan::Deliver(Kind::CompletedTask))),
    ("executors", Plan::Skip),
    ("completed_executors", Plan::Skip),
];

/// A record of the operator API. Only the first one has parts of its own.
pub const RECORD: Plan<Kind> =
    Plan::Object(&[("subscribed", Plan::Object(&[("get_state", Plan::Object(GET_STATE))]))]);

const GET_STATE: &[(&str, Plan<Kind>)] = &[
    (
        "get_tasks",
        Plan::Object(&[
            ("tasks", Plan::Array(&Plan::Deliver(Kind::Task))),
            ("unreachable_tasks", Plan::Array(&Plan::Deliver(Kind::UnreachableTask))),
            ("completed_tasks", Plan::Array(&Plan::Deliver(Kind::CompletedTask))),
            ("orphan_tasks", Plan::Skip),
        ]),
    ),
    ("get_executors", Plan::Skip),
    (
        "get_frameworks",
        Plan::Object(&[
            ("frameworks", Plan::Array(&Plan::Deliver(Kind::Framework))),
            ("completed_frameworks", Plan::Skip),
        ]),
    ),
    ("get_agents", Plan::Object(&[("agents", Plan::Array(&Plan::Deliver(Kind::Agent)))])),
];

/// Tasks by the hash of their JSON and its length. The hash differs in each process, so that nobody can choose JSON
/// that is taken for another task.
pub type Marks = HashMap<(u64, usize), Arc<Task>, RandomState>;

/// A whole cluster as it was read.
#[derive(Debug, Default)]
pub struct Snapshot {
    /// All tasks that are not completed.
    pub tasks: Vec<Arc<Task>>,
    /// The ids of the tasks that have ended recently.
    pub completed: Vec<Text>,
    /// The registered agents.
    pub agents: Vec<Agent>,
    /// The frameworks.
    pub frameworks: Vec<Framework>,
    /// Whether the master still waits for agents that it knew before it became the leader.
    pub is_recovering: bool,
    /// What could not be read.
    pub unreadable: Vec<String>,
    /// What only the state has.
    pub state: Option<StateOnly>,
}

/// What the state has, but the operator API does not.
#[derive(Debug, Default)]
pub struct StateOnly {
    /// The master that returned it, such as `master@10.0.0.1:5050`.
    pub master: Text,
    /// The leading master.
    pub leader: Text,
    /// When that master was elected, in seconds by its own clock.
    pub elected_at: Option<f64>,
    /// The tasks by their JSON.
    pub marks: Marks,
}

/// Why a state or record cannot be read. It is dropped as a whole.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// It cannot be split into its parts.
    #[error(transparent)]
    Split(#[from] SplitError),
    /// What is left besides agents and tasks cannot be parsed.
    #[error("invalid JSON: {0}")]
    Parse(#[from] serde_json::Error),
    /// A master always returns this list. Another program responded, or a part is missing.
    #[error("this is no state of a master: it has no list `{0}`")]
    NoList(&'static str),
}

/// Reads one state or record.
#[derive(Debug)]
pub struct StateReader {
    splitter: Splitter<Kind>,
    parts: Parts,
}

#[derive(Debug, Default)]
struct Parts {
    known: Arc<Marks>,
    marks: Marks,
    /// Each task with the position of its framework.
    tasks: Vec<(usize, Arc<Task>)>,
    completed: Vec<Text>,
    agents: Vec<Agent>,
    frameworks: Vec<Framework>,
    unreadable: Vec<String>,
}

impl StateReader {
    /// Begins to read what has this plan; `known` has the tasks of the last read.
    pub fn new(plan: &'static Plan<Kind>, known: Arc<Marks>) -> StateReader {
        let marks = Marks::with_hasher(known.hasher().clone());
        StateReader {
            splitter: Splitter::new(plan),
            parts: Parts { known, marks, ..Parts::default() },
        }
    }

    /// Reads the next part.
    pub fn push(&mut self, part: &[u8]) -> Result<(), ReadError> {
        let parts = &mut self.parts;
        Ok(self.splitter.push(part, &mut |chunk| parts.add(chunk))?)
    }

    /// Ends the state of a master.
    pub fn state(self) -> Result<Snapshot, ReadError> {
        let rest = self.splitter.finish()?;
        let rest = String::from_utf8_lossy(&rest);
        let state: objects::State<'_> = loose::parse(&rest)?;
        let frameworks = state.frameworks.ok_or(ReadError::NoList("frameworks"))?;
        state.agents.ok_or(ReadError::NoList("slaves"))?;
        let mut parts = self.parts;
        parts.frameworks = frameworks.iter().map(Framework::new).collect();
        for (position, task) in &mut parts.tasks {
            // A task belongs to the framework that it is in, whatever it says itself.
            if let Some(Framework { id, .. }) = parts.frameworks.get(*position)
                && *id != task.framework
            {
                Arc::make_mut(task).framework = id.clone();
            }
        }
        let marks = mem::take(&mut parts.marks);
        let master = Text::new(&state.pid.0);
        let leader = Text::new(&state.leader.0);
        let state_only =
            Some(StateOnly { master, leader, elected_at: state.elected_time.0, marks });
        let is_recovering = !state.recovered_agents.is_empty();
        Ok(Snapshot { state: state_only, ..parts.snapshot(is_recovering) })
    }

    /// Ends a record of the operator API. The first one has the whole cluster; others are returned as they are.
    pub fn record(self) -> Result<Result<Snapshot, Vec<u8>>, ReadError> {
        let rest = self.splitter.finish()?;
        let text = String::from_utf8_lossy(&rest);
        let record: objects::Record<'_> = loose::parse(&text)?;
        if !record.subscribed.is_present {
            return Ok(Err(rest));
        }
        Ok(Ok(self.parts.snapshot(record.subscribed.is_recovering)))
    }
}

impl Parts {
    fn snapshot(self, is_recovering: bool) -> Snapshot {
        let Parts { tasks, completed, agents, frameworks, unreadable, .. } = self;
        let tasks = tasks.into_iter().map(|(_, task)| task).collect();
        Snapshot { tasks, completed, agents, frameworks, is_recovering, unreadable, state: None }
    }

    /// Adds what a chunk describes; one that cannot be read costs no more than itself.
    fn add(&mut self, chunk: Chunk<'_, Kind>) {
        let Chunk { kind, parent, json } = chunk;
        if kind == Kind::CompletedTask {
            if self.completed.len() < MAX_COMPLETED {
                self.completed.extend(json.and_then(id_of));
            }
            return;
        }
        let Some(json) = json else { return self.diagnose(kind, "it is too large", b"") };
        let text = || text(json);
        let added = match kind {
            Kind::Agent => loose::parse(&text()).map(|agent| self.agents.push(Agent::new(&agent))),
            Kind::Framework => {
                let framework = |framework| self.frameworks.push(Framework::new(&framework));
                loose::parse(&text()).map(framework)
            }
            Kind::Task | Kind::UnreachableTask | Kind::CompletedTask => {
                self.add_task(parent, json, kind)
            }
        };
        if let Err(error) = added {
            self.diagnose(kind, &error.to_string(), json);
        }
    }

    fn add_task(&mut self, parent: usize, json: &[u8], kind: Kind) -> serde_json::Result<()> {
        let mark = (self.known.hasher().hash_one((json, kind)), json.len());
        let task = match self.known.get(&mark) {
            Some(known) => Arc::clone(known),
            None => {
                let mut task = Task::new(&loose::parse(&text(json))?);
                if kind == Kind::UnreachableTask && task.state == State::Lost {
                    task.state = State::Unreachable;
                }
                Arc::new(task)
            }
        };
        self.marks.insert(mark, Arc::clone(&task));
        self.tasks.push((parent, task));
        Ok(())
    }

    fn diagnose(&mut self, kind: Kind, why: &str, json: &[u8]) {
        if self.unreadable.len() < MAX_UNREADABLE {
            let shown = String::from_utf8_lossy(&json[..json.len().min(SHOWN)]);
            self.unreadable.push(format!("{}: {why}: {}", kind.name(), model::escaped(&shown)));
        }
    }
}

/// The id of a task. A master writes it first, which saves parsing the rest.
fn id_of(json: &[u8]) -> Option<Text> {
    let first =
        json.strip_prefix(br#"{"id":""#).and_then(|rest| rest.split(|byte| *byte == b'"').next());
    match first.filter(|id| !id.contains(&b'\\')) {
        Some(id) => Some(Text::new(text(id))),
        None => {
            loose::parse(&text(json)).ok().map(|task: objects::Completed<'_>| Text::new(&task.id.0))
        }
    }
}

/// The bytes as text. Valid text, which is the rule, is checked much faster than invalid text is corrected.
fn text(json: &[u8]) -> Cow<'_, str> {
    std::str::from_utf8(json).map_or_else(|_| String::from_utf8_lossy(json), Cow::Borrowed)
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Kind::Agent => "an agent",
            Kind::Framework => "a framework",
            Kind::Task | Kind::UnreachableTask | Kind::CompletedTask => "a task",
        }
    }
}

#[cfg(test)]
mod tests;
