//! `GET /v1/rutter/overview/services` and `…/nodes`: the lists of the web page, whole or the rows changed after `index`.
//!
//! Requests with an index are answered when the next second begins. So all open pages have the same index, and those with
//! the same rights get the same bytes, which are made and compressed once. Decision 0032.

use crate::answer::{Answer, Content, accepts_gzip, compressed, json};
use crate::call::Call;
use crate::consul::{blocking::with_meta, params};
use crate::overviews::{List, Request};
use crate::problem::{Problem, Stop};
use crate::read::{Body, ReadOutput};
use catalog::timeline::{Subject, Version};
use catalog::{Authorizer, Health, Held, Interest, NodeKey, ServiceKey, View};
use http::StatusCode;
use model::{Folded, Index};
use seams::{ReadError, Reader};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Returns a list as this node has it, with its age if there is no leader.
pub async fn overview(mut call: Call) -> Result<Answer, Problem> {
    let list = match &call.rest[..] {
        b"services" => List::Services,
        b"nodes" => List::Nodes,
        _ => return Err(Problem::Absent("there are overviews of services and nodes".to_owned())),
    };
    let (since, wait) = (Index(params::index_and_wait(&call.query)?.0), params::wait(&call)?);
    let gzip = accepts_gzip(&call.request.head.headers);
    let reader = &*call.access()?.reader;
    if since.0 > 0 {
        let ending = call.ending.clone();
        let waited = ending.run_until_cancelled(next_change(&mut call, reader, since, wait)).await;
        waited.ok_or(ReadError::Stopped)?;
    }
    let view = if reader.is_complete() {
        reader.view()
    } else {
        reader.current(Default::default()).await?
    };
    let rights = view.authorizer(&call.token);
    call.must_be_known(&rights)?;
    let site = call.site.as_ref().map(|site| site.name.to_string());
    // Without a server, a client agent cannot obtain the history.
    let can_compare = reader.contact().0 || view.require(Interest::History).is_ok();
    let since = if can_compare { since } else { Index(0) };
    let request = Request { site, list, since, rights, gzip };
    let find_made = || call.overviews.find(&request);
    let make = |view: &View| make(view, &request).inspect(|it| call.overviews.keep(&request, it));
    let found = match find_made() {
        Some(found) => found,
        None => Box::pin(call.search(view, find_made, make)).await?,
    };
    let Body::Raw(bytes) = found.body else { unreachable!("`make` returns raw bytes") };
    let answer = Answer::new(StatusCode::OK, Content::Encoded(bytes, gzip));
    Ok(with_meta(answer, found.index, reader.contact(), false))
}

/// Waits for the first second that begins after a change, or until the time is over.
async fn next_change(call: &mut Call, reader: &dyn Reader, since: Index, wait: Duration) {
    let deadline = Instant::now() + wait;
    let registry = Subject::Registry(call.authorizer().tenant());
    let has_changed = || {
        let view = reader.view();
        since > view.index() || view.last_change(&registry).map_or(true, |last| last > since)
    };
    sleep_until(call.overviews.next_second().min(deadline)).await;
    if has_changed() {
        return;
    }
    let mut subscription = reader.subscribe(&registry.watches());
    subscription.extend(&[call.token.watch()]);
    call.request.waits();
    if has_changed() || tokio::time::timeout_at(deadline, subscription.changed()).await.is_ok() {
        sleep_until(call.overviews.next_second()).await;
    }
}

fn make(view: &View, request: &Request) -> Result<ReadOutput, Stop> {
    let (rights, since, tenant) = (&request.rights, request.since, request.rights.tenant());
    view.require(Interest::Registry(tenant))?;
    let is_whole = since.0 == 0 || {
        view.require(Interest::History)?;
        let window = view.state().window();
        !(window.oldest..=window.newest).contains(&since) || view.tables().acl > since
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
            List::Services if rights.service_read(name.as_str()) => service(view, rights, &name)?,
            List::Nodes if rights.node_read(name.as_str()) => node(view, rights, &name)?,
            _ => continue,
        };
        rows.extend(row.or_else(|| (!is_whole).then(|| json!([name.as_str()]))));
    }
    let index = view.index().max(Index(1));
    let text = json(&json!({ "Index": index.0, "IsWhole": is_whole, "Rows": rows }));
    let body = Body::Raw(if request.gzip { compressed(&text) } else { text });
    Ok(ReadOutput { body, index, watches: Vec::new(), filtered: false })
}

/// The names of the rows that may have changed.
fn changed(view: &View, request: &Request) -> Held<BTreeSet<Folded>> {
    let tenant = request.rights.tenant();
    let (mut services, mut nodes, mut whole_nodes) =
        (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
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

/// `[folded name, passing, warning, critical]`, and the name as it is spelled if that differs.
fn service(view: &View, rights: &Authorizer, name: &Folded) -> Held<Option<Value>> {
    let tenant = rights.tenant();
    let offers = view.service(&ServiceKey { tenant, service: name.clone() })?;
    let (mut counts, mut spelled) = ([0_u64; 3], None);
    for row in offers.iter().map(|offer| offer.instance) {
        if rights.instance_read(row) && view.served_instead(tenant, row).is_none() {
            counts[view.health(tenant, row) as usize] += 1;
            spelled.get_or_insert(row.service.as_str());
        }
    }
    Ok(spelled.map(|spelled| row(name, counts.map(Value::from), spelled)))
}

/// `[folded name, address, instances, health of its own checks from 0 to 2]`, and the name as for a service.
fn node(view: &View, rights: &Authorizer, name: &Folded) -> Held<Option<Value>> {
    let key = NodeKey { tenant: rights.tenant(), node: name.clone() };
    let Some(node) = view.node(&key)?.value else { return Ok(None) };
    let instances = view.instances_on(&key)?.iter().filter(|row| rights.instance_read(row)).count();
    let health = Health::worst(view.node_checks(&key)) as u8;
    Ok(Some(row(
        name,
        [node.address.as_str().into(), instances.into(), health.into()],
        node.name.as_str(),
    )))
}

fn row(name: &Folded, cells: [Value; 3], spelled: &str) -> Value {
    let spelled = (spelled != name.as_str()).then(|| spelled.into());
    std::iter::once(name.as_str().into()).chain(cells).chain(spelled).collect()
}
