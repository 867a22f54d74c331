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

pub fn deregister(scope: &Scope<'_>) -> Result<Step, Error> {
    let (namespace, service) = scope.service(scope.input.text("ServiceId"))?;
    let id = scope.input.text("InstanceId");
    let change = Change::Deregister(service.id.clone(), id.into());
    scope.write(&namespace, id, change, Response::Operation)
}

pub fn set_health(scope: &Scope<'_>) -> Result<Step, Error> {
    let (namespace, service) = scope.service(scope.input.text("ServiceId"))?;
    let id = scope.input.text("InstanceId");
    let is_healthy = scope.input.text("Status") == "HEALTHY";
    let change = Change::SetHealth { service: service.id.clone(), instance: id.into(), is_healthy };
    scope.write(&namespace, id, change, Response::Empty)
}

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

pub fn list(scope: &Scope<'_>) -> Result<Step, Error> {
    let (_, service) = scope.service(scope.input.text("ServiceId"))?;
    let (instances, next) = page(scope, scope.instances(&service))?;
    let account = &scope.settings.account;
    let summary = |one: &Listed| json!({ "Id": one.id, "Attributes": object(&one.attributes), "CreatedByAccount": account });
    let instances: Value = instances.iter().map(summary).collect();
    Ok(Step::Respond(
        json!({ "ResourceOwner": account, "Instances": instances, "NextToken": next }),
    ))
}

pub fn health(scope: &Scope<'_>) -> Result<Step, Error> {
    let (_, service) = scope.service(scope.input.text("ServiceId"))?;
    let mut instances = scope.instances(&service);
    let mut wanted: BTreeSet<&str> = scope.input.texts("Instances").collect();
    if !wanted.is_empty() {
        instances.retain(|one| wanted.remove(one.id.as_str()));
    }
    if let Some(unknown) = wanted.first() {
        return Err(Error::no_instance(unknown));
    }
    let (instances, next) = page(scope, instances)?;
    let status: Value =
        instances.iter().map(|one| (one.id.as_str(), status_name(one.health))).collect();
    Ok(Step::Respond(json!({ "Status": status, "NextToken": next })))
}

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
