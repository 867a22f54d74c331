//! The operations on instances and on their health.

use super::attributes;
use super::error::Error;
use super::paging::Page;
use super::scope::{Listed, Response, Scope, Step, object, unless_empty};
use crate::names::is_domain;
use catalog::cloud_map::Change;
use model::cloud_map::{HealthStatus, RecordType};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// `RegisterInstance`: creates an instance, or replaces the instance with the same id.
pub fn register(scope: &Scope<'_>) -> Result<Step, Error> {
    let (namespace, service) = scope.service(scope.input.text("ServiceId"))?;
    let id = scope.input.text("InstanceId");
    let attributes =
        attributes::checked(scope.settings, &namespace, &service, scope.input.map("Attributes"))?;

    if service.has_record(RecordType::Srv) {
        let target = format!("{id}.{}", service.domain(&namespace));
        let text = format!(
            "The target of the SRV record, {target}, is no valid DNS name; use another InstanceId"
        );
        Error::invalid_if(!is_domain(&target), &text)?;
    }

    let instance = service.instance(&namespace, id, attributes);
    scope.write(&namespace, id, Change::Register(Box::new(instance)), Response::Operation)
}

/// `DeregisterInstance`.
pub fn deregister(scope: &Scope<'_>) -> Result<Step, Error> {
    let (namespace, service) = scope.service(scope.input.text("ServiceId"))?;
    let id = scope.input.text("InstanceId");
    let change = Change::Deregister(service.id.clone(), id.into());
    scope.write(&namespace, id, change, Response::Operation)
}

/// `UpdateInstanceCustomHealthStatus`.
pub fn set_health(scope: &Scope<'_>) -> Result<Step, Error> {
    let (namespace, service) = scope.service(scope.input.text("ServiceId"))?;
    let id = scope.input.text("InstanceId");
    let is_healthy = scope.input.text("Status") == "HEALTHY";
    let change = Change::SetHealth { service: service.id.clone(), instance: id.into(), is_healthy };
    scope.write(&namespace, id, change, Response::Empty)
}

/// `GetInstance`.
pub fn get(scope: &Scope<'_>) -> Result<Step, Error> {
    let (_, service) = scope.service(scope.input.text("ServiceId"))?;
    let instance = scope.instance(&service, scope.input.text("InstanceId"))?;

    let account = &scope.settings.account;
    Ok(Step::Respond(json!({ "ResourceOwner": account, "Instance": {
        "Id": instance.id,
        "CreatorRequestId": unless_empty(&instance.request),
        "Attributes": object(&instance.attributes),
        "CreatedByAccount": account,
    }})))
}

/// `ListInstances`.
pub fn list(scope: &Scope<'_>) -> Result<Step, Error> {
    let (_, service) = scope.service(scope.input.text("ServiceId"))?;
    let (instances, next) = page(scope, scope.instances(&service))?;

    let account = &scope.settings.account;
    let summary = |instance: &Listed| {
        json!({
            "Id": instance.id,
            "Attributes": object(&instance.attributes),
            "CreatedByAccount": account,
        })
    };
    let instances: Value = instances.iter().map(summary).collect();
    Ok(Step::Respond(
        json!({ "ResourceOwner": account, "Instances": instances, "NextToken": next }),
    ))
}

/// `GetInstancesHealthStatus`: for the instances that the request names, or for all if it names none.
pub fn health(scope: &Scope<'_>) -> Result<Step, Error> {
    let (_, service) = scope.service(scope.input.text("ServiceId"))?;
    let mut instances = scope.instances(&service);

    let mut unmatched_ids: BTreeSet<&str> = scope.input.texts("Instances").collect();
    if !unmatched_ids.is_empty() {
        instances.retain(|instance| unmatched_ids.remove(instance.id.as_str()));
    }
    if let Some(unknown) = unmatched_ids.first() {
        return Err(Error::no_instance(unknown));
    }

    let (instances, next) = page(scope, instances)?;
    let status: Value =
        instances.iter().map(|one| (one.id.as_str(), status_name(one.health))).collect();
    Ok(Step::Respond(json!({ "Status": status, "NextToken": next })))
}

/// The requested page of instances in the order of their creation, and the token for the next page.
fn page(scope: &Scope<'_>, instances: Vec<Listed>) -> Result<(Vec<Listed>, Option<String>), Error> {
    Ok(Page::of(scope.input)?.select(instances, |one| (one.created, one.id.clone())))
}

pub fn status_name(status: HealthStatus) -> &'static str {
    match status {
        HealthStatus::Healthy => "HEALTHY",
        HealthStatus::Unhealthy => "UNHEALTHY",
        HealthStatus::Unknown => "UNKNOWN",
    }
}
