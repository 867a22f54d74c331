//! Counts the services that are down, in one pass over the instances.
//!
//! A client agent lets its server count. Otherwise each agent at which someone runs `rutter status` would fetch the whole
//! registry, and then follow it.

use super::BLOCKED;
use super::forwarded::Server;
use crate::service_metrics;
use api::{ClusterStatus, ServiceSummary, StatusPart, UnseenReason};
use catalog::acl::{Access, Resource};
use catalog::{Interest, View};
use rutter_http::answer::json;
use rutter_http::blocked::Data;
use rutter_http::call::Call;
use rutter_http::problem::Stop;
use rutter_http::read::{Body, ReadOutput};

const PART: StatusPart = StatusPart::Services;

pub(super) async fn add(status: &mut ClusterStatus, call: &mut Call, server: &mut Server) {
    if call.context.settings.blocks_any(&[Data::Services, Data::Nodes]) {
        return status.add_unseen(PART, UnseenReason::Unavailable, BLOCKED);
    }

    let permissions = call.authorizer();
    if !permissions.reads_registry() {
        let text = "the token lacks service:read and node:read for all names";
        status.add_unseen(PART, UnseenReason::Permission, text);
    }
    if ![Resource::Service, Resource::Node]
        .iter()
        .all(|it| permissions.allows_any(*it, Access::Read))
    {
        return;
    }

    let reader = &call.here().reader;
    let has_leader = reader.contact().has_leader;
    let view = reader.view();
    let has_registry = reader.is_complete()
        && view.index().0 > 0
        && view.require(Interest::Registry(permissions.tenant())).is_ok();

    if has_leader && !has_registry && call.may_forward() {
        status.services = server.summary(call).await.and_then(|it| it.status.services.clone());
    }
    if status.services.is_none() && (has_registry || has_leader && call.here().reader.is_complete())
    {
        status.services = count_here(call).await;
    }

    let (reason, text) = match (&status.services, has_leader) {
        (Some(_), true) => return,
        (Some(_), false) => {
            (UnseenReason::NoLeader, "without a leader, their health is the last known")
        }
        (None, false) => {
            (UnseenReason::NoLeader, "this agent has neither a leader nor a copy of them")
        }
        (None, true) => (UnseenReason::Unavailable, "they could not be counted in time; try again"),
    };
    status.add_unseen(PART, reason, text);
}

/// Returns `None` if this node is overloaded, or cannot obtain the instances.
async fn count_here(call: &Call) -> Option<ServiceSummary> {
    let view = call.here().reader.view();
    let found = call.search(view, || None, |view| count(call, view)).await;

    // The scheduler of searches passes on only encoded results.
    let Body::Raw(encoded) = found.ok()?.body else { unreachable!("`count` returns raw bytes") };
    serde_json::from_slice(&encoded).ok()
}

fn count(call: &Call, view: &View) -> Result<ReadOutput, Stop> {
    let permissions = view.authorizer(&call.token);
    view.require(Interest::Registry(permissions.tenant()))?;
    if call.here().reader.contact().has_leader {
        view.require(Interest::ConfigEntries(permissions.tenant()))?;
    }

    let services = service_metrics::count(view, &permissions)?;
    let body = Body::Raw(json(&ServiceSummary::of(services)));
    Ok(ReadOutput { body, index: view.index(), watches: Vec::new(), filtered: false })
}
