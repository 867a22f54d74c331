//! While something is lastingly wrong, `operator health` at a working server says so. When all is well, it is silent.

use super::reach::Situation;
use super::{CALM_BOUND, Finding, Rule, Subject, TROUBLED_BOUND, is_calm};
use crate::cast::Node;
use crate::chronicle::{Chronicle, HealthReport, Span, Trouble, TroubleSpan};

/// How long the repair of a trouble may take, for example the command that issues a token again.
const REPAIR_TIME: std::time::Duration = std::time::Duration::from_secs(3);

/// The findings about the reports, given the findings about the answers.
pub(super) fn findings(chronicle: &Chronicle, about_answers: &[Finding]) -> Vec<Finding> {
    let troubles = chronicle.troubles.iter();
    let mut findings: Vec<Finding> =
        troubles.filter_map(|trouble| unreported_trouble(chronicle, trouble)).collect();

    match about_answers.iter().find(|finding| finding.rule == Rule::AllAgree) {
        Some(disagreement) => findings.extend(unreported_damage(chronicle, disagreement)),
        None => findings.extend(false_alarm(chronicle)),
    }

    findings
}

/// The word by which a report names a trouble; `None` if the trouble need not be reported.
fn keyword(trouble: Trouble) -> Option<&'static str> {
    match trouble {
        Trouble::Down(node)
        | Trouble::CutOff(node)
        | Trouble::CutFromServers(node)
        | Trouble::DiskFull(node)
        | Trouble::WrongClock(node) => Some(node.name()),
        Trouble::SlowDisk(_) => Some("slow disk"),
        Trouble::Unreachable(orchestrator) => Some(orchestrator.name()),
        Trouble::DnsTokenDeleted | Trouble::ServiceTokenDeleted(_) => Some("token"),
        // Another server can take over, and open connections need no DNS. So these can be harmless.
        Trouble::CutFromOrchestrators(_) | Trouble::SiteDnsDown => None,
        Trouble::Left(_) | Trouble::RolledBack(_) | Trouble::Restore | Trouble::Recovery => None,
    }
}

fn unreported_trouble(chronicle: &Chronicle, entry: &TroubleSpan) -> Option<Finding> {
    let keyword = keyword(entry.trouble)?;
    if is_blurred(chronicle, entry) {
        return None;
    }

    let is_due = |report: &&HealthReport| {
        report.span.from >= entry.span.from + TROUBLED_BOUND
            // A trouble ends when its repair is confirmed, and the repair takes effect before that.
            && report.span.to + REPAIR_TIME <= entry.span.to
            && is_from_a_working_cluster(chronicle, report)
            && is_noticeable(chronicle, entry, report)
    };
    let mentions_it = |text: &String| text.to_lowercase().contains(keyword);

    let mut due = chronicle.health_reports.iter().filter(is_due);
    let silent = due.find(|report| !report.texts.iter().any(mentions_it))?;

    Some(Finding {
        rule: Rule::TroubleIsReported,
        at: silent.span.to,
        subject: Subject::Trouble(entry.trouble),
        detail: format!("{} reported {:?}", silent.server, silent.texts),
    })
}

/// A deleted token shows only while an agent that reaches the servers has an instance with it.
fn is_noticeable(chronicle: &Chronicle, entry: &TroubleSpan, report: &HealthReport) -> bool {
    let Trouble::ServiceTokenDeleted(service) = entry.trouble else { return true };

    // The registration of an instance that starts after the deletion is refused, so no agent has that instance.
    let since_deletion = Span { from: entry.span.from, to: report.span.to };

    let recently = Span::before(report.span.to, CALM_BOUND);
    let is_connected =
        |host| !chronicle.troubles_during(recently).any(|other| other.separates(host));

    chronicle.instances.iter().any(|instance| {
        instance.service == service
            && !instance.is_wrapped
            && instance.is_healthy_throughout(since_deletion)
            && instance.host.is_some_and(is_connected)
    })
}

/// Whether another mishap can have ended or hidden this trouble. For example, a restart ends a pause.
fn is_blurred(chronicle: &Chronicle, entry: &TroubleSpan) -> bool {
    let mut others = chronicle.troubles.iter().filter(|other| *other != entry);

    others.any(|other| {
        let is_same_node =
            entry.trouble.node().is_some_and(|node| other.trouble.node() == Some(node));
        let can_undo_it = is_same_node || other.trouble.is_rewind();
        can_undo_it && other.span.overlaps(entry.span)
    })
}

/// Whether the reporting server has been connected to a majority for long enough to know. Without a majority, no source
/// runs, and a report has a worse thing to tell.
fn is_from_a_working_cluster(chronicle: &Chronicle, report: &HealthReport) -> bool {
    let recently = Span::before(report.span.to, TROUBLED_BOUND);

    Situation::worst_during(chronicle, recently)
        .all(|situation| situation.is_connected(report.server) && situation.has_majority())
}

/// Clients got wrong answers in a calm time, and no server had anything to report.
fn unreported_damage(chronicle: &Chronicle, disagreement: &Finding) -> Option<Finding> {
    let around = Span::before(disagreement.at, CALM_BOUND).extended(CALM_BOUND);
    let mut reports = chronicle.health_reports.iter().filter(|report| report.span.overlaps(around));

    if reports.any(|report| !report.texts.is_empty()) {
        return None;
    }

    Some(Finding {
        rule: Rule::TroubleIsReported,
        at: disagreement.at,
        subject: Subject::Damage(Box::new(disagreement.clone())),
        detail: format!("all servers were silent although {}", disagreement.detail),
    })
}

/// A server that keeps reporting something in a calm time. Like an answer, a report may lag behind the world for a while.
fn false_alarm(chronicle: &Chronicle) -> Option<Finding> {
    Node::SERVERS.into_iter().find_map(|server| {
        let reports = chronicle.health_reports.iter().filter(|report| report.server == server);
        let mut alarmed_since = None;

        for report in reports.filter(|report| report.span.from >= chronicle.watched.from) {
            if report.texts.is_empty() {
                alarmed_since = None;
                continue;
            }

            let since = *alarmed_since.get_or_insert(report.span.from);
            if report.span.from > since + CALM_BOUND && is_calm(chronicle, report.span) {
                return Some(Finding {
                    rule: Rule::CalmIsSilent,
                    at: report.span.to,
                    subject: Subject::Report,
                    detail: format!("{server} reported {:?}", report.texts),
                });
            }
        }

        None
    })
}
