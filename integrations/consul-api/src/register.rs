//! `/v1/catalog/register` and `deregister`: write to the catalog without an agent.
//!
//! The node, the service and the checks are written in one entry of the log, so they are applied together or
//! not at all. Source: Consul, "Catalog HTTP API"; stories 21 and 22.

use super::checks::{DefinedIn, kind, run_member};
use super::json::{FieldPath, each_member, members};
use super::names::{check_check, check_instance, check_node};
use super::services::{catalog_service, locality};
use catalog::{Command, copies};
use gocompat::json::Json;
use model::{
    Check, CheckDefinition, CheckId, Instance, InstanceId, Node, NodeId, NodeName, PathError,
    Status, Text, check_in_path,
};
use rutter_core::RegisterError;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;

/// A parsed registration.
#[derive(Default)]
struct Registration {
    datacenter: Text,
    /// The node's id as it was sent; [`validate`] parses it into `node`.
    id: Text,
    node: Node,
    service: Option<Instance>,
    /// The error in the service, which is reported after errors in the node.
    service_error: Option<Problem>,
    /// A check that names no node belongs to the registration's node.
    checks: Vec<Check>,
    /// `SkipNodeUpdate`: a node that exists is left as it is.
    skip_node: bool,
}

/// `PUT register`.
pub async fn register(mut call: Call) -> Result<Answer, Problem> {
    // The JSON is freed before the write, while its memory is still in the processor's cache.
    let mut given = parse_registration(&call.json().await?)?;
    call.move_to(&given.datacenter).await?;
    let access = call.access()?;

    validate(&mut given)?;
    check_names(&given)?;

    let view = access.reader.view();
    let authorizer = view.authorizer(&call.token);
    if let Some(instance) = &mut given.service {
        instance.set_author(authorizer.accessor());
    }

    let commands = commands(given);
    copies::admit_write(&view, authorizer.tenant(), &commands, &|instance| {
        authorizer.service_read(instance.service.as_str())
    })?;

    // If the view were kept during the write, it would keep replaced rows in memory.
    drop(view);
    call.write(&access, &authorizer, commands, "").await?;
    Ok(Answer::json(&true))
}

/// The commands that a body results in.
pub(super) fn commands_of(json: &Json) -> Result<Vec<Command>, Problem> {
    let mut given = parse_registration(json)?;
    validate(&mut given)?;
    Ok(commands(given))
}

/// Parses the body of a registration. The names of Go's types and fields are given because Consul's errors quote them.
fn parse_registration(json: &Json) -> Result<Registration, Problem> {
    let path = FieldPath::root("RegisterRequest");
    let mut given = Registration::default();
    members(json, "structs.RegisterRequest", true, &mut |key, value| {
        match key {
            "datacenter" => path.text("Datacenter", value, &mut given.datacenter)?,
            "id" => path.text("ID", value, &mut given.id)?,
            "node" => given.node.name = NodeName::new(path.string("Node", value)?),
            "address" => path.text("Address", value, &mut given.node.address)?,
            "taggedaddresses" => {
                path.map("TaggedAddresses", value, &mut given.node.tagged_addresses)?;
            }
            "nodemeta" => path.map("NodeMeta", value, &mut given.node.meta)?,
            "locality" => given.node.locality = locality(&path, value)?,
            "service" => match catalog_service(&path, value) {
                Err(validation_error @ Problem::Invalid(_)) => {
                    given.service_error = Some(validation_error)
                }
                parsed => given.service = parsed?,
            },
            "check" => {
                if *value != Json::Null {
                    let inside = path.inside("Check", "HealthCheck");
                    given.checks.push(parse_check(value, &inside)?);
                }
            }
            "checks" => {
                let inside = path.inside("Checks", "HealthCheck");
                let items = path.items("Checks", value, "structs.HealthChecks")?;
                for item in items.unwrap_or_default() {
                    given.checks.push(parse_check(item, &inside)?);
                }
            }
            "skipnodeupdate" => path.boolean("SkipNodeUpdate", value, &mut given.skip_node)?,
            "token" | "peername" | "createindex" | "modifyindex" => {}
            _ => return Ok(false),
        }
        Ok(true)
    })?;
    Ok(given)
}

/// Parses a check. By default its id is its name, its status is critical, and its type follows from its definition.
fn parse_check(json: &Json, path: &FieldPath) -> Result<Check, Problem> {
    let mut check = Check { status: Status::Critical, ..Check::default() };

    members(json, "structs.HealthCheck", true, &mut |key, value| {
        match key {
            "interval" => path.text("Interval", value, &mut check.interval)?,
            "timeout" => path.text("Timeout", value, &mut check.timeout)?,
            "definition" => check.definition = parse_definition(path, value)?,
            // The value is not used, but one of the wrong type is an error.
            "modifyindex" => path.unsigned("ModifyIndex", value, &mut 0)?,
            _ => return check_member(&mut check, key, value, path),
        }
        Ok(true)
    })?;

    if check.id.is_empty() {
        check.id = CheckId::new(check.name.clone());
    }
    if check.kind.is_empty()
        && let Some(definition) = &check.definition
    {
        check.kind = Text::new(kind(definition));
    }
    Ok(check)
}

/// Parses a member of a check that registrations and transactions both accept. Returns whether the key is known.
pub(super) fn check_member(
    check: &mut Check,
    key: &str,
    value: &Json,
    path: &FieldPath,
) -> Result<bool, Problem> {
    match key {
        // `null` leaves the value of an earlier member with this key.
        "node" | "checkid" | "serviceid" | "status" if *value == Json::Null => {}
        "node" => check.node = NodeName::new(path.string("Node", value)?),
        "checkid" => check.id = CheckId::new(path.string("CheckID", value)?),
        "serviceid" => check.instance = InstanceId::new(path.string("ServiceID", value)?),
        "status" => {
            let status = path.string("Status", value)?;
            check.status = Status::parse(if status.is_empty() { "critical" } else { &status });
        }
        "name" => path.text("Name", value, &mut check.name)?,
        "notes" => path.text("Notes", value, &mut check.notes)?,
        "output" => path.text("Output", value, &mut check.output)?,
        "type" => path.text("Type", value, &mut check.kind)?,
        "exposedport" => path.number("ExposedPort", value, &mut check.exposed_port)?,
        // Derived from the service, or without a meaning here.
        "servicename" | "servicetags" | "peername" | "createindex" => {}
        _ => return Ok(false),
    }
    Ok(true)
}

/// How a check in the catalog is run. Unknown members are ignored, as in Consul.
fn parse_definition(
    path: &FieldPath,
    json: &Json,
) -> Result<Option<Box<CheckDefinition>>, Problem> {
    let Some(given) = path.object("Definition", json, "structs.HealthCheckDefinition")? else {
        return Ok(None);
    };

    let inside = path.inside("Definition", "HealthCheckDefinition");
    let mut run = CheckDefinition::default();
    each_member(given, false, &mut |key, value| {
        // An agent's checks do not have this member.
        if key == "sessionname" {
            inside.text("SessionName", value, &mut run.session_name)?;
            return Ok(true);
        }

        run_member(&mut run, key, value, DefinedIn::CheckRequest, &inside)
    })?;
    Ok((run != CheckDefinition::default()).then(|| Box::new(run)))
}

/// Reports the first error of the node, the service or the checks. Also completes the registration: the node gets
/// its id, and the service and the checks get the node's name.
fn validate(given: &mut Registration) -> Result<(), Problem> {
    if given.node.name.is_empty() {
        return Err(Problem::invalid("Must provide node"));
    }
    if given.node.address.is_empty() && !given.skip_node {
        return Err(Problem::invalid("Must provide address if SkipNodeUpdate is not set"));
    }
    if !given.id.is_empty() {
        let id = node_id(&given.id);
        given.node.id = Some(id.map_err(|why| Problem::Invalid(format!("Bad node ID: {why}")))?);
    }
    if let Some(validation_error) = given.service_error.take() {
        return Err(validation_error);
    }

    let node = &given.node.name;
    for check in &mut given.checks {
        let named = &check.node;
        if !named.is_empty() && named.fold() != node.fold() {
            return Err(Problem::Invalid(format!(
                "Node '{named}' for check '{}' doesn't match register request node '{node}'",
                check.id
            )));
        }
        if check.id.is_empty() {
            return Err(Problem::Invalid(format!(
                "failed inserting check on node \"{node}\": failed health check lookup: index \
                 error: object is missing a value for this index"
            )));
        }
        check.node = node.clone();
    }

    if let Some(service) = &mut given.service {
        service.node = node.clone();
    }
    Ok(())
}

fn check_names(given: &Registration) -> Result<(), Problem> {
    check_node(&given.node.name)?;
    given.service.iter().try_for_each(check_instance)?;
    given.checks.iter().try_for_each(check_check)
}

/// Parses a node id. The error is Consul's text.
pub(super) fn node_id(text: &str) -> Result<NodeId, &'static str> {
    if text.len() != 36 {
        return Err("uuid string is wrong length");
    }
    text.parse().map_err(|_| "uuid is improperly formatted")
}

fn commands(given: Registration) -> Vec<Command> {
    let node = if given.skip_node {
        Command::EnsureNode(given.node.name)
    } else {
        Command::PutNode(given.node)
    };
    let service = given.service.map(|service| Command::PutInstance(Box::new(service)));
    let checks = given.checks.into_iter().map(|check| Command::PutCheck(Box::new(check)));
    std::iter::once(node).chain(service).chain(checks).collect()
}

/// The Go type that Consul names in errors about the body of a deregistration.
const DEREGISTER: &str = "struct { Address string; *structs.Alias }";

/// `PUT deregister`: a service, otherwise a check, otherwise the whole node. Returns true also if it does not
/// exist.
pub async fn deregister(mut call: Call) -> Result<Answer, Problem> {
    let json = call.json().await?;
    let path = FieldPath::alias();
    let mut datacenter = Text::default();
    let mut node = Text::default();
    let mut service = Text::default();
    let mut check = Text::default();

    members(&json, DEREGISTER, true, &mut |key, value| {
        match key {
            "datacenter" => path.text("Datacenter", value, &mut datacenter)?,
            "node" => path.text("Node", value, &mut node)?,
            "serviceid" => path.text("ServiceID", value, &mut service)?,
            "checkid" => path.text("CheckID", value, &mut check)?,
            "address" | "token" | "peername" => {}
            _ => return Ok(false),
        }
        Ok(true)
    })?;

    call.move_to(&datacenter).await?;
    let access = call.access()?;
    if node.is_empty() {
        return Err(Problem::invalid("Must provide node"));
    }

    let node = NodeName::new(node);
    let command = if !service.is_empty() {
        Command::RemoveInstance(node, InstanceId::new(service))
    } else if !check.is_empty() {
        Command::RemoveCheck(node, CheckId::new(check))
    } else {
        Command::RemoveNode(node)
    };

    let authorizer = access.reader.view().authorizer(&call.token);
    // The catalog comes first, because this write checks the token and the removal from the agent does not.
    call.write(&access, &authorizer, vec![command.clone()], "").await?;
    remove_from_agent(&call, &command).await?;
    Ok(Answer::json(&true))
}

/// Also removes an instance or check from this agent if its id is too long for a path. The agent would
/// register it again, and its own endpoints accept ids only in paths.
async fn remove_from_agent(call: &Call, command: &Command) -> Result<(), Problem> {
    let own = &call.context.identity.node_name;
    let registrar = &call.context.registrar;
    let is_too_long =
        |id: &str| matches!(check_in_path(id.as_bytes()), Err(PathError::TooLong { .. }));

    let removed = match command {
        Command::RemoveInstance(node, id)
            if node.fold() == own.fold() && is_too_long(id.as_str()) =>
        {
            registrar.deregister(id.clone(), call.author()).await
        }
        Command::RemoveCheck(node, id) if node.fold() == own.fold() && is_too_long(id.as_str()) => {
            registrar.deregister_check(id.clone(), call.author()).await
        }
        _ => Ok(()),
    };

    match removed {
        Err(RegisterError::UnknownInstance(_) | RegisterError::UnknownCheck(_)) => Ok(()),
        removed => Ok(removed?),
    }
}
