//! Finds the instances that a request about a drain means.

use catalog::acl::{Access, Resource};
use catalog::drain::Selection;
use catalog::why::nearest;
use catalog::{InstanceKey, NodeKey, ServiceKey, View};
use model::{Folded, Instance, NodeName, Row, ServiceName, Tenant};
use rutter_core::Consistency;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::sync::Arc;

/// The route that selects by tag.
pub const TAG_ROUTE: &str = "/v1/rutter/drain-tag/";

/// The instances that a request is about.
pub(super) type Subject<'v> = Vec<&'v Arc<Row<Instance>>>;

/// A request to [`TAG_ROUTE`].
pub(super) struct Tagged {
    pub service: ServiceName,
    pub selection: Selection,
}

impl Tagged {
    pub fn of(call: &Call) -> Result<Tagged, Problem> {
        let service = call.required_name("service name")?;
        Problem::unless(call.authorizer().service_read(&service), "service:read", &service)?;

        let tag = call.query.given("tag").ok_or_else(|| Problem::bad("Missing tag"))?;
        let selection = Selection::of_tag(tag, call.query.first("node").unwrap_or_default());
        Ok(Tagged { service: ServiceName::new(service), selection })
    }

    fn key(&self) -> ServiceKey {
        ServiceKey::new(Tenant::DEFAULT, &self.service)
    }

    fn subject<'v>(&self, call: &Call, view: &'v View) -> Result<Subject<'v>, Problem> {
        let offers = view.service(&self.key()).unwrap_or_default();
        let all = Vec::from_iter(offers.iter().map(|offer| offer.instance));

        // Draining only the visible instances would look like a success.
        let authorizer = view.authorizer(&call.token);
        let node = self.selection.node.as_str();
        let may_read = if node.is_empty() {
            authorizer.allows_all(Resource::Node, "", Access::Read)
        } else {
            authorizer.node_read(node)
        };
        Problem::unless(may_read, "node:read", node)?;

        let rows =
            Vec::from_iter(all.into_iter().filter(|row| self.selection.covers(row, &row.owner)));

        // This guards against a misspelt tag. With `force`, a new version can be drained before it starts.
        if rows.is_empty() && !call.query.has("force") {
            let place = if node.is_empty() { String::new() } else { format!(" on {node}") };
            let tag = self.selection.tag.as_str();
            return Err(Problem::Absent(format!(
                "no instance of {}{place} has the tag {tag:?}",
                self.service
            )));
        }
        Ok(rows)
    }
}

/// The newest view, if the token may write all instances that the request means.
pub(super) async fn with_writable_subject(call: &Call) -> Result<View, Problem> {
    // The instance may just have been registered at another server.
    let view = with_subject(call, call.here().reader.current(Consistency::Default).await?).await?;

    let authorizer = view.authorizer(&call.token);
    for row in subject(call, &view)? {
        let service = row.service.as_str();
        Problem::unless(authorizer.service_write(service), "service:write", service)?;
    }

    Ok(view)
}

/// A view that holds the node or the service of the request. On a client agent, DNS also knows its services then.
pub(super) async fn with_subject(call: &Call, view: Arc<View>) -> Result<View, Problem> {
    if call.endpoint.pattern == TAG_ROUTE {
        let key = Tagged::of(call)?.key();
        let holds = |view: &View| {
            view.service_mark(&key)?;
            Ok(view.clone())
        };
        return call.evaluate(view, holds).await;
    }

    let name = call.name();
    let (id, node) = name.rsplit_once('@').unwrap_or_default();
    let key = NodeKey::new(Tenant::DEFAULT, &NodeName::new(node));
    let holds = |view: &View| {
        if view.node(&key)?.value.is_none() {
            // For the most similar name.
            view.nodes(key.tenant)?;
        }

        // All wrappers of a node may drain at once, so a request for one id must not read all instances.
        if call.query.has("by-id")
            && let Some(row) = view.instance_for(&key.instance(&id.into()))?
        {
            view.service_mark(&ServiceKey::new(key.tenant, &row.service))?;
            return Ok(view.clone());
        }

        for row in view.instances_on(&key)? {
            view.service_mark(&ServiceKey::new(key.tenant, &row.service))?;
        }
        Ok(view.clone())
    };
    call.evaluate(view, holds).await
}

/// The instances that the request means. There is at least one, unless the drain of a tag is forced.
pub(super) fn subject<'v>(call: &Call, view: &'v View) -> Result<Subject<'v>, Problem> {
    if call.endpoint.pattern == TAG_ROUTE {
        Tagged::of(call)?.subject(call, view)
    } else {
        on_node(call, view)
    }
}

/// Finds `SERVICE@NODE`, or an instance by its id, among those that the token may read. With `by-id`, the name is never
/// that of a service.
fn on_node<'v>(call: &Call, view: &'v View) -> Result<Subject<'v>, Problem> {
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

    let is_readable = |row: &&Arc<Row<Instance>>| authorizer.service_read(row.service.as_str());
    let readable_on_node = || view.instances_on(&key).into_iter().flatten().filter(is_readable);

    let mut rows = Vec::new();
    if !call.query.has("by-id") {
        rows.extend(readable_on_node().filter(|row| Folded::same(row.service.as_str(), service)));
    }
    if rows.is_empty() {
        let row = view.instance_for(&key.instance(&service.into())).ok().flatten();
        rows.extend(row.filter(is_readable));
    }

    if rows.is_empty() {
        let names = readable_on_node().flat_map(|row| [row.service.as_str(), row.id.as_str()]);
        let readable = if authorizer.reads_registry() { "" } else { " that the token may read" };
        let what = format!("node {node:?} has no service or instance {service:?}{readable}");
        return Err(absent(what, nearest(service, names)));
    }
    Ok(rows)
}

pub(super) fn key_of(row: &Instance) -> InstanceKey {
    NodeKey::new(Tenant::DEFAULT, &row.node).instance(&row.id)
}

fn absent(what: String, similar: Option<&str>) -> Problem {
    let hint = similar.map(|name| format!("; did you mean {name:?}?")).unwrap_or_default();
    Problem::Absent(format!("{what}{hint}"))
}
