//! `/v1/rutter/min-healthy/SERVICE`: how many healthy instances a service needs.

use super::weights::writable_service;
use catalog::min_healthy::{KIND, MAX_SERVICES, Statement};
use catalog::{Command, ConfigEntryKey, ServiceKey, View};
use model::{Folded, Tenant};
use rutter_core::Consistency;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;

/// `GET`: the number, or 0 if the service states none.
pub async fn get(call: Call) -> Result<Answer, Problem> {
    let service = call.required_name("service name")?;
    let view = call.here().reader.current(Consistency::Default).await?;
    Problem::unless(call.authorizer().service_read(&service), "service:read", &service)?;

    let key = ServiceKey::new(Tenant::DEFAULT, &service.as_str().into());
    call.evaluate(view, |view| Ok(Answer::json(&view.min_healthy(&key)?))).await
}

/// `PUT`: states `count`, which overrides what the present instances have stated. 0 withdraws the minimum.
pub async fn put(call: Call) -> Result<Answer, Problem> {
    let service = Folded::new(&writable_service(&call)?);
    let given = call.query.first("count").unwrap_or_default();
    let count = given.parse().map_err(|_| {
        Problem::Bad(format!("the count {given:?} is not a whole number; 0 withdraws the minimum"))
    })?;

    let view = call.here().reader.current(Consistency::Default).await?;
    let statement = Statement { count, index: view.index() };

    let key = ConfigEntryKey::new(Tenant::DEFAULT, KIND, service.as_str());
    let has_room = |view: &View| {
        Ok(view.config_entry(&key)?.value.is_some()
            || view.config_entries(Tenant::DEFAULT, KIND)?.value.len() < MAX_SERVICES)
    };
    if !call.evaluate(view, has_room).await? {
        return Err(Problem::Bad(format!("at most {MAX_SERVICES} services can have a minimum")));
    }

    let command = Command::PutConfigEntry(statement.entry(service.as_str()), None);
    Ok(Answer::json(&call.write(call.here(), &call.authorizer(), vec![command], "").await?))
}
