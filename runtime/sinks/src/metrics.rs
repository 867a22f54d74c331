//! Metrics of the sinks.
//!
//! The loop counts what all sinks have in common; a sink reports the rest through the [`Metrics`] in its `Tools`.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};
use std::sync::Arc;
use std::time::Duration;

/// The metrics of one sink. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Metrics {
    /// The sink as `KIND/NAME`, which is the label of its metrics.
    sink: String,
    all: Arc<Families>,
}

/// The metrics of all sinks.
#[derive(Debug)]
struct Families {
    seconds: Family<Labels, Histogram, fn() -> Histogram>,
    reloads: Family<Labels, Counter>,
    validation_errors: Family<Labels, Counter>,
    excluded_apps: Family<Labels, Gauge>,
    old_workers: Family<Labels, Gauge>,
    commands: Family<Labels, Counter>,
    servers: Family<Labels, Gauge>,
}

/// The sink, and for some metrics one more label.
type Labels = Vec<(&'static str, String)>;

/// How a change is applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Way {
    /// In the running program.
    Runtime,
    /// With a new configuration.
    Reload,
}

/// The end of a reload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reload {
    /// The new configuration is in use.
    Done,
    /// The program kept the old configuration.
    Failed,
    /// It was not attempted, because too many old processes still run.
    Refused,
}

/// The state of a server in a proxy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServerState {
    /// It gets connections.
    Up,
    /// The proxy's own check fails.
    Down,
    /// It keeps its connections and gets no new ones.
    Draining,
    /// It is out of use.
    Maintenance,
}

impl Way {
    fn name(self) -> &'static str {
        match self {
            Way::Runtime => "runtime",
            Way::Reload => "reload",
        }
    }
}

impl Reload {
    fn name(self) -> &'static str {
        match self {
            Reload::Done => "done",
            Reload::Failed => "failed",
            Reload::Refused => "refused",
        }
    }
}

impl ServerState {
    const ALL: [ServerState; 4] =
        [ServerState::Up, ServerState::Down, ServerState::Draining, ServerState::Maintenance];

    fn name(self) -> &'static str {
        match self {
            ServerState::Up => "up",
            ServerState::Down => "down",
            ServerState::Draining => "draining",
            ServerState::Maintenance => "maintenance",
        }
    }
}

impl Default for Families {
    fn default() -> Families {
        Families {
            seconds: Family::new_with_constructor(seconds),
            reloads: Family::default(),
            validation_errors: Family::default(),
            excluded_apps: Family::default(),
            old_workers: Family::default(),
            commands: Family::default(),
            servers: Family::default(),
        }
    }
}

/// Buckets from 100 µs, which a single command takes, to 13 s.
fn seconds() -> Histogram {
    Histogram::new(exponential_buckets(0.000_1, 2.0, 18))
}

impl Metrics {
    /// The same metrics for a sink that starts. All values exist from then on, so that rates include the first event.
    pub(crate) fn of(&self, sink: String) -> Metrics {
        let metrics = Metrics { sink, all: Arc::clone(&self.all) };
        let all = &metrics.all;
        for way in [Way::Runtime, Way::Reload] {
            drop(all.seconds.get_or_create(&metrics.and("kind", way.name())));
        }
        for reload in [Reload::Done, Reload::Failed, Reload::Refused] {
            drop(all.reloads.get_or_create(&metrics.and("outcome", reload.name())));
        }
        drop(all.validation_errors.get_or_create(&metrics.labels()));
        metrics.ran_commands(0, 0);
        metrics.set_excluded_apps(0);
        metrics.set_old_workers(0);
        metrics.set_servers(|_| 0);
        metrics
    }

    /// Adds the metrics of all sinks.
    pub(crate) fn register(&self, registry: &mut Registry) {
        let all = &self.all;
        registry.register_with_unit(
            "sink_apply_duration",
            "Time until a change of the catalog was in effect outside, by the way it was applied",
            Unit::Seconds,
            all.seconds.clone(),
        );
        let reloads = "Reloads of a program with a new configuration by outcome";
        registry.register("sink_reloads", reloads, all.reloads.clone());
        let errors = "Configurations that a program rejected when they were validated";
        registry.register("sink_validation_errors", errors, all.validation_errors.clone());
        let commands = "Commands to a running program by outcome";
        registry.register("sink_runtime_commands", commands, all.commands.clone());
        let excluded = "Apps that are not in the configuration because of their errors";
        registry.register("sink_excluded_apps", excluded, all.excluded_apps.clone());
        let old = "Processes with an earlier configuration that still serve connections";
        registry.register("sink_old_workers", old, all.old_workers.clone());
        registry.register("sink_servers", "Servers of a proxy by state", all.servers.clone());
    }

    /// Records how long it took until a change was in effect.
    pub fn applied(&self, way: Way, took: Duration) {
        let labels = self.and("kind", way.name());
        self.all.seconds.get_or_create(&labels).observe(took.as_secs_f64());
    }

    /// Counts a reload.
    pub fn reloaded(&self, reload: Reload) {
        self.all.reloads.get_or_create(&self.and("outcome", reload.name())).inc();
    }

    /// Counts a configuration that the program rejected when it was validated.
    pub fn rejected(&self) {
        self.all.validation_errors.get_or_create(&self.labels()).inc();
    }

    /// Counts commands to the running program.
    pub fn ran_commands(&self, succeeded: u64, failed: u64) {
        for (outcome, count) in [("done", succeeded), ("failed", failed)] {
            self.all.commands.get_or_create(&self.and("outcome", outcome)).inc_by(count);
        }
    }

    /// Sets how many apps are not in the configuration because of their errors.
    pub fn set_excluded_apps(&self, count: usize) {
        self.all.excluded_apps.get_or_create(&self.labels()).set(whole(count));
    }

    /// Sets how many processes with an earlier configuration still serve connections.
    pub fn set_old_workers(&self, count: usize) {
        self.all.old_workers.get_or_create(&self.labels()).set(whole(count));
    }

    /// Sets how many servers have each state.
    pub fn set_servers(&self, count: impl Fn(ServerState) -> usize) {
        for state in ServerState::ALL {
            let labels = self.and("state", state.name());
            self.all.servers.get_or_create(&labels).set(whole(count(state)));
        }
    }

    /// Removes the present values of a sink that has ended.
    pub(crate) fn remove(&self) {
        self.all.excluded_apps.remove(&self.labels());
        self.all.old_workers.remove(&self.labels());
        for state in ServerState::ALL {
            self.all.servers.remove(&self.and("state", state.name()));
        }
    }

    fn labels(&self) -> Labels {
        vec![("sink", self.sink.clone())]
    }

    fn and(&self, label: &'static str, value: &str) -> Labels {
        vec![("sink", self.sink.clone()), (label, value.to_owned())]
    }
}

fn whole(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(metrics: &Metrics) -> String {
        let mut registry = Registry::default();
        metrics.register(&mut registry);
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).expect("encodes");
        text.lines().filter(|line| !line.starts_with('#')).map(|line| format!("{line}\n")).collect()
    }

    #[test]
    fn each_sink_has_its_own_values() {
        let metrics = Metrics::default();
        let edge = metrics.of("haproxy/edge".to_owned());
        let other = metrics.of("haproxy/other".to_owned());
        edge.reloaded(Reload::Done);
        edge.reloaded(Reload::Done);
        other.reloaded(Reload::Failed);
        edge.ran_commands(3, 1);
        edge.set_excluded_apps(2);
        edge.set_servers(|state| if state == ServerState::Up { 5 } else { 0 });
        let all = text(&metrics);
        for line in [
            "sink_reloads_total{sink=\"haproxy/edge\",outcome=\"done\"} 2\n",
            "sink_reloads_total{sink=\"haproxy/other\",outcome=\"failed\"} 1\n",
            "sink_runtime_commands_total{sink=\"haproxy/edge\",outcome=\"failed\"} 1\n",
            "sink_excluded_apps{sink=\"haproxy/edge\"} 2\n",
            "sink_servers{sink=\"haproxy/edge\",state=\"up\"} 5\n",
        ] {
            assert!(all.contains(line), "{line} in\n{all}");
        }
    }

    #[test]
    fn a_sink_that_ended_has_no_present_values() {
        let metrics = Metrics::default().of("haproxy/edge".to_owned());
        let present = ["sink_excluded_apps{", "sink_old_workers{", "sink_servers{"];
        let all = text(&metrics);
        assert!(present.iter().all(|name| all.contains(name)), "{all}");
        metrics.remove();
        let all = text(&metrics);
        assert!(!present.iter().any(|name| all.contains(name)), "{all}");
    }
}
