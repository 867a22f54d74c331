//! While something is lastingly wrong, `operator health` at a working server says so. When all is well, it is silent.

use std::time::Duration;

use super::reach::Situation;
use super::{
    CALM_BOUND, Finding, GOSSIP_BOUND, LABEL_GRACE, Rule, Subject, TROUBLED_BOUND, is_calm, routes,
    sites,
};
use crate::cast::{Node, Service};
use crate::chronicle::{Chronicle, HealthReport, ReportEntry, Span, Trouble, TroubleSpan};

/// How long the repair of a trouble may take, for example the command that issues a token again.
const REPAIR_TIME: Duration = Duration::from_secs(3);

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

/// The entry by which a report names a trouble.
pub(super) struct Expected {
    /// Any of these kinds from `findings.md`.
    pub kinds: &'static [&'static str],
    pub subject: Named,
}

pub(super) enum Named {
    /// It is in the entry's list of nodes.
    Node(Node),
    /// A report has no field for a source, a service or a token, so this is a word of the entry's text.
    Word(&'static str),
    /// It is anywhere in the entry's text. A sink names a file in its remedy, because HAProxy's output stays on its node.
    Phrase(&'static str),
}

impl Expected {
    /// `None` if the trouble need not be reported.
    pub fn of(trouble: Trouble) -> Option<Expected> {
        match trouble {
            Trouble::DatacentersCut | Trouble::Down(Node::T1) => {
                Expected::naming("dc2", &["datacenter"])
            }
            Trouble::Down(node) | Trouble::Lost(node) | Trouble::CutOff(node)
                if node.is_server() =>
            {
                Expected::about(node, &["server-down", "server-silent", "members-failed"])
            }
            Trouble::Down(node) | Trouble::Lost(node) | Trouble::CutOff(node) => {
                Expected::about(node, &["members-failed"])
            }
            Trouble::CutFromServers(node) if node.is_server() => {
                Expected::about(node, &["server-silent", "link-down"])
            }
            Trouble::CutFromServers(node) => Expected::about(node, &["agent-silent"]),
            // If that server leads, the findings name the nodes that it cannot gossip with.
            Trouble::GossipClosed(node) if node.is_server() => None,
            Trouble::GossipClosed(node) => Expected::about(node, &["no-gossip"]),
            Trouble::DiskFull(node) if node.is_server() => Expected::about(node, &["disk-full"]),
            Trouble::DiskFull(node) => Expected::about(node, &["agent-disk"]),
            Trouble::WrongClock(node) => Expected::about(node, &["clock"]),
            Trouble::SlowDisk(node) => Expected::about(node, &["disk-slow"]),
            Trouble::Unreachable(system) => Expected::naming(system.name(), &["failing"]),
            Trouble::DnsTokenDeleted => Expected::naming("dns", &["token-gone"]),
            Trouble::ServiceTokenDeleted(service) => {
                Expected::naming(service.name(), &["token-gone"])
            }
            Trouble::BadTemplate(template) => Expected::saying(template.file_name(), &["failing"]),
            // The name of the site would not do, because its mistyped label has a finding of its own.
            Trouble::LabelsDiffer => Expected::saying("different labels", &["bad-input"]),
            Trouble::InstanceFails => Expected::saying("kiosk-sick", &["instance-ejected"]),
            // Another server can take over, and open connections need no DNS. So these can be harmless.
            Trouble::CutFromOrchestrators(_) | Trouble::SiteDnsDown => None,
            Trouble::Left(_)
            | Trouble::NoCheckResults(_)
            | Trouble::RolledBack(_)
            | Trouble::Wiped(_)
            | Trouble::Rebuilding(_)
            | Trouble::Restore
            | Trouble::Recovery => None,
        }
    }

    fn about(node: Node, kinds: &'static [&'static str]) -> Option<Expected> {
        Some(Expected { kinds, subject: Named::Node(node) })
    }

    fn naming(word: &'static str, kinds: &'static [&'static str]) -> Option<Expected> {
        Some(Expected { kinds, subject: Named::Word(word) })
    }

    fn saying(phrase: &'static str, kinds: &'static [&'static str]) -> Option<Expected> {
        Some(Expected { kinds, subject: Named::Phrase(phrase) })
    }

    fn matches(&self, entry: &ReportEntry) -> bool {
        let causes = entry.text.split(". Remedy: ").next().unwrap_or_default();

        let names_subject = match self.subject {
            Named::Node(node) => entry.nodes.iter().any(|name| name == node.name()),
            Named::Word(word) => {
                let mut words = causes.split(|it: char| !it.is_alphanumeric());
                words.any(|it| it.eq_ignore_ascii_case(word))
            }
            Named::Phrase(phrase) => entry.text.contains(phrase),
        };

        // An entry names five causes, and counts the others.
        self.kinds.contains(&entry.kind.as_str()) && (names_subject || causes.ends_with(" more"))
    }
}

fn unreported_trouble(chronicle: &Chronicle, entry: &TroubleSpan) -> Option<Finding> {
    let expected = Expected::of(entry.trouble)?;
    if is_blurred(chronicle, entry) {
        return None;
    }

    let is_due = |report: &&HealthReport| {
        report.span.from >= entry.span.from + bound(entry.trouble)
            // A trouble ends when its repair is confirmed, and the repair takes effect before that.
            && report.span.to + REPAIR_TIME <= entry.span.to
            && is_from_a_working_cluster(chronicle, report)
            && is_noticeable(chronicle, entry, report)
    };

    let mut due = chronicle.health_reports.iter().filter(is_due);
    let silent = due.find(|report| !report.entries.iter().any(|it| expected.matches(it)))?;

    Some(Finding {
        rule: Rule::TroubleIsReported,
        at: silent.span.to,
        subject: Subject::Trouble(entry.trouble),
        detail: format!("{} reported {:?}", silent.server, silent.texts()),
    })
}

/// How long the report of a trouble may take.
fn bound(trouble: Trouble) -> Duration {
    match trouble {
        Trouble::GossipClosed(_) => GOSSIP_BOUND,
        Trouble::LabelsDiffer => LABEL_GRACE + TROUBLED_BOUND,
        _ => TROUBLED_BOUND,
    }
}

/// Whether the node that finds a trouble has had the chance to find it, and to tell the servers.
fn is_noticeable(chronicle: &Chronicle, entry: &TroubleSpan, report: &HealthReport) -> bool {
    let within_bound = report.span.preceded(bound(entry.trouble));

    match entry.trouble {
        Trouble::ServiceTokenDeleted(service) => is_token_in_use(chronicle, service, entry, report),
        Trouble::BadTemplate(_) => is_edge_heard(chronicle, within_bound),
        Trouble::InstanceFails => routes::can_eject(chronicle, within_bound),
        Trouble::LabelsDiffer => {
            is_edge_heard(chronicle, within_bound)
                && !sites::may_be_forgotten(chronicle, report.span.to)
        }
        _ => true,
    }
}

/// Whether the findings of the HAProxy sink had a way to the servers throughout this period.
fn is_edge_heard(chronicle: &Chronicle, span: Span) -> bool {
    Situation::worst_during(chronicle, span).all(|situation| situation.reaches_leader(Node::Edge))
}

/// A deleted token shows only while an agent that reaches the servers has an instance with it.
fn is_token_in_use(
    chronicle: &Chronicle,
    service: Service,
    deletion: &TroubleSpan,
    report: &HealthReport,
) -> bool {
    // The registration of an instance that starts after the deletion is refused, so no agent has that instance.
    let since_deletion = Span { from: deletion.span.from, to: report.span.to };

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

        // A server without gossip hears nothing of the disks and clocks of other nodes.
        let is_unheard = entry.trouble.node().is_some()
            && matches!(other.trouble, Trouble::GossipClosed(node) if node.is_server());

        let can_undo_it = is_same_node || is_unheard || other.trouble.is_rewind();
        can_undo_it && other.span.overlaps(entry.span)
    })
}

/// Whether the reporting server has been connected to a majority for long enough to know. Without a majority, no source
/// runs, and a report has a worse thing to tell. Without any client agent, the servers assume that they are cut off.
fn is_from_a_working_cluster(chronicle: &Chronicle, report: &HealthReport) -> bool {
    let recently = Span::before(report.span.to, TROUBLED_BOUND);

    Situation::worst_during(chronicle, recently)
        .all(|situation| situation.reaches_leader(report.server) && !situation.has_no_agent())
}

/// Clients got wrong answers in a calm time, and no server had anything to report.
fn unreported_damage(chronicle: &Chronicle, disagreement: &Finding) -> Option<Finding> {
    let around = Span::before(disagreement.at, CALM_BOUND).extended(CALM_BOUND);
    let mut reports = chronicle.health_reports.iter().filter(|report| report.span.overlaps(around));

    if reports.any(|report| !is_silent(chronicle, report)) {
        return None;
    }

    Some(Finding {
        rule: Rule::TroubleIsReported,
        at: disagreement.at,
        subject: Subject::Damage(Box::new(disagreement.clone())),
        detail: format!("all servers were silent although {}", disagreement.detail),
    })
}

/// Whether a report tells of nothing but the machines that are lost for good. A lost server tells nothing at all.
fn is_silent(chronicle: &Chronicle, report: &HealthReport) -> bool {
    let lost = Vec::from_iter(Node::ALL.into_iter().filter(|node| chronicle.loses(*node)));

    lost.contains(&report.server)
        || report.entries.iter().all(|entry| match entry.kind.as_str() {
            // On a busy test machine, this finding is true.
            "link-slow" => chronicle.has_stall_during(report.span.preceded(CALM_BOUND)),
            "no-tolerance" => lost.iter().any(|node| node.is_server()),
            "server-down" | "members-failed" => {
                !entry.nodes.is_empty()
                    && entry.nodes.iter().all(|name| lost.iter().any(|node| node.name() == name))
            }
            _ => false,
        })
}

/// A server that keeps reporting something in a calm time. Like an answer, a report may lag behind the world for a while.
fn false_alarm(chronicle: &Chronicle) -> Option<Finding> {
    Node::SERVERS.into_iter().find_map(|server| {
        let reports = chronicle.health_reports.iter().filter(|report| report.server == server);
        let mut alarmed_since = None;

        for report in reports.filter(|report| report.span.from >= chronicle.watched.from) {
            if is_silent(chronicle, report) {
                alarmed_since = None;
                continue;
            }

            let since = *alarmed_since.get_or_insert(report.span.from);
            if report.span.from > since + CALM_BOUND && is_calm(chronicle, report.span) {
                return Some(Finding {
                    rule: Rule::CalmIsSilent,
                    at: report.span.to,
                    subject: Subject::Cluster,
                    detail: format!("{server} reported {:?}", report.texts()),
                });
            }
        }

        None
    })
}
