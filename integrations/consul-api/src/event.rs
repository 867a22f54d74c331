//! `/v1/event/`: fires user events and lists those that reached this agent.
//!
//! Regular expressions select the nodes that an event is addressed to, and each agent evaluates them for
//! itself. They are validated before the event is sent, with Consul's errors, because scripts may depend on
//! these. Source: Consul, "Event HTTP API"; story 27.

use super::filter::search_error;
use super::params;
use crate::blocking::INDEX;
use crate::event_log::{Event, Events, index};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use gocompat::filter::{Halt, Pattern, States, Unsupervised, Work};
use model::Instance;
use rutter_core::{GossipPool, PoolEvent, ReadError};
use rutter_http::answer::Answer;
use rutter_http::call::{Call, HttpState};
use rutter_http::problem::Problem;
use rutter_http::read;
use rutter_http::scheduler::OnOverload;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::time::{Instant, sleep_until};
use tracing::{debug, warn};
use uuid::Uuid;

/// The version of the event format, which has never changed.
const VERSION: u64 = 1;

/// The largest event in bytes, including filters; Serf's limit.
const MAX_BYTES: usize = 512;

/// `PUT fire/:name`; also POST, which Spring sends.
pub async fn fire(mut call: Call) -> Result<Answer, Problem> {
    let name = call.required_name("name")?;
    let given = |name: &str| call.query.first(name).unwrap_or_default().to_owned();
    let node = given("node");
    let service = given("service");
    let tag = given("tag");
    let payload = call.body().await?;
    let event = Event { id: Uuid::new_v4(), name, payload, node, service, tag, time: 0 };
    let filters = Filters::of(&event)?;
    call.requested_datacenter()?;
    let authorizer = call.authorizer();
    Problem::unless(authorizer.event_write(&event.name), "event:write", &event.name)?;
    check_size(&event)?;
    if let Some(remote) = &call.remote {
        remote.gossip.fire(event.encode().ok_or_else(|| too_large("after"))?).await?;
        return Ok(Answer::json(&shape(&event)));
    }
    let node = call.context.identity.node_name.as_str();
    let supervisor = &call;
    let instances = call.context.registrar.instances();
    let is_search = filters.service.0.is_some();
    let search =
        move || filters.match_node(node, &instances, &Work::new(supervisor)).map_err(search_error);
    let is_for_this_node = match is_search {
        true => call.scheduler.search(call.request_info(), OnOverload::Proceed, search).await??,
        false => search()?,
    };
    let shown = shape(&event);
    match user_events(&call).fire(event, is_for_this_node) {
        true => Ok(Answer::json(&shown)),
        false => Err(too_large("after")),
    }
}

/// Keeps the events of other nodes that are addressed to this one, until the server ends.
pub async fn receive(shared: Arc<HttpState>, pool: Arc<dyn GossipPool>) {
    while let Some(events) = shared.ending.run_until_cancelled(pool.events()).await {
        let shared = Arc::clone(&shared);
        // A filter may have to be matched with thousands of instances.
        let keep = move || events.iter().for_each(|event| receive_one(&shared, event));
        // An error means that the process ends.
        let _ = tokio::task::spawn_blocking(keep).await;
    }
}

fn receive_one(shared: &HttpState, received: &PoolEvent) {
    let Some(event) = Event::decode(received.time, &received.content) else {
        return warn!("an event of another node cannot be read and is ignored");
    };
    let context = &shared.context;
    let instances = match event.service.is_empty() {
        true => Vec::new(),
        false => context.registrar.instances(),
    };
    let matched = Filters::of(&event).and_then(|filters| {
        let node = context.identity.node_name.as_str();
        let work = Work::new(&Unsupervised);
        filters.match_node(node, &instances, &work).map_err(search_error)
    });
    match matched {
        Ok(true) => {
            debug!(event = event.name, id = %event.id, "event received");
            user_events(shared).receive(event);
        }
        Ok(false) => {}
        Err(error) => {
            warn!(event = event.name, ?error, "an event is ignored because of its filter")
        }
    }
}

/// `GET list`: the newest events, oldest first. Blocks while the newest event has the index in the request.
pub async fn list(call: Call) -> Result<Answer, Problem> {
    let (known, _) = params::index_and_wait(&call.query)?;
    let wait = params::wait(&call)?;
    let mut deadline = Instant::now() + wait + read::jitter(wait);
    let mut changes = user_events(&call).subscribe();
    let mut on_overload = OnOverload::Reject;
    loop {
        changes.borrow_and_update();
        let events = readable_events(&call);
        let index = index(events.last().map(|event| &**event));
        if known == 0 || index != known || Instant::now() >= deadline {
            let size = events.iter().map(|event| rendered_size(event)).sum();
            return call
                .scheduler
                .make(call.request_info(), size, on_overload, || list_response(&events, index))
                .await;
        }
        on_overload = OnOverload::Wait;
        tokio::select! {
            changed = changes.changed() => changed.map_err(|_| ReadError::Stopped)?,
            () = sleep_until(deadline) => {}
            ended = call.end_of_waiting() => {
                ended?;
                deadline = Instant::now();
            }
        }
    }
}

/// The events with the requested name that the caller may read.
fn readable_events(call: &Call) -> Vec<Arc<Event>> {
    let authorizer = call.authorizer();
    let mut events = user_events(call).list(call.query.given("name"));
    events.retain(|event| authorizer.event_read(&event.name));
    events
}

fn list_response(events: &[Arc<Event>], index: u64) -> Answer {
    let shown: Vec<Value> = events.iter().map(|event| shape(event)).collect();
    Answer::json(&shown).with(INDEX, index.into())
}

/// The approximate size of an event as JSON.
fn rendered_size(event: &Event) -> usize {
    const FRAME: usize = 192;
    let filters = event.node.len() + event.service.len() + event.tag.len();
    FRAME + event.name.len() + event.payload.len() / 3 * 4 + filters
}

fn shape(event: &Event) -> Value {
    let payload = (!event.payload.is_empty()).then(|| STANDARD.encode(&event.payload));
    json!({
        "ID": event.id.to_string(),
        "Name": event.name,
        "Payload": payload,
        "NodeFilter": event.node,
        "ServiceFilter": event.service,
        "TagFilter": event.tag,
        "Version": VERSION,
        "LTime": event.time,
    })
}

/// Rejects events that are too large for gossip, with the size that Consul calculates.
fn check_size(event: &Event) -> Result<(), Problem> {
    let size = packed_size(event);
    if size > MAX_BYTES {
        return Err(too_large("before"));
    }
    if size + ENVELOPE > MAX_BYTES {
        return Err(too_large("after"));
    }
    Ok(())
}

fn too_large(when: &str) -> Problem {
    Problem::Invalid(format!(
        "error broadcasting event: user event exceeds configured limit of {MAX_BYTES} bytes \
         {when} encoding"
    ))
}

/// The size of Serf's message without the name and the payload.
const ENVELOPE: usize = 30;

/// The size of an event in msgpack and of its name in Serf.
fn packed_size(event: &Event) -> usize {
    let text = |len: usize| len + if len < 32 { 1 } else { 3 };
    let field = |name: &str, len: usize| match len {
        0 => 0,
        len => text(name.len()) + text(len),
    };
    let id = field("ID", 36);
    let fields = [
        ("n", event.name.len()),
        ("p", event.payload.len()),
        ("nf", event.node.len()),
        ("sf", event.service.len()),
        ("tf", event.tag.len()),
    ];
    let fields: usize = fields.iter().map(|(name, len)| field(name, *len)).sum();
    let map_and_version = 1 + text(1) + 1;
    "consul:event:".len() + event.name.len() + map_and_version + id + fields
}

/// Selects the nodes that an event is addressed to.
struct Filters {
    node: TextFilter,
    service: TextFilter,
    tag: TextFilter,
}

/// A pattern with its cached states. Without a pattern, every text matches.
struct TextFilter(Option<(Pattern, States)>);

impl TextFilter {
    fn of(what: &str, pattern: &str) -> Result<TextFilter, Problem> {
        if pattern.is_empty() {
            return Ok(TextFilter(None));
        }
        let refused = |why| Problem::Invalid(format!("Invalid {what} filter: {why}"));
        let pattern = Pattern::compile(pattern).map_err(refused)?;
        Ok(TextFilter(Some((pattern, States::default()))))
    }

    fn matches<'t>(
        &self,
        texts: impl IntoIterator<Item = &'t str>,
        work: &Work<'_>,
    ) -> Result<bool, Halt> {
        let Some((pattern, states)) = &self.0 else { return Ok(true) };
        for text in texts {
            if pattern.is_match(text, states, work)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Filters {
    fn of(event: &Event) -> Result<Filters, Problem> {
        if !event.tag.is_empty() && event.service.is_empty() {
            return Err(Problem::invalid("Cannot provide tag filter without service filter"));
        }
        Ok(Filters {
            node: TextFilter::of("node", &event.node)?,
            service: TextFilter::of("service", &event.service)?,
            tag: TextFilter::of("tag", &event.tag)?,
        })
    }

    /// Whether the filters match a node with these instances. Consul compares the service filter with the
    /// instance's id but documents the service's name. Both are accepted here.
    fn match_node(
        &self,
        node: &str,
        instances: &[Instance],
        work: &Work<'_>,
    ) -> Result<bool, Halt> {
        if !self.node.matches([node], work)? {
            return Ok(false);
        }
        if self.service.0.is_none() {
            return Ok(true);
        }
        for instance in instances {
            if self.service.matches([instance.id.as_str(), instance.service.as_str()], work)?
                && self.tag.matches(instance.tags.iter().map(|tag| tag.as_str()), work)?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn user_events(shared: &HttpState) -> Arc<Events> {
    shared.state(|| Events::new(shared.context.pool.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn event(payload: usize, node: &str, service: &str, tag: &str) -> Event {
        Event {
            id: Uuid::nil(),
            name: "big".to_owned(),
            payload: Bytes::from(vec![b'x'; payload]),
            node: node.to_owned(),
            service: service.to_owned(),
            tag: tag.to_owned(),
            time: 0,
        }
    }

    #[track_caller]
    fn refused<T>(done: Result<T, Problem>, text: &str) {
        assert_eq!(done.err(), Some(Problem::invalid(text)), "{text}");
    }

    #[test]
    fn an_invalid_filter_is_rejected_with_gos_error() {
        for (pattern, why) in [("[", "missing closing ]: `[`"), ("a(b", "missing closing ): `a(b`")]
        {
            let text = format!("Invalid node filter: error parsing regexp: {why}");
            refused(Filters::of(&event(0, pattern, "", "")), &text);
        }
        refused(
            Filters::of(&event(0, "", "", "x")),
            "Cannot provide tag filter without service filter",
        );
    }

    #[test]
    fn an_event_is_addressed_to_nodes_that_all_filters_match() {
        let web = Instance {
            id: "w1".into(),
            service: "web".into(),
            tags: Arc::from(["v1".into(), "prod".into()]),
            ..Instance::default()
        };
        for (node, service, tag, expected) in [
            ("", "", "", true),
            ("n", "", "", true),
            ("^n$", "", "", false),
            ("n1", "we", "", true),
            ("", "^w1$", "", true),
            ("", "db", "", false),
            ("", "web", "^v\\d", true),
            ("", "web", "v2", false),
            ("n2", "web", "v1", false),
        ] {
            let filters = Filters::of(&event(0, node, service, tag)).unwrap();
            let meant =
                filters.match_node("n1", std::slice::from_ref(&web), &Work::new(&Unsupervised));
            assert_eq!(meant, Ok(expected), "{node} {service} {tag}");
        }
    }

    #[test]
    fn the_size_limit_of_an_event_includes_its_filters() {
        let text = |when| {
            format!(
                "error broadcasting event: user event exceeds configured limit of 512 bytes \
                 {when} encoding"
            )
        };
        check_size(&event(300, "", "", "")).unwrap();
        refused(check_size(&event(600, "", "", "")), &text("before"));
        refused(check_size(&event(300, &"n".repeat(200), "", "")), &text("before"));
        refused(check_size(&event(425, "", "", "")), &text("after"));
    }
}
