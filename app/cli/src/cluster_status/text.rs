//! The summary as text. Every list has a limit, so that it fits on one screen however large the cluster is.

use super::Summary;
use super::details::Details;
use crate::dns::status::ResolverStatus;
use crate::wording::part_of;
use crate::{local_time, output};
use api::{AclMode, ClusterStatus, HealthFinding, MemberSummary, ServiceSummary, StatusPart};

const MAX_MEMBERS: usize = 7;
const MAX_VERSIONS: usize = 4;
const MAX_SERVICES: usize = 10;
const MAX_FINDINGS: usize = 6;

/// The most characters of the causes of all findings, which share them evenly. A remedy is never shortened.
const MAX_CAUSES: usize = MAX_FINDINGS * 230;

const NOT_SEEN: &str = "not seen";

/// The verdict comes last, where people and scripts look for it.
pub(super) fn screen(summary: &Summary) -> String {
    let status = &summary.status;

    let mut paragraphs = vec![local_time::sentence(&facts(status, summary.resolver.as_ref()))];
    paragraphs.extend(status.members.as_ref().map(member_table));
    paragraphs.extend(summary.details.as_ref().map(Details::text));
    paragraphs.push(unseen(summary));
    if status.silenced > 0 {
        paragraphs
            .push(format!("Silenced findings: {}; see `rutter operator health`", status.silenced));
    }
    paragraphs.push(local_time::sentence(&verdict(summary)));

    paragraphs.retain(|paragraph| !paragraph.is_empty());
    paragraphs.join("\n\n")
}

fn facts(status: &ClusterStatus, resolver: Option<&ResolverStatus>) -> String {
    let datacenter = match &status.node {
        Some(node) => Some(format!("{}, as {node} sees it", status.datacenter)),
        None => Some(status.datacenter.clone()).filter(|name| !name.is_empty()),
    };
    let members = status.members.as_ref();

    let facts = [
        ("Datacenter:", datacenter),
        ("Leader:", Some(leader(status))),
        ("Members:", members.map(|it| format!("{} alive, {} failed", it.alive, it.failed))),
        ("Versions:", members.map(versions)),
        ("ACLs:", acls(status)),
        ("Encryption:", encryption(status)),
        ("Last backup:", last_backup(status)),
        ("Services:", status.services.as_ref().map(services)),
    ];

    let mut rows = Vec::from(
        facts.map(|(name, fact)| vec![name.to_owned(), fact.unwrap_or(NOT_SEEN.to_owned())]),
    );
    rows.extend(resolver.map(|it| vec!["Resolver:".to_owned(), it.summary.clone()]));
    output::columns(&rows)
}

fn leader(status: &ClusterStatus) -> String {
    let Some(leader) = &status.leader else { return "none".to_owned() };
    let name = leader.name.as_ref().unwrap_or(&leader.address);

    match status.failure_tolerance {
        Some(tolerance) => format!("{name}; servers that may fail: {tolerance}"),
        None => name.clone(),
    }
}

fn version(announced: Option<&str>) -> &str {
    announced.unwrap_or("unknown")
}

fn versions(members: &MemberSummary) -> String {
    let shown = members.versions.iter().take(MAX_VERSIONS);
    let shown = shown.map(|it| format!("{} ({})", version(it.version.as_deref()), it.count));

    part_of(&Vec::from_iter(shown), members.versions.len())
}

fn acls(status: &ClusterStatus) -> Option<String> {
    let mut text = match status.security.acls.as_ref()? {
        AclMode::Disabled => "disabled".to_owned(),
        policy => format!("{policy} by default"),
    };

    if status.security.anonymous_writes == Some(true) {
        text += "; anyone who reaches the API can write";
    }
    Some(text)
}

fn encryption(status: &ClusterStatus) -> Option<String> {
    let gossip = if status.security.gossip_encrypted? { "on" } else { "off" };
    let node_tls = status.security.node_tls.as_ref()?;
    let https = status.security.https.as_ref()?;

    Some(format!("gossip {gossip}, TLS between nodes {node_tls}, HTTPS {https}"))
}

fn last_backup(status: &ClusterStatus) -> Option<String> {
    let Some(backup) = &status.last_backup else {
        let is_seen = status.unseen.iter().all(|it| it.part != StatusPart::Backup);
        return is_seen.then(|| "none known".to_owned());
    };

    let node = backup.node.as_deref().unwrap_or("a client agent");
    let origin = if backup.scheduled { "saved on" } else { "downloaded from" };
    Some(format!("{} ago, at {}, {origin} {node}", age(backup.age_seconds), backup.time))
}

fn age(seconds: u64) -> String {
    for (unit, length) in [("days", 24 * 3600), ("hours", 3600), ("minutes", 60)] {
        if seconds >= 2 * length {
            return format!("{} {unit}", seconds / length);
        }
    }
    format!("{seconds} s")
}

fn services(services: &ServiceSummary) -> String {
    let ServiceSummary { total, instances, down, degraded, .. } = services;
    let noun = if *instances == 1 { "instance" } else { "instances" };

    format!("{total} with {instances} {noun}; {down} down, {degraded} degraded")
}

fn member_table(members: &MemberSummary) -> String {
    let shown = &members.listed[..members.listed.len().min(MAX_MEMBERS)];

    let mut rows =
        vec![["Member", "Address", "Role", "Status", "Version"].map(String::from).to_vec()];
    for member in shown {
        rows.push(vec![
            output::escaped(&member.name).to_string(),
            member.address.clone(),
            member.role.to_string(),
            member.status.to_string(),
            version(member.version.as_deref()).to_owned(),
        ]);
    }

    let table = output::columns(&rows);
    match (members.alive + members.failed).saturating_sub(shown.len()) {
        0 => table,
        more => format!("{table}\nand {more} more; see `rutter members`"),
    }
}

/// One line for each cause, with all the parts that it hides.
fn unseen(summary: &Summary) -> String {
    let status = &summary.status;
    let mut lines = Vec::new();

    for cause in status.unseen.iter().map(|unseen| &unseen.text) {
        let parts = status.unseen.iter().filter(|it| it.text == *cause).map(|it| it.part.as_str());
        let line = format!("- {}: {cause}", Vec::from_iter(parts).join(", "));
        if !lines.contains(&line) {
            lines.push(line);
        }
    }

    if lines.is_empty() {
        return String::new();
    }

    let heading =
        if summary.blind_spot().is_some() { "Could not see everything" } else { "Not shown" };
    format!("{heading}:\n{}", lines.join("\n"))
}

fn verdict(summary: &Summary) -> String {
    if summary.fault().is_some() {
        return attention(summary);
    }

    match (summary.obstacle(), &summary.unmet) {
        (None, _) => "Nothing needs attention.".to_owned(),
        (Some(_), Some(_)) => "The cluster is not ready.".to_owned(),
        (Some(blind_spot), None) => format!("The state of the cluster is unknown: {blind_spot}."),
    }
}

fn attention(summary: &Summary) -> String {
    let status = &summary.status;

    let mut lines = vec!["Needs attention:".to_owned()];
    if status.leader.is_none() && status.findings.is_empty() {
        lines.push(item(
            "This agent knows no leader, so writes fail",
            "to learn the cause, run this command on a server with a token that has operator:read",
        ));
    }
    lines.extend(status.services.as_ref().and_then(services_down));
    lines.extend(status.services.as_ref().and_then(services_below_minimum));
    if let Some(fault) = summary.resolver_fault() {
        let text = format!("The setup of this machine's resolver is out of date: {fault}");
        lines.push(item(&text, "run `rutter dns install` as root"));
    }
    if summary.details.as_ref().is_some_and(Details::has_problems) {
        lines.push(item("The examination above has found problems", "follow their remedies"));
    }

    let (shown, others) = status.findings.split_at(status.findings.len().min(MAX_FINDINGS));
    lines.extend(shown.iter().map(|it| finding(it, MAX_CAUSES / shown.len())));
    if !others.is_empty() {
        let kinds = others.chunk_by(|one, other| one.kind == other.kind);
        let named = kinds.clone().take(MAX_FINDINGS).map(|same| same[0].kind.clone());
        let kinds = part_of(&Vec::from_iter(named), kinds.count());
        lines.push(format!("and {} more ({kinds}); see `rutter operator health`", others.len()));
    }

    lines.join("\n")
}

fn services_down(services: &ServiceSummary) -> Option<String> {
    let down = services.worst.iter().filter(|service| service.is_down()).take(MAX_SERVICES);
    let names = Vec::from_iter(down.map(|service| output::escaped(&service.name).to_string()));
    if names.is_empty() {
        return None;
    }

    let cause = format!("Services that are down: {}", part_of(&names, services.down));
    Some(item(&cause, "run `rutter why SERVICE` for the cause"))
}

fn services_below_minimum(services: &ServiceSummary) -> Option<String> {
    let below = services.worst.iter().filter(|it| it.is_below_minimum() && !it.is_down());
    let names = Vec::from_iter(below.take(MAX_SERVICES).map(|service| {
        let healthy = service.passing + service.warning;
        format!("{} ({healthy} of {})", output::escaped(&service.name), service.min_healthy)
    }));
    if names.is_empty() {
        return None;
    }

    let names = part_of(&names, services.below_minimum);
    let cause = format!("Services with too few healthy instances: {names}");
    Some(item(&cause, "run `rutter why SERVICE` for the cause"))
}

fn finding(finding: &HealthFinding, max_cause: usize) -> String {
    let HealthFinding { cause, remedy, .. } = finding;

    let cause = match cause.char_indices().nth(max_cause) {
        Some((limit, _)) => {
            let end_of_word = cause[..limit].rfind(' ').unwrap_or(limit);
            format!("{} […]", &cause[..end_of_word])
        }
        None => cause.clone(),
    };
    item(&format!("{}: {cause}", finding.kind), remedy)
}

fn item(cause: &str, remedy: &str) -> String {
    format!("- {}.\n  Remedy: {remedy}.", cause.replace('\n', " "))
}
