//! `GET /v1/rutter/instances`: the instances of a service or of a node, as the table of the web UI shows them.
//!
//! A row is much smaller than an explanation by `why`, so a large service is returned whole and the page searches and sorts it.
//! With `id`, the one row also has the registration and the checks.

use crate::response::{of_view, shortened};
use crate::why::authors;
use api::{CheckedNode, InstanceDetails, InstanceRow, Instances, OwnedCheck, Withheld};
use catalog::assessment::CheckRole;
use catalog::why::{Cause, Judge, Terms};
use catalog::{Health, Interest, NodeKey, Offer, ServiceKey};
use consul_api::catalog::{datacenter, may_read};
use consul_api::params;
use consul_api::types::{BareCheck, NodeService, NodeShape};
use model::{Check, Folded, NodeName, Row, ServiceName};
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{ReadInput, ReadOutput};
use serde_json::json;
use serde_json::value::to_raw_value;
use std::collections::BTreeSet;

/// The size at which no more rows are added, about 30,000 of them. Withheld instances come first.
const MAX_BYTES: usize = 8 << 20;

/// The most checks of an instance or a node that are returned. Those that do not pass come first.
const MAX_CHECKS: usize = 200;

/// The longest output of a check in a row.
const MAX_OUTPUT: usize = 160;

fn summarise(cause: &Cause) -> Withheld {
    // The reason for maintenance is in the notes.
    let output = cause.check().map(|it| if it.output.is_empty() { &it.notes } else { &it.output });
    let output = output.map(|text| shortened(text, MAX_OUTPUT)).unwrap_or_default();
    Withheld { name: cause.name().to_owned(), text: cause.to_string(), output }
}

/// Returns the instances of `service`, of `node`, or of both; `tag` and `passing` are those of the explained query.
pub fn instances(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let query = &input.call.query;
    let tenant = input.tenant();
    // Without a server, a client agent returns what it can from the rows that it holds.
    if input.call.here().reader.contact().has_leader {
        input.view.require(Interest::Registry(tenant))?;
        input.view.require(Interest::History)?;
    }
    let on = query.given("node");
    let id = query.given("id").map(Folded::new);
    let (services, node) = match (query.given("service"), on) {
        (Some(name), _) => {
            Problem::unless(input.auth.service_read(name), "service:read", name)?;
            (BTreeSet::from([ServiceKey::new(tenant, &ServiceName::new(name))]), None)
        }
        (None, Some(name)) => {
            Problem::unless(input.auth.node_read(name), "node:read", name)?;
            let key = NodeKey::new(tenant, &NodeName::new(name));
            let rows = input.view.instances_on(&key)?.into_iter();
            (rows.map(|row| ServiceKey::new(tenant, &row.service)).collect(), node(input, &key)?)
        }
        (None, None) => return Err(Problem::bad("Missing service or node").into()),
    };
    let mut all = Vec::new();
    for service in &services {
        all.extend(judged(input, service, on)?);
    }
    all.retain(|(offer, _)| id.as_ref().is_none_or(|id| offer.instance.id.fold() == *id));
    all.sort_by_key(|(_, withheld)| withheld.is_none());
    let count = all.len();
    let mut rows = Vec::new();
    let mut bytes = 0;
    for (offer, withheld) in all {
        let details = id.is_some().then(|| details(input, &offer));
        let row = to_raw_value(&InstanceRow { details, ..row(input, &offer, withheld) });
        let row = row.expect("shapes have text keys");
        bytes += row.get().len();
        rows.push(row);
        if bytes >= MAX_BYTES {
            break;
        }
    }
    Ok(of_view(input, &Instances { node, more: count - rows.len(), rows }))
}

/// The readable instances of a service, each with the first cause for which it is withheld.
fn judged<'v>(
    input: &'v ReadInput,
    key: &ServiceKey,
    on: Option<&str>,
) -> Result<Vec<(Offer<'v>, Option<Withheld>)>, Stop> {
    let view = input.view;
    let query = &input.call.query;
    let tag = query.given("tag");
    let passing = params::passing(query)?;
    let mut offers = match on {
        Some(node) => view.service_on(key, &NodeName::new(node))?,
        None => view.service(key)?,
    };
    offers.retain(|offer| may_read(input, offer));

    // This agent's DNS has no say: its token and its settings are its own, but health is the same everywhere.
    let by_health = Judge::new(Terms::dns(passing), view, key.tenant);
    let by_query = Judge::new(
        params::terms(passing, tag.into_iter().map(Folded::new).collect()),
        view,
        key.tenant,
    );

    let with_cause = |offer: Offer<'v>| {
        let cause =
            [&by_health, &by_query].into_iter().find_map(|judge| judge.judge(offer.instance).err());
        (offer, cause.as_deref().map(summarise))
    };
    Ok(offers.into_iter().map(with_cause).collect())
}

fn row(input: &ReadInput, offer: &Offer<'_>, withheld: Option<Withheld>) -> InstanceRow {
    let row = offer.instance;
    let mut checks = [0; 3];
    input.view.checks_for(input.tenant(), row).for_each(|it| checks[Health::of(it) as usize] += 1);
    let address = if row.address.is_empty() { &offer.node.address } else { &row.address };
    InstanceRow {
        id: row.id.to_string(),
        node: offer.node.name.to_string(),
        service: row.service.to_string(),
        address: address.to_string(),
        port: row.port,
        tags: row.tags.iter().map(|tag| tag.to_string()).collect(),
        meta: row
            .meta
            .iter()
            .flatten()
            .map(|(key, it)| (key.to_string(), it.to_string()))
            .collect(),
        owner: row.owner.to_string(),
        checks,
        withheld,
        details: None,
    }
}

fn details(input: &ReadInput, offer: &Offer<'_>) -> InstanceDetails {
    let row = offer.instance;
    let (checks, more_checks) = checks(input.view.checks_for(input.tenant(), row).map(|it| &**it));

    InstanceDetails {
        service: json!(NodeService(row)),
        registered: authors::trace(input, row.created),
        checks,
        more_checks,
    }
}

/// A node as Consul's API has it, with its checks.
fn node(input: &ReadInput, key: &NodeKey) -> Result<Option<CheckedNode>, Stop> {
    let Some(row) = input.view.node(key)?.value else { return Ok(None) };
    let (checks, more_checks) = checks(input.view.node_checks(key).map(|it| &**it));

    Ok(Some(CheckedNode { node: json!(NodeShape(row, datacenter(input))), checks, more_checks }))
}

/// The checks as Consul's API has them, with their owners, and the number of omitted ones.
fn checks<'v>(all: impl Iterator<Item = &'v Row<Check>>) -> (Vec<OwnedCheck>, usize) {
    let mut all = Vec::from_iter(all);
    all.sort_by_key(|check| std::cmp::Reverse(Health::of(check)));

    let listed = all.iter().take(MAX_CHECKS).map(|check| owned_check(check));
    (listed.collect(), all.len().saturating_sub(MAX_CHECKS))
}

fn owned_check(check: &Row<Check>) -> OwnedCheck {
    let role = match CheckRole::of(check) {
        CheckRole::Health => "",
        special => special.name(),
    };

    OwnedCheck {
        check: json!(BareCheck(check)),
        owner: check.owner.to_string(),
        role: role.to_owned(),
    }
}
