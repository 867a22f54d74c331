//! Replays the recordings of the real Marathon in simulated time, and compares all answers with what really ran.
//!
//! `marathon` plays a recording, `readers` runs the source and the reader of `marathon-lb` against it, and `judge` knows
//! the truth. `routes` says where each task belongs. The last two use no code of rutter.

#![allow(clippy::unwrap_used, reason = "clippy does not count the helpers here as tests")]

mod judge;
mod marathon;
mod readers;
mod routes;

use fakes::marathon::recorded::Recording;
use judge::Judge;
use marathon::Marathon;
use readers::{Command, Server};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use testkit::scheduled;

/// The seconds between two comparisons.
const TICK: f64 = 0.25;

/// What happens to the readers during a replay.
#[derive(Debug, Clone, Default)]
struct Trouble {
    /// When the source starts again from the rows in the catalog.
    source_restarts: Vec<f64>,
    /// When the command starts again, without any memory.
    command_restarts: Vec<f64>,
    /// When events are lost although the stream stays open.
    dropped_events: Vec<Range<f64>>,
}

impl Trouble {
    fn drops_event(&self, at: f64) -> bool {
        self.dropped_events.iter().any(|time| time.contains(&at))
    }
}

fn troubles(recording: &Recording) -> Vec<Trouble> {
    let ends = recording.steps.iter().skip(1).map(|step| step.at).chain([f64::INFINITY]);
    let steps: Vec<Range<f64>> =
        recording.steps.iter().zip(ends).map(|(step, end)| step.at..end).collect();
    let mut troubles = vec![Trouble::default()];

    // The readers restart before each step, and the source also while the step takes effect.
    let delays = scheduled::size(vec![6], vec![2, 4, 6, 10]);
    for delay in delays.into_iter().map(|ticks| f64::from(ticks) * TICK) {
        let before = steps.iter().map(|step| step.start - 1.0);
        let during = steps.iter().map(|step| step.start + delay);
        troubles.push(Trouble {
            source_restarts: before.clone().chain(during).collect(),
            command_restarts: before.collect(),
            ..Trouble::default()
        });
    }

    // Every step loses its events in one of these replays, while its neighbours keep theirs.
    let replays = scheduled::size(2, steps.len());
    for first in 0..replays {
        let dropped_events = steps.iter().skip(first).step_by(replays).cloned().collect();
        troubles.push(Trouble { dropped_events, ..Trouble::default() });
    }
    troubles
}

/// Replays a recording once. Returns each wrong answer with the times at which it was given.
async fn replay(
    recording: &Arc<Recording>,
    judge: &Judge,
    trouble: &Trouble,
) -> BTreeMap<String, Range<f64>> {
    let marathon = Arc::new(Marathon::start(Arc::clone(recording), trouble.clone()));
    let mut server = Server::start(&marathon);
    let mut command = Command::start(&marathon);
    let mut wrong = BTreeMap::new();

    let mut now = 0.0;
    while now < recording.end + judge::AFTERMATH {
        let tick = now..now + TICK;
        now = tick.end;
        marathon.reach(now).await;

        let answers = [server.answers(judge.routes()), &command.answers()];
        for complaint in judge.complaints(&answers, now, trouble) {
            wrong.entry(complaint).or_insert(now..now).end = now;
        }

        if trouble.source_restarts.iter().any(|at| tick.contains(at)) {
            server.restart().await;
        }
        if trouble.command_restarts.iter().any(|at| tick.contains(at)) {
            command.restart();
        }
    }
    wrong
}

async fn check(name: &str) {
    let recording = Arc::new(Recording::load(name));
    let judge = Judge::new(name, &recording);
    let mut report = Vec::new();

    for trouble in troubles(&recording) {
        let wrong = replay(&recording, &judge, &trouble).await;
        if !wrong.is_empty() {
            report.push(format!("{name} with {trouble:.1?}:"));
            report.extend(wrong.iter().map(|(what, when)| format!("  {when:?}: {what}")));
        }
    }
    assert!(report.is_empty(), "{}", report.join("\n"));

    let mut seconds = (0..).map(f64::from).take_while(|at| *at < recording.end + judge::AFTERMATH);
    let is_demanding = seconds.any(|at| !judge.complaints(&[], at, &Trouble::default()).is_empty());
    assert!(is_demanding, "the judge accepts a reader that serves nothing");
}

macro_rules! recordings {
    ($($name:ident)*) => {
        $(
            #[tokio::test(start_paused = true)]
            async fn $name() {
                check(&stringify!($name).replace('_', "-")).await;
            }
        )*

        #[test]
        fn every_recording_is_replayed() {
            let directory = std::fs::read_dir(fakes::fixtures::path("marathon/recorded")).unwrap();
            let files = directory.map(|entry| entry.unwrap().path());
            let count = files.filter(|file| file.extension().is_some_and(|end| end == "gz")).count();
            assert_eq!(count, [$(stringify!($name)),*].len());
        }
    };
}

recordings! {
    cancel crash groups health networks never_ready pods ports readiness restart rollback scaling scaling_task_killing
    sidecars tutorials unreachable volume
}
