//! `/v1/rutter/drain/SERVICE@NODE`: takes the instances of a service on a node out of use in order.
//!
//! `PUT` writes the check that drains them (`catalog/drain`) and `DELETE` removes it. `GET` says what still uses them, and
//! can wait for a change: connections of sinks, and DNS responses that clients may have kept.

mod kept;
mod recheck;

use super::leases;
use super::response::seconds;
use api::{Drain, DrainUse, DrainedInstance, UseState};
use catalog::why::{Judge, Terms, nearest};
use catalog::{Command, InstanceKey, NodeKey, ServiceKey, View, drain};
use consul_api::params;
use jiff::Timestamp;
use model::{Check, Folded, Index, Instance, NodeName, Row, Tenant};
use rutter_core::{Consistency, Finding, Position};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How often the connections of sinks are counted. Proxies do not report changes of these.
const PAUSE: Duration = Duration::from_millis(250);

/// The instances that a request is about.
type Subject<'v> = Vec<&'v Arc<Row<Instance>>>;

/// `PUT`: begins to drain the instances. Those that drain already keep their reason.
///
/// The drain outlives a deregistration, unless the request says that the instances are `stopping` for good.
pub async fn begin(call: Call) -> Result<Answer, Problem> {
    let reason = call.query.given("reason").unwrap_or("drained by an operator").to_owned();
    let began = call.now().to_string();
    write_for_subject(&call, |view, row| match view.is_draining(Tenant::DEFAULT, row) {
        true => Vec::new(),
        false => vec![Command::PutCheck(Box::new(drain::check(row, &reason, &began)))],
    })
    .await?;

    if !call.query.has("stopping") {
        kept::keep(&call).await?;
    }
    state(&call).await
}

/// `DELETE`: puts the instances back into use. With `passing`, they go on draining unless new results of their checks pass.
pub async fn end(mut call: Call) -> Result<Answer, Problem> {
    let (_, wait) = params::index_and_wait(&call.query)?;
    let limit = wait.unwrap_or(recheck::DEFAULT_LIMIT).min(call.context.settings.max_query_time);

    let view = match with_writable_subject(&call).await {
        Err(absent @ Problem::Absent(_)) => return kept::end(&mut call).await?.ok_or(absent),
        result => result?,
    };
    let draining =
        subject(&call, &view)?.into_iter().filter(|row| view.is_draining(Tenant::DEFAULT, row));
    let draining: Vec<Instance> = draining.map(|row| row.claim.clone()).collect();
    drop(view);

    if !params::passing(&call.query)? {
        recheck::run_probes(&call, &draining, limit).await;
    } else if !recheck::all_pass(&call, &draining, limit).await? {
        return state(&call).await;
    }

    // An instance may be drained by the check of another row for the same task.
    let remove =
        |check: &Arc<Row<Check>>| Command::RemoveCheck(check.node.clone(), check.id.clone());
    write_for_subject(&call, |view, row| {
        Vec::from_iter(view.draining(Tenant::DEFAULT, row).map(remove))
    })
    .await?;

    state(&call).await
}

/// The response that says which of the instances are draining now.
async fn state(call: &Call) -> Result<Answer, Problem> {
    let view = with_subject(call, call.here().reader.view()).await?;
    Ok(answer(&view, &subject(call, &view)?, Vec::new()))
}

/// Writes the commands for each instance that `SERVICE@NODE` in the path means, if the token may write all of them.
pub(super) async fn write_for_subject(
    call: &Call,
    mut commands: impl FnMut(&View, &Instance) -> Vec<Command>,
) -> Result<(), Problem> {
    let view = with_writable_subject(call).await?;

    let commands: Vec<Command> =
        subject(call, &view)?.iter().flat_map(|row| commands(&view, row)).collect();
    if !commands.is_empty() {
        call.write(call.here(), &view.authorizer(&call.token), commands, "").await?;
    }
    Ok(())
}

/// The newest view, if the token may write all instances that the request means.
async fn with_writable_subject(call: &Call) -> Result<View, Problem> {
    // The instance may just have been registered at another server.
    let view = with_subject(call, call.here().reader.current(Consistency::Default).await?).await?;

    let authorizer = view.authorizer(&call.token);
    for row in subject(call, &view)? {
        let service = row.service.as_str();
        Problem::unless(authorizer.service_write(service), "service:write", service)?;
    }

    Ok(view)
}

/// A view that holds the node of the request. On a client agent, DNS also knows its services then.
async fn with_subject(call: &Call, view: Arc<View>) -> Result<View, Problem> {
    let name = call.name();
    let node = NodeName::new(name.rsplit_once('@').map_or("", |(_, node)| node));
    let key = NodeKey::new(Tenant::DEFAULT, &node);
    let holds = |view: &View| {
        if view.node(&key)?.value.is_none() {
            // For the most similar name.
            view.nodes(key.tenant)?;
        }
        for row in view.instances_on(&key)? {
            view.service_mark(&ServiceKey::new(key.tenant, &row.service))?;
        }
        Ok(view.clone())
    };
    call.evaluate(view, holds).await
}

/// `GET`: what still uses the instances. With `wait`, waits until that is other than `uses`, which has the users and states
/// of an earlier response as `BY:STATE`, separated by commas.
pub async fn uses(call: Call) -> Result<Answer, Problem> {
    let (_, wait) = params::index_and_wait(&call.query)?;
    let ends = Instant::now() + wait.unwrap_or_default().min(call.context.settings.max_query_time);
    let known = call.query.first("uses").unwrap_or_default();
    loop {
        let view = with_subject(&call, call.here().reader.view()).await?;
        let subject = subject(&call, &view)?;
        let mut uses = Vec::new();
        for row in &subject {
            uses.extend(uses_of(&call, &view, row).await);
        }

        // A sink with one writer may run on another node.
        let checks = subject.iter().filter_map(|row| view.draining(Tenant::DEFAULT, row));
        if let Some(index) = checks.map(|check| check.modified).max() {
            for lease in leases::sinks_behind(&call, index).await {
                let name = leases::name(&lease.owner);
                if uses.iter().all(|known| known.by != name) {
                    uses.push(unapplied(name));
                }
            }
        }

        if DrainUse::parameter(&uses) != known
            || Instant::now() >= ends
            || call.ending.is_cancelled()
        {
            return Ok(answer(&view, &subject, uses));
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
            super::subscribers::named(call, &clients)
        );
        let unapplied =
            DrainUse { by, state: UseState::Unapplied, connections: None, seconds: None, text };
        uses.extend((!clients.is_empty()).then_some(unapplied));
    }
    let Some(sinks) = &call.context.sinks else { return uses };
    for (name, position) in sinks.positions() {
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

fn key_of(row: &Instance) -> InstanceKey {
    NodeKey::new(Tenant::DEFAULT, &row.node).instance(&row.id)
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
    let began: Timestamp = drain::began(check?)?.parse().ok()?;
    let elapsed = Duration::try_from(call.now().duration_since(began)).unwrap_or_default();
    let left = presence.ttl.checked_sub(elapsed).filter(|left| !left.is_zero())?;
    let text = format!(
        "clients may use an earlier DNS response with {} for {} more seconds",
        row.id,
        left.as_secs_f64().ceil()
    );
    dns(UseState::Cached, Some(seconds(left)), text)
}

/// Finds `SERVICE@NODE`, or an instance by its id, among those that the token may read. Of two rows for the same task,
/// only the served one is used. With `by-id`, the name is never that of a service.
fn subject<'v>(call: &Call, view: &'v View) -> Result<Subject<'v>, Problem> {
    let name = call.name();
    let lacks = |part| Problem::Bad(format!("{name:?} has no {part}; use SERVICE@NODE"));
    let (service, node) = name.rsplit_once('@').ok_or_else(|| lacks("node"))?;
    if service.is_empty() {
        return Err(lacks("service"));
    }
    let authorizer = view.authorizer(&call.token);
    Problem::unless(authorizer.node_read(node), "node:read", node)?;
    let key = NodeKey::new(Tenant::DEFAULT, &NodeName::new(node));
    if view.node(&key).ok().is_none_or(|found| found.value.is_none()) {
        let nodes = view.nodes(Tenant::DEFAULT).map(|nodes| nodes.value).unwrap_or_default();
        let names = nodes.iter().map(|node| node.name.as_str());
        let similar = nearest(node, names.filter(|name| authorizer.node_read(name)));
        return Err(absent(format!("there is no node {node:?}"), similar));
    }
    let mut on_node = view.instances_on(&key).unwrap_or_default();
    on_node.retain(|row| authorizer.service_read(row.service.as_str()));
    let is_served =
        |row: &&&Arc<Row<Instance>>| view.served_instead(Tenant::DEFAULT, row).is_none();
    let requested = Folded::new(service);
    let of_service = on_node.iter().filter(|row| row.service.fold() == requested);
    let mut rows: Vec<_> = of_service.filter(is_served).copied().collect();
    if rows.is_empty() || call.query.has("by-id") {
        rows = on_node.iter().filter(|row| row.id.fold() == requested).copied().collect();
    }
    if rows.is_empty() {
        let names = on_node.iter().flat_map(|row| [row.service.as_str(), row.id.as_str()]);
        let readable = if authorizer.reads_registry() { "" } else { " that the token may read" };
        let what = format!("node {node:?} has no service or instance {service:?}{readable}");
        return Err(absent(what, nearest(service, names)));
    }
    Ok(rows)
}

fn answer(view: &View, subject: &Subject<'_>, uses: Vec<DrainUse>) -> Answer {
    let shape = |row: &&Arc<Row<Instance>>| {
        let check = view.draining(Tenant::DEFAULT, row);
        DrainedInstance {
            node: row.node.to_string(),
            id: row.id.to_string(),
            service: row.service.to_string(),
            is_draining: check.is_some(),
            reason: check.map(|check| check.output.to_string()).unwrap_or_default(),
        }
    };
    let are_last = Some(are_last(view, subject));
    let instances = subject.iter().map(shape).collect();
    Answer::json(&Drain { instances, uses, are_last, unknown: Vec::new() })
}

/// Whether draining the instances would leave their service without one that is served.
fn are_last(view: &View, subject: &Subject<'_>) -> bool {
    let judge = Judge::new(Terms::dns(false), view, Tenant::DEFAULT);
    let is_served = |row: &Instance| judge.judge(row).is_ok();
    let Some(row) = subject.iter().find(|row| is_served(row)) else { return false };
    let is_own = |other| subject.iter().any(|own| Arc::ptr_eq(own, other));
    view.service(&ServiceKey::new(Tenant::DEFAULT, &row.service))
        .is_ok_and(|all| all.iter().all(|it| is_own(it.instance) || !is_served(it.instance)))
}

fn absent(what: String, similar: Option<&str>) -> Problem {
    let hint = similar.map(|name| format!("; did you mean {name:?}?")).unwrap_or_default();
    Problem::Absent(format!("{what}{hint}"))
}
