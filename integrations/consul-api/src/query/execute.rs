//! `GET /v1/query/:name/execute` and `explain`. Their index is always 1, as in Consul.

use super::shape::shape;
use super::{may_read, not_found};
use crate::catalog::datacenter;
use crate::health::adopted;
use crate::params::consistency_name;
use crate::types::{BareCheck, BareService, NodeShape};
use bytes::Bytes;
use catalog::query::{self, Caller, Execution, Resolved, Unresolved};
use catalog::{Offer, View};
use gocompat::api_errors::NO_PATH_TO_DATACENTER;
use gocompat::number;
use model::{Index, Tenant};
use rutter_core::{CatalogReader, FailoverOutcome, LastKnown, LeaderContact};
use rutter_http::answer::{append, json};
use rutter_http::call::Call;
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{Body, ReadInput, ReadOptions, ReadOutput};
use serde_json::json as value;
use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How long a failover on a new node waits for the list of datacenters.
const DATACENTER_LIST_WAIT: Duration = Duration::from_secs(2);

/// `?limit`; without a positive one there is none.
pub fn limit(call: &Call) -> Result<usize, Problem> {
    let limit = call.query.given("limit").map(number::parse_int).transpose().map_err(|error| {
        Problem::Invalid(format!(
            "Bad limit: {}",
            error.to_string().replacen("ParseInt", "Atoi", 1)
        ))
    })?;
    Ok(limit
        .and_then(|limit| limit.try_into().ok())
        .filter(|limit| *limit > 0)
        .unwrap_or(usize::MAX))
}

/// `?connect`, which needs a value.
pub fn connect(call: &Call) -> Result<bool, Problem> {
    let connect = call.query.given("connect").map_or(Ok(false), number::parse_bool);
    connect.map_err(|error| Problem::Invalid(format!("Error parsing 'connect' value: {error}")))
}

/// The address of the client for `near=_ip`: the first in `X-Forwarded-For`, or that of the connection.
fn client_address(call: &Call) -> IpAddr {
    let header = call.request.head.headers.get("x-forwarded-for");
    let listed = header.and_then(|value| value.to_str().ok()).unwrap_or_default();
    let first = listed.split(',').next().and_then(|address| address.trim().parse().ok());
    first.unwrap_or(call.request.peer.ip())
}

fn resolve<'v>(input: &ReadInput<'v>, name: &str) -> Result<Resolved<'v>, Stop> {
    query::resolve(input.view, input.tenant(), name)?.map_err(|error| match error {
        Unresolved::NotFound => not_found().into(),
        other => Problem::Invalid(other.to_string()).into(),
    })
}

/// The body is raw until [`add_meta`] completes it. So it is never shared between requests either, which would
/// give them the same order.
fn output(body: Bytes, filtered: bool) -> ReadOutput {
    ReadOutput { body: Body::Raw(body), index: Index(1), watches: Vec::new(), filtered }
}

/// The instances that a query returns.
pub fn execute(input: &ReadInput, name: &str) -> Result<ReadOutput, Stop> {
    let found = resolve(input, name)?;
    let result = found.execute(&caller(input.call)?)?;
    Ok(shown(input.view, datacenter(input), result.failovers.len(), &found, &result))
}

fn caller(call: &Call) -> Result<Caller<'_>, Problem> {
    Ok(Caller {
        token: &call.token,
        agent: call.context.identity.node_name.as_str(),
        address: Some(client_address(call)),
        near: call.query.given("near").unwrap_or_default(),
        connect: connect(call)?,
        limit: limit(call)?,
        random: fastrand::u64(..),
    })
}

/// The result of a query that has no instance in its own datacenter, from the first other one that has any; or else
/// from the last that was tried. `None` if no other is tried, and an error if a datacenter that may have instances does not
/// respond.
pub async fn fail_over(call: &Call, name: String) -> Option<Result<ReadOutput, Problem>> {
    let view = call.here().reader.view();
    let datacenters = &call.context.datacenters;
    let found = query::resolve(&view, Tenant::DEFAULT, &name).ok()?.ok()?;
    let caller = Caller { near: "", ..caller(call).ok()? };
    if found.service.failover == Default::default() {
        return None;
    }
    let nothing = found.execute(&caller).ok().filter(|it| it.served.is_empty())?;

    if timeout(DATACENTER_LIST_WAIT, datacenters.wan()?.known()).await.is_err() {
        return Some(Err(Problem::Invalid(format!(
            "{NO_PATH_TO_DATACENTER}: the query has found no instance, and this node has not learned yet which other datacenters exist"
        ))));
    }

    let remotes = datacenters.remotes();
    let own = call.remote.is_some().then(|| (datacenters.own(), &datacenters.here().reader));
    let others =
        remotes.iter().filter(|it| call.remote.as_ref().is_none_or(|home| home.name != it.name));
    let others: Vec<_> =
        own.into_iter().chain(others.map(|it| (it.name.as_str(), &it.access.reader))).collect();
    let order = found.failover(&others.iter().map(|(name, _)| *name).collect::<Vec<_>>());
    if order.is_empty() {
        return None;
    }

    for (_, reader) in order.iter().map(|nth| others[*nth]) {
        reader.present(&call.token);
        rutter_core::introduce(&**reader, &call.token).await;
    }

    let execute = |nth: usize, view: &View| {
        let there = found.elsewhere(view);
        let result = there.execute(&caller)?;
        if result.served.is_empty() {
            return Ok(FailoverOutcome::Empty);
        }

        let tried = order.iter().take_while(|it| **it != nth).count() + 1;
        let result = Execution { failovers: Vec::new(), ..result };
        Ok(FailoverOutcome::Found(shown(view, others[nth].0, tried, &there, &result)))
    };
    let at_once = |nth, view: Arc<View>| std::future::ready(execute(nth, &view));

    let is_stale = call.query.has("stale") || call.query.has("cached");
    let last_known = if is_stale { LastKnown::Accepted } else { LastKnown::Refused };

    Some(match rutter_core::fail_over(&found, &others, last_known, at_once).await {
        FailoverOutcome::Found(output) => Ok(output),
        FailoverOutcome::Empty => {
            Ok(shown(&view, others[*order.last()?].0, order.len(), &found, &nothing))
        }
        FailoverOutcome::Unknown(nth) => Err(Problem::Invalid(format!(
            "{NO_PATH_TO_DATACENTER}: the query has found no instance, but {} may have some and does not respond; see `rutter operator health`",
            others[nth].0
        ))),
    })
}

/// The response for the result in a datacenter, after so many failovers.
fn shown(
    view: &View,
    datacenter: &str,
    failovers: usize,
    found: &Resolved<'_>,
    result: &Execution<'_>,
) -> ReadOutput {
    let mut out = b"{\"Service\":".to_vec();
    append(&mut out, &found.service.service);
    out.extend_from_slice(b",\"Nodes\":[");
    for (number, (offer, _)) in result.served.iter().enumerate() {
        if number > 0 {
            out.push(b',');
        }
        append_instance(view, datacenter, offer, &mut out);
    }
    let peer = result.failovers.last().unwrap_or(&found.service.peer);
    let rest = json(&value!({
        "DNS": { "TTL": found.row.dns_ttl },
        "Datacenter": if peer.is_empty() { datacenter } else { "" },
        "PeerName": peer,
        "Failovers": failovers,
    }));
    out.extend_from_slice(b"],");
    out.extend_from_slice(&rest[1..]);
    output(out.into(), result.filtered)
}

/// Appends an instance with its node and checks. Unlike in `health/service`, empty lists are `null`.
fn append_instance(view: &View, datacenter: &str, offer: &Offer<'_>, out: &mut Vec<u8>) {
    let checks = view.checks_for(Tenant::DEFAULT, offer.instance).map(|check| {
        let is_own = check.instance.is_empty() || check.instance == offer.instance.id;
        if is_own { Cow::Borrowed(&**check) } else { Cow::Owned(adopted(check, offer.instance)) }
    });
    let checks: Vec<_> = checks.collect();
    let shapes: Vec<_> = checks.iter().map(|check| BareCheck(check)).collect();
    out.extend_from_slice(b"{\"Node\":");
    append(out, &NodeShape(offer.node, datacenter));
    out.extend_from_slice(b",\"Service\":");
    append(out, &BareService(offer.instance));
    out.extend_from_slice(b",\"Checks\":");
    append(out, &Some(shapes).filter(|shapes| !shapes.is_empty()));
    out.push(b'}');
}

/// The query that a name stands for, after a template was filled in.
pub fn explain(input: &ReadInput, name: &str) -> Result<ReadOutput, Stop> {
    let Resolved { row, service, .. } = resolve(input, name)?;
    Problem::unless(may_read(input.auth, row), "query:read", &row.name)?;
    Ok(output(json(&value!({ "Query": shape(row, &service, input.auth) })), false))
}

/// Adds the fields that repeat the headers to the object in the body.
pub fn add_meta(
    call: &Call,
    options: &ReadOptions,
    found: &mut ReadOutput,
    reader: &dyn CatalogReader,
) {
    let Body::Raw(body) = &found.body else { return };
    let LeaderContact { has_leader, age: contact } = options.contact(reader);
    let meta = json(&value!({
        "Index": found.index.0,
        "LastContact": u64::try_from(contact.as_nanos()).unwrap_or(u64::MAX),
        "KnownLeader": has_leader,
        "ConsistencyLevel": consistency_name(options),
        "NotModified": false,
        "Backend": 0,
        "ResultsFilteredByACLs": found.filtered && !call.token.is_anonymous(),
    }));
    found.body = Body::Json([&body[..body.len() - 1], b",", &meta[1..]].concat().into());
}
