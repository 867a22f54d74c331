//! Runs the steps of a scenario against one source, and can interrupt its reader between any two of them.

use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::server::{Launch, Server};
use fakes::systems::{self, System};
use serde_json::Value;
use std::collections::BTreeMap;
use std::ops::Range;

/// The sources that each node reads for itself. They have no lease, so nobody can take them over.
const OF_ONE_NODE: [&str; 2] = ["docker", "file"];

/// The services at a loopback address. Such an instance belongs to the node that reads it, so it moves with the lease.
const ON_LOOPBACK: [&str; 2] = ["consul", "mesos-master"];

/// What happens between the steps of a scenario.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Weather {
    /// Nothing. A single server reads the source.
    Calm,
    /// A client agent reads the source. It is killed and started again, and then another agent takes over.
    Interrupted,
}

/// A system, and the nodes that read it.
pub struct Stage {
    pub kind: &'static str,
    pub system: Box<dyn System>,
    weather: Weather,
    /// The server of the client agents.
    server: Option<Server>,
    /// How the reader is started, and then how its successor is.
    launches: Vec<Launch>,
    reader: Option<Server>,
    /// The output of the readers that have ended.
    earlier_output: String,
}

/// The rows of each instance, with the indexes of their last changes.
type Rows = BTreeMap<String, Value>;

impl Stage {
    /// Starts the system of a kind of source. Nothing reads it yet.
    pub fn new(kind: &'static str, weather: Weather) -> Result<Stage> {
        Ok(Stage {
            kind,
            system: systems::start(kind)?,
            weather,
            server: None,
            launches: Vec::new(),
            reader: None,
            earlier_output: String::new(),
        })
    }

    /// Starts a node that reads the system at this interval.
    pub fn start_reader(&mut self, interval_s: u32) -> Result<()> {
        let keys = self.system.keys(interval_s);

        if self.weather == Weather::Calm {
            self.launches = vec![with_source(Launch::durable(), self.kind, &keys)];
        } else {
            let server = self.server.insert(Launch::durable().start()?);
            self.launches = ["r1", "r2"]
                .map(|name| with_source(Launch::client_of(server, name), self.kind, &keys))
                .into();
        }

        self.reader = Some(self.launches[0].start()?);
        Ok(())
    }

    /// The node that reads the source.
    pub fn reader(&self) -> &Server {
        self.reader.as_ref().expect("the scenario has started a reader")
    }

    /// The server.
    pub fn catalog(&self) -> &Server {
        self.server.as_ref().unwrap_or_else(|| self.reader())
    }

    /// The output of all readers so far.
    pub fn output(&self) -> String {
        format!("{}{}", self.earlier_output, self.reader().process.output())
    }

    /// Ends the last step, whose results the scenario must have waited for, and returns the system for the next one.
    pub fn next_step(&mut self) -> Result<&mut dyn System> {
        self.end_step()?;
        Ok(&mut *self.system)
    }

    /// Makes a step while no reader runs.
    pub fn step_unobserved(&mut self, change: impl FnOnce(&mut dyn System)) -> Result<()> {
        self.end_step()?;

        self.take_reader().kill()?;
        change(&mut *self.system);
        self.reader = Some(self.launches[0].start()?);
        Ok(())
    }

    /// Interrupts the reader, if the weather says so. No row may change.
    pub fn end_step(&mut self) -> Result<()> {
        if self.weather == Weather::Calm {
            return Ok(());
        }

        let before = self.rows()?;

        self.restart()?;
        self.has_rows(&before).context("after a restart")?;

        if !OF_ONE_NODE.contains(&self.kind) {
            self.hand_over()?;
            self.has_rows(&before).context("after a takeover")?;
        }

        Ok(())
    }

    /// Kills the reader and starts it again. Returns when it has tried to read the source.
    fn restart(&mut self) -> Result<()> {
        self.take_reader().kill()?;
        self.reader = Some(self.launches[0].start()?);

        self.wait_for_first_read()
    }

    fn hand_over(&mut self) -> Result<()> {
        self.launches.swap(0, 1);
        let successor = self.launches[0].start()?;
        report(&successor, |report| report["State"] == "standby")?;

        self.take_reader().stop()?;
        self.reader = Some(successor);

        self.wait_for_first_read()
    }

    fn take_reader(&mut self) -> Server {
        self.earlier_output = self.output();
        self.reader.take().expect("the scenario has started a reader")
    }

    /// Waits until the source has failed, or until the catalog has what it lists.
    fn wait_for_first_read(&self) -> Result<()> {
        self.report(|report| report["State"] == "failing" || report["State"] == "current")?;

        // The first pass follows the read at once. Its writes, if it makes any, are ahead of this one.
        self.reader().client().put_ok("/v1/kv/barrier", "").map(drop)
    }

    /// The rows of all instances, except those [`ON_LOOPBACK`].
    pub fn rows(&self) -> Result<Rows> {
        let mut client = self.catalog().client();
        let services = client.get_json("/v1/catalog/services")?;
        let names = services.as_object().context("no services")?.keys();

        let mut rows = Rows::new();
        for name in names.filter(|name| !ON_LOOPBACK.contains(&name.as_str())) {
            let entries = client.get_json(&format!("/v1/health/service/{name}"))?;

            for entry in entries.as_array().context("no instances")? {
                let service = &entry["Service"];
                rows.insert(format!("{name} {}", service["ID"]), service.clone());

                let checks = entry["Checks"].as_array().context("no checks")?;
                for check in checks.iter().filter(|check| check["ServiceID"] != "") {
                    rows.insert(format!("{name} check {}", check["CheckID"]), check.clone());
                }
            }
        }

        Ok(rows)
    }

    /// Checks that no row was added, removed or written.
    pub fn has_rows(&self, expected: &Rows) -> Result<()> {
        let found = self.rows()?;

        for key in expected.keys().chain(found.keys()) {
            let shown = |rows: &Rows| rows.get(key).map_or("nothing".into(), Value::to_string);
            ensure!(
                found.get(key) == expected.get(key),
                "{key} has changed\nfrom {}\n  to {}\n{}",
                shown(expected),
                shown(&found),
                self.output()
            );
        }

        Ok(())
    }

    /// Waits until exactly these tasks of a service pass.
    pub fn serves(&self, service: &str, expected: Range<u32>) -> Result<()> {
        serves(self.catalog(), service, expected).with_context(|| self.output())
    }

    /// Waits until this holds for the reader's report of the source.
    pub fn report(&self, holds: impl Fn(&Value) -> bool) -> Result<Value> {
        report(self.reader(), holds).with_context(|| self.output())
    }
}

/// Adds the source `main`, and keeps its clients away from anything but the system.
pub fn with_source(launch: Launch, kind: &str, keys: &str) -> Launch {
    launch
        .hcl(&format!(r#"source "{kind}" "main" {{ {keys} }}"#))
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .env("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "true")
        .env("NO_PROXY", "127.0.0.1")
}

/// The numbers of the tasks in a response of `/v1/health/service`.
pub fn numbers(server: &Server, query: &str) -> Result<Vec<u32>> {
    let found = server.client().get_json(&format!("/v1/health/service/{query}"))?;
    let number = |entry: &Value| {
        entry["Service"]["ID"].as_str()?.split_once("task")?.1.split(':').next()?.parse().ok()
    };

    let mut numbers: Vec<u32> = found.as_array().into_iter().flatten().filter_map(number).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

/// Waits until exactly these tasks of a service pass.
pub fn serves(server: &Server, service: &str, expected: Range<u32>) -> Result<()> {
    eventually(service, || {
        let found = numbers(server, &format!("{service}?passing"))?;
        ensure!(
            found.iter().copied().eq(expected.clone()),
            "{found:?} instead of {expected:?}: {}",
            report(server, |_| true)?
        );
        Ok(())
    })
}

/// Waits until this holds for a node's report of the source.
pub fn report(server: &Server, holds: impl Fn(&Value) -> bool) -> Result<Value> {
    eventually("the report", || {
        let report = server.client().get_json("/v1/rutter/sources")?[0].clone();
        ensure!(holds(&report), "{report}");
        Ok(report)
    })
}
