//! The HAProxy that runs with a configuration file, found by its command line.
//!
//! So one that an earlier agent, systemd or a person has started is adopted without any setting.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A HAProxy that runs with the configuration file: a master, or one that runs without.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Running {
    /// Its process id.
    pub pid: i32,
    /// Whether it is a master, which starts a new worker when it is reloaded.
    pub is_master: bool,
    /// The socket of the master's commands, if it has one in the file system.
    pub master_socket: Option<PathBuf>,
    /// The file to which it wrote its process id.
    pub pid_file: Option<PathBuf>,
    /// How long it has been running.
    pub age: Duration,
    /// Other processes that were started with the same file and are no workers of this one.
    pub others: Vec<i32>,
}

/// What is relevant in HAProxy's command line.
#[derive(Debug, Default, PartialEq, Eq)]
struct Arguments {
    files: Vec<PathBuf>,
    pid_file: Option<PathBuf>,
    master_socket: Option<PathBuf>,
    is_master: bool,
    /// Whether it only validates a file or prints something.
    is_brief: bool,
    /// Whether it has a word that is neither an option nor its value, as that of `sudo haproxy …` has.
    has_other_words: bool,
}

impl Arguments {
    /// Whether a program with any name counts as HAProxy. Vendors rename it, and `program` may name a wrapper. Other programs
    /// have the file after `-f` too, such as `tail`, but not together with HAProxy's options for a daemon.
    fn are_of_haproxy(&self) -> bool {
        (self.is_master || self.pid_file.is_some()) && !self.has_other_words
    }
}

/// A process whose command line names the file.
struct Candidate {
    pid: i32,
    origin: os::Process,
    arguments: Arguments,
}

/// How the names of HAProxy's programs usually begin.
const NAME: &[u8] = b"haproxy";

/// How many times the command line of a process is read, a millisecond apart.
const MAX_READS: usize = 100;

impl Running {
    /// The ids of all processes that have the file: masters, workers, and old ones.
    pub fn processes(&self) -> Vec<i32> {
        let parents = self.others.iter().chain([&self.pid]);
        parents.flat_map(|pid| children(*pid).into_iter().chain([*pid])).collect()
    }
}

/// Finds it. Of several, the one that was started last.
pub fn find(config: &Path) -> Option<Running> {
    let config = resolve(config);
    choose(all_ids().filter_map(|pid| candidate(pid, &config)).collect())
}

/// The ids of all processes that are visible.
pub fn all_ids() -> impl Iterator<Item = i32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

/// The children of a process.
pub fn children(parent: i32) -> Vec<i32> {
    os::Process::all().filter(|(_, process)| process.parent == parent).map(|(id, _)| id).collect()
}

/// Whether the process runs. One that has ended and was not waited for does not.
pub fn is_alive(pid: i32) -> bool {
    os::Process::read(pid).is_some_and(|origin| !origin.has_ended)
}

/// The time since a process was started, from its ticks, which Linux counts in hundredths of a second.
fn age(started: u64) -> Option<Duration> {
    let uptime = fs::read_to_string("/proc/uptime").ok()?;
    let uptime: f64 = uptime.split(' ').next()?.parse().ok()?;
    Some(Duration::from_secs_f64(uptime).saturating_sub(Duration::from_millis(started * 10)))
}

/// The hard limit of a process's open files.
pub fn open_files(pid: i32) -> Option<u64> {
    let limits = fs::read_to_string(format!("/proc/{pid}/limits")).ok()?;
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    line.split_ascii_whitespace().nth(1)?.parse().ok()
}

fn choose(mut candidates: Vec<Candidate>) -> Option<Running> {
    let ids: Vec<i32> = candidates.iter().map(|candidate| candidate.pid).collect();
    let parents: Vec<i32> = candidates.iter().map(|candidate| candidate.origin.parent).collect();
    // The others are workers.
    candidates.retain(|candidate| !ids.contains(&candidate.origin.parent));
    candidates.sort_by_key(|candidate| (candidate.origin.started, candidate.pid));
    let newest = candidates.pop()?;
    Some(Running {
        pid: newest.pid,
        // The file can make it one too.
        is_master: newest.arguments.is_master || parents.contains(&newest.pid),
        master_socket: newest.arguments.master_socket,
        pid_file: newest.arguments.pid_file,
        age: age(newest.origin.started).unwrap_or_default(),
        others: candidates.iter().map(|candidate| candidate.pid).collect(),
    })
}

fn candidate(pid: i32, config: &Path) -> Option<Candidate> {
    let words = command_line(pid)?;
    let mut words = words.split(|byte| *byte == 0).map(OsStr::from_bytes);
    let program = Path::new(words.next()?).file_name()?;
    let mut arguments = parse(words);
    if !program.as_bytes().starts_with(NAME) && !arguments.are_of_haproxy() {
        return None;
    }

    let directory = fs::read_link(format!("/proc/{pid}/cwd")).unwrap_or_else(|_| "/".into());
    let has_file = arguments.files.iter().any(|file| resolve(&directory.join(file)) == config);
    if arguments.is_brief || !has_file || !is_in_our_place(pid, config) {
        return None;
    }
    arguments.pid_file = arguments.pid_file.map(|file| directory.join(file));
    arguments.master_socket = arguments.master_socket.map(|file| directory.join(file));
    Some(Candidate { pid, origin: os::Process::read(pid)?, arguments })
}

/// The words with which a process was started.
fn command_line(pid: i32) -> Option<Vec<u8>> {
    for _ in 0..MAX_READS {
        let words = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
        // A master that is being reloaded has none for an instant. A thread of the kernel never has any.
        let may_get_words =
            || os::Process::read(pid).is_some_and(|it| !it.has_ended && !it.is_of_kernel);
        if !words.is_empty() || !may_get_words() {
            return Some(words);
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    None
}

/// Reads the arguments as HAProxy does.
fn parse<'a>(mut words: impl Iterator<Item = &'a OsStr>) -> Arguments {
    let mut found = Arguments::default();
    while let Some(word) = words.next() {
        match word.as_bytes() {
            b"--" => {
                found.has_other_words = true;
                found
                    .files
                    .extend(words.by_ref().filter(|word| !word.is_empty()).map(PathBuf::from));
            }
            b"-f" => found.files.extend(words.next().map(PathBuf::from)),
            b"-p" => found.pid_file = words.next().map(PathBuf::from),
            b"-S" => found.master_socket = words.next().and_then(socket_path),
            b"-W" | b"-Ws" => found.is_master = true,
            b"-c" | b"-cc" | b"-v" | b"-vv" => found.is_brief = true,
            b"-x" | b"-C" | b"-L" | b"-m" | b"-n" | b"-N" => {
                words.next();
            }
            // Flags, and the process ids after `-sf`.
            word if word.starts_with(b"-") || word.iter().all(u8::is_ascii_digit) => {}
            _ => found.has_other_words = true,
        }
    }
    found
}

/// The path in the value of `-S`, which can have options after commas.
fn socket_path(value: &OsStr) -> Option<PathBuf> {
    let address = value.as_bytes().split(|byte| *byte == b',').next()?;
    let path = address.strip_prefix(b"unix@").or(address.starts_with(b"/").then_some(address))?;
    Some(PathBuf::from(OsStr::from_bytes(path)))
}

/// The path without links; of a file that does not exist, that of its directory.
fn resolve(path: &Path) -> PathBuf {
    let of_directory = || Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?));
    path.canonicalize().ok().or_else(of_directory).unwrap_or_else(|| path.to_owned())
}

/// Whether the process has the same addresses, and this configuration file. What is hidden, since the process belongs to
/// another user, counts as ours.
fn is_in_our_place(pid: i32, config: &Path) -> bool {
    let network = |pid: &str| fs::read_link(format!("/proc/{pid}/ns/net")).ok();
    let theirs = network(&pid.to_string());
    if theirs.is_some() && theirs != network("self") {
        return false;
    }
    // Services of systemd often have a view of their own of the same files, so the namespace does not show it.
    let directory = config.parent().unwrap_or(config);
    let identity = |path: &Path| fs::metadata(path).map(|found| (found.dev(), found.ino())).ok();
    let root = PathBuf::from(format!("/proc/{pid}/root"));
    let theirs = root.join(directory.strip_prefix("/").unwrap_or(directory));
    // After `chroot`, a process no longer sees it.
    fs::read_link(&root).is_ok_and(|root| root != Path::new("/"))
        || identity(&theirs).is_none()
        || identity(&theirs) == identity(directory)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(line: &str, expected: &str) {
        let found = parse(line.split(' ').map(OsStr::new));
        let text = |path: &Option<PathBuf>| {
            path.as_ref().map_or("-".into(), |path| path.display().to_string())
        };
        let files: Vec<String> =
            found.files.iter().map(|file| file.display().to_string()).collect();
        let kind = match (found.is_brief, found.is_master) {
            (true, _) => "brief",
            (_, true) => "master",
            _ => "single",
        };
        let summary = format!(
            "{kind} {} {} {}",
            files.join("+"),
            text(&found.pid_file),
            text(&found.master_socket)
        );
        assert_eq!(summary, expected, "{line}");
    }

    #[test]
    fn a_command_line_is_read_as_haproxy_reads_it() {
        check("-f haproxy.cfg -p haproxy.pid -sf 12 13", "single haproxy.cfg haproxy.pid -");
        check("-W -S /run/m.sock,mode,600 -f a.cfg", "master a.cfg - /run/m.sock");
        check("-sf 12 -x sockpair@3 -Ws -S unix@m.sock -f a.cfg", "master a.cfg - m.sock");
        check("-S 127.0.0.1:99 -W -f a -f b", "master a+b - -");
        check("-D -- a b", "single a+b - -");
        check("-c -f a", "brief a - -");
        check("-C -f -f a", "single a - -");
    }

    #[test]
    fn a_program_with_another_name_is_recognised_by_its_arguments() {
        for (line, expected) in [
            ("-W -S /run/m.sock -f a.cfg -p a.pid -sf 12 13", true),
            ("-D -f a.cfg -p a.pid", true),
            ("-f a.cfg", false),
            ("haproxy -W -f a.cfg", false),
            ("-p a.pid -- a.cfg", false),
        ] {
            assert_eq!(parse(line.split(' ').map(OsStr::new)).are_of_haproxy(), expected, "{line}");
        }
    }

    #[test]
    fn the_newest_process_that_is_no_worker_is_chosen() {
        let candidate = |pid, parent, started, is_master| Candidate {
            pid,
            origin: os::Process { parent, started, ..os::Process::default() },
            arguments: Arguments { is_master, ..Arguments::default() },
        };
        let found = choose(vec![
            candidate(10, 1, 5, false),
            candidate(21, 20, 9, true),
            candidate(20, 1, 7, true),
            candidate(22, 20, 8, true),
        ])
        .unwrap();
        assert_eq!((found.pid, found.is_master, found.others), (20, true, vec![10]));
        // One whose file has `master-worker`.
        let found = choose(vec![candidate(10, 1, 5, false), candidate(11, 10, 6, false)]).unwrap();
        assert_eq!((found.pid, found.is_master, found.others), (10, true, vec![]));
        assert!(choose(Vec::new()).is_none());
    }

    #[test]
    fn the_origin_of_a_process_is_known() {
        let own = os::Process::read(std::process::id().cast_signed()).unwrap();
        assert_eq!(own.parent, nix::unistd::getppid().as_raw());
        assert!(!own.has_ended && age(own.started).unwrap() < Duration::from_secs(3600));
        let own = nix::sys::resource::getrlimit(nix::sys::resource::Resource::RLIMIT_NOFILE);
        assert_eq!(open_files(std::process::id().cast_signed()), own.ok().map(|(_, hard)| hard));
    }
}
