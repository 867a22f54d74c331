//! The steps that are known to differ (`pending.txt`), and the verdict on a replay.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail, ensure};

use super::{Replay, fixtures};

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

/// The steps of one story that must differ.
#[derive(Debug, Default, PartialEq)]
pub struct Pending {
    pub steps: BTreeSet<u32>,
    /// Those of them that need not.
    pub optional: BTreeSet<u32>,
    stops: bool,
}

impl Pending {
    /// The rows of one story in the list: `story step feature`, `story first-last feature` or `story stops feature`.
    pub fn of(story: &str, list: &str) -> Result<Pending> {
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
    pub fn was_too_late(&self, story: &str, replay: &Replay) -> bool {
        let differences = self.unlisted(replay);
        let (Some(first), Some(last)) = (
            differences.iter().map(|line| line.0).min(),
            differences.iter().map(|line| line.0).max(),
        ) else {
            return false;
        };
        SHORT_TIMES.iter().filter(|short| short.story == story).any(|short| {
            let is_error = |line: &str| short.errors.iter().any(|words| line.contains(words));
            replay.stopped.is_none()
                && short.steps.1 == first
                && last <= short.last
                && differences.iter().any(|(step, line)| *step == first && is_error(line))
                && replay.span(short.steps).is_some_and(|span| span > short.seconds)
        })
    }

    fn unlisted<'r>(&self, replay: &'r Replay) -> Vec<&'r (u32, String)> {
        replay.differences.iter().filter(|(step, _)| !self.steps.contains(step)).collect()
    }

    /// Requires that exactly these steps differ.
    pub fn judge(&self, story: &str, replay: &Replay) -> Result<()> {
        let unlisted = self.unlisted(replay).into_iter();
        let lines: String = unlisted.map(|(step, what)| format!("\nstep {step}: {what}")).collect();
        ensure!(lines.is_empty(), "{story} differs:{lines}");
        let differing = replay.differences.iter().map(|(step, _)| *step).collect();
        let overdue: Vec<_> = self
            .steps
            .difference(&differing)
            .filter(|step| !self.optional.contains(step))
            .collect();
        ensure!(
            overdue.is_empty(),
            "{story}: steps {overdue:?} pass now; remove them from pending.txt"
        );
        match &replay.stopped {
            Some(why) if !self.stops => bail!("{story} stopped: {why}"),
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

/// The steps that differ on purpose: their number, and how docs/protocols must name each row (`story http/09 33-34`).
pub fn on_purpose() -> Result<(u32, Vec<String>)> {
    let list = std::fs::read_to_string(fixtures().join("pending.txt"))?;
    let mut count = 0;
    let mut names = Vec::new();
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

    type Times = [(u32, (f64, f64))];

    /// Stands for the end of a story among its differences.
    const STOP: (u32, &str) = (0, "no value");

    fn replay(times: &Times, differences: &[(u32, &str)]) -> Replay {
        let of_steps = differences.iter().filter(|it| **it != STOP);
        Replay {
            differences: of_steps.map(|(step, what)| (*step, (*what).to_owned())).collect(),
            stopped: differences.contains(&STOP).then(|| STOP.1.to_owned()),
            times: times.iter().copied().collect(),
        }
    }

    #[test]
    fn only_a_story_with_a_late_step_is_repeated() {
        const SLOW: &Times = &[(1, (10.0, 10.1)), (4, (10.2, 10.3)), (8, (11.6, 12.1))];
        const FAST: &Times = &[(1, (10.0, 10.1)), (4, (10.2, 10.3)), (8, (11.6, 11.9))];
        let sessions = "http/42-session-ttl";
        let checks = "http/17-agent-check-updates";
        let gone = (8, "status 404 instead of 200: x");
        let invalid = (4, "status 500 instead of 200: \"invalid session\"");
        for (story, replay, again) in [
            (sessions, replay(SLOW, &[gone, (14, "x")]), true),
            (sessions, replay(FAST, &[gone, (14, "x")]), false),
            (sessions, replay(&[], &[gone]), false),
            (sessions, replay(SLOW, &[(8, "status 500 instead of 200: x")]), false),
            (sessions, replay(SLOW, &[(3, "x"), gone]), false),
            (sessions, replay(SLOW, &[gone, (22, "x")]), false),
            (sessions, replay(SLOW, &[gone, STOP]), false),
            (sessions, replay(SLOW, &[invalid]), false),
            (sessions, replay(&[(1, (10.0, 10.1)), (4, (11.9, 12.2))], &[invalid]), true),
            (sessions, replay(SLOW, &[]), false),
            ("http/b", replay(SLOW, &[gone]), false),
        ] {
            assert_eq!(
                Pending::default().was_too_late(story, &replay),
                again,
                "{story} {replay:?}"
            );
        }
        let pending = Pending { steps: BTreeSet::from([3]), ..Pending::default() };
        let listed = (3, "x");
        let late = (55, "TTL expired");
        let times = &[(54, (1.0, 1.1)), (55, (1.2, 2.3))];
        assert!(pending.was_too_late(checks, &replay(times, &[listed, late])));
        assert!(!pending.was_too_late(checks, &replay(times, &[listed])));
    }

    #[track_caller]
    fn check(story: &str, differences: &[(u32, &str)], diagnostic: Option<&str>) {
        let judged = Pending::of(story, LIST).unwrap().judge(story, &replay(&[], differences));
        let message = judged.err().map(|error| error.to_string()).unwrap_or_default();
        assert!(message.contains(diagnostic.unwrap_or_default()), "{message}");
        assert_eq!(message.is_empty(), diagnostic.is_none(), "{message}");
    }

    #[test]
    fn exactly_the_listed_steps_must_differ() {
        check("http/b", &[(1, "x")], None);
        check("http/b", &[], Some("[1] pass now"));
        check("http/b", &[(1, "x"), (2, "x")], Some("differs:\nstep 2"));
        check("http/b", &[(1, "x"), STOP], Some("stopped: no value"));
        check("http/c", &[STOP], None);
        check("http/c", &[], Some("no longer stops"));
    }
}
