//! `GET /v1/agent/service/:id`, and blocking queries for a change of its definition.
//!
//! The agent's own state has no index, so a hash identifies the definition that a client has. Proxies wait
//! here for their configuration. Source: Consul, "HTTP API: features", hash-based blocking queries.

use super::types::AgentService;
use super::{local_rows, params, permissions};
use algorithms::hash::{FNV_START, fnv1a};
use catalog::Watch;
use http::header::{HeaderName, HeaderValue};
use model::Instance;
use rutter_http::answer::{Answer, json};
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use rutter_http::read::jitter;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

const CONTENT_HASH: HeaderName = HeaderName::from_static("x-consul-contenthash");

/// How long a request pauses after a wakeup without a change. Otherwise an agent with frequent check results
/// would wake all requests each time. A request whose own definition changed does not pause.
const PAUSE: Duration = Duration::from_millis(20);

/// `GET service/:id`; with `hash` it waits while the definition has that hash.
pub async fn service(call: Call) -> Result<Answer, Problem> {
    let wait = params::wait(&call)?;
    let deadline = Instant::now() + wait + jitter(wait);
    let mut unchanged = None;
    let of_source = local_rows::of_source(&call, &call.name().as_str().into())
        .map(|_| Watch::Node(local_rows::node(&call)));
    let in_catalog = call.here().reader.subscribe(of_source.as_slice());
    loop {
        let changed = call.context.registrar.changed();
        if let Some(answer) = changed_response(&call, &mut unchanged)? {
            return Ok(answer);
        }
        tokio::select! {
            () = changed => {}
            () = in_catalog.changed() => {}
            () = sleep_until(deadline) => break,
            ended = call.end_of_waiting() => break ended?,
        }
        if let Some(answer) = changed_response(&call, &mut unchanged)? {
            return Ok(answer);
        }
        sleep(PAUSE).await;
    }

    let instance = readable_instance(&call)?;
    Ok(answer(&call, &instance, &hash_of(&call, &instance)))
}

/// The response, if the definition's hash differs from the client's. The definition is first compared with
/// the last one that had the client's hash, because most changes of the agent affect other definitions.
fn changed_response(
    call: &Call,
    unchanged: &mut Option<Instance>,
) -> Result<Option<Answer>, Problem> {
    let instance = readable_instance(call)?;
    if unchanged.as_ref() == Some(&instance) {
        return Ok(None);
    }
    let hash = hash_of(call, &instance);
    if call.query.given("hash") != Some(hash.as_str()) {
        return Ok(Some(answer(call, &instance, &hash)));
    }
    *unchanged = Some(instance);
    Ok(None)
}

/// The instance in the path, if the caller may read it.
fn readable_instance(call: &Call) -> Result<Instance, Problem> {
    let id = call.name();
    let instance = permissions::instance_to_read(call, &id)?;
    instance.ok_or_else(|| Problem::Absent(format!("unknown service ID: {id}")))
}

fn shape<'c>(call: &'c Call, instance: &'c Instance, hash: Option<&'c str>) -> AgentService<'c> {
    AgentService { instance, datacenter: &call.context.identity.datacenter, hash }
}

fn answer(call: &Call, instance: &Instance, hash: &str) -> Answer {
    let header = HeaderValue::from_str(hash).expect("hexadecimal digits are valid in a header");
    Answer::json(&shape(call, instance, Some(hash))).with(CONTENT_HASH, header)
}

/// A short hash of the response: FNV-1a. It need not be resistant to forgery, because a client could only
/// deceive itself.
fn hash_of(call: &Call, instance: &Instance) -> String {
    let shown = json(&shape(call, instance, None));
    format!("{:016x}", fnv1a(FNV_START, &shown))
}
