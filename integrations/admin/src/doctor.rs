//! `GET /v1/rutter/doctor`: registrations, clocks and connections between nodes that are wrong, before a client meets them.
//!
//! The rules about rows are in `reconcile::doctor`. Those about DNS query the code that answers packets.

mod resolvers;

use super::findings::{self, Viewer};
use catalog::{Authorizer, IfCached, View};
use consul_api::{blocking::with_meta, params};
use reconcile::doctor::{Finding, Severity, examine};
use rutter_core::{Condition, ConditionKind, MemberError, NameQuestion, Names, Urgency};
use rutter_http::answer::{Answer, json};
use rutter_http::call::Call;
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{Body, ReadOutput};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The most findings of one kind that are listed; the others are counted.
const MAX_OF_A_KIND: usize = 1_000;

/// From this difference on, logs of two hosts are hard to compare, and tokens end at different times.
const CLOCKS_APART_MS: i64 = 2_000;

/// The size that resolvers offer by default since the DNS flag day of 2020.
const USUAL_EDNS: u16 = 1232;

/// The responses for fewer instances always fit.
const FEWEST_TOO_LARGE: usize = 4;

const SRV: u16 = 33;

/// Examines what the token may read; 200 whatever is found.
pub async fn doctor(call: Call) -> Result<Answer, Problem> {
    let reader = &*call.requested_datacenter()?.reader;
    let mut options = params::read_options(&call)?;
    let permissions = call.authorizer();
    // The members and names of another datacenter are known only there.
    let is_own = call.remote.is_none();
    // It contacts all members, so it is for operators.
    let pool =
        if is_own && permissions.operator_read() { call.context.pool.as_ref() } else { None };
    let of_members = async {
        let viewer = Viewer::of(&call);
        let (of_clocks, report) = tokio::join!(pool?.clocks(), findings::report(&viewer));

        let mut findings = clocks(of_clocks);
        findings.retain(|it| permissions.node_read(&it.node));
        findings.extend(report.findings.into_iter().filter_map(of_cluster));
        Some(findings)
    };
    let (view, of_members) = match tokio::join!(options.view(reader), of_members) {
        (Ok(view), of_members) => (view, of_members),
        // They say why there is no view.
        (Err(_), Some(findings)) if !findings.is_empty() => {
            return Ok(Answer::json(&shape(findings, &["catalog"])));
        }
        (Err(error), _) => return Err(error.into()),
    };
    let permissions = view.authorizer(&call.token);
    let names = if is_own { call.context.names.as_deref() } else { None };
    let mut of_sources = super::sources::findings(&call);
    of_sources.extend(super::leases::findings(&call).await);
    let report = |view: &View| -> Result<ReadOutput, Stop> {
        let mut findings = examine(view, &permissions, reader.now())?;
        findings.extend(
            names.map(|names| of_dns(names, view, &permissions)).transpose()?.into_iter().flatten(),
        );
        for service in view.service_keys(permissions.tenant())? {
            findings.extend(super::subscribers::findings(&call, view, &permissions, service));
        }
        findings.extend(of_members.iter().flatten().chain(&of_sources).cloned());
        let skipped = [
            ("dns", names.is_none()),
            ("clocks", of_members.is_none()),
            ("hidden", !permissions.reads_registry()),
        ];
        let skipped =
            skipped.into_iter().filter_map(|(name, is_skipped)| is_skipped.then_some(name));
        let body = Body::Json(json(&shape(findings, &skipped.collect::<Vec<_>>())));
        Ok(ReadOutput { body, index: view.index(), watches: Vec::new(), filtered: false })
    };
    let found = call.search(view, || None, report).await?;
    Ok(with_meta(Answer::list(found.body), found.index, options.contact(reader), false))
}

fn shape(mut findings: Vec<Finding>, skipped: &[&str]) -> Value {
    findings.sort();
    let problems = findings.iter().filter(|it| it.severity == Severity::Problem).count();
    let mut counts = BTreeMap::new();
    let listed = findings.iter().filter(|it| {
        let count = counts.entry((it.severity, it.kind)).or_insert(0);
        *count += 1;
        *count <= MAX_OF_A_KIND
    });
    let shapes = listed.map(|it| {
        json!({
            "Severity": if it.severity == Severity::Problem { "problem" } else { "note" },
            "Kind": it.kind,
            "Service": it.service,
            "Node": it.node,
            "Instance": it.instance,
            "Text": it.text,
            "Advice": it.advice,
        })
    });
    let shapes: Value = shapes.collect();
    let notes = findings.len() - problems;
    json!({ "Problems": problems, "Notes": notes, "Skipped": skipped, "Findings": shapes })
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
        let about = |it| Finding { service: service.to_owned(), ..it };
        findings.extend(found.into_iter().flatten().map(about));

        let readable = offers.iter().filter(|offer| permissions.instance_read(offer.instance));
        findings.extend(readable.filter_map(|offer| resolvers::of_host_name(names, offer)));
    }
    for node in view.nodes(permissions.tenant())?.value {
        let name = node.name.as_str();
        if !permissions.node_read(name) {
            continue;
        }
        let found = of_name(name, names.of_node(name).is_some());
        findings.extend(found.map(|it| Finding { node: name.to_owned(), ..it }));
    }
    Ok(findings)
}

fn of_name(name: &str, is_in_dns: bool) -> Option<Finding> {
    const ADVICE: &str = "use a name of at most 63 letters, digits and hyphens";
    let has_only =
        |more: &[u8]| name.bytes().all(|it| it.is_ascii_alphanumeric() || more.contains(&it));
    if !is_in_dns {
        return Some(Finding::new("dns-name", "DNS cannot carry this name", ADVICE));
    }
    let text = "this name is no valid host name, so resolvers and URL parsers may reject it";
    (!has_only(b"-.")).then(|| Finding::new("dns-name", text, ADVICE).note_if(has_only(b"-._")))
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
        let advice =
            "set dns_config.enable_truncate, so that clients get the other instances over TCP";
        return (by_udp.records < by_tcp).then(|| Finding::new("answer-size", text, advice));
    }

    let advice = "clients that need all instances must use HTTP";
    (by_tcp < served).then(|| Finding::new("answer-size", text, advice).note_if(true))
}

/// A finding of the cluster's list, unless `doctor` has a more detailed one for the same fault.
fn of_cluster(condition: Condition) -> Option<Finding> {
    // It compares the clocks of all members, and lists sources and sinks also for a token that is no operator's.
    if matches!(
        condition.kind,
        ConditionKind::Clock | ConditionKind::Failing | ConditionKind::Abandoned
    ) {
        return None;
    }

    let advice = condition.remedy().to_owned().into();
    let Condition { kind, node, text, .. } = condition;
    let finding = Finding { node, advice, ..Finding::new(kind.word(), text, "") };

    Some(finding.note_if(kind.urgency() == Urgency::Note))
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
                Finding::new("clock", text, ConditionKind::Clock.advice())
            }
            Err(why) => {
                let advice = "see that this agent reaches its gossip port over TCP";
                Finding::new("clock", format!("its clock is not known: {why}"), advice)
                    .note_if(true)
            }
        };
        Some(Finding { node, ..finding })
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
        let short = |it: &Finding| format!("{} {}", it.node, &it.text[13..it.text.len() - 27]);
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
