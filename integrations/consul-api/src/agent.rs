//! `/v1/agent/`: this node's own registrations.
//!
//! Writes go to the agent's local store and complete when it is synced to disk. Source: Consul, "Agent HTTP
//! API"

use super::checks::{DefinedIn, Definition};
use super::filter::{self, CheckRow, InstanceRow};
use super::json::{FieldPath, members};
use super::names::{check_check, check_registration};
use super::services::agent_service;
use super::sidecar;
use super::types::{AgentService, CheckShape};
use super::{facts, local_rows, permissions};
use model::{Check, CheckId, Instance, Registration, Status, Text};
use rutter_core::{ExistingChecks, GuestId, RegisterError};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use rutter_http::streaming::{self, Rows, member};

/// `PUT service/register`: a service and its sidecar.
pub async fn register(mut call: Call) -> Result<Answer, Problem> {
    let body = call.json().await?;
    let (mut registration, sidecar) = agent_service(&body)?;
    facts::add_heartbeat(&mut registration, &call.query)?;

    let registrar = &call.context.registrar;
    let sidecar = sidecar
        .map(|given| sidecar::complete(*given, &registration.instance, &registrar.instances()));
    let mut registrations = [Some(registration), sidecar.transpose()?];

    registrations.iter().flatten().try_for_each(check_registration)?;
    let authorizer = call.authorizer();
    for registration in registrations.iter().flatten() {
        permissions::allow_with_agent(&call, &authorizer, registration)?;
    }

    for Registration { instance, checks, .. } in registrations.iter_mut().flatten() {
        call.translate_addresses(Some(instance), checks).await?;
    }

    let node = &call.context.identity.node_name;
    let mut quota_commands = Vec::new();
    // The instances are copied only for a token that has a quota to count them against.
    if authorizer.quotas().next().is_some() {
        for registration in registrations.iter().flatten() {
            let instance = Instance { node: node.clone(), ..registration.instance.clone() };
            quota_commands.push(catalog::Command::PutInstance(Box::new(instance)));
        }
    }
    // Held until the writes are done, so that concurrent requests cannot exceed the quota together.
    let _reservation = call.reserve(call.here(), &authorizer, &quota_commands).await?;

    let existing = match call.query.first("replace-existing-checks") {
        Some("" | "true") => ExistingChecks::Replace,
        _ => ExistingChecks::Keep,
    };
    // These are two separate writes, as in Consul. If the sidecar's fails, the service stays registered.
    for mut registration in registrations.into_iter().flatten() {
        registration.instance.node = node.clone();
        registration.instance.set_author(author_to_record(&call, &authorizer));
        registration.token = call.token_to_keep();
        for check in &mut registration.checks {
            check.node = node.clone();
        }
        registrar.register(registration, existing, call.author()).await?;
    }
    Ok(Answer::empty())
}

/// The instances of a client agent's own machine go with its node. A server's can move to another server.
fn author_to_record(call: &Call, authorizer: &catalog::Authorizer) -> Option<uuid::Uuid> {
    let accessor = authorizer.accessor()?;
    let is_own =
        !call.context.identity.server && call.context.settings.access.tokens.is_grantee(accessor);

    (!is_own).then_some(accessor)
}

/// `PUT service/deregister/:id`; also removes its sidecar.
pub async fn deregister(call: Call) -> Result<Answer, Problem> {
    let instance = permissions::instance_to_remove(&call, &call.name()).await?;
    // An instance that a source has discovered is listed on this node, but only that source can remove it.
    if let Some(row) = local_rows::of_source(&call, &instance.id) {
        let id = gocompat::quote(row.id.as_str());
        let owner = &row.owner;
        return Err(Problem::Absent(format!(
            "Unknown service ID {id}: it belongs to {owner}. Remove it there, or use maintenance mode"
        )));
    }

    let registrar = &call.context.registrar;
    let sidecar = sidecar::registered(&**registrar, &instance.id);
    registrar.deregister(instance.id, call.author()).await?;
    if let Some(sidecar) = sidecar {
        match registrar.deregister(sidecar.id, call.author()).await {
            // Another request has removed it meanwhile.
            Ok(()) | Err(RegisterError::UnknownInstance(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(Answer::empty())
}

/// `PUT check/register`.
pub async fn register_check(mut call: Call) -> Result<Answer, Problem> {
    let body = call.json().await?;
    let definition = Definition::read(&body, DefinedIn::CheckRequest, &FieldPath::alias())?;
    definition.validate_request()?;

    let instance = match definition.instance.as_str() {
        "" => None,
        id => Some(instance_for_check(&call, id).await?),
    };
    allow_check(&call, instance.as_ref().map(|instance| instance.service.as_str()))?;

    let mut check = definition.into_check_of_request();
    facts::add_ending(&mut check, &call.query)?;
    check_check(&check)?;
    permissions::allow_replacing(&call, &call.authorizer(), &check)?;
    call.translate_addresses(None, std::slice::from_mut(&mut check)).await?;

    check.node = call.context.identity.node_name.clone();
    if let Some(instance) = instance {
        check.instance = instance.id;
        check.service = instance.service;
        check.service_tags = instance.tags;
    }
    call.context.registrar.register_check(check, call.token_to_keep(), call.author()).await?;
    Ok(Answer::empty())
}

/// The instance that a new check names with `ServiceID`. It is either registered with this agent, or it is a guest: an
/// instance without an agent that has registered at another server.
async fn instance_for_check(call: &Call, id: &str) -> Result<Instance, Problem> {
    let registrar = &call.context.registrar;
    if let Some(own) = registrar.instance(&id.into()) {
        return Ok(own);
    }

    let guest = registrar.guest(GuestId::Instance(id)).await;
    guest
        .ok_or_else(|| Problem::Absent(format!("ServiceID {} does not exist", gocompat::quote(id))))
}

/// Requires the permission to write a check of this service or, without a service, of this node.
fn allow_check(call: &Call, service: Option<&str>) -> Result<(), Problem> {
    let node = call.context.identity.node_name.as_str();
    Ok(call.authorizer().require_for_check(node, service.unwrap_or_default())?)
}

/// The id of the check in the path, if it exists and the caller may write it.
///
/// As in Consul, an unknown id is reported as not found, whatever the token's permissions are. RabbitMQ relies on that
/// response to register again.
async fn known_check(call: &Call) -> Result<CheckId, Problem> {
    let id = CheckId::new(call.name());
    let registrar = &call.context.registrar;

    if let Some(check) = registrar.check(&id) {
        allow_check(call, Some(check.service.as_str()))?;
        return Ok(check.id);
    }

    let guest = registrar.guest(GuestId::Check(id.as_str())).await;
    let guest = guest.ok_or_else(|| RegisterError::UnknownCheck(id.to_string()))?;
    allow_check(call, Some(guest.service.as_str()))?;
    Ok(id)
}

/// `PUT check/deregister/:id`.
pub async fn deregister_check(call: Call) -> Result<Answer, Problem> {
    let id = known_check(&call).await?;
    call.context.registrar.deregister_check(id, call.author()).await?;
    Ok(Answer::empty())
}

/// `PUT check/pass/:id`.
pub async fn pass(call: Call) -> Result<Answer, Problem> {
    observe(call, Status::Passing).await
}

/// `PUT check/warn/:id`.
pub async fn warn(call: Call) -> Result<Answer, Problem> {
    observe(call, Status::Warning).await
}

/// `PUT check/fail/:id`.
pub async fn fail(call: Call) -> Result<Answer, Problem> {
    observe(call, Status::Critical).await
}

/// Reports a status for the check in the path, with `?note` as its output.
async fn observe(call: Call, status: Status) -> Result<Answer, Problem> {
    let id = known_check(&call).await?;
    let note = call.query.first("note").unwrap_or_default().to_owned();
    call.context.registrar.observe(id, status, note).await?;
    Ok(Answer::empty())
}

/// `PUT check/update/:id`: the status and the output are in the body.
pub async fn update(mut call: Call) -> Result<Answer, Problem> {
    let body = call.json().await?;
    let path = FieldPath::root("checkUpdate");
    let mut status = Text::default();
    let mut output = Text::default();
    members(&body, "agent.checkUpdate", true, &mut |key, value| {
        match key {
            "status" => path.text("Status", value, &mut status)?,
            "output" => path.text("Output", value, &mut output)?,
            _ => return Ok(false),
        }
        Ok(true)
    })?;

    let status = match Status::parse(&status) {
        Status::Other(text) => {
            return Err(Problem::Bad(format!("Invalid check status: '{text}'")));
        }
        status => status,
    };

    let id = known_check(&call).await?;
    call.context.registrar.observe(id, status, output.into()).await?;
    Ok(Answer::empty())
}

/// `GET services`: the instances that are registered here, by id.
pub async fn services(call: Call) -> Result<Answer, Problem> {
    let search = filter::of(&call, &filter::INSTANCE)?;
    let authorizer = call.authorizer();

    let mut instances = local_rows::instances(&call, None);
    instances.retain(|instance| authorizer.service_read(instance.service.as_str()));
    filter::retain(&mut instances, search.as_ref(), |search, instance| {
        search.keeps(&InstanceRow::new(instance))
    })?;
    instances.sort_by(|a, b| a.id.as_str().cmp(b.id.as_str()));

    let datacenter = call.context.identity.datacenter.clone();
    let render = move |instance: &Instance, out: &mut Vec<u8>| {
        let shown = AgentService { instance, datacenter: &datacenter, hash: None };
        member(out, instance.id.as_str(), &shown);
    };
    Ok(Answer::list(streaming::body(&call, Rows::object(instances, render))))
}

/// `GET checks`: the checks that are registered here, by id.
pub async fn checks(call: Call) -> Result<Answer, Problem> {
    let authorizer = call.authorizer();
    let node = call.context.identity.node_name.as_str();
    let mut checks = local_rows::checks(&call);

    let is_readable = |check: &Check| match check.service.as_str() {
        "" => authorizer.node_read(node),
        service => authorizer.service_read(service),
    };
    // The fields that a filter names are validated only if there is a row to apply it to.
    let search = filter::of_first_row(&call, &filter::CHECK, checks.iter().any(is_readable))?;
    checks.retain(is_readable);
    filter::retain(&mut checks, search.as_ref(), |search, check| search.keeps(&CheckRow(check)))?;
    checks.sort_by(|a, b| a.id.as_str().cmp(b.id.as_str()));

    let render = |check: &Check, out: &mut Vec<u8>| {
        let shown = CheckShape { check, indexes: (0, 0), definition: false };
        member(out, check.id.as_str(), &shown);
    };
    Ok(Answer::list(streaming::body(&call, Rows::object(checks, render))))
}
