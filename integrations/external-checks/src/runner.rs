//! Runs the checks while this server leads, and writes the statuses that change. A new leader goes on from the catalog.

use catalog::{Command, Condition, Expectation, Operation, RowName, View};
use model::{Author, Check, CheckDefinition, Index, Nanos, Origin, Owner, Row, Tenant};
use rutter_core::{CatalogAccess, FindingKind, Prober, Proposal, Reporter, WriteError};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use tracing::{debug, warn};

/// The time between two passes. A pass reads all checks of the catalog if any has changed.
const PERIOD: Duration = Duration::from_secs(1);

/// The interval of a check that names none, as in consul-esm.
const DEFAULT_INTERVAL: Nanos = Nanos::seconds(30);

/// A check in the catalog that is run here.
struct Target {
    row: Arc<Row<Check>>,
    /// What the prober runs.
    probe: Check,
}

pub struct Runner {
    access: CatalogAccess,
    prober: agent::Prober,
    targets: Vec<Target>,
    /// The index of the checks from which the targets were made; `None` while this server does not lead.
    read_at: Option<Index>,
}

impl Runner {
    pub fn new(access: CatalogAccess, prober: agent::Prober) -> Runner {
        Runner { access, prober, targets: Vec::new(), read_at: None }
    }

    /// Runs until the future is dropped.
    pub async fn run(mut self) {
        let reporter = Reporter::new();

        loop {
            self.follow_catalog().await;

            // The next pass repeats what fails.
            if let Err(error) = self.write_results().await {
                warn!(%error, "result of an external check not written");
                let detail = format!("the results of external checks are not written: {error}");
                reporter.set([FindingKind::Failing.finding(detail)]);
            } else {
                reporter.clear();
            }

            sleep(PERIOD).await;
        }
    }

    async fn follow_catalog(&mut self) {
        let view = self.access.reader.view();
        let index = self.access.reader.leadership().is_leader.then(|| view.tables().checks);
        if index == self.read_at {
            return;
        }

        self.read_at = index;
        self.targets = match index {
            Some(_) => {
                tokio::task::spawn_blocking(move || targets(&view)).await.unwrap_or_default()
            }
            None => Vec::new(),
        };

        debug!(checks = self.targets.len(), "running external checks");
        self.prober.run(
            &Owner::leader(),
            self.targets.iter().map(|target| target.probe.clone()).collect(),
        );
    }

    async fn write_results(&self) -> Result<(), WriteError> {
        for Target { row, probe } in &self.targets {
            let Some((status, output)) = self.prober.result(&Owner::leader(), probe) else {
                continue;
            };
            if status == row.status && output == row.output {
                continue;
            }

            let command =
                Command::PutCheck(Box::new(Check { status, output, ..row.claim.clone() }));
            let author =
                Author { actor: "leader".into(), origin: Origin::Leader, ..Author::default() };
            let proposal =
                Proposal::explicit(author, row.owner.clone(), vec![if_unchanged(row, command)]);
            self.access.writer.propose(proposal).await?;
        }
        Ok(())
    }
}

/// Makes a command depend on its check, so that a result never undoes what a client has written meanwhile.
fn if_unchanged(row: &Row<Check>, command: Command) -> Command {
    let expectation = Expectation {
        row: RowName::Check(row.node.clone(), row.id.clone()),
        is: Condition::ChangedAt(row.modified),
    };

    Command::Transact(vec![Operation {
        expects: Some(expectation),
        does: Some(Box::new(command)),
        shows: None,
    }])
}

fn targets(view: &View) -> Vec<Target> {
    let checks = view.checks(Tenant::DEFAULT).map(|found| found.value).unwrap_or_default();

    // Agents and sources run their own checks.
    let of_clients = checks.into_iter().filter(|row| !row.owner.reconciles());
    let target = |row: &Arc<Row<Check>>| {
        let definition = http_or_tcp(row.definition.as_ref()?)?;
        let probe = Check { definition: Some(Box::new(definition)), ..row.claim.clone() };
        Some(Target { row: Arc::clone(row), probe })
    };

    of_clients.filter_map(target).collect()
}

/// Only the fields of an HTTP or TCP check. The catalog validates no definition, so one may also name a script.
fn http_or_tcp(given: &CheckDefinition) -> Option<CheckDefinition> {
    if given.http.is_empty() && given.tcp.is_empty() {
        return None;
    }

    Some(CheckDefinition {
        http: given.http.clone(),
        header: given.header.clone(),
        method: given.method.clone(),
        body: given.body.clone(),
        disable_redirects: given.disable_redirects,
        tcp: given.tcp.clone(),
        tcp_use_tls: given.tcp_use_tls,
        tls_server_name: given.tls_server_name.clone(),
        tls_skip_verify: given.tls_skip_verify,
        interval: if given.interval.0 > 0 { given.interval } else { DEFAULT_INTERVAL },
        timeout: given.timeout,
        success_before_passing: given.success_before_passing,
        failures_before_warning: given.failures_before_warning,
        failures_before_critical: given.failures_before_critical,
        output_max_size: given.output_max_size,
        ..CheckDefinition::default()
    })
}
