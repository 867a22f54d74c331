//! The processes of this machine, as `/proc/PID/stat` describes them (proc_pid_stat(5)).

/// The flag of a thread of the kernel (`PF_KTHREAD`).
const KERNEL_THREAD: u64 = 0x0020_0000;

/// The state of a process at one moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Process {
    /// Whether it is a zombie, which is listed until its parent reaps it.
    pub has_ended: bool,
    /// The id of its parent.
    pub parent: i32,
    /// The process group in the foreground of its terminal; -1 without a terminal.
    pub foreground_group: i32,
    /// Whether it is a thread of the kernel.
    pub is_of_kernel: bool,
    /// The processor time that it has used, in clock ticks.
    pub cpu_ticks: u64,
    /// When it started, in clock ticks since boot. That tells it from a later process with the same id.
    pub started: u64,
}

impl Process {
    /// Reads a process by the id that it has in `/proc`, or `self`. Returns `None` if it is gone.
    pub fn read(id: impl std::fmt::Display) -> Option<Process> {
        Process::parse(&std::fs::read(format!("/proc/{id}/stat")).ok()?)
    }

    /// All processes with their ids. There are none if `/proc` is not mounted.
    pub fn all() -> impl Iterator<Item = (i32, Process)> {
        let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
        let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());

        ids.filter_map(|id| Some((id, Process::read(id)?)))
    }

    fn parse(stat: &[u8]) -> Option<Process> {
        // The second field, a name in parentheses, may contain anything.
        let name_end = stat.iter().rposition(|byte| *byte == b')')?;
        let rest = str::from_utf8(&stat[name_end + 1..]).ok()?;
        let field = |number: usize| rest.split_ascii_whitespace().nth(number - 3);

        Some(Process {
            has_ended: matches!(field(3)?, "Z" | "X"),
            parent: field(4)?.parse().ok()?,
            foreground_group: field(8)?.parse().ok()?,
            is_of_kernel: field(9)?.parse::<u64>().ok()? & KERNEL_THREAD != 0,
            cpu_ticks: field(14)?.parse::<u64>().ok()? + field(15)?.parse::<u64>().ok()?,
            started: field(22)?.parse().ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stat_line_is_parsed_whatever_the_process_name() {
        let parse = |name: &str, state: &str| {
            let rest = "3 7 7 0 -1 4194560 1 0 0 0 5 6 0 0 20 0 1 0 421 9 9";
            Process::parse(format!("7 ({name}) {state} {rest}").as_bytes())
        };
        let process = Process {
            parent: 3,
            foreground_group: -1,
            cpu_ticks: 11,
            started: 421,
            ..Process::default()
        };

        assert_eq!(parse("sh", "S"), Some(process));
        assert_eq!(parse("a) Z 9 (b", "T"), Some(process));
        assert_eq!(parse("sh", "Z"), Some(Process { has_ended: true, ..process }));
        assert_eq!(Process::parse(b"7 (sh) S 3"), None);
        assert_eq!(Process::parse(b""), None);
        assert_eq!(Process::read("self").unwrap().parent, nix::unistd::getppid().as_raw());
    }
}
