//! `GET /v1/rutter/doctor`: registrations, clocks and connections between nodes that are wrong, before a client meets them.
//!
//! The rules about rows are in `reconcile::doctor`. Those about DNS query the code that answers packets.

mod resolvers;

use super::findings::{self, Silenced, Viewer};
use api::Skipped;
use catalog::{Authorizer, IfCached, View};
use consul_api::{blocking::with_meta, params};
use reconcile::doctor::examine;
use rutter_core::{Finding, FindingKind, MemberError, NameQuestion, Names, Severity};
use rutter_http::answer::{Answer, json};
use rutter_http::call::Call;
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{Body, ReadOutput};

/// The most findings of one kind that are listed; the others are counted.
const MAX_OF_A_KIND: usize = 1_000;

/// From this difference on, logs of two hosts are hard to compare, and tokens end at different times.
const CLOCKS_APART_MS: i64 = 2_000;

/// The size that resolvers offer by default since the DNS flag day of 2020.
const USUAL_EDNS: u16 = 1232;

/// The responses for fewer instances always fit.
const FEWEST_TOO_LARGE: usize = 4;

const SRV: u16 = 33;

/// The cluster's list of findings, together with the comparison of all clocks.
#[derive(Default)]
struct ClusterFindings {
    findings: Vec<Finding>,
    silenced: Vec<Silenced>,
    has_compared_clocks: bool,
    /// Whether the list covers all nodes, and not only the caller's agent and services.
    is_complete: bool,
}

/// Examines what the token may read; 200 whatever is found.
pub async fn doctor(call: Call) -> Result<Answer, Problem> {
    let reader = &*call.requested_datacenter()?.reader;
    let mut options = params::read_options(&call)?;

    let (view, cluster) = tokio::join!(options.view(reader), of_cluster(&call));
    let view = match view {
        Ok(view) => view,
        // The findings say why there is no view. Mere advice does not.
        Err(_) if cluster.findings.iter().any(|it| it.kind != FindingKind::Advice) => {
            return Ok(Answer::json(&diagnosis(Vec::new(), &[], &cluster, vec![Skipped::Catalog])));
        }
        Err(error) => return Err(error.into()),
    };

    let permissions = view.authorizer(&call.token);
    // The names of another datacenter are known only there.
    let names = if call.remote.is_none() { call.context.names.as_deref() } else { None };

    let mut skipped = Vec::new();
    if names.is_none() {
        skipped.push(Skipped::Dns);
    }
    if !cluster.has_compared_clocks {
        skipped.push(Skipped::Clocks);
    }
    if !cluster.is_complete {
        skipped.push(Skipped::Findings);
    }
    if !permissions.reads_registry() {
        skipped.push(Skipped::Hidden);
    }

    let mut of_components = super::sources::findings(&call);
    of_components.extend(super::leases::findings(&call).await);

    let report = |view: &View| -> Result<ReadOutput, Stop> {
        let mut findings = examine(view, &permissions, reader.now())?;
        if let Some(names) = names {
            findings.extend(of_dns(names, view, &permissions)?);
        }
        for service in view.service_keys(permissions.tenant())? {
            findings.extend(super::subscribers::findings(&call, view, &permissions, service));
        }

        let body =
            Body::Json(json(&diagnosis(findings, &of_components, &cluster, skipped.clone())));
        Ok(ReadOutput { body, index: view.index(), watches: Vec::new(), filtered: false })
    };

    let found = call.search(view, || None, report).await?;
    Ok(with_meta(Answer::list(found.body), found.index, options.contact(reader), false))
}

/// This contacts all members, so only an operator gets it, and only for the own datacenter. Others get this agent's advice.
async fn of_cluster(call: &Call) -> ClusterFindings {
    let viewer = Viewer::of(call);
    if call.remote.is_some() {
        return ClusterFindings::default();
    }
    if !viewer.permissions.operator_read() {
        let mut findings = findings::own::of_agent(&viewer);
        findings.retain(|finding| finding.kind == FindingKind::Advice);
        return ClusterFindings { findings, ..ClusterFindings::default() };
    }

    let comparison = async { Some(call.context.pool.as_ref()?.clocks().await) };
    let (compared, report) = tokio::join!(comparison, findings::report(&viewer));
    let has_compared_clocks = compared.is_some();

    let mut findings = clocks(compared.unwrap_or_default());
    findings.retain(|it| viewer.permissions.node_read(&it.subject.node));
    // The comparison of all clocks says more than the list.
    findings.extend(report.findings.into_iter().filter(|it| it.kind != FindingKind::Clock));
    findings.extend(report.advice);

    ClusterFindings { findings, silenced: report.silenced, has_compared_clocks, is_complete: true }
}

/// Merges the findings about the catalog with the others, and applies the silences and the bound.
fn diagnosis(
    mut findings: Vec<Finding>,
    of_components: &[Finding],
    cluster: &ClusterFindings,
    skipped: Vec<Skipped>,
) -> api::Doctor {
    let listed = cluster.findings.iter().filter(|it| !is_covered(it, of_components));
    findings.extend(listed.chain(of_components).cloned());

    let mut silenced = 0;
    for Silenced { silence, findings: listed } in &cluster.silenced {
        silenced += listed.iter().filter(|it| !is_covered(it, of_components)).count();
        silenced += findings.extract_if(.., |it| crate::silences::covers(silence, it)).count();
    }

    rutter_core::sort_worst_first(&mut findings);
    findings.sort_by_key(group);
    let groups = findings.chunk_by(|one, other| group(one) == group(other));
    let problems = findings.iter().filter(|it| it.severity == Severity::Problem).count();

    api::Doctor {
        problems,
        notes: findings.len() - problems,
        skipped,
        findings: groups.flat_map(|alike| alike.iter().take(MAX_OF_A_KIND)).map(entry).collect(),
        silenced: (silenced > 0).then_some(silenced),
    }
}

fn group(finding: &Finding) -> impl Ord + use<> {
    (finding.severity, kind_word(finding))
}

fn entry(finding: &Finding) -> api::Finding {
    api::Finding {
        severity: match finding.severity {
            Severity::Problem => api::Severity::Problem,
            Severity::Note => api::Severity::Note,
        },
        kind: kind_word(finding).to_owned(),
        service: finding.subject.service.clone(),
        node: finding.subject.node.clone(),
        instance: finding.subject.instance.clone(),
        text: finding.public_detail().to_owned(),
        advice: finding.remedy().to_owned(),
    }
}

fn of_dns(names: &dyn Names, view: &View, permissions: &Authorizer) -> IfCached<Vec<Finding>> {
    let mut findings = Vec::from_iter(resolvers::of_port(names));
    for key in view.service_keys(permissions.tenant())? {
        let offers = view.service(key)?;
        let Some(first) = offers.iter().find(|offer| permissions.instance_read(offer.instance))
        else {
            continue;
        };
        let service = first.instance.service.as_str();
        let name = names.of_service(service, None);
        let of_size = if offers.len() >= FEWEST_TOO_LARGE { name.as_ref() } else { None };
        let found = [
            // Instances of Mesos and Cloud Map have other names too.
            of_name(service, name.is_some()).map(|it| {
                it.note_if(first.instance.mesos.is_some() || first.instance.cloud_map.is_some())
            }),
            of_size.and_then(|name| size(names, view, name)),
            name.as_ref().and_then(|name| resolvers::of_set(names, view, name, offers.len())),
        ];
        findings.extend(found.into_iter().flatten().map(|it| it.about_service(service)));

        let readable = offers.iter().filter(|offer| permissions.instance_read(offer.instance));
        findings.extend(readable.filter_map(|offer| resolvers::of_host_name(names, offer)));
    }
    for node in view.nodes(permissions.tenant())?.value {
        let name = node.name.as_str();
        if !permissions.node_read(name) {
            continue;
        }
        let found = of_name(name, names.of_node(name).is_some());
        findings.extend(found.map(|it| it.about_node(name)));
    }
    Ok(findings)
}

fn of_name(name: &str, is_in_dns: bool) -> Option<Finding> {
    let has_only =
        |more: &[u8]| name.bytes().all(|it| it.is_ascii_alphanumeric() || more.contains(&it));
    if !is_in_dns {
        return Some(FindingKind::DnsName.finding("DNS cannot carry this name"));
    }
    let text = "this name is no valid host name, so resolvers and URL parsers may reject it";
    (!has_only(b"-.")).then(|| FindingKind::DnsName.finding(text).note_if(has_only(b"-._")))
}

fn size(names: &dyn Names, view: &View, name: &str) -> Option<Finding> {
    let query = |tcp| {
        let edns = Some(USUAL_EDNS);
        let question =
            NameQuestion { name, qtype: SRV, edns, tcp, passing: false, on: None, client: None };
        names.explain(view, &question)
    };
    let by_udp = query(false)?;
    let served = by_udp.instances.iter().filter(|(.., causes)| causes.is_empty()).count();
    if by_udp.records >= served {
        return None;
    }

    let reason = by_udp.reason?;
    let by_tcp = query(true)?.records;
    let text = format!(
        "the DNS response is too large: of {served} instances, SRV has {} over UDP and {by_tcp} over TCP ({reason})",
        by_udp.records
    );

    if !names.marks_truncation() {
        return (by_udp.records < by_tcp).then(|| FindingKind::AnswerSize.finding(text));
    }

    let advice = "clients that need all instances must use HTTP";
    (by_tcp < served).then(|| FindingKind::AnswerSize.finding(text).with_remedy(advice).into_note())
}

/// Whether `doctor` has found the same fault of a source or sink by itself, and in more detail.
fn is_covered(listed: &Finding, of_components: &[Finding]) -> bool {
    of_components.iter().any(|own| {
        // The leader's finding about a lease is about no node.
        let is_same_node =
            listed.subject.node.is_empty() || own.subject.node == listed.subject.node;

        is_same_node && own.kind == listed.kind && own.subject.component == listed.subject.component
    })
}

/// Scripts select the findings of sources and sinks by the kinds `source` and `sink`.
fn kind_word(finding: &Finding) -> &'static str {
    match &finding.subject.component {
        Some(component) => component.word(),
        None => finding.kind.word(),
    }
}

/// The members whose clock differs from the median of all.
fn clocks(members: Vec<(String, Result<i64, MemberError>)>) -> Vec<Finding> {
    let mut known: Vec<i64> = members.iter().filter_map(|(_, it)| it.clone().ok()).collect();
    known.sort_unstable();
    // Of two in the middle, the one nearer to this node's counts.
    let middle = known.iter().skip(known.len().saturating_sub(1) / 2).take(2 - known.len() % 2);
    let median = middle.copied().min_by_key(|ahead| ahead.unsigned_abs()).unwrap_or(0);
    let finding = |(node, ahead): (String, Result<i64, MemberError>)| {
        let finding = match ahead.map(|ahead| ahead.saturating_sub(median)) {
            Ok(ahead) if ahead.saturating_abs() < CLOCKS_APART_MS => return None,
            Ok(ahead) => {
                let seconds = ahead.unsigned_abs().saturating_add(500) / 1000;
                let side = if ahead > 0 { "ahead of" } else { "behind" };
                let text = format!("its clock is {seconds} s {side} those of the other members");
                FindingKind::Clock.finding(text)
            }
            Err(why) => {
                let advice = "see that this agent reaches its gossip port over TCP";
                FindingKind::Clock
                    .finding(format!("its clock is not known: {why}"))
                    .with_remedy(advice)
                    .into_note()
            }
        };
        Some(finding.about_node(&node))
    };
    members.into_iter().filter_map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(ahead: &[i64], expected: &[&str]) {
        let members = ahead.iter().enumerate().map(|(n, ahead)| (format!("n{n}"), Ok(*ahead)));
        let found = clocks(members.collect());
        let short =
            |it: &Finding| format!("{} {}", it.subject.node, &it.detail[13..it.detail.len() - 27]);
        assert_eq!(found.iter().map(short).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn the_clocks_that_differ_from_most_are_reported() {
        check(&[], &[]);
        check(&[0, 1_999, -1_999], &[]);
        check(&[0, -60_000], &["n1 60 s behind"]);
        check(&[0, 5_000, 0], &["n1 5 s ahead of"]);
        check(&[0, 5_000, 5_010], &["n0 5 s behind"]);
    }
}
