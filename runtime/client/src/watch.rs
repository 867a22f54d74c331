//! The request of each type of watch, and the part of its response that is the result.
//!
//! The command and the watches of the configuration share this.

use crate::flags::go_bool;
use crate::{ClientError, Query, Response, path};
use clap::Args;
use gocompat::number::NumberError;
use http::StatusCode;
use serde_json::Value;
use std::fmt;
use std::time::Duration;

/// The path of the key-value API.
const KEYS: &str = "/v1/kv/";

/// The wait time of a blocking query. It is short enough to detect an agent that hangs, and for proxies that close idle
/// connections after 50 or 60 s.
const WAIT: Duration = Duration::from_secs(45);

/// What is watched.
#[derive(Args)]
pub struct Subject {
    /// What to watch: key, keyprefix, services, nodes, service, checks, event or agent_service
    #[arg(long = "type", value_name = "TYPE", default_value = "", hide_default_value = true)]
    pub kind: String,
    /// Key to watch; for type key
    #[arg(long, value_name = "KEY")]
    pub key: Option<String>,
    /// Prefix of the keys to watch; for type keyprefix
    #[arg(long, value_name = "PREFIX")]
    pub prefix: Option<String>,
    /// Name of the service; for types service and checks
    #[arg(long, value_name = "NAME")]
    pub service: Option<String>,
    /// Id of an instance on the local agent; for type agent_service
    #[arg(long, value_name = "ID")]
    pub service_id: Option<String>,
    /// Watch only instances with this tag; may be repeated; for type service
    #[arg(long, value_name = "TAG")]
    pub tag: Vec<String>,
    /// Watch only instances whose checks pass; for type service
    #[arg(long, value_name = "BOOL")]
    pub passingonly: Option<String>,
    /// Watch only checks with this status: any, passing, warning or critical; for type checks
    #[arg(long, value_name = "STATUS")]
    pub state: Option<String>,
    /// Name of the event; for type event
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    /// Filter expression; for types services, nodes, service and checks
    #[arg(long, value_name = "EXPRESSION")]
    pub filter: Option<String>,
}

impl fmt::Display for Subject {
    /// The type, and what it is limited to.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Subject { key, prefix, service, service_id, state, name, .. } = self;
        out.write_str(&self.kind)?;
        let mut limits = [key, prefix, service, service_id, state, name].into_iter().flatten();
        limits.try_for_each(|limit| write!(out, " {limit}"))
    }
}

/// Decides from the responses of a watch which results are new.
pub struct Watcher {
    plan: Plan,
    position: Position,
    last: Option<Value>,
}

impl Watcher {
    /// A watch without any result yet.
    pub fn new(plan: Plan) -> Watcher {
        Watcher { plan, position: Position::default(), last: None }
    }

    /// The parameters of the next request, which waits for a change.
    pub fn query(&self) -> Query {
        self.position.next_query(self.plan.query.clone())
    }

    /// Takes the response to that request. Returns the index and the result, if this is the first or differs from the
    /// last.
    pub fn accept(&mut self, response: &Response) -> Result<Option<(String, &Value)>, ClientError> {
        let (next, result) = match response.status {
            StatusCode::NOT_FOUND if self.plan.may_be_missing() => {
                (Position::of(response), Value::Null)
            }
            status if status.is_success() => self.plan.read(response, &self.position)?,
            _ => return Err(response.status_error()),
        };

        let is_new = self.is_new(&next, &result);
        let index = next.label();
        self.position.move_to(next, &self.plan);

        if !is_new {
            return Ok(None);
        }
        Ok(Some((index, self.last.insert(result))))
    }

    fn is_new(&self, next: &Position, result: &Value) -> bool {
        let Some(last) = &self.last else { return true };

        match self.plan.shape {
            // Consul's watches skip a response whose index is unchanged. But the index belongs to the rows, and a change
            // of the token's permissions changes the result without changing any of them.
            Shape::Whole | Shape::Single => last != result,
            // Without a further event the result is empty, which is no change.
            Shape::Events => !self.position.is_at(next) && last != result,
        }
    }

    /// The agent may have restarted, so the next request does not wait.
    pub fn restart(&mut self) {
        self.position = Position::default();
    }
}

/// The request of a watch.
#[derive(Clone, PartialEq, Eq)]
pub struct Plan {
    /// The URL path.
    pub path: String,
    /// The query parameters, without those of a blocking query.
    pub query: Query,
    shape: Shape,
}

/// The part of the response that is the result.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    /// The whole response.
    Whole,
    /// The only row, or `null` if there is none.
    Single,
    /// The events after the last one that was reported.
    Events,
}

/// The index or hash of the last response; both empty before the first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Position {
    index: u64,
    hash: String,
}

/// Why a subject cannot be watched, in Consul's words.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    /// It has no type.
    #[error("Watch type must be specified")]
    NoType,
    /// No watch has this type.
    #[error("Unsupported watch type: {0}")]
    UnsupportedType(String),
    /// Its type requires this parameter.
    #[error("Must specify a single {0} to watch")]
    Missing(&'static str),
    /// `passingonly` is not a boolean.
    #[error("Failed to parse passingonly flag: {0}")]
    PassingOnly(NumberError),
    /// It selects checks in two ways.
    #[error("Cannot specify service and state")]
    ServiceAndState,
}

impl Plan {
    /// The plan for a subject; an error if it lacks what its type requires.
    pub fn of(
        watch: &Subject,
        datacenter: Option<&str>,
        is_stale: bool,
    ) -> Result<Plan, PlanError> {
        let query = Query::new().with_some("dc", datacenter).with_flag("stale", is_stale);
        let filtered = || query.clone().with_some("filter", watch.filter.as_deref());
        let required = |given: &Option<String>, name: &'static str| {
            given.clone().filter(|given| !given.is_empty()).ok_or(PlanError::Missing(name))
        };
        let plain = |path: String, query: Query| Plan { path, query, shape: Shape::Whole };
        Ok(match watch.kind.as_str() {
            "" => return Err(PlanError::NoType),
            "key" => {
                let key = required(&watch.key, "key")?;
                let path = path(KEYS, key.trim_start_matches('/'));
                Plan { path, query, shape: Shape::Single }
            }
            "keyprefix" => {
                let prefix = required(&watch.prefix, "prefix")?;
                let path = path(KEYS, prefix.trim_start_matches('/'));
                plain(path, query.with("recurse", ""))
            }
            "services" => plain("/v1/catalog/services".to_owned(), filtered()),
            "nodes" => plain("/v1/catalog/nodes".to_owned(), filtered()),
            "service" => {
                let service = required(&watch.service, "service")?;
                let mut query = filtered();
                for tag in &watch.tag {
                    query = query.with("tag", tag);
                }
                let passing = watch.passingonly.as_deref().map_or(Ok(false), go_bool);
                let passing = passing.map_err(PlanError::PassingOnly)?;
                let query = if passing { query.with("passing", "1") } else { query };
                plain(path("/v1/health/service/", &service), query)
            }
            "checks" => {
                let service = watch.service.as_deref().filter(|service| !service.is_empty());
                let state = watch.state.as_deref().filter(|state| !state.is_empty());
                let path = match (service, state) {
                    (Some(_), Some(_)) => return Err(PlanError::ServiceAndState),
                    (Some(service), None) => path("/v1/health/checks/", service),
                    (None, state) => path("/v1/health/state/", state.unwrap_or("any")),
                };
                plain(path, filtered())
            }
            "event" => {
                let query = query.with_some("name", watch.name.as_deref());
                Plan { path: "/v1/event/list".to_owned(), query, shape: Shape::Events }
            }
            "agent_service" => {
                let id = required(&watch.service_id, "service_id")?;
                plain(path("/v1/agent/service/", &id), query)
            }
            other => return Err(PlanError::UnsupportedType(other.to_owned())),
        })
    }

    /// Returns the position of a response and its result.
    fn read(&self, response: &Response, at: &Position) -> Result<(Position, Value), ClientError> {
        let next = Position::of(response);
        let result = response.json()?;
        let result = match (self.shape, result) {
            (Shape::Single, Value::Array(rows)) => rows.into_iter().next().unwrap_or_default(),
            (Shape::Events, Value::Array(events)) => Value::Array(after(events, at.index)),
            (_, result) => result,
        };
        Ok((next, result))
    }

    /// Whether 404 is a valid result: a key may be watched before it exists.
    fn may_be_missing(&self) -> bool {
        self.path.starts_with(KEYS)
    }
}

impl Position {
    /// The position of a response.
    fn of(response: &Response) -> Position {
        let hash = response.headers.get("x-consul-contenthash").and_then(|hash| hash.to_str().ok());
        Position { index: response.index(), hash: hash.unwrap_or_default().to_owned() }
    }

    /// The blocking query for the next change after this position.
    fn next_query(&self, query: Query) -> Query {
        if !self.hash.is_empty() {
            return query.blocking("hash", &self.hash, WAIT);
        }
        if self.index == 0 { query } else { query.blocking("index", self.index, WAIT) }
    }

    /// Whether `next` is the same position, so that nothing has changed.
    fn is_at(&self, next: &Position) -> bool {
        *self != Position::default() && self == next
    }

    /// Advances to `next`, or resets if the index decreased, which means that the agent lost its state. The indexes of
    /// events are hashes and may decrease at any time.
    fn move_to(&mut self, next: Position, plan: &Plan) {
        let fell = next.index < self.index && plan.shape != Shape::Events;
        *self = if fell && next.hash.is_empty() { Position::default() } else { next };
    }

    /// The value of `CONSUL_INDEX`.
    fn label(&self) -> String {
        if self.hash.is_empty() { self.index.to_string() } else { self.hash.clone() }
    }
}

/// The events after the one whose index is `index`; all events if it is not in the list.
fn after(mut events: Vec<Value>, index: u64) -> Vec<Value> {
    let id = |event: &Value| event["ID"].as_str().map(event_index);
    match events.iter().position(|event| id(event) == Some(index)) {
        Some(at) => events.split_off(at + 1),
        None => events,
    }
}

/// The index of an event list, which is calculated from the id of its last event.
///
/// Source: Consul, "Event HTTP API": the two halves of the id, exclusive or.
fn event_index(id: &str) -> u64 {
    let digits: String = id.chars().filter(char::is_ascii_hexdigit).collect();
    let half = |range| digits.get(range).and_then(|text| u64::from_str_radix(text, 16).ok());
    half(0..16).unwrap_or(0) ^ half(16..32).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn events_are_reported_once() {
        let id = |n: u8| format!("00000000-0000-0000-0000-0000000000{n:02x}");
        let events = || vec![json!({ "ID": id(1) }), json!({ "ID": id(2) })];
        assert_eq!(event_index("b54fe110-7af5-cafc-d1fb-afc8ba432b1c"), 0x64b4_4ed8_c0b6_e1e0);
        assert_eq!(after(events(), 1), [json!({ "ID": id(2) })]);
        assert_eq!(after(events(), 2), [] as [Value; 0]);
        assert_eq!(after(events(), 9).len(), 2);
    }

    #[test]
    fn a_decreased_index_resets_the_position_except_for_events() {
        let at = |index| Position { index, hash: String::new() };
        let plan = |shape| Plan { path: String::new(), query: Query::default(), shape };
        assert!(at(7).is_at(&at(7)) && !at(7).is_at(&at(8)));
        for (shape, begins) in [(Shape::Whole, Position::default()), (Shape::Events, at(3))] {
            let mut position = at(7);
            position.move_to(at(3), &plan(shape));
            assert_eq!(position, begins);
        }
    }
}
