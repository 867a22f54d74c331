//! `GET /v1/rutter/overview/services` and `…/nodes`: the lists of the web UI, whole or the rows changed after `index`.
//!
//! With `follow`, changed rows are sent as a line whenever a second begins. So all open pages have the same index, and
//! those with the same permissions get the same bytes, which are made once. Decision 0032.

use crate::overviews::{List, Overviews, Request};
use api::{Overview, OverviewRow, RowSummary};
use bytes::Bytes;
use catalog::timeline::{Subject, Version};
use catalog::{Authorizer, Health, IfCached, Interest, NodeKey, ServiceKey, View};
use consul_api::{blocking::with_meta, params};
use http::StatusCode;
use model::{Folded, Index};
use net::http::{ChunkSource, NextChunk};
use rutter_core::{BoxFuture, Consistency, LeaderContact};
use rutter_http::answer::{Answer, Content, accepts_gzip, append, compressed};
use rutter_http::blocked::{Data, reject_if};
use rutter_http::call::Call;
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{Body, ReadOutput};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{sleep_until, timeout};

/// After this time without a change, a line without rows is sent, which has the age of the list.
const HEARTBEAT: Duration = Duration::from_secs(15);

/// Returns a list as this node has it, with its age if there is no leader.
pub async fn overview(mut call: Call) -> Result<Answer, Problem> {
    let (list, data) = match &call.rest[..] {
        b"services" => (List::Services, Data::Services),
        b"nodes" => (List::Nodes, Data::Nodes),
        _ => return Err(Problem::Absent("there are overviews of services and nodes".to_owned())),
    };
    reject_if(call.context.settings.blocks_any(&[data]))?;
    let since = Index(params::index_and_wait(&call.query)?.0);
    let follows = call.query.has("follow");
    let gzip = !follows && accepts_gzip(&call.request.head.headers);
    let reader = call.access()?.reader;
    if !reader.is_complete() {
        reader.current(Consistency::Default).await?;
    }
    let permissions = call.authorizer();
    call.must_be_known(&permissions)?;
    let datacenter = call.remote.as_ref().map(|datacenter| datacenter.name.to_string());
    let request = Request { datacenter, list, since, permissions, gzip };
    if !follows {
        let (bytes, index) = response(&call, &request).await?;
        let answer = Answer::new(StatusCode::OK, Content::Encoded(bytes, gzip));
        return Ok(with_meta(answer, index, reader.contact(), false));
    }
    let end = super::stream::begin(&mut call).await;
    Ok(super::stream::answer("application/x-ndjson", Lines { call, request, end }))
}

/// The response that another page got in this second, or a new one.
async fn response(call: &Call, request: &Request) -> Result<(Bytes, Index), Problem> {
    let reader = &*call.here().reader;
    let find_made = || call.state(Overviews::default).find(request);
    let make = |view: &View| {
        let LeaderContact { has_leader, age } = reader.contact();
        make(view, request, has_leader, age)
            .inspect(|it| call.state(Overviews::default).keep(request, it))
    };

    let turn = call.state(Overviews::default).turn(request);
    let _turn = turn.lock().await;
    let found = match find_made() {
        Some(found) => found,
        None => Box::pin(call.search(reader.view(), find_made, make)).await?,
    };
    let Body::Raw(bytes) = found.body else { unreachable!("`make` returns raw bytes") };
    Ok((bytes, found.index))
}

/// A line for each second with changes. They end with any error and when the token's permissions change; the page then
/// requests the whole list.
struct Lines {
    call: Call,
    request: Request,
    /// Ends with the client or the server.
    end: BoxFuture<'static, ()>,
}

impl ChunkSource for Lines {
    fn next(mut self: Box<Self>) -> NextChunk {
        Box::pin(async move {
            tokio::select! {
                biased;
                () = next_change(&self.call, &self.request) => {}
                () = &mut self.end => return None,
            }
            self.call.check_token().transpose().ok()?;
            if self.call.authorizer() != self.request.permissions {
                return None;
            }
            let (line, index) = response(&self.call, &self.request).await.ok()?;
            self.request.since = index;
            Some((line, self as Box<dyn ChunkSource>))
        })
    }

    /// A line may be large, but all pages share it.
    fn waits(&self) -> bool {
        true
    }
}

/// Waits for the first second that begins after a change, or for a heartbeat.
async fn next_change(call: &Call, request: &Request) {
    let reader = &call.here().reader;
    let since = request.since;
    let registry = Subject::Registry(request.permissions.tenant());
    let has_changed = || {
        let view = reader.view();
        since > view.index() || view.last_change(&registry).map_or(true, |last| last > since)
    };
    sleep_until(call.state(Overviews::default).next_second()).await;
    if has_changed() {
        return;
    }
    let mut subscription = reader.subscribe(&registry.watches());
    subscription.extend(&[call.token.watch()]);
    if !has_changed() {
        let _heartbeat = timeout(HEARTBEAT, subscription.changed()).await;
    }
    sleep_until(call.state(Overviews::default).next_second()).await;
}

fn make(
    view: &View,
    request: &Request,
    has_leader: bool,
    age: Duration,
) -> Result<ReadOutput, Stop> {
    let permissions = &request.permissions;
    let since = request.since;
    let tenant = request.permissions.tenant();
    view.require(Interest::Registry(tenant))?;
    // Without a server, a client agent cannot obtain the history.
    let is_whole = since.0 == 0 || !has_leader && view.require(Interest::History).is_err() || {
        view.require(Interest::History)?;
        let window = view.state().window();
        !(window.oldest..=window.newest).contains(&since)
    };
    let names: BTreeSet<Folded> = match (is_whole, request.list) {
        (true, List::Services) => {
            view.service_keys(tenant)?.map(|key| key.service.clone()).collect()
        }
        (true, List::Nodes) => {
            view.nodes(tenant)?.value.iter().map(|row| row.name.fold()).collect()
        }
        (false, _) => changed(view, request)?,
    };
    let mut rows = Vec::with_capacity(names.len());
    for name in names {
        let row = match request.list {
            List::Services if permissions.service_read(name.as_str()) => {
                service(view, permissions, &name)?
            }
            List::Nodes if permissions.node_read(name.as_str()) => node(view, permissions, &name)?,
            _ => continue,
        };
        match row {
            Some(row) => rows.push(row),
            None if is_whole => {}
            None => rows.push(OverviewRow { key: name.to_string(), summary: None, spelling: None }),
        }
    }
    let index = view.index().max(Index(1));
    let mut text = Vec::new();
    let age_seconds = if has_leader { 0 } else { age.as_secs() };
    append(
        &mut text,
        &Overview { index: index.0, known_leader: has_leader, age_seconds, is_whole, rows },
    );
    text.push(b'\n');
    let body = Body::Raw(if request.gzip { compressed(&text) } else { text.into() });
    Ok(ReadOutput { body, index, watches: Vec::new(), filtered: false })
}

/// The names of the rows that may have changed.
fn changed(view: &View, request: &Request) -> IfCached<BTreeSet<Folded>> {
    let tenant = request.permissions.tenant();
    let mut services = BTreeSet::new();
    let mut nodes = BTreeSet::new();
    let mut whole_nodes = BTreeSet::new();
    for change in view.changes_of(&Subject::Registry(tenant), request.since)? {
        for version in change.before.iter().chain(&change.after) {
            let node = match version {
                Version::Node(row) => row.name.fold(),
                Version::Instance(row) => row.node.fold(),
                Version::Check(row) => row.node.fold(),
                _ => continue,
            };
            match version.service() {
                Some(service) => services.insert(Folded::new(service)),
                None => whole_nodes.insert(node.clone()),
            };
            nodes.insert(node);
        }
    }
    if request.list == List::Nodes {
        return Ok(nodes);
    }
    for node in whole_nodes {
        let instances = view.instances_on(&NodeKey { tenant, node })?;
        services.extend(instances.iter().map(|row| row.service.fold()));
    }
    Ok(services)
}

/// The row of a service; `None` if the token may read none of its instances.
fn service(view: &View, permissions: &Authorizer, name: &Folded) -> IfCached<Option<OverviewRow>> {
    let counts = health_counts(view, permissions, name)?;

    Ok(counts.map(|counts| row(name, RowSummary::Service(counts.by_health), counts.name)))
}

/// The instances of a service.
pub(crate) struct HealthCounts<'v> {
    /// The service's name, as its first instance spells it.
    pub name: &'v str,
    /// The numbers of passing, warning and critical instances.
    pub by_health: [u64; 3],
}

impl HealthCounts<'_> {
    pub fn healthy(&self) -> u64 {
        self.by_health[Health::Passing as usize] + self.by_health[Health::Warning as usize]
    }
}

/// Counts the instances of a service that a token may read; `None` if there is none.
pub(crate) fn health_counts<'v>(
    view: &'v View,
    permissions: &Authorizer,
    name: &Folded,
) -> IfCached<Option<HealthCounts<'v>>> {
    let tenant = permissions.tenant();
    let offers = view.service(&ServiceKey { tenant, service: name.clone() })?;

    let mut counts = [0; 3];
    let mut spelled = None;
    for row in offers.iter().map(|offer| offer.instance) {
        if permissions.instance_read(row) {
            counts[view.health(tenant, row) as usize] += 1;
            spelled.get_or_insert(row.service.as_str());
        }
    }

    Ok(spelled.map(|name| HealthCounts { name, by_health: counts }))
}

/// The row of a node; `None` if there is no such node.
fn node(view: &View, permissions: &Authorizer, name: &Folded) -> IfCached<Option<OverviewRow>> {
    let key = NodeKey { tenant: permissions.tenant(), node: name.clone() };
    let Some(node) = view.node(&key)?.value else { return Ok(None) };
    let instances =
        view.instances_on(&key)?.iter().filter(|row| permissions.instance_read(row)).count();
    let health = Health::worst(view.node_checks(&key)) as u64;

    let summary =
        RowSummary::Node { address: node.address.to_string(), instances: instances as u64, health };
    Ok(Some(row(name, summary, node.name.as_str())))
}

fn row(name: &Folded, summary: RowSummary, spelled: &str) -> OverviewRow {
    let spelling = (spelled != name.as_str()).then(|| spelled.to_owned());

    OverviewRow { key: name.to_string(), summary: Some(summary), spelling }
}
