//! The reads of `/v1/catalog/`: nodes, services, instances.
//!
//! Source: Consul, "Catalog HTTP API"; stories 21 to 25.

use super::filter::{self, InstanceOnNode, InstanceRow, Search};
use super::mesh::{ServiceInstances, mesh_instances};
use super::types::{NodeService, NodeShape, ServiceNode};
use super::{near, params};
use bytes::Bytes;
use catalog::{NodeKey, Offer, ServiceKey, ServiceTags, Watch};
use model::{Folded, Index, Instance, Node, NodeId, NodeName, Row, ServiceName, Text};
use rutter_http::answer::{Answer, append, json};
use rutter_http::call::Call;
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{Body, IndexInput, ReadInput, ReadOutput};
use rutter_http::streaming::{self, Rows, member};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// `GET datacenters`: this node's own, then the others by their distance.
pub async fn datacenters(call: Call) -> Result<Answer, Problem> {
    Ok(Answer::json(&call.context.datacenters.names()))
}

/// The name of the datacenter that is read, in its own spelling.
pub fn datacenter<'c>(input: &'c ReadInput) -> &'c str {
    datacenter_name(input.call)
}

/// The name of the datacenter in `?dc`, in its own spelling.
pub fn datacenter_name(call: &Call) -> &str {
    call.remote.as_ref().map_or(call.context.datacenters.own(), |remote| &remote.name)
}

/// `GET nodes`.
pub fn nodes(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let search = filter::of(input.call, &filter::NODE)?;
    let requested = params::node_meta(&input.call.query);
    let found = input.view.nodes(input.tenant())?;
    let matching = found.value.into_iter();
    let matching: Vec<_> =
        matching.filter(|row| params::has_meta(row.meta.as_ref(), &requested)).collect();
    let count = matching.len();
    let readable = matching.into_iter().filter(|row| input.auth.node_read(row.name.as_str()));
    let mut rows: Vec<_> = readable.cloned().collect();
    let filtered = rows.len() < count;
    let name = datacenter(input).to_owned();
    filter::retain(&mut rows, search.as_ref(), |search, row| search.keeps(&NodeShape(row, &name)))?;
    near::sort(input, &mut rows, |row| &row.name)?;
    let render = move |row: &Arc<Row<Node>>, out: &mut Vec<u8>| append(out, &NodeShape(row, &name));
    let body = streaming::body(input.call, Rows::list(rows, render));
    let watches = vec![Watch::Nodes(input.tenant())];
    Ok(ReadOutput { filtered, body, index: found.index, watches })
}

/// The index of `GET nodes`.
pub fn nodes_index(input: &IndexInput) -> Result<Index, Stop> {
    let tables = input.view.tables();
    Ok(near::cached_index(input, tables.nodes.max(tables.services).max(Index(1))))
}

/// The index of `GET services`.
pub fn services_index(input: &IndexInput) -> Result<Index, Stop> {
    Ok(input.view.tables().services.max(Index(1)))
}

/// `GET services`: the service names with the tags of their instances, in the order of their first
/// occurrence.
pub fn services(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let search = filter::of(input.call, &filter::INSTANCE_ON_NODE)?;
    let mut watches = vec![Watch::Services(input.tenant())];
    let nodes = matching_nodes(input, &mut watches)?;
    let may_read = |name: &str| input.auth.service_read(name);
    let (mut names, index) = if search.is_none() && nodes.is_none() {
        let found = input.view.service_names(input.tenant())?;
        (found.value, found.index)
    } else {
        let found = input.view.services(input.tenant())?;
        let on = search.as_ref().map(|_| nodes_by_name(input, &mut watches));
        let on = on.transpose()?.unwrap_or_default();
        let mut kept = Vec::new();
        for row in found.value {
            if nodes.as_ref().is_some_and(|nodes| !nodes.contains(&row.node.fold())) {
                continue;
            }
            // A hidden row is removed below, whether or not the filter matches it.
            if let Some(search) = &search
                && may_read(row.service.as_str())
            {
                let Some(node) = on.get(&row.node.fold()) else { continue };
                let node = NodeShape(node, datacenter(input));
                if !search.keeps(&InstanceOnNode { node, instance: InstanceRow::new(row) })? {
                    continue;
                }
            }
            kept.push(&row.claim);
        }
        (ServiceTags::of(kept.into_iter()), found.index)
    };
    let filtered = names.extract_if(.., |it| !may_read(&it.name)).count() > 0;
    let names =
        names.iter().map(|it| (it.name.as_str(), Vec::from_iter(it.tags.iter().map(Text::as_str))));
    let names: BTreeMap<_, _> = names.collect();
    Ok(ReadOutput { body: Body::Json(json(&names)), index, watches, filtered })
}

/// All nodes, for filters that use their fields. The result then depends on them, so they are watched.
fn nodes_by_name<'v>(
    input: &ReadInput<'v>,
    watches: &mut Vec<Watch>,
) -> Result<BTreeMap<Folded, &'v Arc<Row<Node>>>, Stop> {
    let nodes = input.view.nodes(input.tenant())?.value.into_iter();
    let watch = Watch::Nodes(input.tenant());
    if !watches.contains(&watch) {
        watches.push(watch);
    }
    Ok(nodes.map(|row| (row.name.fold(), row)).collect())
}

/// The nodes that match `node-meta`; `None` for all. The result then depends on them, so they are watched.
pub fn matching_nodes(
    input: &ReadInput,
    watches: &mut Vec<Watch>,
) -> Result<Option<BTreeSet<Folded>>, Stop> {
    let requested = params::node_meta(&input.call.query);
    if requested.is_empty() {
        return Ok(None);
    }
    watches.push(Watch::Nodes(input.tenant()));
    let nodes = input.view.nodes(input.tenant())?.value.into_iter();
    let matching = nodes.filter(|row| params::has_meta(row.meta.as_ref(), &requested));
    Ok(Some(matching.map(|row| row.name.fold()).collect()))
}

/// The instances that match the query and that the caller may read, and whether ACLs hid others.
///
/// `passing` excludes unhealthy instances, and `keeps` applies `?filter` to an instance.
pub fn select_instances(
    input: &ReadInput,
    mut offers: Vec<Offer<'_>>,
    passing: bool,
    search: Option<&Search<'_>>,
    keeps: impl Fn(&Search<'_>, &Offer<'_>) -> Result<bool, Problem>,
) -> Result<(Vec<Located>, bool), Stop> {
    let terms = params::terms(passing, params::tags(&input.call.query));
    let meta = params::node_meta(&input.call.query);
    offers.retain(|offer| {
        params::has_meta(offer.node.meta.as_ref(), &meta)
            && terms.admit(input.view, input.tenant(), offer.instance).is_some()
    });

    // Whether ACLs hid an instance is decided before `?filter` is applied, so that a filter cannot probe hidden instances.
    let mut readable = Vec::from_iter(offers.iter().filter(|offer| may_read(input, offer)));
    let filtered = readable.len() < offers.len();

    filter::retain(&mut readable, search, |search, offer| keeps(search, offer))?;
    near::sort_instances(input, &mut readable)?;

    let rows = readable.iter().map(|offer| (Arc::clone(offer.node), Arc::clone(offer.instance)));
    Ok((rows.collect(), filtered))
}

/// An instance with its node.
pub type Located = (Arc<Row<Node>>, Arc<Row<Instance>>);

/// Whether the caller may read an instance and its node.
pub fn may_read(input: &ReadInput, offer: &Offer<'_>) -> bool {
    input.auth.service_read(offer.instance.service.as_str())
        && input.auth.node_read(offer.node.name.as_str())
}

/// The service that the path names.
pub(crate) fn service_key(input: &ReadInput) -> Result<ServiceKey, Problem> {
    let name = input.call.required_name("service name")?;
    Ok(ServiceKey::new(input.tenant(), &ServiceName::new(name)))
}

/// `GET service/:name`: all instances, including unhealthy ones.
pub fn service(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let key = service_key(input)?;
    let search = filter::of(input.call, &filter::INSTANCE_ON_NODE)?;
    let offers = input.view.service(&key)?;
    let index = input.view.service_mark(&key)?.instances;
    let found = ServiceInstances { offers, watches: vec![Watch::Service(key)], index };
    instances(input, search.as_ref(), found)
}

/// The index of `GET service/:name`.
pub fn service_index(input: &IndexInput) -> Result<Index, Stop> {
    let name = ServiceName::new(String::from_utf8_lossy(input.rest).into_owned());
    let mark = input.view.service_mark(&ServiceKey::new(input.tenant, &name))?;
    Ok(near::cached_index(input, mark.instances))
}

/// The instances that match the query and that the caller may read.
fn instances(
    input: &ReadInput,
    search: Option<&Search<'_>>,
    found: ServiceInstances,
) -> Result<ReadOutput, Stop> {
    let ServiceInstances { offers, watches, index } = found;
    let (rows, filtered) = select_instances(input, offers, false, search, |search, offer| {
        let node = NodeShape(offer.node, datacenter(input));
        search.keeps(&InstanceOnNode { node, instance: InstanceRow::new(offer.instance) })
    })?;

    let datacenter = datacenter(input).to_owned();
    let render = move |(node, instance): &Located, out: &mut Vec<u8>| {
        append(out, &ServiceNode { node, instance, datacenter: &datacenter });
    };
    let body = streaming::body(input.call, Rows::list(rows, render));
    Ok(ReadOutput { filtered, body, index, watches })
}

/// `GET connect/:service`: the instances that serve it in a mesh.
pub fn connect(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let key = service_key(input)?;
    let search = filter::of(input.call, &filter::INSTANCE_ON_NODE)?;
    instances(input, search.as_ref(), mesh_instances(input, &key, |mark| mark.instances)?)
}

/// `GET gateway-services/:gateway`: empty, because the services of a gateway cannot be configured.
pub fn gateway_services(input: &ReadInput) -> Result<ReadOutput, Stop> {
    input.call.required_name("gateway name")?;
    Ok(empty_list(Index(1), Vec::new()))
}

/// An empty list.
pub fn empty_list(index: Index, watches: Vec<Watch>) -> ReadOutput {
    ReadOutput { body: Body::Json(json::<[()]>(&[])), index, watches, filtered: false }
}

/// A node with its instances, if it exists and the caller may read it.
struct OnNode<'v> {
    node: Option<&'v Arc<Row<Node>>>,
    instances: Vec<&'v Arc<Row<Instance>>>,
    index: Index,
    watches: Vec<Watch>,
    filtered: bool,
}

impl OnNode<'_> {
    /// The node with a list or an object of its instances; `null` without a node.
    fn found<F: Fn(&Arc<Row<Instance>>, &mut Vec<u8>) + Send + Sync + 'static>(
        self,
        input: &ReadInput,
        rows: impl FnOnce(Vec<Arc<Row<Instance>>>) -> Rows<Arc<Row<Instance>>, F>,
    ) -> ReadOutput {
        let OnNode { node, instances, index, watches, filtered } = self;
        let body = match node {
            None => Body::Json(Bytes::from_static(b"null")),
            Some(node) => {
                let rows = rows(instances.into_iter().cloned().collect());
                let mut opening = b"{\"Node\":".to_vec();
                append(&mut opening, &NodeShape(node, datacenter(input)));
                opening.extend_from_slice(b",\"Services\":");
                streaming::body(input.call, rows.within(opening))
            }
        };
        ReadOutput { body, index, watches, filtered }
    }
}

fn on_node<'v>(input: &ReadInput<'v>) -> Result<OnNode<'v>, Stop> {
    let name = input.call.required_name("node name")?;
    let search = filter::of(input.call, &filter::INSTANCE)?;
    let key = NodeKey::new(input.tenant(), &NodeName::new(name.clone()));
    let mut watches = vec![Watch::Node(key.clone())];
    let mut found = input.view.node(&key)?;
    if found.value.is_none()
        && let Ok(id) = name.parse::<NodeId>()
    {
        watches.push(Watch::Nodes(input.tenant()));
        if let Some(key) = input.view.node_by_id(input.tenant(), id)? {
            found = input.view.node(key)?;
            watches.push(Watch::Node(key.clone()));
        }
    }
    let Some(node) = found.value.filter(|node| input.auth.node_read(node.name.as_str())) else {
        let instances = Vec::new();
        let filtered = found.value.is_some();
        return Ok(OnNode { node: None, instances, index: found.index, watches, filtered });
    };
    let all = input.view.instances_on(&NodeKey::new(input.tenant(), &node.name))?;
    let count = all.len();
    let readable = all.into_iter().filter(|row| input.auth.service_read(row.service.as_str()));
    let mut instances: Vec<_> = readable.collect();
    let filtered = instances.len() < count;
    filter::retain(&mut instances, search.as_ref(), |search, row| {
        search.keeps(&InstanceRow::new(row))
    })?;
    Ok(OnNode { node: Some(node), instances, index: found.index, watches, filtered })
}

/// `GET node/:node`, by name or id: the instances by id; `null` if the node does not exist.
pub fn node(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let mut on = on_node(input)?;
    on.instances.sort_by(|a, b| a.id.as_str().cmp(b.id.as_str()));
    let render = |row: &Arc<Row<Instance>>, out: &mut Vec<u8>| {
        member(out, row.id.as_str(), &NodeService(row));
    };
    Ok(on.found(input, |rows| Rows::object(rows, render)))
}

/// `GET node-services/:node`: the same with a list of the instances.
pub fn node_services(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let on = on_node(input)?;
    if on.node.is_none() {
        let body = Body::Json(Bytes::from_static(br#"{"Node":null,"Services":null}"#));
        let OnNode { index, watches, filtered, .. } = on;
        return Ok(ReadOutput { body, index, watches, filtered });
    }
    let render = |row: &Arc<Row<Instance>>, out: &mut Vec<u8>| append(out, &NodeService(row));
    Ok(on.found(input, |rows| Rows::list(rows, render)))
}
