//! A process and its descendants, found by the parent ids in `/proc`.
//!
//! Ending a shell does not end the programs that it runs. A descendant whose parent has exited is still tracked here,
//! by process id and start time, because the system reuses process ids.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use os::Process;
use std::collections::{BTreeMap, BTreeSet};

/// A process and those of its descendants that were found while they ran.
pub struct ProcessTree {
    members: BTreeMap<i32, u64>,
}

impl ProcessTree {
    /// The tree below a process that has not been reaped.
    pub fn of(program: Pid) -> ProcessTree {
        let id = program.as_raw();
        let started = Process::read(id).map(|process| (id, process.started));
        ProcessTree { members: started.into_iter().collect() }
    }

    /// Whether any process of the tree is running.
    pub fn is_running(&mut self) -> bool {
        self.refresh();
        !self.members.is_empty()
    }

    /// Sends a signal to all processes, then SIGCONT, because a stopped process would not handle it.
    pub fn signal(&mut self, signal: Signal) {
        self.refresh();
        for id in self.members.keys().map(|id| Pid::from_raw(*id)) {
            // An error means that the process has just exited.
            let _ = kill(id, signal);
            let _ = kill(id, Signal::SIGCONT);
        }
    }

    fn refresh(&mut self) {
        self.members = members(&self.members, &Process::all().collect());
    }
}

/// The known processes that still run, and all their descendants.
fn members(known: &BTreeMap<i32, u64>, all: &BTreeMap<i32, Process>) -> BTreeMap<i32, u64> {
    let is_same = |id: &i32| all.get(id).is_some_and(|is| Some(&is.started) == known.get(id));
    let mut found: BTreeSet<i32> = known.keys().copied().filter(is_same).collect();
    let mut parents = found.clone();
    while !parents.is_empty() {
        let children = all.iter().filter(|(_, process)| parents.contains(&process.parent));
        parents = children.map(|(id, _)| *id).filter(|id| !found.contains(id)).collect();
        found.extend(&parents);
    }
    let living = found.into_iter().filter_map(|id| Some((id, *all.get(&id)?)));
    living.filter(|(_, process)| !process.has_ended).map(|(id, is)| (id, is.started)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orphans_are_kept_and_reused_process_ids_are_dropped() {
        let process = |parent, started, is_running: bool| Process {
            parent,
            started,
            has_ended: !is_running,
            ..Process::default()
        };
        let all = BTreeMap::from([
            (1, process(0, 0, true)),
            // The program is a zombie.
            (10, process(1, 5, false)),
            (11, process(10, 6, true)),
            (12, process(11, 7, true)),
            // Known, and reparented to process 1.
            (13, process(1, 8, true)),
            // A new process with the id of a known one.
            (14, process(1, 99, true)),
            (20, process(1, 9, true)),
        ]);
        let known = BTreeMap::from([(10, 5), (13, 8), (14, 9)]);
        let found: Vec<i32> = members(&known, &all).into_keys().collect();
        assert_eq!(found, [11, 12, 13]);
    }
}
