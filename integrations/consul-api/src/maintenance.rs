//! `/v1/agent/maintenance` and `/v1/agent/service/maintenance/`: maintenance mode.
//!
//! Maintenance mode is a critical check that is never run, so it works with all clients that evaluate checks.
//! Fabio and our own local health recognize it by its id. Source: Consul, recorded answers.

use super::{local_rows, permissions};
use catalog::assessment::{is_maintenance_for_consul, maintenance_check_id};
use catalog::{Command, NodeKey};
use gocompat::{number, quote};
use model::{Check, CheckDetails, CheckId, Owner, Status, Tenant, Text};
use rutter_core::{GuestId, RegisterError};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;

const CHECK_TYPE: &str = "maintenance";

/// `PUT /v1/agent/maintenance`: this node.
pub async fn of_node(call: Call) -> Result<Answer, Problem> {
    let enable = enable(&call)?;
    let node = call.context.identity.node_name.as_str();
    Problem::unless(call.authorizer().node_write(node), "node:write", node)?;
    let check = Check {
        id: maintenance_check_id(None),
        name: Text::new("Node Maintenance Mode"),
        details: CheckDetails { notes: reason(&call, "node"), ..CheckDetails::default() }.into(),
        ..Check::default()
    };
    set(&call, enable, check).await
}

/// `PUT /v1/agent/service/maintenance/:id`: one instance.
pub async fn of_instance(call: Call) -> Result<Answer, Problem> {
    let id = call.required_name("service ID")?;
    let enable = enable(&call)?;
    let instance = permissions::instance_to_write(&call, &id).await?;
    let check = Check {
        id: maintenance_check_id(Some(&instance.id)),
        name: Text::new("Service Maintenance Mode"),
        instance: instance.id,
        service: instance.service,
        service_tags: instance.tags,
        details: CheckDetails { notes: reason(&call, "service"), ..CheckDetails::default() }.into(),
        ..Check::default()
    };
    set(&call, enable, check).await
}

/// Whether maintenance mode is to be enabled.
fn enable(call: &Call) -> Result<bool, Problem> {
    let given = call.query.first("enable");
    let given = given.ok_or_else(|| Problem::bad("Missing value for enable"))?;
    number::parse_bool(given)
        .map_err(|_| Problem::Bad(format!("Invalid value for enable: {}", quote(given))))
}

fn reason(call: &Call, what: &str) -> Text {
    match call.query.given("reason") {
        Some(reason) => Text::new(reason),
        None => Text::from(format!(
            "Maintenance mode is enabled for this {what}, but no reason was provided. This is a \
             default message."
        )),
    }
}

/// Registers or removes the check. Maintenance that is enabled already keeps its reason.
async fn set(call: &Call, enable: bool, check: Check) -> Result<Answer, Problem> {
    let node = call.context.identity.node_name.clone();
    let mut check = Check { node, status: Status::Critical, ..check };
    check.kind = Text::new(CHECK_TYPE);
    if local_rows::of_source(call, &check.instance).is_some() {
        return set_in_catalog(call, enable, check).await;
    }

    let is_in_catalog =
        begun_elsewhere(call).iter().any(|other| other.id.fold() == check.id.fold());
    let removal = Command::RemoveCheck(check.node.clone(), check.id.clone());

    let registrar = &call.context.registrar;
    let is_elsewhere = !check.instance.is_empty() && registrar.instance(&check.instance).is_none();
    let existing = match is_elsewhere {
        true => check_of_guest(call, &check.id).await,
        false => registrar.check(&check.id),
    };
    let is_enabled = existing.as_ref().is_some_and(is_maintenance);

    match (enable, existing.is_some()) {
        (true, _) if !is_enabled => {
            registrar.register_check(check, call.token_to_keep(), call.author()).await?;
        }
        (false, true) => match registrar.deregister_check(check.id, call.author()).await {
            // Another request has removed it meanwhile.
            Ok(()) | Err(RegisterError::UnknownCheck(_)) => {}
            Err(error) => return Err(error.into()),
        },
        _ => {}
    }

    if !enable && is_in_catalog {
        call.write(call.here(), &call.authorizer(), vec![removal], "").await?;
    }
    Ok(Answer::empty())
}

/// Tells maintenance from a user's check with the same id, which may pass at any time and must be replaced.
fn is_maintenance(check: &Check) -> bool {
    check.kind == CHECK_TYPE && check.status == Status::Critical
}

/// A check of an instance that another server hosts. It has default values until that server has written it to the catalog.
async fn check_of_guest(call: &Call, id: &CheckId) -> Option<Check> {
    let guest = call.context.registrar.guest(GuestId::Check(id.as_str())).await?;
    let key = NodeKey::new(Tenant::DEFAULT, &guest.node).check(id);

    let view = call.here().reader.view();
    let row = view.check(&key).ok().flatten();
    Some(row.map(|row| row.claim.clone()).unwrap_or_default())
}

/// The maintenance of this node and its instances that was begun in the catalog, for example on another node's web UI.
pub fn begun_elsewhere(call: &Call) -> Vec<Check> {
    let view = call.here().reader.view();
    let on_node =
        view.checks_on(&local_rows::node(call)).map(|found| found.value).unwrap_or_default();

    let found = on_node
        .into_iter()
        .filter(|row| is_maintenance_for_consul(row) && row.owner == Owner::http());

    found.map(|row| row.claim.clone()).collect()
}

/// The same for the instance of a source. The check is not the source's, so it stays until the instance is removed.
async fn set_in_catalog(call: &Call, enable: bool, check: Check) -> Result<Answer, Problem> {
    let checks = local_rows::checks_of(call, &check.instance);
    let existing = checks.iter().find(|it| it.id == check.id);

    let command = match (enable, existing.is_some()) {
        (true, _) if !existing.is_some_and(is_maintenance) => Command::PutCheck(Box::new(check)),
        (false, true) => Command::RemoveCheck(check.node, check.id),
        _ => return Ok(Answer::empty()),
    };
    call.write(call.here(), &call.authorizer(), vec![command], "").await?;
    Ok(Answer::empty())
}
