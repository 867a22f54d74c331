//! `-follow`: copies the source again whenever a blocking query reports a change.
//!
//! A *part* is one kind of data, such as the catalog or the keys. A *round* reads a part from both systems and writes
//! the differences to the target. The *phase* of a part is stored in rutter, and says in which direction it is copied.
//!
//! Each part has its own loop, so that many keys do not delay a check. The blocking queries only wake the loop: a round
//! reads everything itself, so a change cannot be missed. A round that fails changes nothing more, and is repeated.

use super::inventory::{Direction, LIVENESS};
use super::read::{CHECKS, NODES, QUERIES, SERVICES, keys_path};
use super::record::Phase;
use super::report::Report;
use super::round::{Import, Progress};
use super::row::{Digest, Part};
use super::system::Error;
use client::output::{self, Format};
use client::{Query, Response};
use futures_util::future::join_all;
use http::{Method, StatusCode};
use serde_json::{Value, json};
use std::cell::Cell;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// The wait time of blocking queries.
const WAIT: Duration = Duration::from_secs(30);

/// The wait time for lists in which a change can raise the index without waking a blocking query. Such a change is
/// noticed only when the query times out.
const SHORT_WAIT: Duration = Duration::from_secs(2);

/// The shortest time between two requests for a list that has changed.
const PAUSE: Duration = Duration::from_millis(100);

/// The shortest time between two requests that bring nothing new, and between two reads of the phase.
pub const TICK: Duration = Duration::from_secs(1);

/// The longest time between two rounds, and between two reports of the same failure.
const PERIOD: Duration = Duration::from_secs(30);

/// The longest pause after a round. A long round is followed by a pause of half its time.
const MAX_PAUSE: Duration = Duration::from_secs(5);

/// How often all instances are read, and refused rows are sent, although nothing has changed.
const FULL_PERIOD: Duration = Duration::from_secs(300);

/// The time that a new agent gets to register its instances, before a round withholds the imported instances
/// of its node that it has not registered.
const CLAIM_TIME: Duration = Duration::from_secs(3);

/// Keeps one part of the target up to date with the source.
pub struct Replicator<'f> {
    import: &'f Import,
    part: Part,
    format: Format,
    changed: Notify,
    /// When the target was last known to be up to date.
    current_at: Cell<Option<Instant>>,
    /// The failure of the last round, and when it was reported.
    failure: Cell<Option<(Error, Instant)>>,
}

impl Replicator<'_> {
    /// Creates a replicator, which does nothing until it is run.
    pub fn new(import: &Import, part: Part, format: Format) -> Replicator<'_> {
        Replicator {
            import,
            part,
            format,
            changed: Notify::new(),
            current_at: Cell::new(None),
            failure: Cell::new(None),
        }
    }

    /// Follows until another command changes the phase of the part.
    pub async fn run(&self, progress: Progress) {
        let lists = match self.part {
            Part::Catalog => {
                vec![(NODES.into(), WAIT), (CHECKS.into(), WAIT), (SERVICES.into(), SHORT_WAIT)]
            }
            Part::Keys => self.import.prefixes.iter().map(|it| (keys_path(it), WAIT)).collect(),
            Part::Queries => vec![(QUERIES.into(), WAIT)],
            Part::Config => vec![
                ("/v1/config/service-defaults".into(), SHORT_WAIT),
                (super::read::INTENTIONS.into(), WAIT),
            ],
            Part::Acl => super::acl::KINDS.map(|kind| (kind.list.into(), WAIT)).into(),
        };
        let imports_catalog = self.part == Part::Catalog && self.import.direction == Direction::In;

        tokio::select! {
            () = self.rounds(progress) => {}
            () = self.watch_new_agents(), if imports_catalog => {}
            _ = join_all(lists.iter().map(|(path, wait)| self.watch(path, *wait))) => {}
        }
    }

    /// Makes a round after each change, until the phase of the part has ended.
    async fn rounds(&self, mut progress: Progress) {
        let mut notes = None;
        let mut full_at = Instant::now();

        loop {
            let began = Instant::now();
            if began >= full_at + FULL_PERIOD {
                full_at = began;
                progress.refused.clear();
                self.import.consul.forget_instances();
                self.import.rutter.forget_instances();
            }

            let result = match self.has_ended(progress.phase).await {
                Ok(true) => return,
                Ok(false) => self.import.round(&mut progress).await,
                Err(error) => Err(error),
            };

            let pause = (began.elapsed() / 2).clamp(PAUSE, MAX_PAUSE);
            match result {
                // `has_ended` handles the new phase at the top of the loop.
                Err(Error::PhaseChanged) => continue,
                Err(error) => {
                    self.report_failure(error);
                    sleep(pause.max(TICK)).await;
                    continue;
                }
                Ok(report) => self.report_round(&report, &mut notes),
            }

            self.current_at.set(Some(began));
            sleep(pause).await;

            // Another command's change of the phase wakes nobody, so the phase is polled during the wait.
            while !progress.is_unfinished && began.elapsed() < PERIOD {
                let is_woken = timeout(TICK, self.changed.notified()).await.is_ok();
                if is_woken || self.phase().await != Ok(Some(progress.phase)) {
                    break;
                }
            }
        }
    }

    async fn phase(&self) -> Result<Option<Phase>, Error> {
        let mut store = self.import.store.lock().await;
        store.load(&self.import.rutter.system).await?;
        Ok(store.record.phase(self.part))
    }

    /// Whether another command has changed the phase.
    ///
    /// If rutter has lost the record of an import, this writes the phase again, so that the next round copies everything.
    async fn has_ended(&self, own: Phase) -> Result<bool, Error> {
        let text = match self.phase().await? {
            Some(phase) if phase == own => return Ok(false),
            None if self.import.direction == Direction::In => {
                self.import.enter(&[self.part], own, "").await?;
                return Ok(false);
            }
            None => "the record of the import is gone",
            Some(Phase::Switched) => "switched to rutter",
            Some(Phase::Importing | Phase::Returning) => {
                "another command copies in the other direction"
            }
        };
        self.print(&format!("{text}; following ends"), json!({ "Event": "ended", "Reason": text }));
        Ok(true)
    }

    /// Wakes the loop after an agent has joined rutter, which changes nothing in Consul. Never returns.
    async fn watch_new_agents(&self) {
        let rutter = &self.import.rutter.system;
        let filter = Query::new().with("filter", format!("CheckID == {LIVENESS}"));
        let mut index = 0;
        let mut last_digest = None;

        loop {
            let query = filter.clone().blocking("index", index, WAIT);
            let response = rutter.send(Method::GET, CHECKS, query, Vec::new()).await;
            sleep(CLAIM_TIME).await;

            // The rounds report a rutter that does not respond.
            let Ok(response) = response else { continue };
            index = response.index();

            let digest = Digest::new().bytes(&response.body).finish();
            if last_digest.replace(digest).is_some_and(|before| before != digest) {
                self.changed.notify_one();
            }
        }
    }

    /// Wakes the loop when a list changes or cannot be read. Never returns.
    async fn watch(&self, path: &str, wait: Duration) {
        let source = &self.import.source().system;
        let mut index = 0;
        let mut last = None;
        let mut supports_blocking = true;

        loop {
            let began = Instant::now();
            let is_blocking = index > 0 && supports_blocking;
            let query = if is_blocking {
                Query::new().blocking("index", index, wait)
            } else {
                Query::new()
            };
            let response = source.send(Method::GET, path, query, Vec::new()).await;

            // A server that does not know blocking queries is polled, and tried again after a change.
            let is_unknown = |it: &Response| it.status == StatusCode::NOT_FOUND && it.index() == 0;
            if is_blocking && response.as_ref().is_ok_and(is_unknown) {
                supports_blocking = false;
                sleep(TICK).await;
                continue;
            }

            // Accept a lower index too. After a restore, a query with the old, higher index would not be woken by changes.
            index = response.as_ref().map_or(0, |response| response.index());
            let observed =
                Some(response.ok().map(|it| (it.status, index, list_digest(path, &it.body))));
            let has_changed = observed != last;
            if has_changed {
                supports_blocking = true;
                self.changed.notify_one();
            }
            last = observed;

            let pause = if has_changed && index > 0 { PAUSE } else { TICK };
            sleep_until(began + pause).await;
        }
    }

    /// Prints the changes of a round, and its notes if they differ from the last ones.
    fn report_round(&self, report: &Report, last_notes: &mut Option<Value>) {
        let total = report.total();
        let notes = report.notes_json();
        let has_recovered = self.failure.take().is_some();
        let has_new_notes = last_notes.as_ref() != Some(&notes);
        if !(has_new_notes || has_recovered || total.written + total.removed > 0) {
            return;
        }

        let state = if report.is_clean() { "up to date" } else { "incomplete" };
        let mut lines = vec![format!(
            "{state}: {} written, {} removed, {} unchanged",
            total.written, total.removed, total.unchanged
        )];
        if has_new_notes {
            lines.extend(report.note_lines().iter().map(|line| format!("  {line}")));
        }

        let event =
            json!({ "Event": "round", "Clean": report.is_clean(), "Rows": total, "Notes": notes });
        self.print(&lines.join("\n"), event);
        *last_notes = Some(notes);
    }

    /// Prints a failure, but the same one only once in each [`PERIOD`].
    fn report_failure(&self, error: Error) {
        let last = self.failure.take();
        if last.as_ref().is_some_and(|(known, at)| *known == error && at.elapsed() < PERIOD) {
            self.failure.set(last);
            return;
        }

        let age = self.current_at.get().map(|at| at.elapsed().as_secs());
        let (_, to) = self.import.direction.names();
        let state = match age {
            Some(age) => format!("{to} keeps the data that was read {age}s ago"),
            None => format!("{to} keeps the data that it has"),
        };

        let event = json!({ "Event": "failed", "Error": error.to_string(), "AgeSeconds": age });
        self.print(&format!("{error}; {state}; trying again"), event);
        self.failure.set(Some((error, Instant::now())));
    }

    fn print(&self, text: &str, mut event: Value) {
        let time = format!("{:.0}", jiff::Timestamp::now());
        let part = self.part.name();
        match self.format {
            Format::Pretty => output::print(&format!("{time} {part}: {text}")),
            Format::Json => {
                event["Time"] = time.into();
                event["Part"] = part.into();
                output::print(&output::escaped_json(&event.to_string()));
            }
        }
    }
}

/// A number by which a change in the body of a list is noticed.
fn list_digest(path: &str, body: &[u8]) -> u64 {
    // The tags in the list of services have a random order, so only its length counts.
    if path == SERVICES { body.len() as u64 } else { Digest::new().bytes(body).finish() }
}
