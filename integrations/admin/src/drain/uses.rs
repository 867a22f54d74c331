//! What still uses draining instances: connections of sinks on any host, and DNS responses that clients may have kept.

use super::describe;
use super::proxies::Survey;
use super::subject::{key_of, subject, with_subject};
use crate::leases;
use crate::response::seconds;
use api::{Drain, DrainUse, UseState};
use catalog::View;
use consul_api::params;
use model::{Check, Index, Instance, Row, Tenant};
use rutter_core::{Finding, Position, ProxyGoal, ProxyQuestion};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The most uses in a response. Further uses appear when these have ended.
const MAX_USES: usize = 100;

/// How often the connections of sinks are counted. Proxies do not report changes of these.
const PAUSE: Duration = Duration::from_millis(250);

/// The kinds of sinks that only tell people about services, so that no client depends on them. They are listed by name,
/// because the lease of a sink on another node says nothing else about it.
const NOTIFYING_KINDS: [&str; 1] = ["webhook"];

/// `GET`: what still uses the instances. With `wait`, waits until that is other than `uses`, which has the users and states
/// of an earlier response as `BY:STATE`, separated by commas.
pub async fn uses(call: Call) -> Result<Answer, Problem> {
    let (_, wait) = params::index_and_wait(&call.query)?;
    let ends = Instant::now() + wait.unwrap_or_default().min(call.context.settings.max_query_time);
    let known = call.query.first("uses").unwrap_or_default();
    let mut survey = Survey::default();

    loop {
        let view = with_subject(&call, call.here().reader.view()).await?;
        let subject = subject(&call, &view)?;
        let mut uses = Vec::new();
        for row in &subject {
            uses.extend(uses_of(&call, &view, row).await);
        }

        let mut unknown = Vec::new();
        let checks = subject.iter().filter_map(|row| view.draining(Tenant::DEFAULT, row));
        if let Some(index) = checks.map(|check| check.modified).max() {
            let instances = subject.iter().map(|row| key_of(row)).collect();
            let services = BTreeSet::from_iter(subject.iter().map(|row| row.service.to_string()));
            let question = ProxyQuestion {
                goal: ProxyGoal::Unused,
                index,
                instances,
                services: Vec::from_iter(services),
                ..ProxyQuestion::default()
            };
            let report = survey.ask(&call, question).await;
            uses.extend(report.delays);
            unknown = report.unknown;

            // A sink with one writer may run on another node.
            for lease in leases::sinks_behind(&call, index).await {
                let name = leases::name(&lease.owner);
                if guides_clients(&name) && uses.iter().all(|known| known.by != name) {
                    uses.push(unapplied(name));
                }
            }
        }

        // The client sends this list back in its next URL.
        uses.truncate(MAX_USES);
        if DrainUse::parameter(&uses) != known
            || Instant::now() >= ends
            || call.draining.is_cancelled()
        {
            return Ok(Answer::json(&Drain { uses, unknown, ..describe(&view, &subject) }));
        }
        drop(view);
        tokio::time::sleep(PAUSE.min(ends.saturating_duration_since(Instant::now()))).await;
    }
}

/// What still uses an instance.
async fn uses_of(call: &Call, view: &View, row: &Row<Instance>) -> Vec<DrainUse> {
    let key = key_of(row);
    let check = view.draining(Tenant::DEFAULT, row);
    let mut uses: Vec<DrainUse> = dns_use(call, view, row, check).into_iter().collect();
    for all in &call.context.subscribers {
        let by = all.protocol().to_owned();
        let clients = all.using(&key);
        let text = format!(
            "subscriptions by {by} that have {}: {}{}",
            row.id,
            clients.len(),
            crate::subscribers::named(call, &clients)
        );
        let unapplied =
            DrainUse { by, state: UseState::Unapplied, connections: None, seconds: None, text };
        uses.extend((!clients.is_empty()).then_some(unapplied));
    }
    let Some(sinks) = &call.context.sinks else { return uses };
    for (name, position) in sinks.positions() {
        if !guides_clients(&name) {
            continue;
        }

        let Some((kind, sink)) = name.split_once('/') else { continue };
        let Some(access) = sinks.find(kind, sink) else { continue };
        let connections = match is_applied(&position, check) {
            true => Some(access.connections(key.clone()).await),
            false => None,
        };
        uses.extend(sink_use(name, &row.id.to_string(), connections));
    }
    uses
}

/// Whether clients may find instances through the sink `KIND/NAME`.
fn guides_clients(sink: &str) -> bool {
    sink.split_once('/').is_none_or(|(kind, _)| !NOTIFYING_KINDS.contains(&kind))
}

/// Whether a sink has applied this check.
fn is_applied(position: &Position, check: Option<&Arc<Row<Check>>>) -> bool {
    let index = check.map_or(Index(0), |check| check.modified);
    position.index(index) == Some(index)
}

/// How a sink uses an instance, given its connections; `None` if it has not applied the draining.
fn sink_use(
    by: String,
    id: &str,
    connections: Option<Result<Option<u64>, Finding>>,
) -> Option<DrainUse> {
    let (state, connections, text) = match connections {
        None => return Some(unapplied(by)),
        Some(Ok(None | Some(0))) => return None,
        Some(Ok(Some(1))) => {
            (UseState::Connections, Some(1), format!("{by} has 1 connection to {id}"))
        }
        Some(Ok(Some(count))) => {
            (UseState::Connections, Some(count), format!("{by} has {count} connections to {id}"))
        }
        Some(Err(Finding { cause, detail, .. })) => {
            let text = format!("the connections of {by} are not known: {cause}: {detail}");
            (UseState::Unknown, None, text)
        }
    };
    Some(DrainUse { by, state, connections, seconds: None, text })
}

/// The use by a sink that does not know yet that the instances are draining.
fn unapplied(by: String) -> DrainUse {
    let text = format!("{by} has not applied the change yet");

    DrainUse { by, state: UseState::Unapplied, connections: None, seconds: None, text }
}

/// Whether clients may still get an instance from DNS, or from a response that they have kept.
fn dns_use(
    call: &Call,
    view: &View,
    row: &Row<Instance>,
    check: Option<&Arc<Row<Check>>>,
) -> Option<DrainUse> {
    let names = call.context.names.as_ref()?;
    let presence = names.presence(view, &key_of(row));
    let dns = |state, seconds, text| {
        Some(DrainUse { by: "dns".to_owned(), state, connections: None, seconds, text })
    };
    if presence.is_served {
        return dns(
            UseState::Served,
            None,
            format!("DNS serves {}; see `rutter why {}@{}`", row.id, row.service, row.node),
        );
    }
    let began = check?.draining_since()?;
    let elapsed = Duration::from_millis(call.here().reader.now().0.saturating_sub(began.0));
    let left = presence.ttl.checked_sub(elapsed).filter(|left| !left.is_zero())?;
    let text = format!(
        "clients may use an earlier DNS response with {} for {} more seconds",
        row.id,
        left.as_secs_f64().ceil()
    );
    dns(UseState::Cached, Some(seconds(left)), text)
}
