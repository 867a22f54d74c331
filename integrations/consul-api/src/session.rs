//! `/v1/session/`: sessions, which hold locks.
//!
//! Source: Consul, "Session HTTP API"; stories 11 and 42.

use super::json::{FieldPath, float, members, parse};
use super::types::SessionShape;
use catalog::acl::{Access, Resource};
use catalog::why::LIVENESS;
use catalog::{Authorizer, Command, Indexed, NodeKey, View, Watch};
use gocompat::duration;
use gocompat::json::Json;
use model::{Behavior, CheckId, Nanos, NodeName, Row, ServiceCheck, Session, SessionId, Text};
use rutter_http::answer::{Answer, append};
use rutter_http::call::Call;
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{ReadInput, ReadOutput};
use rutter_http::streaming::{self, Rows};
use serde_json::json as value;
use std::sync::Arc;
use uuid::Uuid;

const MAX_TTL: Nanos = Nanos::seconds(86_400);

/// The response with those of these sessions that the caller may read.
fn readable_sessions(
    input: &ReadInput,
    all: Indexed<Vec<&Arc<Row<Session>>>>,
) -> Result<ReadOutput, Stop> {
    let matching = all.value.into_iter().cloned();
    let (rows, hidden): (Vec<_>, Vec<_>) =
        matching.partition(|row| input.auth.session_read(row.node.as_str()));
    let filtered = !hidden.is_empty();
    let watches = vec![Watch::Sessions(input.tenant())];
    let render = |row: &Arc<Row<Session>>, out: &mut Vec<u8>| append(out, &SessionShape(row));
    let body = streaming::body(input.call, Rows::list(rows, render));
    Ok(ReadOutput { body, index: all.index, watches, filtered })
}

/// `GET list`.
pub fn list(input: &ReadInput) -> Result<ReadOutput, Stop> {
    readable_sessions(input, input.view.sessions(input.tenant())?)
}

/// `GET node/:node`.
pub fn of_node(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let node = NodeName::new(input.call.required_name("node name")?);
    readable_sessions(input, input.view.sessions_on(&NodeKey::new(input.tenant(), &node))?)
}

/// `GET info/:id`; an empty list if the session does not exist.
pub fn info(input: &ReadInput) -> Result<ReadOutput, Stop> {
    // No session has the nil ID, so a malformed one gets the empty list with the table's index.
    let id = input.call.required_name("session")?.parse().unwrap_or(SessionId::nil());
    let Indexed { value, index } = input.view.session(input.tenant(), id)?;

    // A client agent gets no trace of a session that its tokens may not read, so it cannot tell that from none.
    let may_be_hidden = value.is_none()
        && input.view.is_filtered()
        && !input.auth.allows_all(Resource::Session, "", Access::Read);

    let mut output = readable_sessions(input, Indexed { value: Vec::from_iter(value), index })?;
    output.filtered |= may_be_hidden;
    Ok(output)
}

/// `PUT create`.
pub async fn create(mut call: Call) -> Result<Answer, Problem> {
    let body = call.body().await?;
    let mut session = Session {
        id: Uuid::new_v4(),
        node: call.context.identity.node_name.clone(),
        lock_delay: Nanos::seconds(15),
        node_checks: vec![CheckId::from(LIVENESS)],
        ..Session::default()
    };
    if !body.is_empty() {
        read(&parse(&body)?, &mut session)?;
    }
    let access = call.access()?;
    if session.node.is_empty() {
        return Err(Problem::invalid("Must provide Node"));
    }
    session.ttl_nanos = ttl(&session.ttl, call.context.settings.session_ttl_min)?;
    let authorizer = must_write(&call, &session.node)?;
    let id = session.id;
    let commands = vec![Command::CreateSession(Box::new(session))];
    call.write(&access, &authorizer, commands, "apply failed: ").await?;
    Ok(Answer::json(&value!({ "ID": id.to_string() })))
}

const WHOLE: &str = "struct { LockDelay interface {}; *structs.Alias }";

fn read(json: &Json, session: &mut Session) -> Result<(), Problem> {
    let path = FieldPath::alias();
    let mut node = session.node.text().clone();
    let mut behavior = Text::default();
    let mut older_checks = session.node_checks.clone();

    members(json, WHOLE, false, &mut |key, value| {
        match key {
            "name" => path.text("Name", value, &mut session.name)?,
            "node" => path.text("Node", value, &mut node)?,
            "ttl" => path.text("TTL", value, &mut session.ttl)?,
            "behavior" => path.text("Behavior", value, &mut behavior)?,
            "lockdelay" => lock_delay(value, &mut session.lock_delay)?,
            "nodechecks" => session.node_checks = ids(&path, "NodeChecks", value)?,
            "checks" => older_checks = ids(&path, "Checks", value)?,
            "servicechecks" => service_checks(&path, value, &mut session.service_checks)?,
            _ => return Ok(false),
        }
        Ok(true)
    })?;

    session.node = NodeName::new(node);
    session.node_checks = combine(std::mem::take(&mut session.node_checks), older_checks);
    session.behavior = match behavior.as_str() {
        "" | "release" => Behavior::Release,
        "delete" => Behavior::Delete,
        other => return Err(Problem::Invalid(format!("Invalid Behavior setting '{other}'"))),
    };
    Ok(())
}

/// A duration. A number below 1000 is in seconds, a larger one in nanoseconds.
fn lock_delay(json: &Json, out: &mut Nanos) -> Result<(), Problem> {
    match json {
        Json::String(text) => {
            let nanos =
                duration::parse(text).map_err(|error| Problem::Decode(error.to_string()))?;
            *out = Nanos(nanos);
        }
        Json::Number(text) => {
            let number = float(text);
            *out = if number < 1000 {
                Nanos(number.saturating_mul(1_000_000_000))
            } else {
                Nanos(number)
            };
        }
        _ => {}
    }
    Ok(())
}

/// Reads a list of checks. As in Go, `null` is the empty list and replaces the default.
fn ids(path: &FieldPath, name: &str, json: &Json) -> Result<Vec<CheckId>, Problem> {
    let mut texts = Vec::new();
    path.texts(name, json, &mut texts)?;
    Ok(texts.into_iter().map(CheckId::new).collect())
}

/// Combines `NodeChecks` with the older field `Checks`, as Consul does. The default of each is the node's liveness.
///
/// An empty list in either field asks for a session that depends on no check of its node.
fn combine(mut node_checks: Vec<CheckId>, older: Vec<CheckId>) -> Vec<CheckId> {
    if older.is_empty() || node_checks.is_empty() {
        return Vec::new();
    }
    if older == [CheckId::from(LIVENESS)] {
        return node_checks;
    }

    for check in older {
        if !node_checks.contains(&check) {
            node_checks.push(check);
        }
    }
    node_checks
}

fn service_checks(
    path: &FieldPath,
    json: &Json,
    out: &mut Option<Vec<ServiceCheck>>,
) -> Result<(), Problem> {
    let go_type = "[]structs.ServiceCheck";
    let Some(items) = path.items("ServiceChecks", json, go_type)? else { return Ok(()) };
    let inside = path.inside("ServiceChecks", "ServiceCheck");
    let mut checks = Vec::new();
    for item in items {
        let mut id = Text::default();
        let mut namespace = Text::default();
        members(item, "structs.ServiceCheck", false, &mut |key, value| {
            match key {
                "id" => inside.text("ID", value, &mut id)?,
                "namespace" => inside.text("Namespace", value, &mut namespace)?,
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        checks.push(ServiceCheck { id: CheckId::new(id), namespace });
    }
    *out = Some(checks);
    Ok(())
}

/// Parses and validates a TTL; 0 if there is none.
fn ttl(text: &str, shortest: Nanos) -> Result<Nanos, Problem> {
    if text.is_empty() {
        return Ok(Nanos(0));
    }
    let nanos = duration::parse(text)
        .map_err(|error| Problem::Invalid(format!("Session TTL '{text}' invalid: {error}")))?;
    if nanos != 0 && (nanos < shortest.0 || nanos > MAX_TTL.0) {
        let bounds = (duration::format(shortest.0), duration::format(MAX_TTL.0));
        return Err(Problem::Invalid(format!(
            "Invalid Session TTL '{nanos}', must be between [{}={}]",
            bounds.0, bounds.1
        )));
    }
    Ok(Nanos(nanos))
}

/// The caller's permissions, if it may write the sessions of a node.
fn must_write(call: &Call, node: &NodeName) -> Result<Authorizer, Problem> {
    let permissions = call.authorizer();
    let node = node.as_str();
    Problem::unless(permissions.session_write(node), "session:write", node).map(|()| permissions)
}

/// The node of a session. Data that this node does not have is obtained first, because the permissions depend on the
/// session's node.
async fn node_of(call: &Call, id: SessionId) -> Result<Option<NodeName>, Problem> {
    let tenant = call.authorizer().tenant();
    let node = |view: &View| -> Result<_, Stop> {
        Ok(view.session(tenant, id)?.value.map(|row| row.node.clone()))
    };
    // It never changes, so only a session that is not in the latest view needs a current one.
    if let Ok(Some(node)) = node(&call.here().reader.view()) {
        return Ok(Some(node));
    }
    call.evaluate_current(node).await
}

/// Whether only the server of this agent knows that a session does not exist.
fn may_be_hidden(call: &Call) -> bool {
    call.here().reader.view().is_filtered()
        && !call.authorizer().allows_all(Resource::Session, "", Access::Read)
}

/// `PUT destroy/:id`; returns true also if the session does not exist, and writes nothing then.
pub async fn destroy(call: Call) -> Result<Answer, Problem> {
    let id = call.required_name("session")?;
    let access = call.access()?;
    let Ok(id) = id.parse::<SessionId>() else { return Ok(Answer::json(&true)) };
    if node_of(&call, id).await?.is_none() && !may_be_hidden(&call) {
        return Ok(Answer::json(&true));
    }
    call.write(&access, &call.authorizer(), vec![Command::DestroySession(id)], "").await?;
    Ok(Answer::json(&true))
}

/// `PUT renew/:id`.
pub async fn renew(call: Call) -> Result<Answer, Problem> {
    let text = call.required_name("session")?;
    let access = call.access()?;
    let absent = || Problem::Absent(format!("Session id '{text}' not found"));
    let id = text.parse::<SessionId>().map_err(|_| absent())?;
    match node_of(&call, id).await? {
        Some(node) => drop(must_write(&call, &node)?),
        None if may_be_hidden(&call) => {}
        None => return Err(absent()),
    }
    match access.sessions.renew(call.credential(), id).await? {
        Some(row) => Ok(Answer::json(&[SessionShape(&row)])),
        None => Err(absent()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, expected: Result<i64, &str>) {
        let read = ttl(text, Nanos::seconds(10)).map(|nanos| nanos.0);
        let read = read.map_err(|problem| match problem {
            Problem::Invalid(text) => text,
            other => panic!("{other:?}"),
        });
        assert_eq!(read, expected.map_err(str::to_owned), "{text}");
    }

    #[test]
    fn a_ttl_is_within_limits_or_zero() {
        check("", Ok(0));
        check("0s", Ok(0));
        check("10s", Ok(10_000_000_000));
        check("24h", Ok(86_400_000_000_000));
        let bounds = "must be between [10s=24h0m0s]";
        check("5s", Err(&format!("Invalid Session TTL '5000000000', {bounds}")));
        check("-1s", Err(&format!("Invalid Session TTL '-1000000000', {bounds}")));
        check("24h1s", Err(&format!("Invalid Session TTL '86401000000000', {bounds}")));
        check("x", Err("Session TTL 'x' invalid: time: invalid duration \"x\""));
    }

    fn read_body(body: &str) -> Session {
        let node_checks = vec![CheckId::from(LIVENESS)];
        let mut session = Session { node: "own".into(), node_checks, ..Session::default() };
        read(&parse(body.as_bytes()).unwrap(), &mut session).unwrap();
        session
    }

    #[test]
    fn both_fields_for_checks_are_combined_as_in_consul() {
        for (body, expected) in [
            (r#"{}"#, &["serfHealth"][..]),
            (r#"{"Checks": ["db"]}"#, &["serfHealth", "db"]),
            (r#"{"Checks": ["db", "serfHealth"]}"#, &["serfHealth", "db"]),
            (r#"{"NodeChecks": ["disk"]}"#, &["disk"]),
            (r#"{"NodeChecks": ["disk"], "Checks": ["serfHealth"]}"#, &["disk"]),
            (r#"{"Checks": ["db"], "NodeChecks": ["disk"]}"#, &["disk", "db"]),
            (r#"{"Checks": []}"#, &[]),
            (r#"{"Checks": null}"#, &[]),
            (r#"{"NodeChecks": null}"#, &[]),
            (r#"{"Checks": [], "NodeChecks": ["disk"]}"#, &[]),
            (r#"{"Checks": ["db"], "NodeChecks": []}"#, &[]),
        ] {
            let session = read_body(body);
            let checks = Vec::from_iter(session.node_checks.iter().map(CheckId::as_str));
            assert_eq!(checks, expected, "{body}");
        }
    }

    #[test]
    fn null_as_the_node_is_the_agents_own() {
        assert_eq!(read_body(r#"{"Node": null}"#).node.as_str(), "own");
        assert_eq!(read_body(r#"{"Node": "other"}"#).node.as_str(), "other");
    }

    #[test]
    fn a_small_number_as_lock_delay_is_seconds() {
        for (text, nanos) in [("10", 10_000_000_000), ("999", 999_000_000_000), ("1000", 1000)] {
            let mut delay = Nanos(0);
            lock_delay(&Json::Number(text.to_owned()), &mut delay).unwrap();
            assert_eq!(delay.0, nanos, "{text}");
        }
    }
}
