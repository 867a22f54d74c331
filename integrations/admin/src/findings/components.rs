//! Publishes the findings of this node's sources, sinks and subscribers.
//!
//! They are polled from outside, because a source or sink that hangs or has died cannot report that itself.

use rutter_core::{Component, Finding, FindingKind, Reporter, Severity, SourceReport};
use rutter_http::Context;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const SHORTEST_PERIOD: Duration = Duration::from_secs(2);
const LONGEST_PERIOD: Duration = Duration::from_secs(10);

/// A pause is this many times as long as the poll before it, which limits the CPU time for a very large source.
const PAUSE_FACTOR: u32 = 200;

/// The most findings of one source or sink with the same cause that are published; the others are counted.
const MAX_OF_A_CAUSE: usize = 3;

/// Keeps the published findings current. Never returns.
pub(super) async fn publish_for_ever(context: &Context) {
    let reporter = Reporter::new();
    let mut period = SHORTEST_PERIOD;

    loop {
        sleep(period).await;

        let began = Instant::now();
        reporter.set(current(context));
        period = (began.elapsed() * PAUSE_FACTOR).clamp(SHORTEST_PERIOD, LONGEST_PERIOD);
    }
}

fn current(context: &Context) -> Vec<Finding> {
    let mut findings = Vec::new();

    for report in context.sources.iter().flat_map(|sources| sources.reports()) {
        let source = Component::Source(format!("{}/{}", report.kind, report.name));
        let mut own = report.findings();
        own.extend(of_loss_guard(&report));
        findings.extend(summarize(&source, own));
    }

    for report in context.sinks.iter().flat_map(|sinks| sinks.reports()) {
        let sink = Component::Sink(format!("{}/{}", report.kind, report.name));
        findings.extend(summarize(&sink, report.diagnostics));
    }

    findings.extend(context.subscribers.iter().flat_map(|protocol| protocol.findings()));
    findings
}

fn of_loss_guard(report: &SourceReport) -> Option<Finding> {
    if report.held == 0 {
        return None;
    }

    let detail = format!("the loss guard retains {} of them", report.held);
    let finding = Finding::failure("many instances have vanished at once", detail);
    Some(finding.with_remedy("check whether they have really ended; if so, wait").into_note())
}

/// Converts the findings of a source or sink into a few that stand alone in the cluster's list.
fn summarize(component: &Component, mut findings: Vec<Finding>) -> Vec<Finding> {
    findings.retain(|finding| finding.kind.is_shared());
    findings.sort_by(|one, other| group(one).cmp(&group(other)).then_with(|| one.cmp(other)));

    let mut summary = Vec::new();
    for alike in findings.chunk_by(|one, other| group(one) == group(other)) {
        summary.extend(alike.iter().take(MAX_OF_A_CAUSE).cloned());

        if alike.len() > MAX_OF_A_CAUSE {
            // The count is about no service, so it must not inherit a subject or a remedy that names one.
            let Finding { kind, severity, cause, .. } = alike[0];
            let count = kind.finding(format!("{} more", alike.len() - MAX_OF_A_CAUSE));
            summary.push(Finding { severity, cause, ..count });
        }
    }

    summary.into_iter().map(|finding| standalone(component, finding.cause, finding)).collect()
}

fn group(finding: &Finding) -> impl Ord {
    (finding.kind, finding.severity, finding.cause)
}

/// Words a finding of a source or sink for the cluster's list. The finding of another node has lost its `cause`.
pub(super) fn standalone(component: &Component, cause: &str, mut finding: Finding) -> Finding {
    let is_failure = finding.kind == FindingKind::Failing && finding.severity == Severity::Problem;
    let verb = if is_failure { "fails" } else { "reports" };

    finding.detail = format!("{component} {verb}: {cause}: {}", finding.public_detail());
    finding.quotes_output = false;
    finding
        .remedy
        .get_or_insert_with(|| format!("see `rutter {}s` on that node", component.word()));

    // One outage shows changing causes, such as timeouts and refusals, and these must not restart the delay.
    if is_failure {
        finding.cause = finding.kind.word();
    }

    finding.about_component(component.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_that_quotes_output_keeps_its_remedy() {
        let remedy = "correct line 3 of HAPROXY_HEAD";
        let finding = Finding::failure("rejected", "hunter2".to_owned()).quoting_output();

        let summary =
            summarize(&Component::Sink("x/a".to_owned()), vec![finding.with_remedy(remedy)]);

        assert_eq!(rutter_core::bounded(summary)[0].remedy(), remedy);
    }

    #[test]
    fn a_summary_counts_repetitions_and_omits_remarks_and_output() {
        let mut all =
            Vec::from_iter((0..9).map(|n| Finding::bad_input("bad label", n.to_string())));
        all.push(Finding::failure("reload failed", "hunter2".to_owned()).quoting_output());
        all.push(Finding::remark("no port", "batch".to_owned()));

        let summary = summarize(&Component::Sink("x/a".to_owned()), all);

        assert_eq!(
            Vec::from_iter(summary.iter().map(|finding| &finding.detail)),
            [
                "the sink x/a fails: reload failed: the output stays on that node",
                "the sink x/a reports: bad label: 0",
                "the sink x/a reports: bad label: 1",
                "the sink x/a reports: bad label: 2",
                "the sink x/a reports: bad label: 6 more",
            ]
        );
    }
}
