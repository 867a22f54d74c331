//! On a client agent: has the server explain a name, and combines that with what only this agent knows.
//!
//! The server has the history and the whole catalog. The agent has its sinks, its registrations and the settings of its
//! DNS, and applies them to the rows of the one name. If even those rows are many, the verdicts of the server stand.
//! Decision 0032.

use super::options::{Options, Protocol};
use super::quoting::{path_segment, url_word};
use super::{Reach, edges, own, subject, warnings};
use crate::response::of_view;
use api::{ExplainedInstance, Explanation, NameKind, ProtocolName, Trace};
use catalog::{InstanceKey, NodeKey, ServiceKey};
use http::StatusCode;
use model::Folded;
use rutter_core::{ApiResponse, BoxFuture, Meaning};
use rutter_http::access::forward::{self, Rewrite};
use rutter_http::answer::{Answer, Content, json};
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use rutter_http::read::{Body, ReadInput, ReadOutput};
use std::collections::BTreeMap;
use tracing::debug;

const PATH: &str = "/v1/rutter/why/";

const DNS_OF_SERVER: &str = "DNS is explained with the settings of a server, because this agent has not cached so many instances";

/// The response; `None` if no server gives an explanation.
pub fn explain(
    call: &mut Call,
    rewrite: Rewrite,
) -> BoxFuture<'_, Result<Option<Answer>, Problem>> {
    Box::pin(async move {
        let options = Options::of(call)?;
        let rewrite = question(call, &options, rewrite)?;

        let Some(mut response) = call.search_at_server(&rewrite).await? else { return Ok(None) };
        if response.status != StatusCode::OK {
            return Ok(Some(forward::answer(response)));
        }
        let Some(mut of_server) = read(&mut response).await else { return Ok(None) };
        keep_requested_protocols(call, &options, &mut of_server);

        let content = Content::Json(complete(call, &options, of_server).await?);
        Ok(Some(Answer { content, ..forward::answer(response) }))
    })
}

/// Asks in a way that does not depend on the server's DNS, which may have another domain or be off.
fn question(call: &Call, options: &Options, mut rewrite: Rewrite) -> Result<Rewrite, Problem> {
    // A DNS name of this datacenter overrides `dc`.
    rewrite.without.extend(["as", "dc", "pretty"]);

    let Some(names) = call.names() else { return Ok(rewrite) };
    if call.query.given("service").is_some() || names.datacenter_of(&options.name).is_none() {
        return Ok(rewrite);
    }

    match names.meaning(&options.name, options.qtype("SRV").1) {
        Some(Meaning::Service { service, tag, datacenter }) => {
            let query = subject::of_dns(&*names, options, service, tag, datacenter)?;
            rewrite.path = Some(PATH.to_owned());
            rewrite.without.extend(["service", "tag"]);
            rewrite.with.push(format!("service={}", url_word(&query.service)));
            rewrite.with.extend(query.tag.map(|tag| format!("tag={}", url_word(&tag))));
        }
        Some(Meaning::Node { node, .. }) => {
            rewrite.path = path_segment(&node).map(|node| format!("{PATH}@{node}"));
        }
        _ => {}
    }
    Ok(rewrite)
}

/// Takes the explanation out of a response; `None` if it does not arrive completely.
async fn read(response: &mut ApiResponse) -> Option<Explanation> {
    let mut body = Vec::from(std::mem::take(&mut response.body));
    if let Some(mut rest) = response.rest.take() {
        while let Some(page) = rest.recv().await {
            body.extend_from_slice(&page.ok()?);
        }
    }

    let parsed = serde_json::from_slice(&body);
    parsed.inspect_err(|error| debug!(%error, "explanation of a server not understood")).ok()
}

fn keep_requested_protocols(call: &Call, options: &Options, found: &mut Explanation) {
    // Only DNS knows such a name, whichever protocol was requested.
    let is_only_in_dns = found.kind == NameKind::Name;
    let is_requested = |protocol: &ProtocolName| match protocol {
        ProtocolName::Dns => is_only_in_dns || options.includes(Protocol::Dns),
        ProtocolName::Http => options.includes(Protocol::Http),
        _ => true,
    };

    found.protocols.retain(|it| is_requested(&it.protocol));
    for instance in &mut found.instances {
        instance.verdicts.retain(|it| is_requested(&it.protocol));
        if call.query.given("as").is_some() {
            instance.policies.clear();
        }
    }
}

/// The body of the response.
async fn complete(
    call: &Call,
    options: &Options,
    mut of_server: Explanation,
) -> Result<bytes::Bytes, Problem> {
    // Nobody knows what this agent did in the past.
    let is_past = call.query.given("at").is_some();

    if !is_past {
        let combined = call.search_few_rows(|input| {
            let own = super::explain(input, options, Reach::Subject)?;
            let mut own: Explanation = serde_json::from_slice(&json(&own))
                .map_err(|error| Problem::Invalid(error.to_string()))?;

            add_from_server(&mut own, &of_server);
            Ok(of_view(input, &own))
        });
        if let Some(ReadOutput { body: Body::Json(body), .. }) = combined.await? {
            return Ok(body);
        }
        debug!(name = options.name, "too many rows; explained with the verdicts of a server");
    }

    let view = call.here().reader.view();
    let input = ReadInput { view: &view, auth: &view.authorizer(&call.token), call };
    of_server.agent = own::name(&input);
    if !is_past {
        add_from_agent(&input, options, &mut of_server);
    }
    Ok(json(&of_server))
}

/// Adds to this agent's explanation what needs the history or the whole catalog.
fn add_from_server(own: &mut Explanation, of_server: &Explanation) {
    let by_id = BTreeMap::from_iter(of_server.instances.iter().map(|it| ((&it.node, &it.id), it)));
    for instance in &mut own.instances {
        if let Some(known) = by_id.get(&(&instance.node, &instance.id)).copied() {
            add_to_instance(instance, known);
        }
    }

    // The two nodes can have different zones, and so take a name for different things.
    if own.kind != of_server.kind || !Folded::same(&own.name, &of_server.name) {
        return;
    }

    take_trace(&mut own.registered, of_server.registered.as_ref());
    own.claims_port |= of_server.claims_port;
    own.gone.clone_from(&of_server.gone);
    own.endings.clone_from(&of_server.endings);
    own.minimum.clone_from(&of_server.minimum);
    if own.absence.is_some() && own.nearest.is_none() {
        own.nearest.clone_from(&of_server.nearest);
    }
}

fn add_to_instance(own: &mut ExplainedInstance, of_server: &ExplainedInstance) {
    take_trace(&mut own.registered, of_server.registered.as_ref());
    take_trace(&mut own.changed, of_server.changed.as_ref());
    own.retained.clone_from(&of_server.retained);

    // The instance has changed since the server's response, so the server's decisions are outdated.
    if own.checks != of_server.checks {
        return;
    }

    // Only the server knows whether a route or Cloud Map publishes the instance.
    for decision in &of_server.policies {
        if own.policies.iter().all(|known| known.name != decision.name) {
            own.policies.push(decision.clone());
        }
    }
    let place = |name: &str| of_server.policies.iter().position(|it| it.name == name);
    own.policies.sort_by_key(|decision| place(&decision.name).unwrap_or(usize::MAX));
}

fn take_trace(own: &mut Option<Trace>, of_server: Option<&Trace>) {
    if let (Some(own), Some(of_server)) = (own, of_server)
        && own.index == of_server.index
    {
        own.clone_from(of_server);
    }
}

/// Adds to the server's explanation what this agent knows without the rows of the name.
fn add_from_agent(input: &ReadInput, options: &Options, found: &mut Explanation) {
    let key_of = |instance: &ExplainedInstance| -> InstanceKey {
        let node = NodeKey::new(input.tenant(), &instance.node.as_str().into());
        node.instance(&instance.id.as_str().into())
    };
    let mut edges = edges::of(input, &found.instances.iter().map(key_of).collect());
    for instance in &mut found.instances {
        instance.edges = edges.remove(&key_of(instance)).unwrap_or_default();
    }

    if found.kind == NameKind::Service {
        own::add(input, &ServiceKey::new(input.tenant(), &found.name.as_str().into()), found);
        found.warnings.extend(warnings::of_agent(input, &found.name));
    }
    if options.includes(Protocol::Dns) && !found.instances.is_empty() {
        found.warnings.push(DNS_OF_SERVER.to_owned());
    }
}
