//! Replays recorded stories (requests with the responses of a real Consul) against the binary, and compares the
//! differences with the list of allowed ones.
//!
//! Stories mostly wait. When all tests run, four are replayed at the same time, the slowest first; each test then gets
//! the result of its own story.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Condvar, Mutex, OnceLock, PoisonError};

use anyhow::{Context, Result, anyhow, bail, ensure};
use serde_json::Value;

use crate::binary::{rutter, workspace};

/// The number of stories that are replayed at the same time.
const AT_ONCE: usize = 4;

/// A time limit within a story that is so short that a slow machine may exceed it. The story is replayed again only if
/// the replay's own timestamps show that the limit was exceeded, and the first step that differs is the late one, with
/// the expected error.
struct ShortTime {
    story: &'static str,
    /// The step that starts the time, and the step that must be answered before it ends.
    steps: (u32, u32),
    seconds: f64,
    /// The difference reported for the late step.
    errors: &'static [&'static str],
    /// The last step that may differ as a consequence.
    last: u32,
}

const fn of_sessions(
    steps: (u32, u32),
    seconds: f64,
    errors: &'static [&'static str],
) -> ShortTime {
    ShortTime { story: "http/42-session-ttl", steps, seconds, errors, last: 21 }
}

/// A response of a recursor, which is cached: its TTL is one less after a second.
const fn of_cached(steps: (u32, u32)) -> ShortTime {
    let errors = &["instead of 77"];
    ShortTime { story: "dns/14-recursors", steps, seconds: 1.0, errors, last: 52 }
}

/// A session with a TTL of one second expires after two, as in Consul. The story sleeps for 1.2 of them.
const SHORT_TIMES: [ShortTime; 11] = [
    of_sessions((1, 4), 2.0, &["invalid session"]),
    of_sessions((2, 5), 2.0, &["invalid session"]),
    of_sessions((3, 6), 2.0, &["invalid session"]),
    of_sessions((1, 8), 2.0, &["status 404 instead of 200", "not found"]),
    of_sessions((2, 9), 2.0, &["key 'Session' is missing", "2 items instead of 3"]),
    of_sessions((8, 14), 2.0, &["key 'Session' is missing"]),
    // The lock-delay of three seconds begins after the list in which the lock was seen.
    of_sessions((9, 16), 3.0, &["true instead of false"]),
    ShortTime {
        story: "http/17-agent-check-updates",
        steps: (54, 55),
        seconds: 1.0,
        errors: &["TTL expired"],
        last: 55,
    },
    of_cached((11, 12)),
    of_cached((30, 50)),
    of_cached((30, 52)),
];

/// How often such a story is replayed: the last time with the server's files in memory, if there is room.
const REPLAYS: usize = 3;

/// What the story's node is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// A server, as it was recorded.
    Server,
    /// A client agent of another server.
    Client,
}

/// The output of `replay.py` for one story.
#[derive(Debug, Default)]
struct Replay {
    /// The differences and the totals.
    text: String,
    /// When each step began and ended, in seconds.
    times: BTreeMap<u32, (f64, f64)>,
}

/// The directory of the stories.
pub fn fixtures() -> PathBuf {
    workspace().join("testing/fixtures/consul")
}

/// All recorded stories, such as `http/07-kv-locks`, in order.
pub fn recorded() -> Result<Vec<String>> {
    let mut stories = Vec::new();
    for kind in ["http", "dns"] {
        for entry in std::fs::read_dir(fixtures().join(kind))? {
            let path = entry?.path();
            let stem =
                path.file_stem().context("a file has a name")?.to_string_lossy().into_owned();
            stories.push(format!("{kind}/{stem}"));
        }
    }
    stories.sort();
    Ok(stories)
}

/// Replays one story with a new server. Only the steps listed in `pending.txt` may differ, and each of them must.
/// On a client agent, those in `on-client.txt` may differ too.
pub fn replay(story: &str, role: Role) -> Result<()> {
    let alone = !all_are_wanted();
    let mut replay =
        if alone { replay_once(story, role, None)? } else { replay_with_the_others(story, role)? };
    let listed = |file| Pending::of(story, &std::fs::read_to_string(fixtures().join(file))?);
    let mut pending = listed("pending.txt")?;
    if role == Role::Client {
        pending.optional = listed("on-client.txt")?.steps;
        pending.steps.extend(&pending.optional);
    }
    for again in 2..=REPLAYS {
        if !pending.was_too_late(story, &replay) {
            break;
        }
        println!("{story} was replayed too slowly and is repeated:\n{}", replay.text);
        replay = replay_once(story, role, (again == REPLAYS).then(room_in_memory).flatten())?;
    }
    pending.judge(story, &replay.text)
}

/// Whether this run needs all stories, so that replaying them in advance is useful.
fn all_are_wanted() -> bool {
    std::env::args()
        .skip(1)
        .all(|word| word.starts_with('-') || word.trim_end_matches("::") == "stories")
}

/// A directory in memory, if it has room for a server and its disk reserve.
fn room_in_memory() -> Option<&'static Path> {
    let memory = Path::new("/dev/shm");
    let stat = nix::sys::statvfs::statvfs(memory).ok()?;
    let free = stat.blocks_available() as u64 * stat.fragment_size() as u64;
    (free >= 256 << 20).then_some(memory)
}

/// Runs `replay.py` for one story, with the server's files in this directory or in the usual temporary one.
fn replay_once(story: &str, role: Role, directory: Option<&Path>) -> Result<Replay> {
    let mut command = Command::new("python3");
    command.envs(directory.map(|directory| ("TMPDIR", directory)));
    command.arg(fixtures().join("replay.py")).arg("--times");
    command.args((role == Role::Client).then_some("--client")).arg("--spawn");
    command.arg(format!("{} agent -config-file {{config}}", rutter().display()));
    command.arg(fixtures().join(format!("{story}.json")));
    let output = command.output().context("python3")?;
    let replay = Replay::of(&String::from_utf8_lossy(&output.stdout))?;
    let complaints = String::from_utf8_lossy(&output.stderr);
    ensure!(replay.text.lines().any(is_tally), "{story}: {}{complaints}", replay.text);
    Ok(replay)
}

impl Replay {
    fn of(output: &str) -> Result<Replay> {
        let mut replay = Replay::default();
        for line in output.lines() {
            let Some(time) = line.strip_prefix("# ") else {
                replay.text += &format!("{line}\n");
                continue;
            };
            let words: Vec<&str> = time.split(' ').collect();
            let [step, began, ended] = words[..] else { bail!("no times: {line}") };
            replay.times.insert(step.parse()?, (began.parse()?, ended.parse()?));
        }
        Ok(replay)
    }

    /// The time from the beginning of one step to the end of another, if both were replayed.
    fn span(&self, (first, last): (u32, u32)) -> Option<f64> {
        Some(self.times.get(&last)?.1 - self.times.get(&first)?.0)
    }
}

/// The results of all stories, replayed by background threads.
#[derive(Default)]
struct Replays {
    texts: Mutex<BTreeMap<String, Result<Replay>>>,
    changed: Condvar,
}

fn replay_with_the_others(story: &str, role: Role) -> Result<Replay> {
    static ALL: [OnceLock<Arc<Replays>>; 2] = [const { OnceLock::new() }; 2];
    let replays = ALL[role as usize].get_or_init(|| replay_all(role));
    let mut texts = replays.texts.lock().unwrap_or_else(PoisonError::into_inner);
    loop {
        match texts.remove(story) {
            Some(text) => return text,
            None => texts = replays.changed.wait(texts).unwrap_or_else(PoisonError::into_inner),
        }
    }
}

fn replay_all(role: Role) -> Arc<Replays> {
    let mut stories = recorded().expect("the fixtures are in the checkout");
    stories.sort_by_key(|story| waits(story));
    let (replays, stories) = (Arc::new(Replays::default()), Arc::new(Mutex::new(stories)));
    for _ in 0..AT_ONCE {
        let (replays, stories) = (replays.clone(), stories.clone());
        std::thread::spawn(move || {
            let next = || stories.lock().unwrap_or_else(PoisonError::into_inner).pop();
            while let Some(story) = next() {
                let text = std::panic::catch_unwind(|| replay_once(&story, role, None));
                let text = text.unwrap_or_else(|_| Err(anyhow!("the replay panicked")));
                replays.texts.lock().unwrap_or_else(PoisonError::into_inner).insert(story, text);
                replays.changed.notify_all();
            }
        });
    }
    replays
}

/// An estimate of how long a story takes, by the number of steps that wait.
fn waits(story: &str) -> usize {
    let text = std::fs::read_to_string(fixtures().join(format!("{story}.json")));
    let story: Value = text.ok().and_then(|t| serde_json::from_str(&t).ok()).unwrap_or_default();
    let steps = story["steps"].as_array().into_iter().flatten();
    let waits = |step: &&Value| {
        ["sleep", "within", "background", "restart"].iter().any(|word| !step[word].is_null())
    };
    steps.filter(waits).count()
}

/// The steps of one story that must differ.
#[derive(Debug, Default, PartialEq)]
struct Pending {
    steps: BTreeSet<u32>,
    /// Those of them that need not.
    optional: BTreeSet<u32>,
    stops: bool,
}

impl Pending {
    /// The rows of one story in the list: `story step feature`, `story first-last feature` or `story stops feature`.
    fn of(story: &str, list: &str) -> Result<Pending> {
        let mut pending = Pending::default();
        for row in rows(list)?.iter().filter(|row| row.story == story) {
            match row.steps {
                Steps::Range(first, last) => pending.steps.extend(first..=last),
                Steps::Stops => pending.stops = true,
            }
        }
        Ok(pending)
    }

    /// Whether the first step that differs and is not listed was too late, by the replay's timestamps, and all other
    /// differences follow from it.
    fn was_too_late(&self, story: &str, replay: &Replay) -> bool {
        let lines = replay.text.lines().filter(|line| !is_tally(line));
        let differences: Option<Vec<_>> = lines.map(|line| Some((step_of(line)?, line))).collect();
        let Some(mut differences) = differences else { return false };
        differences.retain(|(step, _)| !self.steps.contains(step));
        let (Some(first), Some(last)) = (
            differences.iter().map(|line| line.0).min(),
            differences.iter().map(|line| line.0).max(),
        ) else {
            return false;
        };
        SHORT_TIMES.iter().filter(|short| short.story == story).any(|short| {
            let is_error = |line: &str| short.errors.iter().any(|words| line.contains(words));
            short.steps.1 == first
                && last <= short.last
                && differences.iter().any(|(step, line)| *step == first && is_error(line))
                && replay.span(short.steps).is_some_and(|span| span > short.seconds)
        })
    }

    fn judge(&self, story: &str, text: &str) -> Result<()> {
        let mut differing = BTreeSet::new();
        let mut stopped = None;
        for line in text.lines().filter(|line| !is_tally(line)) {
            match step_of(line) {
                Some(step) => drop(differing.insert(step)),
                None => stopped = Some(line),
            }
        }
        let unlisted: Vec<_> = differing.difference(&self.steps).collect();
        if !unlisted.is_empty() {
            let listed = |line: &&str| step_of(line).is_some_and(|step| unlisted.contains(&&step));
            let lines: Vec<_> = text.lines().filter(listed).collect();
            bail!("{story}: {} steps differ:\n{}", unlisted.len(), lines.join("\n"));
        }
        let overdue: Vec<_> = self
            .steps
            .difference(&differing)
            .filter(|step| !self.optional.contains(step))
            .collect();
        ensure!(
            overdue.is_empty(),
            "{story}: steps {overdue:?} pass now; remove them from pending.txt"
        );
        match stopped {
            Some(line) if !self.stops => bail!("{line}"),
            None if self.stops => {
                bail!("{story}: it no longer stops; remove that from pending.txt")
            }
            _ => Ok(()),
        }
    }
}

/// One line of `pending.txt`.
#[derive(Debug)]
struct Row<'a> {
    story: &'a str,
    steps: Steps,
    why: &'a str,
}

#[derive(Debug, Clone, Copy)]
enum Steps {
    Range(u32, u32),
    Stops,
}

fn rows(list: &str) -> Result<Vec<Row<'_>>> {
    let lines = list.lines().filter(|l| !l.trim().is_empty() && !l.starts_with('#'));
    lines.map(|line| row(line).with_context(|| format!("pending.txt: {line:?}"))).collect()
}

fn row(line: &str) -> Result<Row<'_>> {
    let mut words = line.splitn(3, ' ');
    let (Some(story), Some(steps), Some(why)) = (words.next(), words.next(), words.next()) else {
        bail!("a line has a story, its steps and a reason");
    };
    let steps = match (steps, steps.split_once('-')) {
        ("stops", _) => Steps::Stops,
        (_, Some((first, last))) => Steps::Range(first.parse()?, last.parse()?),
        (one, None) => Steps::Range(one.parse()?, one.parse()?),
    };
    Ok(Row { story, steps, why })
}

/// Whether the line is a total such as `12 passed, 3 failed`, not a response that contains "passed, ".
fn is_tally(line: &str) -> bool {
    line.ends_with(" failed") && line.split(' ').next().is_some_and(|n| n.parse::<u32>().is_ok())
}

/// The step of a line of `replay.py` such as `07-kv-locks step 12 (…): …`.
fn step_of(line: &str) -> Option<u32> {
    line.split_once(" step ")?.1.split(' ').next()?.parse().ok()
}

/// The steps that differ on purpose: their number, and how docs/protocols must name each row (`story http/09 33-34`).
pub fn on_purpose() -> Result<(u32, Vec<String>)> {
    let list = std::fs::read_to_string(fixtures().join("pending.txt"))?;
    let (mut count, mut names) = (0, Vec::new());
    for Row { story, steps, why } in rows(&list)? {
        if let (true, Steps::Range(first, last)) = (why.starts_with("difference:"), steps) {
            let (number, _) = story.split_once('-').context("a story has a number and a name")?;
            count += last + 1 - first;
            let steps = if first == last { format!("{first}") } else { format!("{first}-{last}") };
            names.push(format!("story {number} {steps}"));
        }
    }
    Ok((count, names))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIST: &str = "# comment\nhttp/a 3-5 txn\nhttp/a 9 txn\nhttp/b 1 acl\nhttp/c stops txn\n";

    #[test]
    fn the_list_of_pending_steps_takes_ranges() {
        let steps = BTreeSet::from([3, 4, 5, 9]);
        assert_eq!(Pending::of("http/a", LIST).unwrap(), Pending { steps, ..Pending::default() });
        assert!(Pending::of("http/c", LIST).unwrap().stops);
        for wrong in ["http/a 3", "http/a x why", "http/a 3- why"] {
            assert!(Pending::of("http/a", wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn only_a_story_with_a_late_step_is_repeated() {
        const SLOW: &str = "# 1 10.0 10.1\n# 4 10.2 10.3\n# 8 11.6 12.1\n";
        const FAST: &str = "# 1 10.0 10.1\n# 4 10.2 10.3\n# 8 11.6 11.9\n";
        let (sessions, checks) = ("http/42-session-ttl", "http/17-agent-check-updates");
        let gone = "b step 8 (x): status 404 instead of 200: x\n";
        let invalid = "b step 4 (x): status 500 instead of 200: \"invalid session\"\n";
        let replay = |output: &[&str]| Replay::of(&output.concat()).unwrap();
        for (story, output, again) in [
            (sessions, vec![SLOW, gone, "b step 14 (x): x\n9 passed, 2 failed"], true),
            (sessions, vec![FAST, gone, "b step 14 (x): x\n9 passed, 2 failed"], false),
            (sessions, vec![gone], false),
            (sessions, vec![SLOW, "b step 8 (x): status 500 instead of 200: x\n"], false),
            (sessions, vec![SLOW, "b step 3 (x): x\n", gone], false),
            (sessions, vec![SLOW, gone, "b step 22 (x): x\n"], false),
            (sessions, vec![SLOW, gone, "b: stopped: KeyError()\n"], false),
            (sessions, vec![SLOW, invalid], false),
            (sessions, vec!["# 1 10.0 10.1\n# 4 11.9 12.2\n", invalid], true),
            (sessions, vec![SLOW, "21 passed, 0 failed"], false),
            ("http/b", vec![SLOW, gone], false),
        ] {
            let replay = replay(&output);
            assert_eq!(
                Pending::default().was_too_late(story, &replay),
                again,
                "{story} {output:?}"
            );
        }
        let pending = Pending { steps: BTreeSet::from([3]), ..Pending::default() };
        let (listed, late) = ("b step 3 (x): x\n", "b step 55 (x): \"TTL expired\"\n");
        let times = "# 54 1.0 1.1\n# 55 1.2 2.3\n";
        assert!(pending.was_too_late(checks, &replay(&[times, listed, late])));
        assert!(!pending.was_too_late(checks, &replay(&[times, listed])));
    }

    #[track_caller]
    fn check(story: &str, output: &str, complaint: Option<&str>) {
        let judged = Pending::of(story, LIST).unwrap().judge(story, output);
        let message = judged.err().map(|error| error.to_string()).unwrap_or_default();
        assert!(message.contains(complaint.unwrap_or_default()), "{message}");
        assert_eq!(message.is_empty(), complaint.is_none(), "{message}");
    }

    #[test]
    fn exactly_the_listed_steps_must_differ() {
        check("http/b", "b step 1 (GET /): x\n0 passed, 1 failed", None);
        check("http/b", "b step 1 (x): \"an ID is passed, not a name\"\n0 passed, 1 failed", None);
        check("http/b", "1 passed, 0 failed", Some("[1] pass now"));
        check("http/b", "b step 1 (x): x\nb step 2 (x): x\n", Some("1 steps differ:\nb step 2"));
        check("http/b", "b step 1 (x): x\nb: stopped: KeyError()\n", Some("stopped: KeyError"));
        check("http/c", "c: stopped: KeyError()\n", None);
        check("http/c", "1 passed, 0 failed", Some("no longer stops"));
    }
}
