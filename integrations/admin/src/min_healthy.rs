//! `/v1/rutter/min-healthy/SERVICE`: how many healthy instances a service needs.

use super::weights::writable_service;
use catalog::ServiceKey;
use catalog::min_healthy::{MAX_SERVICES, Minimum};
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
    let minimum = Minimum { count, stated_at: view.index() };

    let key = ServiceKey { tenant: Tenant::DEFAULT, service };
    if !call.evaluate(view, |view| Ok(view.has_room_for_minimum(&key)?)).await? {
        return Err(Problem::Bad(format!("at most {MAX_SERVICES} services can have a minimum")));
    }

    let command = minimum.command(key.service);
    Ok(Answer::json(&call.write(call.here(), &call.authorizer(), vec![command], "").await?))
}
