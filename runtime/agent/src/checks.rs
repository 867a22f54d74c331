//! Schedules all checks and derives their statuses from the results: one pure state machine.
//!
//! There is no task per check. All timers are in one queue, and the caller sleeps until
//! [`Checks::next_due`]. The number of concurrent probes is limited; further ones wait until one
//! ends.
//!
//! Source: Consul, "Health check configuration".

use crate::time::Moment;
use model::{Check, CheckDefinition, Folded, Status};
use reconcile::doctor::outputs::TTL_EXPIRED;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The shortest interval of a check.
pub const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// The most probes that run at a time, unless a lower limit is configured; further ones wait.
pub const MAX_PROBES: usize = 512;
/// How often services that were critical for too long are deregistered.
pub const REAP_PERIOD: Duration = Duration::from_secs(30);
/// The shortest time before a critical service is deregistered; lower values are raised to it.
pub const MIN_CRITICAL_LIMIT: Duration = Duration::from_secs(60);

/// Where the results of a check come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Reports from clients. Without one for this long, the check becomes critical.
    Ttl(Duration),
    /// A probe that runs at this interval.
    Probe(Duration),
    /// The status of other checks.
    Alias,
    /// Nowhere: the check keeps the status that it was registered with.
    Passive,
}

impl Kind {
    /// The kind of check that a definition describes.
    pub fn of(definition: &CheckDefinition) -> Kind {
        if let Some(ttl) = definition.ttl.positive() {
            return Kind::Ttl(ttl);
        }
        if crate::alias::is_alias(definition) {
            return Kind::Alias;
        }
        match definition.interval.positive() {
            Some(interval) => Kind::Probe(interval.max(MIN_INTERVAL)),
            None => Kind::Passive,
        }
    }
}

/// The properties of a check that affect scheduling and its status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Spec {
    /// Where the results come from.
    pub kind: Kind,
    /// Consecutive successes before the status becomes passing or warning.
    pub success_before_passing: u32,
    /// Consecutive failures before the status becomes warning.
    pub failures_before_warning: u32,
    /// Consecutive failures before the status becomes critical.
    pub failures_before_critical: u32,
    /// How long the check may be critical before its instance is deregistered; `None`: forever.
    pub critical_limit: Option<Duration>,
    /// The instance that it belongs to; empty for the node.
    pub instance: Folded,
}

impl Spec {
    /// Creates it from a check and its definition.
    pub fn new(check: &Check, definition: Option<&CheckDefinition>) -> Spec {
        let count = |given: i64| u32::try_from(given.max(0)).unwrap_or(u32::MAX);
        let fallback = CheckDefinition::default();
        let definition = definition.unwrap_or(&fallback);
        let critical = count(definition.failures_before_critical);
        let warning = count(definition.failures_before_warning);
        // A check of the node has no instance to deregister.
        let limit = if check.instance.is_empty() {
            None
        } else {
            definition.deregister_critical_service_after.positive()
        };
        Spec {
            kind: Kind::of(definition),
            success_before_passing: count(definition.success_before_passing),
            failures_before_warning: if warning == 0 { critical } else { warning },
            failures_before_critical: critical,
            critical_limit: limit.map(|limit| limit.max(MIN_CRITICAL_LIMIT)),
            instance: check.instance.fold(),
        }
    }
}

/// An event that affects checks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Input {
    /// A check was added or changed.
    Watch {
        /// The check.
        id: Folded,
        /// Its properties.
        spec: Spec,
        /// Its current status.
        status: Status,
        /// The delay until it is first due: a random part of the interval, or the rest of the TTL.
        first: Duration,
    },
    /// A probe continues after a restart of the agent.
    Resume {
        /// The check.
        id: Folded,
        /// Its status before the restart, if that still holds.
        status: Option<Status>,
        /// The longest delay until it runs.
        first: Duration,
    },
    /// A check was removed.
    Forget(Folded),
    /// A check's probe must run now. A run that has begun earlier does not count.
    RunNow(Folded),
    /// A client reported on a TTL check.
    Reported {
        /// The check.
        id: Folded,
        /// Its status.
        status: Status,
        /// The output in the report.
        output: String,
    },
    /// A probe ended.
    Ran {
        /// The check.
        id: Folded,
        /// The number of the run, from [`Output::Run`].
        run: u64,
        /// Its status.
        status: Status,
        /// The output of the probe.
        output: String,
    },
    /// An alias check was evaluated.
    AliasEvaluated {
        /// The check.
        id: Folded,
        /// The resulting status.
        status: Status,
        /// The output.
        output: String,
    },
    /// The process was suspended or starved for this long. Reports that arrived in time may not
    /// have been read yet, so expired TTLs are extended by that time, once per report.
    Starved(Duration),
    /// Time passed.
    Tick,
}

/// An action for the caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Run this check's probe and report its result with [`Input::Ran`].
    Run {
        /// The check.
        id: Folded,
        /// The number of the run.
        run: u64,
    },
    /// The check has a new result.
    Result {
        /// The check.
        id: Folded,
        /// Its status.
        status: Status,
        /// The output.
        output: String,
    },
    /// This instance was critical for too long and is to be deregistered.
    Reap {
        /// The instance.
        instance: Folded,
        /// The check that was critical.
        check: Folded,
    },
}

/// The state of all checks of an agent.
#[derive(Debug, Default)]
pub struct Checks {
    /// The most probes that run at a time.
    most_probes: usize,
    watched: BTreeMap<Folded, Watched>,
    timers: BTreeSet<(Moment, Folded)>,
    /// Probes that are due, but exceed the limit.
    waiting: VecDeque<Folded>,
    /// Running probes, including those of removed checks.
    running: BTreeSet<u64>,
    runs: u64,
    next_reap: Moment,
}

#[derive(Debug)]
struct Watched {
    spec: Spec,
    /// The output of the last report on a TTL check.
    reported: String,
    due: Option<Moment>,
    /// Whether the TTL was extended since the last report.
    is_extended: bool,
    run: Option<u64>,
    successes: u32,
    failures: u32,
    critical_since: Option<Moment>,
}

impl Checks {
    /// Starts without checks.
    pub fn new(now: Moment, most_probes: usize) -> Checks {
        let next_reap = now + REAP_PERIOD;
        Checks { most_probes: most_probes.clamp(1, MAX_PROBES), next_reap, ..Checks::default() }
    }

    /// When [`Input::Tick`] is due.
    pub fn next_due(&self) -> Moment {
        self.timers.first().map_or(self.next_reap, |(due, _)| self.next_reap.min(*due))
    }

    /// Processes an event. The caller must execute the returned actions in order.
    pub fn step(&mut self, input: Input, now: Moment) -> Vec<Output> {
        match input {
            Input::Watch { id, spec, status, first } => {
                self.watch(id, spec, status, now + first);
                Vec::new()
            }
            Input::Resume { id, status, first } => {
                self.resume(id, status, now + first);
                Vec::new()
            }
            Input::Forget(id) => {
                self.forget(&id);
                Vec::new()
            }
            Input::RunNow(id) => self.run_now(id),
            Input::Reported { id, status, output } => self.reported(id, status, output, now),
            Input::Ran { id, run, status, output } => {
                self.probe_ended(id, run, status, output, now)
            }
            Input::AliasEvaluated { id, status, output } => {
                let watched = self.watched.get_mut(&id);
                watched
                    .map(|watched| watched.set_result(id, status, output, now))
                    .into_iter()
                    .collect()
            }
            Input::Starved(lost) => {
                self.extend_ttls(lost, now);
                Vec::new()
            }
            Input::Tick => self.tick(now),
        }
    }

    /// If a probe's definition is unchanged, its schedule stays as it is. A TTL restarts.
    fn watch(&mut self, id: Folded, spec: Spec, status: Status, first: Moment) {
        if let Some(watched) = self.watched.get_mut(&id)
            && watched.spec == spec
            && matches!(spec.kind, Kind::Probe(_))
        {
            return;
        }
        let earlier = self.forget(&id);
        let since = earlier.and_then(|earlier| earlier.critical_since);
        let due = matches!(spec.kind, Kind::Ttl(_) | Kind::Probe(_)).then_some(first);
        self.timers.extend(due.map(|due| (due, id.clone())));
        let watched = Watched {
            // Counters start at their thresholds, so that the first result becomes the status
            // immediately.
            successes: spec.success_before_passing,
            failures: spec.failures_before_critical,
            // The status is unknown until the first result, so the time until the instance is
            // reaped starts with that.
            critical_since: if status == Status::Critical { since } else { None },
            spec,
            reported: String::new(),
            due,
            is_extended: false,
            run: None,
        };
        self.watched.insert(id, watched);
    }

    fn resume(&mut self, id: Folded, status: Option<Status>, first: Moment) {
        let Some(watched) = self.watched.get_mut(&id) else { return };

        // A known status changes only when a threshold is reached, as it would without the restart.
        match status {
            Some(Status::Critical) => watched.successes = 0,
            Some(_) => watched.failures = 0,
            None => {}
        }

        if let Some(due) = watched.due.filter(|due| *due > first) {
            watched.due = Some(first);
            self.timers.remove(&(due, id.clone()));
            self.timers.insert((first, id));
        }
    }

    /// Whether the result of this run of a probe counts.
    pub fn is_current_run(&self, id: &Folded, run: u64) -> bool {
        self.watched.get(id).is_some_and(|watched| watched.run == Some(run))
    }

    fn run_now(&mut self, id: Folded) -> Vec<Output> {
        let probe =
            self.watched.get_mut(&id).filter(|watched| matches!(watched.spec.kind, Kind::Probe(_)));
        let Some(watched) = probe else { return Vec::new() };

        watched.run = None;
        if let Some(due) = watched.due.take() {
            self.timers.remove(&(due, id.clone()));
        }
        if !self.waiting.contains(&id) {
            self.waiting.push_back(id);
        }

        let mut outputs = Vec::new();
        self.start_waiting(&mut outputs);
        outputs
    }

    fn forget(&mut self, id: &Folded) -> Option<Watched> {
        let watched = self.watched.remove(id)?;
        if let Some(due) = watched.due {
            self.timers.remove(&(due, id.clone()));
        }
        self.waiting.retain(|waiting| waiting != id);
        Some(watched)
    }

    fn reported(&mut self, id: Folded, status: Status, output: String, now: Moment) -> Vec<Output> {
        let Some(watched) = self.watched.get_mut(&id) else { return Vec::new() };
        let Kind::Ttl(ttl) = watched.spec.kind else { return Vec::new() };
        if let Some(due) = watched.due.replace(now + ttl) {
            self.timers.remove(&(due, id.clone()));
        }
        self.timers.insert((now + ttl, id.clone()));
        watched.reported.clone_from(&output);
        watched.is_extended = false;
        vec![watched.set_result(id, status, output, now)]
    }

    fn probe_ended(
        &mut self,
        id: Folded,
        run: u64,
        status: Status,
        output: String,
        now: Moment,
    ) -> Vec<Output> {
        self.running.remove(&run);
        let mut outputs = Vec::new();
        if let Some(watched) = self.watched.get_mut(&id)
            && watched.run == Some(run)
            && let Kind::Probe(interval) = watched.spec.kind
        {
            watched.run = None;
            watched.due = Some(now + interval);
            self.timers.insert((now + interval, id.clone()));
            if let Some(status) = watched.apply_thresholds(status) {
                outputs.push(watched.set_result(id, status, output, now));
            }
        }
        self.start_waiting(&mut outputs);
        outputs
    }

    fn extend_ttls(&mut self, lost: Duration, now: Moment) {
        let over = self.timers.iter().take_while(|(due, _)| *due <= now).cloned();
        for (due, id) in over.collect::<Vec<_>>() {
            let watched = self.watched.get_mut(&id).expect("timers are removed with their check");
            let Kind::Ttl(ttl) = watched.spec.kind else { continue };
            if std::mem::replace(&mut watched.is_extended, true) {
                continue;
            }
            let later = now + lost.min(ttl);
            watched.due = Some(later);
            self.timers.remove(&(due, id.clone()));
            self.timers.insert((later, id));
        }
    }

    fn tick(&mut self, now: Moment) -> Vec<Output> {
        let mut outputs = Vec::new();
        while let Some((due, id)) = self.timers.first().filter(|(due, _)| *due <= now).cloned() {
            self.timers.remove(&(due, id.clone()));
            let watched = self.watched.get_mut(&id).expect("timers are removed with their check");
            watched.due = None;
            if matches!(watched.spec.kind, Kind::Probe(_)) {
                self.waiting.push_back(id);
            } else {
                let output = watched.expired_text();
                outputs.push(watched.set_result(id, Status::Critical, output, now));
            }
        }
        self.start_waiting(&mut outputs);
        if self.next_reap <= now {
            self.next_reap = now + REAP_PERIOD;
            self.reap(now, &mut outputs);
        }
        outputs
    }

    fn start_waiting(&mut self, outputs: &mut Vec<Output>) {
        while self.running.len() < self.most_probes
            && let Some(id) = self.waiting.pop_front()
        {
            let watched = self.watched.get_mut(&id).expect("removed checks are not waiting");
            self.runs += 1;
            watched.run = Some(self.runs);
            self.running.insert(self.runs);
            outputs.push(Output::Run { id, run: self.runs });
        }
    }

    fn reap(&self, now: Moment, outputs: &mut Vec<Output>) {
        let mut reaped = BTreeSet::new();
        for (id, watched) in &self.watched {
            let (Some(limit), Some(since)) = (watched.spec.critical_limit, watched.critical_since)
            else {
                continue;
            };
            if now.since(since) >= limit && reaped.insert(&watched.spec.instance) {
                let instance = watched.spec.instance.clone();
                outputs.push(Output::Reap { instance, check: id.clone() });
            }
        }
    }
}

impl Watched {
    fn set_result(&mut self, id: Folded, status: Status, output: String, now: Moment) -> Output {
        self.critical_since =
            (status == Status::Critical).then(|| self.critical_since.unwrap_or(now));
        Output::Result { id, status, output }
    }

    /// Applies the thresholds to a run's status; `None` if the check keeps its status.
    fn apply_thresholds(&mut self, status: Status) -> Option<Status> {
        if matches!(status, Status::Passing | Status::Warning) {
            self.successes = self.successes.saturating_add(1);
            self.failures = 0;
            return (self.successes >= self.spec.success_before_passing).then_some(status);
        }
        self.failures = self.failures.saturating_add(1);
        self.successes = 0;
        if self.failures >= self.spec.failures_before_critical {
            return Some(Status::Critical);
        }
        (self.failures >= self.spec.failures_before_warning).then_some(Status::Warning)
    }

    /// The output of a TTL check that expired.
    fn expired_text(&self) -> String {
        if self.reported.is_empty() {
            return TTL_EXPIRED.to_owned();
        }
        format!("{TTL_EXPIRED} (last output before timeout follows): {}", self.reported)
    }
}

/// Truncates output to `limit` bytes and notes that in the text, as Consul does.
pub fn cut_output(output: String, limit: usize) -> String {
    if output.len() <= limit {
        return output;
    }
    let end = output.floor_char_boundary(limit);
    format!("{} ... (captured {end} of {} bytes)", &output[..end], output.len())
}

#[cfg(test)]
mod tests;
