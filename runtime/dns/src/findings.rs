//! The findings about DNS. A task polls for most of them, so that no query pays for a report.

use crate::live::Live;
use rutter_core::{Finding, FindingKind, Reporter};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

const PERIOD: Duration = Duration::from_secs(2);

/// Longer than a silent recursor is avoided, so that it has had a second chance before it is reported.
const DELAY: Duration = Duration::from_secs(15);

/// How long after the last failure of a socket its finding ends.
const FAILURE_MEMORY: Duration = Duration::from_secs(10);

impl Live {
    /// Keeps the findings about recursors and hosted zones current. Never returns.
    pub async fn report_findings(self) {
        let reporter = Reporter::after(DELAY);

        loop {
            tokio::time::sleep(PERIOD).await;

            let options = Arc::clone(&self.settings.load());
            let recursors = options.routes.all().cloned();
            let examinations =
                JoinSet::from_iter(recursors.map(|it| async move { it.examine().await }));
            let mut findings = Vec::from_iter(examinations.join_all().await.into_iter().flatten());

            findings.extend(options.routes.unused.iter().map(|address| {
                FindingKind::ConfigNotApplied
                    .finding(format!("the recursor {address} is this node itself, and is not used"))
                    .with_remedy("name another resolver as the recursor, and run `rutter reload` on that node")
                    .into_note()
            }));
            findings.extend(self.of_hidden_zones());

            // Several zones can share a recursor.
            findings.sort();
            findings.dedup();
            reporter.set(findings);
        }
    }

    fn of_hidden_zones(&self) -> Option<Finding> {
        let zone = self.table.load().zones.hidden().into_iter().next()?;
        let detail = format!(
            "the hosted zone {zone} is not served, because it is inside a domain of the agent"
        );
        let remedy = "delete that zone or namespace, and create it under another name";

        Some(FindingKind::ConfigNotApplied.finding(detail).with_remedy(remedy))
    }
}

/// Reports that a socket could not be read, or could not accept a connection.
#[cold]
pub(crate) fn socket_failed(error: &std::io::Error) {
    static FAILURES: Reporter = Reporter::new();

    let finding = FindingKind::PortUnavailable
        .finding(format!("a socket of DNS keeps failing: {error}"))
        .with_remedy(
            "check the memory and the limit of open files (ulimit -n, LimitNOFILE) of that node",
        );
    FAILURES.repeat(finding, FAILURE_MEMORY);
}

/// Reports a panic that a DNS thread has survived.
#[cold]
pub(crate) fn thread_panicked() {
    static PANICS: Reporter = Reporter::new();

    let finding = FindingKind::TaskFailed.finding("a bug in rutter keeps dropping DNS queries");
    PANICS.repeat(finding, FAILURE_MEMORY);
}
