//! Each system that a source reads, behind one interface, for the contract test of all sources.
//!
//! A system sends only the events that the original sends; `docs/protocols/sources.md` has the references.

mod docker;
mod ecs;
mod files;
mod kubernetes;
mod marathon;
mod mesos;

use anyhow::{Result, bail};
use std::net::Ipv4Addr;

/// The service that [`System::break_part`] makes unreadable.
pub const APART: &str = "apart";

/// The service that has a registry of Cloud Map in ECS. It is an ordinary service in the other systems.
pub const REGISTERED: &str = "cart";

/// A task, a container or a line of a file.
#[derive(Debug, Clone)]
pub struct Task {
    /// The name of what it belongs to.
    pub service: String,
    /// Unique in its system.
    pub number: u32,
    /// Its state.
    pub state: State,
}

/// The state of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// It runs, and its first check has no result.
    Starting,
    /// Its check passes.
    Ready,
    /// It has ended.
    Stopped,
}

/// A system.
pub trait System {
    /// The keys of the block of a source that reads it at this interval, or at its shortest one.
    fn keys(&self, interval_s: u32) -> String;
    /// Adds or changes tasks in one step, without events.
    fn apply(&mut self, tasks: &[Task]);
    /// Sends the event for the last change of a task, if the original has one.
    fn announce(&self, task: &Task);
    /// Whether a source would receive that.
    fn is_followed(&self) -> bool;
    /// Refuses all further requests for events.
    fn refuse_events(&self);
    /// Makes the part with the service [`APART`] unreadable.
    fn break_part(&mut self);
    /// Makes all reads hang, or no longer.
    fn hang(&self, hangs: bool);
    /// Gives a service a new definition with another port, whose tasks never start.
    ///
    /// # Panics
    ///
    /// If the system has no definitions apart from its tasks.
    fn begin_stuck_deployment(&mut self, _service: &str) {
        panic!("this system has no deployments");
    }
    /// Two names that become the same service, with that; `None` if the source derives no names.
    fn alike(&self) -> Option<[&'static str; 3]>;
}

/// The system for a kind of source, without tasks.
pub fn start(kind: &str) -> Result<Box<dyn System>> {
    Ok(match kind {
        "docker" => Box::new(docker::Containers::start()?),
        "ecs" => Box::new(ecs::Clusters::start()?),
        "file" => Box::new(files::Files::start()?),
        "kubernetes" => Box::new(kubernetes::Services::start()),
        "marathon" => Box::new(marathon::Apps::start()?),
        "mesos" => Box::new(mesos::Master::start()?),
        _ => bail!("the source {kind} has no system in `fakes::systems`"),
    })
}

/// The tasks of a service with these numbers.
pub fn tasks(service: &str, numbers: std::ops::Range<u32>, state: State) -> Vec<Task> {
    numbers.map(|number| Task { service: service.to_owned(), number, state }).collect()
}

impl Task {
    /// Its id, with which that of its instance ends, except for a port.
    pub fn id(&self) -> String {
        format!("task{}", self.number)
    }

    /// The address of its host, which has up to 20 tasks.
    fn host(&self) -> Ipv4Addr {
        Ipv4Addr::from_bits(0x0a01_0001 + self.number / 20)
    }

    fn port(&self) -> u32 {
        31_000 + self.number % 20
    }
}

fn hang(server: &crate::http::Server, path: &str, hangs: bool) {
    if hangs { server.fault(path, crate::Fault::Stall { after: 0 }) } else { server.heal() }
}
