//! Follows one leading master after the other: its whole state first, then its events.
//!
//! The stream is trusted for changes, the state for everything else: it is read at each interval, when an event is
//! about something unknown, and when tasks are missing without a reason. Events that arrive meanwhile are applied to
//! the new state again, in their order, so that none is lost.

use super::cluster::Effect;
use super::leader::{Leader, Leaders};
use super::records::{Received, Records};
use super::state::Snapshot;
use super::tracker::Tracker;
use futures_util::future::OptionFuture;
use net::client::Body;
use rutter_core::{BoxFuture, Finding};
use sources::deadline::RETRY;
use sources::upstream::{Backoff, UpstreamError};
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout_at};

/// Without events, the state is read sooner for so long after a task began to wait. Between two such reads, the master gets a
/// second, and so many times as long as one takes.
const WAITING: Duration = Duration::from_secs(300);
const REST: u32 = 10;
/// When the state is read again because an event or a loss needs an explanation. The time doubles while reads do not
/// end that need, because a master may not permit to read what it reports.
const SOON: Duration = Duration::from_secs(5);
/// How often it is read while the master still waits for its agents.
const RECOVERY: Duration = Duration::from_secs(30);
/// The most bytes of events that are kept while the state is read.
const MAX_KEPT: usize = 64 << 20;

/// Follows the leading master for ever.
pub async fn follow(mut leaders: Leaders, mut tracker: Tracker, resync: Duration) {
    let mut backoff = Backoff::default();
    loop {
        if let Err(failure) = session(&mut leaders, &mut tracker, resync, &mut backoff).await {
            leaders.distrust();
            tracker.fail(failure);
            wait(backoff.next_wait().min(RETRY), &mut leaders, &mut tracker).await;
        }
    }
}

/// Follows the master that leads now, until another one leads or it fails.
async fn session(
    leaders: &mut Leaders,
    tracker: &mut Tracker,
    resync: Duration,
    backoff: &mut Backoff,
) -> Result<(), Finding> {
    let marks = tracker.marks();
    let began = Instant::now();
    let (leader, snapshot) = tracker.during(leaders.read(marks)).await?;
    tracker.masters.leader_read_at = leader.at();
    tracker.masters.found = leaders.found();
    let took = began.elapsed();
    tracker.discovery_failure = leaders.failure();
    let effect = tracker.replace(snapshot, &[]);
    backoff.reset();
    let stream = tokio::select! {
        stream = tracker.during(leader.subscribe(resync)) => stream,
        () = leaders.replaced() => return Ok(()),
    };
    tracker.stream_failure = stream.as_ref().err().map(|error| {
        Finding::failure(
            "events cannot be followed",
            format!("{error}; the state is read every {resync:?} instead"),
        )
    });
    note(leaders, tracker);
    let Ok(Some(stream)) = stream else {
        let soon = tracker
            .waiting()
            .filter(|since| *since < WAITING)
            .map(|since| (Duration::from_secs(1) + took * REST).max(since / REST));
        let next = next_read(tracker, effect, SOON, resync).min(soon.unwrap_or(resync));
        wait(next.saturating_sub(began.elapsed()).max(took), leaders, tracker).await;
        return Ok(());
    };
    let following = Following {
        leader,
        stream,
        records: Records::default(),
        reading: None,
        last_read: Instant::now(),
        next_read: Instant::now() + next_read(tracker, effect, SOON, resync),
        interval: resync,
        soon: SOON,
    };
    following.run(leaders, tracker).await
}

/// Waits so long, or until another master leads.
async fn wait(limit: Duration, leaders: &mut Leaders, tracker: &mut Tracker) {
    let until = Instant::now() + limit;
    while let Ok(false) = timeout_at(until, tracker.during(leaders.changed())).await {
        note(leaders, tracker);
    }
}

/// Publishes what changed in ZooKeeper.
fn note(leaders: &Leaders, tracker: &mut Tracker) {
    tracker.masters.found = leaders.found();
    tracker.discovery_failure = leaders.failure();
    tracker.changed();
}

/// How long to wait until the state is read again.
fn next_read(tracker: &Tracker, effect: Effect, soon: Duration, interval: Duration) -> Duration {
    let soon = effect.needs_read.then_some(soon);
    let recovery = tracker.is_recovering().then_some(RECOVERY);
    interval.min(soon.or(recovery).unwrap_or(interval))
}

/// A stream of events, and beside it a read of the state.
struct Following {
    leader: Leader,
    stream: Body,
    records: Records,
    reading: Option<Reading>,
    last_read: Instant,
    next_read: Instant,
    interval: Duration,
    /// The present value of [`SOON`].
    soon: Duration,
}

/// A read of the state that is under way.
struct Reading {
    work: BoxFuture<'static, Result<Snapshot, Finding>>,
    /// The events since it began.
    events: Vec<Vec<u8>>,
    size: usize,
}

impl Following {
    async fn run(mut self, leaders: &mut Leaders, tracker: &mut Tracker) -> Result<(), Finding> {
        loop {
            let is_reading = self.reading.is_some();
            let state = OptionFuture::from(self.reading.as_mut().map(|reading| &mut reading.work));
            tokio::select! {
                part = self.stream.next() => {
                    let part = part.map_err(UpstreamError::from)?;
                    let Some(part) = part else { return Err(ended("the master ended the stream")) };
                    self.receive(&part, tracker)?;
                }
                Some(state) = state => self.finish(state?, tracker),
                () = sleep_until(self.next_read), if !is_reading => self.read(tracker),
                is_other = leaders.changed() => match is_other {
                    true => return Ok(()),
                    false => note(leaders, tracker),
                },
                () = tracker.tend() => {}
            }
        }
    }

    /// Begins to read the state.
    fn read(&mut self, tracker: &Tracker) {
        let is_planned = self.last_read.elapsed() >= self.interval;
        self.soon = if is_planned { SOON } else { (self.soon * 2).min(self.interval) };
        self.last_read = Instant::now();
        let work = Box::pin(self.leader.clone().read(tracker.marks()));
        self.reading = Some(Reading { work, events: Vec::new(), size: 0 });
    }

    /// Takes over the records that end in a part of the stream.
    fn receive(&mut self, part: &[u8], tracker: &mut Tracker) -> Result<(), Finding> {
        let mut all = Effect::default();
        let mut unreadable = None;
        for received in self.records.push(part).map_err(|error| ended(&error.to_string()))? {
            let effect = match received {
                // This publishes its change itself.
                Received::Snapshot(snapshot) => {
                    Effect { is_changed: false, ..tracker.replace(*snapshot, &[]) }
                }
                Received::Event(event) => {
                    let effect = tracker.apply(&event);
                    self.keep(event);
                    effect
                }
                Received::Unreadable(error) => {
                    let detail = format!("{error}; the state is read instead");
                    unreadable = Some(Finding::failure("event cannot be read", detail));
                    Effect::UNEXPLAINED
                }
            };
            all.is_changed |= effect.is_changed;
            all.needs_read |= effect.needs_read;
        }
        if all.is_changed {
            tracker.changed();
        }
        if let Some(diagnostic) = unreadable {
            tracker.fail(diagnostic);
        }
        self.plan(all, tracker);
        Ok(())
    }

    /// Keeps an event for the state that is being read. If there are too many, that read is given up.
    fn keep(&mut self, event: Vec<u8>) {
        if let Some(reading) = &mut self.reading {
            reading.size += event.len();
            reading.events.push(event);
            if reading.size > MAX_KEPT {
                self.reading = None;
                self.next_read = Instant::now() + RECOVERY;
            }
        }
    }

    /// Takes over a state with the events since.
    fn finish(&mut self, snapshot: Snapshot, tracker: &mut Tracker) {
        let events = self.reading.take().map(|reading| reading.events).unwrap_or_default();
        self.next_read = self.last_read + self.interval.max(self.last_read.elapsed() * 2);
        let effect = tracker.replace(snapshot, &events);
        self.plan(effect, tracker);
    }

    fn plan(&mut self, effect: Effect, tracker: &Tracker) {
        let next = next_read(tracker, effect, self.soon, self.interval);
        self.next_read = self.next_read.min(Instant::now() + next);
    }
}

fn ended(why: &str) -> Finding {
    Finding::failure("event stream has ended", format!("{why}; it is opened again"))
}

#[cfg(test)]
mod tests;
