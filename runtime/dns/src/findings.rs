//! The findings about DNS. A task polls for most of them, so that no query pays for a report.

use crate::live::Live;
use rutter_core::{Finding, FindingKind, Reporter};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

const PERIOD: Duration = Duration::from_secs(2);

const DNS_PORT: u16 = 53;

/// Longer than a silent recursor is avoided, so that it has had a second chance before it is reported.
const DELAY: Duration = Duration::from_secs(15);

/// How long after the last failure of a socket its finding ends.
const FAILURE_MEMORY: Duration = Duration::from_secs(10);

impl Live {
    /// Keeps the findings about recursors and hosted zones current. Never returns.
    pub async fn report_findings(self) {
        let reporter = Reporter::after(DELAY);
        let exposure = Reporter::immediate();

        loop {
            tokio::time::sleep(PERIOD).await;
            exposure.set(self.of_exposure());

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
            findings.extend(self.of_forwarded_zones());

            // Several zones can share a recursor.
            findings.sort();
            findings.dedup();
            reporter.set(findings);
        }
    }

    /// Reports a listener that seems to publish a public zone, and so shows everything else to the same clients.
    ///
    /// With a public listener, the zone is published there. Adopted zones do not count, because every agent has them.
    fn of_exposure(&self) -> Option<Finding> {
        if self.has_public_listener {
            return None;
        }

        let reachable = self.own.iter().filter(|it| !it.ip().to_canonical().is_loopback());
        let address = reachable.max_by_key(|it| it.port() == DNS_PORT)?;

        let encoder = self.table.encoder();
        let zones = Arc::clone(&self.table.load().zones);
        let zone = zones.public().find(|zone| !encoder.is_adopted(zone.number))?.apex.domain();

        let options = self.settings.load();
        let recursors = if options.recurses { " and the recursors" } else { "" };
        let detail = format!(
            "anyone who reaches {address} for the public zone {zone} also gets all names in {}{recursors}",
            options.domain.domain()
        );
        let remedy = "on that node, set ports.dns_public = 53 and addresses.dns_public to the address that the zone is \
                      delegated to, move addresses.dns to loopback or an internal address, and run `rutter restart`";
        let finding = FindingKind::DnsExposed.finding(detail).with_remedy(remedy);

        // A delegation cannot name a port, so only an address translation would publish another one.
        Some(if address.port() == DNS_PORT { finding } else { finding.into_note() })
    }

    fn of_forwarded_zones(&self) -> Option<Finding> {
        let view = Arc::clone(&self.table.load().view);
        let zone = self.table.encoder().config().zone_left_to_recursors(&view)?;

        let detail =
            format!("the servers serve the zone {zone}, but this agent asks its recursors for it");
        let remedy =
            "set server_zones to \"all\" or \"none\" on that node, and run `rutter reload` there";
        Some(FindingKind::ConfigNotApplied.finding(detail).with_remedy(remedy).into_note())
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
