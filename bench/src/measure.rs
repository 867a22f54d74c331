//! CPU time and memory of a process, and medians and ranges.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// The ticks a second in `/proc/PID/stat`: on Linux always 100, whatever the kernel's own clock.
const TICKS_PER_SECOND: f64 = 100.0;

/// CPU seconds, user and system, of a process and of the children that it has waited for.
pub fn cpu_seconds(pid: u32) -> Result<f64> {
    let path = format!("/proc/{pid}/stat");
    let stat = std::fs::read_to_string(&path).with_context(|| format!("read {path}"))?;
    // The second field is the program's name in parentheses, which may contain spaces.
    let (_, rest) = stat.rsplit_once(')').context("stat has no name")?;
    let fields: Vec<&str> = rest.split_whitespace().collect();
    // Fields 14 to 17 of proc(5): user and system time, of the process and of its children; counted from the third
    // field.
    let ticks: Result<Vec<f64>, _> = fields[11..15].iter().map(|field| field.parse()).collect();
    Ok(ticks?.iter().sum::<f64>() / TICKS_PER_SECOND)
}

/// The same for a process and all of its running children, such as another server's workers.
pub fn tree_seconds(pid: u32) -> Result<f64> {
    with_descendants(pid)?.into_iter().map(cpu_seconds).sum()
}

/// The running children of a process.
pub fn children(pid: u32) -> Result<Vec<u32>> {
    let path = format!("/proc/{pid}/task/{pid}/children");
    let children = std::fs::read_to_string(&path).with_context(|| format!("read {path}"))?;

    children.split_whitespace().map(|child| Ok(child.parse()?)).collect()
}

fn with_descendants(pid: u32) -> Result<Vec<u32>> {
    let mut all = vec![pid];
    for child in children(pid)? {
        all.extend(with_descendants(child)?);
    }
    Ok(all)
}

/// Shows the CPU time of a program precisely enough for a turn of some milliseconds.
pub struct CpuClock {
    /// The running processes whose times are added up.
    pub pids: Vec<u32>,
}

impl CpuClock {
    /// The clock of these processes, and of the workers that they have now.
    pub fn with_workers(pids: &[u32]) -> Result<CpuClock> {
        let trees: Result<Vec<_>> = pids.iter().copied().map(with_descendants).collect();
        Ok(CpuClock { pids: trees?.concat() })
    }

    /// The CPU seconds so far, user and system.
    pub fn seconds(&self) -> Result<f64> {
        self.pids.iter().copied().map(exact_seconds).sum()
    }
}

/// CPU seconds of a process to the nanosecond, for one that uses less than a tick in seconds.
pub fn exact_seconds(pid: u32) -> Result<f64> {
    let clock = nix::time::clock_getcpuclockid(nix::unistd::Pid::from_raw(pid.try_into()?))?;
    Ok(Duration::from(clock.now()?).as_secs_f64())
}

/// Resident memory without pages of files, which the kernel can drop and other processes share.
pub fn anonymous_bytes(pid: u32) -> Result<f64> {
    status_bytes(pid, "RssAnon:")
}

/// Resident memory of a process in bytes.
pub fn resident_bytes(pid: u32) -> Result<f64> {
    status_bytes(pid, "VmRSS:")
}

/// The highest resident memory since the start, or since [`forget_peak`].
pub fn peak_bytes(pid: u32) -> Result<f64> {
    status_bytes(pid, "VmHWM:")
}

/// Resets the peak of resident memory.
pub fn forget_peak(pid: u32) -> Result<()> {
    let path = format!("/proc/{pid}/clear_refs");
    std::fs::write(&path, "5").with_context(|| format!("write {path}"))
}

/// The bytes that a process has caused to be written to a disk, in whole blocks.
pub fn written_bytes(pid: u32) -> Result<f64> {
    let path = format!("/proc/{pid}/io");
    let counters = std::fs::read_to_string(&path).with_context(|| format!("read {path}"))?;
    let bytes = counters.lines().find_map(|line| line.strip_prefix("write_bytes: "));
    Ok(bytes.context("the kernel counts no writes")?.parse()?)
}

fn status_bytes(pid: u32, field: &str) -> Result<f64> {
    let path = format!("/proc/{pid}/status");
    let status = std::fs::read_to_string(&path).with_context(|| format!("read {path}"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(field)).context("no such field")?;
    let kibibytes: f64 = line.trim().trim_end_matches(" kB").parse()?;
    Ok(kibibytes * 1024.0)
}

/// The measurements of one turn.
pub struct Turn {
    /// The number of completed operations.
    pub operations: f64,
    /// How long it took.
    pub took: Duration,
    /// The CPU time that the measured process used.
    pub cpu_seconds: f64,
}

impl Turn {
    /// Operations a second.
    pub fn rate(&self) -> f64 {
        self.operations / self.took.as_secs_f64()
    }

    /// CPU microseconds an operation.
    pub fn cpu_us(&self) -> f64 {
        self.cpu_seconds * 1e6 / self.operations
    }
}

/// Measures one turn: `load` runs and returns the number of completed operations.
pub fn turn(pid: u32, load: impl FnOnce() -> Result<u64>) -> Result<Turn> {
    turn_of(&[pid], load)
}

/// The same for several processes, with the sum of their CPU time.
pub fn turn_of(pids: &[u32], load: impl FnOnce() -> Result<u64>) -> Result<Turn> {
    let all_seconds = || pids.iter().map(|pid| tree_seconds(*pid)).sum::<Result<f64>>();

    let before = all_seconds()?;
    let began = Instant::now();
    let operations = load()? as f64;
    let took = began.elapsed();

    Ok(Turn { operations, took, cpu_seconds: all_seconds()? - before })
}

/// The median of some figures, with the lowest and the highest.
pub struct Spread {
    /// The median; of an even number of figures, the mean of the middle two.
    pub median: f64,
    low: f64,
    high: f64,
}

impl Spread {
    /// From at least one figure.
    pub fn of(figures: impl IntoIterator<Item = f64>) -> Self {
        let mut sorted: Vec<f64> = figures.into_iter().collect();
        sorted.sort_by(f64::total_cmp);
        let middle = sorted.len() / 2;
        let median = match sorted.len() % 2 {
            0 => f64::midpoint(sorted[middle - 1], sorted[middle]),
            _ => sorted[middle],
        };
        Self { median, low: sorted[0], high: sorted[sorted.len() - 1] }
    }

    /// `median (low to high)` with this number of digits after the point.
    pub fn show(&self, digits: usize) -> String {
        format!("{:.digits$} ({:.digits$} to {:.digits$})", self.median, self.low, self.high)
    }
}

/// A description of the machine, for the line above the figures.
pub fn machine() -> String {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let cpuinfo = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = cpuinfo.lines().find_map(|line| line.strip_prefix("model name"));
    let model = model.map_or("unknown processor", |rest| rest.trim_start_matches([' ', '\t', ':']));
    let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let load = load.split(' ').next().unwrap_or_default();
    format!("{cores} cores of {model}, Linux {}, load {load} before", kernel.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "full tier: the benchmarks"]
    fn a_spread_is_median_low_and_high() {
        assert_eq!(Spread::of([3.0, 1.0, 2.0]).show(1), "2.0 (1.0 to 3.0)");
        assert_eq!(Spread::of([4.0, 1.0]).show(1), "2.5 (1.0 to 4.0)");
    }

    #[test]
    #[ignore = "full tier: the benchmarks"]
    fn our_own_process_has_memory_and_time() {
        let pid = std::process::id();
        assert!(resident_bytes(pid).expect("read") > 0.0);
        assert!(cpu_seconds(pid).expect("read") >= 0.0);
    }
}
