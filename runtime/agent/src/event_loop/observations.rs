//! Results of checks: they update the state, and the catalog if the status changed.

use super::{EventLoop, Reply, RunningProbe, Task, answer};
use crate::checks::{Input, Kind, Output, cut_output};
use crate::counters::count;
use crate::handle::Scripts;
use crate::local::{Observed, Operation, Touched, TtlState};
use crate::probe::{self, Limits, Observation};
use crate::store::heartbeats;
use crate::time::{Moment, WallTime};
use model::{CheckId, Folded, Status};
use std::time::Duration;
use tokio::sync::oneshot;
use tracing::{debug, info, warn};

/// The delay until reports on TTL checks are stored, so that several are stored together.
const REPORT_DELAY: Duration = Duration::from_millis(200);

/// A caller that waits for a new result of a check.
pub(super) struct ResultWaiter {
    check: Folded,
    reply: oneshot::Sender<Status>,
}

impl EventLoop {
    /// Sends the next result of a check to `reply`, and runs its probe for that.
    pub(super) fn request_result(&mut self, check: Folded, reply: oneshot::Sender<Status>) {
        let kind = self.local.check(&check).map(|held| held.spec().kind);
        if !matches!(kind, Some(Kind::Probe(_) | Kind::Ttl(_))) {
            return;
        }

        self.result_waiters.retain(|waiter| !waiter.reply.is_closed());
        self.result_waiters.push(ResultWaiter { check: check.clone(), reply });

        let outputs = self.checks.step(Input::RunNow(check), self.now());
        self.execute(outputs);
    }

    fn wake_result_waiters(&mut self, check: &Folded, status: &Status) {
        for waiter in self.result_waiters.extract_if(.., |waiter| waiter.check == *check) {
            // The caller may have given up.
            let _ = waiter.reply.send(status.clone());
        }
    }

    /// Processes a report on a TTL check. It takes effect immediately, and is stored later unless it changes nothing.
    pub(super) fn observe(&mut self, id: CheckId, status: Status, output: String, reply: Reply) {
        let folded = id.fold();
        let spec = self.local.check(&folded).map(|held| held.spec());
        let Some(Kind::Ttl(ttl)) = spec.map(|spec| spec.kind) else {
            // This returns the error, because only TTL checks accept reports.
            let expires = WallTime::default();
            let state = TtlState { id, status, output: output.into(), expires, has_expired: false };
            return answer(Some(reply), self.local.admits(&Operation::TtlState(state)).map(drop));
        };
        count(&self.metrics.reports);
        let output = cut_output(output, self.output_limit(&folded));
        let expires = WallTime::now() + ttl;
        let now = self.now();
        let input = Input::Reported { id: folded.clone(), status: status.clone(), output };
        let before = self.last_report(&folded);
        let mut change = None;
        for output in self.checks.step(input, now) {
            if let Output::Result { id, status, output } = output {
                change = self.result(&id, status, output, Some(expires)).or(change);
            }
        }
        self.wake_result_waiters(&folded, &status);

        let before = before.map(|report| TtlState { expires, ..report });
        if before == self.last_report(&folded) {
            self.note_heartbeat(now);
        } else {
            self.reported.insert(folded);
            self.report_due.get_or_insert(now + REPORT_DELAY);
        }

        match change {
            Some(change) => self.answer_when_visible(change, Some(reply)),
            None => answer(Some(reply), Ok(())),
        }
    }

    fn last_report(&self, check: &Folded) -> Option<TtlState> {
        self.local.check(check)?.ttl_state()
    }

    /// Notes that a report has arrived which is not stored.
    fn note_heartbeat(&mut self, now: Moment) {
        if self.heartbeat_noted.is_none_or(|noted| now.since(noted) >= heartbeats::PERIOD) {
            self.heartbeat_noted = Some(now);
            self.store.note_heartbeats();
        }
    }

    /// Stores all reports with the times at which they expire, before the agent stops.
    pub(super) fn store_last_reports(&mut self) {
        if self.heartbeat_noted.is_none() {
            return self.store_reports();
        }

        self.reported.extend(self.local.checks().map(|(id, _)| id.clone()));
        self.store_reports();
        self.store.forget_heartbeats();
    }

    /// Processes the result of a probe.
    pub(super) fn probe_ended(&mut self, id: Folded, run: u64, observation: Observation) {
        let now = self.now();
        let Observation { status, output } = observation;
        let is_current = self.checks.is_current_run(&id, run);

        let outputs = self
            .checks
            .step(Input::Ran { id: id.clone(), run, status: status.clone(), output }, now);
        self.execute(outputs);

        if is_current {
            self.wake_result_waiters(&id, &status);
        }
    }

    /// Executes the actions that the scheduler returned.
    pub(super) fn execute(&mut self, outputs: Vec<Output>) {
        for output in outputs {
            match output {
                Output::Run { id, run } => self.run_probe(id, run),
                Output::Result { id, status, output } => {
                    self.result(&id, status, output, None);
                    self.store_expiry(id);
                }
                Output::Reap { instance, check } => self.reap(&instance, &check),
            }
        }
    }

    /// Stores that a report has expired, so that a restart does not bring it back.
    fn store_expiry(&mut self, id: Folded) {
        if self.local.check(&id).is_some_and(|held| matches!(held.spec().kind, Kind::Ttl(_))) {
            self.reported.insert(id);
            let due = self.now() + REPORT_DELAY;
            self.report_due.get_or_insert(due);
        }
    }

    /// Passes the latest reports to the store. If one is lost, its check has an older status after a
    /// restart, until the next report or for a TTL.
    pub(super) fn store_reports(&mut self) {
        self.report_due = None;
        for id in std::mem::take(&mut self.reported) {
            if let Some(state) = self.last_report(&id) {
                self.store.append_lazily(&Operation::TtlState(state));
            }
        }
    }

    /// Stores a new result of a check. Returns the number of the change if the catalog must be
    /// updated immediately.
    fn result(
        &mut self,
        id: &Folded,
        status: Status,
        output: String,
        expires: Option<WallTime>,
    ) -> Option<u64> {
        let output = if self.config.discard_output { String::new() } else { output };
        let observed = self.local.observe(id, status, output.into(), expires);
        self.publish.send_replace(self.local.clone());
        if observed != Observed::Nothing {
            let instance = self.local.check(id).map(|held| held.check.instance.fold());
            let now = self.now();
            instance.iter().for_each(|instance| self.aliases.instance_changed(instance, now));
        }
        let delay = self.config.check_update_interval;
        match observed {
            Observed::Nothing => None,
            Observed::Output if !delay.is_zero() => {
                let now = self.now();
                let due = delay / 2 + self.jitter.below(delay / 2);
                self.syncer.output_changed(id, now, due);
                None
            }
            Observed::Output | Observed::Cause | Observed::Status => {
                let touched = Touched { checks: vec![id.clone()], ..Touched::default() };
                let now = self.now();
                Some(self.syncer.changed(&touched, None, now))
            }
        }
    }

    fn run_probe(&mut self, id: Folded, run: u64) {
        let held = self.local.check(&id);
        let may_run_scripts = match self.config.scripts {
            Scripts::On => true,
            Scripts::Local => held.is_some_and(|held| held.defined),
            Scripts::Off => false,
        };
        let definition = held.and_then(|held| held.definition.clone());
        let prepared = match probe::prepare(definition, may_run_scripts, &self.config) {
            Ok(prepared) => prepared,
            Err(failure) => return self.probe_ended(id, run, failure),
        };
        count(&self.metrics.check_runs);
        debug!(check = %id, kind = prepared.kind, "check run");
        let task = self.tasks.spawn(async move { Task::Probed(prepared.result.await) });
        self.probes.insert(task.id(), RunningProbe { check: id, run });
    }

    /// Deregisters an instance that was critical for too long.
    fn reap(&mut self, instance: &Folded, check: &Folded) {
        let Some(held) = self.local.instance(instance) else { return };
        let id = held.id.clone();
        if self.storing.len() >= super::MAX_STORING {
            warn!(instance = %id, "store is behind, deregistering later");
            return;
        }
        info!(instance = %id, %check, "instance critical for too long, deregistered");
        count(&self.metrics.reaped);
        self.change(Operation::Deregister(id), None, None);
    }

    pub(super) fn output_limit(&self, id: &Folded) -> usize {
        let held = self.local.check(id).and_then(|held| held.definition.as_deref());
        held.map_or(self.config.output_max_size, |definition| {
            Limits::of(definition, self.config.output_max_size).output
        })
    }
}
