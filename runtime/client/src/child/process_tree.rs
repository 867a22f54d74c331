//! A process and its descendants, found by the parent ids in `/proc`.
//!
//! Ending a shell does not end the programs that it runs. A descendant whose parent has exited is still tracked here,
//! by process id and start time, because the system reuses process ids.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::collections::{BTreeMap, BTreeSet};

/// The fields of `/proc/PID/stat` that are used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Process {
    parent: i32,
    /// Start time, in clock ticks since boot.
    started: u64,
    /// False for a zombie, which is listed until its parent reaps it.
    is_running: bool,
}

/// A process and those of its descendants that were found while they ran.
pub struct ProcessTree {
    members: BTreeMap<i32, u64>,
}

impl ProcessTree {
    /// The tree below a process that has not been reaped.
    pub fn of(program: Pid) -> ProcessTree {
        let id = program.as_raw();
        let started = read(id).map(|process| (id, process.started));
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
        let all: BTreeMap<i32, Process> = ids().filter_map(|id| Some((id, read(id)?))).collect();
        self.members = members(&self.members, &all);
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
    living.filter(|(_, process)| process.is_running).map(|(id, is)| (id, is.started)).collect()
}

fn ids() -> impl Iterator<Item = i32> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

fn read(id: i32) -> Option<Process> {
    parse(&std::fs::read(format!("/proc/{id}/stat")).ok()?)
}

/// Parses fields 3, 4 and 22 of `/proc/PID/stat` (proc(5)); field 2, the name in parentheses, may contain anything.
fn parse(stat: &[u8]) -> Option<Process> {
    let name_end = stat.iter().rposition(|byte| *byte == b')')?;
    let rest = std::str::from_utf8(&stat[name_end + 1..]).ok()?;
    let mut fields = rest.split_ascii_whitespace();
    let is_running = !matches!(fields.next()?, "Z" | "X");
    Some(Process {
        is_running,
        parent: fields.next()?.parse().ok()?,
        started: fields.nth(17)?.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stat_line_is_parsed_whatever_the_process_name() {
        let line = |name: &str, state: &str| {
            format!("7 ({name}) {state} 3 7 7 0 -1 4194560 1 0 0 0 0 0 0 0 20 0 1 0 421 9 9")
        };
        let process = Process { parent: 3, started: 421, is_running: true };
        assert_eq!(parse(line("sh", "S").as_bytes()), Some(process));
        assert_eq!(parse(line("a) Z 9 (b", "T").as_bytes()), Some(process));
        assert_eq!(
            parse(line("sh", "Z").as_bytes()),
            Some(Process { is_running: false, ..process })
        );
        assert_eq!(parse(b"7 (sh) S 3"), None);
    }

    #[test]
    fn orphans_are_kept_and_reused_process_ids_are_dropped() {
        let process = |parent, started, is_running| Process { parent, started, is_running };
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
