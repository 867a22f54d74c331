//! `/v1/health/`: instances with their checks, and checks by node, service and state.
//!
//! Source: Consul, "Health HTTP API".

use super::catalog::{
    Located, datacenter, empty_list, matching_nodes, select_instances, service_key,
};
use super::filter::{self, CheckRow, ChecksOf, InstanceRow, InstanceWithChecks, Search};
use super::mesh::{ServiceInstances, mesh_instances};
use super::types::{CheckShape, NodeService, NodeShape};
use super::{near, params};
use catalog::{NodeKey, ServiceKey, Watch};
use model::{Check, Index, Instance, NodeName, Row, ServiceName};
use rutter_http::answer::append;
use rutter_http::cache::AnyRow;
use rutter_http::call::HttpState;
use rutter_http::problem::Stop;
use rutter_http::read::{Body, IndexInput, ReadInput, ReadOutput};
use rutter_http::streaming::{self, Rows};
use std::sync::Arc;

/// `GET service/:name`: the instances with the checks that apply to them; with `?passing` only healthy ones.
pub fn service(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let passing = params::passing(&input.call.query)?;
    let key = service_key(input)?;
    let search = filter::of(input.call, &filter::INSTANCE_WITH_CHECKS)?;
    // There is no cluster peering, so a peer has no instances.
    if input.call.query.given("peer").is_some() {
        return Ok(empty_list(Index(1), Vec::new()));
    }

    // An offer is an instance together with its node.
    let offers = input.view.service(&key)?;
    let index = input.view.service_mark(&key)?.health;
    let found = ServiceInstances { offers, watches: vec![Watch::Service(key)], index };
    instances(input, search.as_ref(), passing, found)
}

/// The index of `GET service/:name`.
pub fn service_index(input: &IndexInput) -> Result<Index, Stop> {
    let name = ServiceName::new(String::from_utf8_lossy(input.rest).into_owned());
    let mark = input.view.service_mark(&ServiceKey::new(input.tenant, &name))?;
    Ok(near::cached_index(input, mark.health))
}

/// The instances that match the query and that the caller may read, with their checks.
fn instances(
    input: &ReadInput,
    search: Option<&Search<'_>>,
    passing: bool,
    found: ServiceInstances,
) -> Result<ReadOutput, Stop> {
    let ServiceInstances { offers, watches, index } = found;
    let tenant = input.tenant();

    let (rows, filtered) = select_instances(input, offers, passing, search, |search, offer| {
        let checks = ChecksOf { view: input.view, tenant, instance: offer.instance };
        let node = NodeShape(offer.node, datacenter(input));
        let instance = InstanceRow::new(offer.instance);
        search.keeps(&InstanceWithChecks { node, instance, checks })
    })?;

    Ok(ReadOutput { filtered, body: rendered(input, rows), index, watches })
}

/// Renders the instances with their nodes and checks. Each row comes from the cache, if it is there.
fn rendered(input: &ReadInput, rows: Vec<Located>) -> Body {
    let view = Arc::clone(input.view);
    let tenant = input.tenant();
    let shared = Arc::clone(&input.call.shared);
    let datacenter = datacenter(input).to_owned();

    let render = move |(node, instance): &Located, out: &mut Vec<u8>| {
        let put = |out: &mut Vec<u8>, row| append_cached(&shared, &datacenter, out, row);
        out.extend_from_slice(b"{\"Node\":");
        put(out, AnyRow::Node(Arc::clone(node)));
        out.extend_from_slice(b",\"Service\":");
        put(out, AnyRow::Instance(Arc::clone(instance)));

        out.extend_from_slice(b",\"Checks\":[");
        for (position, check) in view.checks_for(tenant, instance).enumerate() {
            if position > 0 {
                out.push(b',');
            }
            if check.instance.is_empty() || check.instance == instance.id {
                put(out, AnyRow::Check(Arc::clone(check)));
            } else {
                append(out, &CheckShape::of(&adopted(check, instance)));
            }
        }
        out.extend_from_slice(b"]}");
    };
    streaming::body(input.call, Rows::list(rows, render))
}

/// A copy of a check that names `instance` as its own.
///
/// If a task is registered twice, the checks of one instance also apply to the other. Clients match a check with its
/// instance by the id, and would overlook the original.
pub fn adopted(check: &Row<Check>, instance: &Instance) -> Row<Check> {
    let mut check = check.clone();
    check.claim.instance = instance.id.clone();
    check
}

/// Appends the JSON of a row, from the cache if possible.
///
/// A cached node contains this datacenter's name, so the cache is not used for any other name or spelling.
fn append_cached(shared: &HttpState, datacenter: &str, out: &mut Vec<u8>, row: AnyRow) {
    let render = |out: &mut Vec<u8>| match &row {
        AnyRow::Node(node) => append(out, &NodeShape(node, datacenter)),
        AnyRow::Instance(instance) => append(out, &NodeService(instance)),
        AnyRow::Check(check) => append(out, &CheckShape::of(check)),
    };

    if datacenter == shared.context.datacenters.own() {
        shared.cache.append_row(out, &row, render);
    } else {
        render(out);
    }
}

/// `GET connect/:service`: the instances that serve it in a mesh.
pub fn connect(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let passing = params::passing(&input.call.query)?;
    let key = service_key(input)?;
    let search = filter::of(input.call, &filter::INSTANCE_WITH_CHECKS)?;
    let found = mesh_instances(input, &key, |mark| mark.health)?;
    instances(input, search.as_ref(), passing, found)
}

/// `GET ingress/:service`: empty, because the services of a gateway cannot be configured.
pub fn ingress(input: &ReadInput) -> Result<ReadOutput, Stop> {
    // A missing name or a malformed filter is still an error.
    service_key(input)?;
    filter::of(input.call, &filter::INSTANCE_WITH_CHECKS)?;
    Ok(empty_list(Index(1), Vec::new()))
}

type Checks<'v> = Vec<&'v Arc<Row<Check>>>;

/// Builds the response from the checks that match `?node-meta` and `?filter`, and that the caller may read.
fn list_checks(
    input: &ReadInput,
    checks: Checks,
    mut watches: Vec<Watch>,
) -> Result<ReadOutput, Stop> {
    let search = filter::of(input.call, &filter::CHECK)?;
    let nodes = matching_nodes(input, &mut watches)?;

    let mut rows = Vec::new();
    let mut filtered = false;
    for row in checks {
        if nodes.as_ref().is_some_and(|nodes| !nodes.contains(&row.node.fold())) {
            continue;
        }
        let of_service = row.service.as_str();
        let readable = input.auth.node_read(row.node.as_str())
            && (of_service.is_empty() || input.auth.service_read(of_service));
        if readable {
            rows.push(Arc::clone(row));
        } else {
            filtered = true;
        }
    }

    filter::retain(&mut rows, search.as_ref(), |search, row| search.keeps(&CheckRow(row)))?;
    near::sort(input, &mut rows, |row| &row.node)?;

    let index = input.view.tables().checks.max(Index(1));
    let render = |row: &Arc<Row<Check>>, out: &mut Vec<u8>| append(out, &CheckShape::of(row));
    let body = streaming::body(input.call, Rows::list(rows, render));
    Ok(ReadOutput { body, index, watches, filtered })
}

/// The index of reads of checks.
pub fn checks_index(input: &IndexInput) -> Result<Index, Stop> {
    Ok(near::cached_index(input, input.view.tables().checks.max(Index(1))))
}

/// `GET node/:node`: the checks of the node and of its instances.
pub fn node(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let name = NodeName::new(input.call.required_name("node name")?);
    let key = NodeKey::new(input.tenant(), &name);
    let checks = input.view.checks_on(&key)?.value;
    list_checks(input, checks, vec![Watch::Node(key)])
}

/// `GET checks/:service`: the checks of the service's instances.
pub fn checks(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let key = service_key(input)?;
    let mut checks = input.view.service_checks(&key)?;
    checks.sort_by_cached_key(|row| (row.node.fold(), row.id.fold()));
    list_checks(input, checks, vec![Watch::Service(key)])
}

/// `GET state/:state`: the checks with this status; all checks for `any`.
pub fn state(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let state = input.call.required_name("check state")?;
    let checks = match &*state {
        "any" => input.view.checks(input.tenant())?.value,
        status => input.view.checks_in_state(input.tenant(), status)?,
    };
    list_checks(input, checks, vec![Watch::Checks(input.tenant())])
}
