//! Runs the checks of instances that are not registered with the agent, such as those from sources,
//! for their owner.
//!
//! The rules are those of the agent's own checks (`checks`, `probe`), except for features that need
//! the agent's store: TTL checks, alias checks, and deregistration of critical instances.

use crate::checks::{Checks, Input, Kind, Output, Spec, cut_output};
use crate::handle::{Config, Scripts};
use crate::probe::{self, Observation};
use crate::time::Moment;
use algorithms::backoff::Jitter;
use imbl::OrdMap;
use model::{Check, CheckDefinition, Folded, Owner, Status, Text};
use rutter_core::BoxFuture;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use supervisor::Task;
use tokio::sync::{mpsc, watch};
use tokio::task::{Id, JoinError, JoinSet};
use tokio::time::Instant;

/// One check runs here at a time for this many of the agent's limit; further ones wait.
const PER_PROBE: usize = 16;

/// Reasons why a check is not run.
const NEEDS_REPORTS: &str = "a ttl check needs reports, which only the agent accepts";
const NEEDS_AGENT: &str = "alias checks are supported only for services registered with the agent";
const NEEDS_SCRIPTS: &str = "script checks are disabled; set enable_local_script_checks";
const UNSUPPORTED: &str = "this version does not support checks of this kind";

/// Statuses and outputs by check.
type Results = OrdMap<Folded, (Status, Text)>;

/// The checks of one owner, by key.
struct Desired {
    owner: Owner,
    checks: BTreeMap<Folded, Check>,
}

/// Runs checks until it is dropped.
pub struct Prober {
    scripts: Scripts,
    desired: mpsc::UnboundedSender<Desired>,
    results: watch::Receiver<Results>,
}

/// Starts without checks and with the agent's limits. Must be called within a runtime.
pub fn start(config: &Config) -> Prober {
    let (desired, requests) = mpsc::unbounded_channel();
    let (publish, results) = watch::channel(Results::new());
    let runner = Runner {
        config: config.clone(),
        checks: Checks::new(Moment::default(), config.most_probes / PER_PROBE),
        known: HashMap::new(),
        running: JoinSet::new(),
        runs: HashMap::new(),
        publish,
        jitter: Jitter::default(),
        started: Instant::now(),
    };
    Task::reported("prober").may_finish().spawn(runner.run(requests));
    Prober { scripts: config.scripts, desired, results }
}

fn key(owner: &Owner, check: &Check) -> Folded {
    Folded::new(&format!("{owner}\n{}\n{}", check.node, check.id))
}

impl Prober {
    /// Why a definition cannot be run; `None` if it can.
    fn refusal(&self, definition: &CheckDefinition) -> Option<&'static str> {
        match Kind::of(definition) {
            Kind::Ttl(_) => Some(NEEDS_REPORTS),
            Kind::Alias => Some(NEEDS_AGENT),
            Kind::Passive => None,
            Kind::Probe(_) if probe::find(definition).is_none() => Some(UNSUPPORTED),
            Kind::Probe(_) if self.scripts == Scripts::Off && probe::is_script(definition) => {
                Some(NEEDS_SCRIPTS)
            }
            Kind::Probe(_) => None,
        }
    }
}

impl rutter_core::Prober for Prober {
    fn run(&self, owner: &Owner, checks: Vec<Check>) -> Vec<(Check, &'static str)> {
        let mut accepted = BTreeMap::new();
        let mut rejected = Vec::new();
        for check in checks {
            let Some(definition) = check.definition.as_deref() else { continue };
            match self.refusal(definition) {
                Some(why) => rejected.push((check, why)),
                None => drop(accepted.insert(key(owner, &check), check)),
            }
        }
        // If the receiver is gone, the process is shutting down.
        let _ = self.desired.send(Desired { owner: owner.clone(), checks: accepted });
        rejected
    }

    fn result(&self, owner: &Owner, check: &Check) -> Option<(Status, Text)> {
        self.results.borrow().get(&key(owner, check)).cloned()
    }

    fn changed(&self) -> BoxFuture<'static, ()> {
        let mut results = self.results.clone();
        results.mark_unchanged();
        Box::pin(async move {
            if results.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        })
    }
}

/// The state of the task that runs the checks.
struct Runner {
    config: Config,
    checks: Checks,
    known: HashMap<Folded, (Owner, Arc<CheckDefinition>)>,
    running: JoinSet<Observation>,
    runs: HashMap<Id, (Folded, u64)>,
    publish: watch::Sender<Results>,
    jitter: Jitter,
    started: Instant,
}

/// Everything that can wake the task.
enum Event {
    Desired(Desired),
    Ended(Result<(Id, Observation), JoinError>),
    Due,
    Stop,
}

impl Runner {
    async fn run(mut self, mut desired: mpsc::UnboundedReceiver<Desired>) {
        loop {
            let due = self.started + self.checks.next_due().0;
            let event = tokio::select! {
                desired = desired.recv() => desired.map_or(Event::Stop, Event::Desired),
                Some(ended) = self.running.join_next_with_id() => Event::Ended(ended),
                () = tokio::time::sleep_until(due) => Event::Due,
            };
            let now = Moment(self.started.elapsed());
            match event {
                Event::Desired(desired) => self.follow(desired, now),
                Event::Ended(ended) => self.ended(ended, now),
                Event::Due => {
                    let outputs = self.checks.step(Input::Tick, now);
                    self.execute(outputs, now);
                }
                Event::Stop => break,
            }
        }
    }

    /// Checks with an unchanged definition keep their schedule.
    fn follow(&mut self, desired: Desired, now: Moment) {
        let Desired { owner, checks } = desired;
        let gone = self.known.iter().filter(|(id, (of, definition))| {
            let same = |check: &Check| check.definition.as_deref() == Some(&**definition);
            *of == owner && !checks.get(*id).is_some_and(same)
        });
        for id in gone.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.known.remove(&id);
            self.checks.step(Input::Forget(id.clone()), now);
            if !checks.contains_key(&id) {
                self.publish.send_if_modified(|results| results.remove(&id).is_some());
            }
        }
        for (id, check) in checks {
            let Some(definition) = check.definition.as_deref() else { continue };
            if self.known.contains_key(&id) {
                continue;
            }
            let spec = Spec { critical_limit: None, ..Spec::new(&check, Some(definition)) };
            let first = match spec.kind {
                Kind::Probe(interval) => self.jitter.below(interval),
                _ => Duration::ZERO,
            };
            self.known.insert(id.clone(), (owner.clone(), Arc::new(definition.clone())));
            let status = check.status.clone();
            self.checks.step(Input::Watch { id: id.clone(), spec, status, first }, now);

            // A check is critical by default, so that status proves nothing until a run has left an output.
            let is_known = check.status != Status::Critical || !check.output.is_empty();
            if self.config.resumes_statuses && is_known {
                self.checks.step(Input::Resume { id, status: Some(check.status), first }, now);
            }
        }
    }

    fn ended(&mut self, ended: Result<(Id, Observation), JoinError>, now: Moment) {
        let (task, observation) = match ended {
            Ok(ended) => ended,
            Err(lost) => (lost.id(), Observation::critical("the check could not be run")),
        };
        let Some((id, run)) = self.runs.remove(&task) else { return };
        let Observation { status, output } = observation;
        let outputs = self.checks.step(Input::Ran { id, run, status, output }, now);
        self.execute(outputs, now);
    }

    fn execute(&mut self, outputs: Vec<Output>, now: Moment) {
        for output in outputs {
            match output {
                Output::Run { id, run } => self.start(id, run, now),
                Output::Result { id, status, output } => self.result(id, status, output),
                // The owner of the instance decides when to remove it.
                Output::Reap { .. } => {}
            }
        }
    }

    fn start(&mut self, id: Folded, run: u64, now: Moment) {
        let definition = self.known.get(&id).map(|(_, definition)| Arc::clone(definition));
        // Scripts were rejected with their definition if they are disabled.
        match probe::prepare(definition, true, &self.config) {
            Ok(prepared) => {
                let task = self.running.spawn(prepared.result);
                self.runs.insert(task.id(), (id, run));
            }
            Err(Observation { status, output }) => {
                let outputs = self.checks.step(Input::Ran { id, run, status, output }, now);
                self.execute(outputs, now);
            }
        }
    }

    /// Only a new status is published: an output that changes with each run is not worth a log
    /// entry.
    fn result(&mut self, id: Folded, status: Status, output: String) {
        let output = match self.config.discard_output {
            true => Text::EMPTY,
            false => cut_output(output, self.config.output_max_size).as_str().into(),
        };
        self.publish.send_if_modified(|results| {
            let is_new = results.get(&id).is_none_or(|(known, _)| *known != status);
            if is_new {
                results.insert(id, (status, output));
            }
            is_new
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{Nanos, Text};
    use rutter_core::Prober as _;
    use std::net::TcpListener;

    fn check(id: &str, definition: CheckDefinition) -> Check {
        let definition = Some(Box::new(definition));
        Check { node: "n1".into(), id: id.into(), definition, ..Check::default() }
    }

    fn tcp(port: u16) -> CheckDefinition {
        let tcp = Text::new(format!("127.0.0.1:{port}"));
        CheckDefinition { tcp, interval: Nanos::seconds(1), ..CheckDefinition::default() }
    }

    async fn until(prober: &Prober, owner: &Owner, of: &Check, expected: Option<&Status>) {
        let reached = async {
            loop {
                let changed = prober.changed();
                let found = prober.result(owner, of).map(|(status, _)| status);
                if found.as_ref() == expected {
                    return;
                }
                changed.await;
            }
        };
        let reached = tokio::time::timeout(Duration::from_secs(30), reached).await;
        assert!(reached.is_ok(), "{:?}", prober.result(owner, of));
    }

    #[tokio::test]
    async fn a_check_runs_for_its_owner_until_it_is_removed() {
        let prober = start(&Config::new("n1".into()));
        let ours = Owner::new("source/file/a");
        let theirs = Owner::new("source/file/b");
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let open = check("Up", tcp(listener.local_addr().expect("it listens").port()));
        assert_eq!(prober.run(&ours, vec![open.clone()]), []);
        until(&prober, &ours, &open, Some(&Status::Passing)).await;
        assert_eq!(prober.run(&theirs, Vec::new()), []);
        drop(listener);
        until(&prober, &ours, &open, Some(&Status::Critical)).await;
        assert_eq!(prober.run(&ours, Vec::new()), []);
        until(&prober, &ours, &open, None).await;
    }

    #[tokio::test]
    async fn checks_that_need_the_agent_are_rejected() {
        let prober = start(&Config::new("n1".into()));
        let ttl = CheckDefinition { ttl: Nanos::seconds(9), ..CheckDefinition::default() };
        let script = CheckDefinition {
            script_args: vec!["true".into()],
            interval: Nanos::seconds(1),
            ..CheckDefinition::default()
        };
        let checks = vec![check("ttl", ttl), check("script", script), check("tcp", tcp(1))];
        let rejected = prober.run(&Owner::new("source/file/a"), checks);
        let rejected: Vec<_> =
            rejected.iter().map(|(check, why)| (check.id.as_str(), *why)).collect();
        assert_eq!(rejected, [("ttl", NEEDS_REPORTS), ("script", NEEDS_SCRIPTS)]);
    }
}
