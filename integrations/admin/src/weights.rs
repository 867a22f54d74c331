//! `/v1/rutter/weights/SERVICE`: the weights that an operator sets. The parameters `id`, `node` and `tag` select instances.

use catalog::steering::{
    Change, MAX_SERVICES, MAX_WEIGHT, MAX_WEIGHTS, Selector, Steer, WeightRule,
};
use catalog::{Authorizer, Command, IfCached, ServiceKey, View};
use model::Folded;
use rutter_core::Consistency;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::num::NonZeroU16;

/// The longest name of a service, and the longest part of a selector.
const MAX_NAME_BYTES: usize = 1024;

/// `GET`: the weights of a service, or without a name those of all services.
pub async fn list(call: Call) -> Result<Answer, Problem> {
    let view = call.here().reader.current(Consistency::Default).await?;
    let permissions = call.authorizer();
    let only = Folded::new(&call.name());

    call.evaluate(view, |view| Ok(Answer::json(&rules(view, &permissions, &only)?))).await
}

fn rules(view: &View, permissions: &Authorizer, only: &Folded) -> IfCached<Vec<api::WeightRule>> {
    let mut shapes = Vec::new();

    for (service, steering) in view.all_steering(permissions.tenant())? {
        let is_requested = only.is_empty() || service == only;
        if !is_requested || !permissions.service_read(service.as_str()) {
            continue;
        }

        for WeightRule { selector: Selector { id, node, tag }, weight } in &steering.weights {
            if node.is_empty() || permissions.node_read(node.as_str()) {
                shapes.push(api::WeightRule {
                    service: service.to_string(),
                    id: id.to_string(),
                    node: node.to_string(),
                    tag: tag.to_string(),
                    weight: weight.get(),
                });
            }
        }
    }

    Ok(shapes)
}

/// `PUT`: sets `weight` for the selected instances. The response counts them, so that a misspelt tag is noticed.
pub async fn set(call: Call) -> Result<Answer, Problem> {
    let service = writable_service(&call)?;
    let selector = selector(&call)?;
    let weight = weight(call.query.first("weight").unwrap_or_default())?;

    let change = Change::SetWeight(WeightRule { selector: selector.clone(), weight });
    if !steer(&call, &service, change).await? {
        return Err(Problem::Bad(format!(
            "a service can have {MAX_WEIGHTS} weights, and {MAX_SERVICES} services can have any; nothing changed"
        )));
    }

    let key = ServiceKey::new(call.authorizer().tenant(), &service.as_str().into());
    let count = |view: &View| {
        Ok(view.service(&key)?.iter().filter(|offer| selector.matches(offer.instance)).count())
    };
    let instances = call.evaluate(call.here().reader.view(), count).await?;

    Ok(Answer::json(&api::WeightEffect { instances }))
}

/// `DELETE`: removes the weight that was set with the same parameters. The response says whether there was one.
pub async fn remove(call: Call) -> Result<Answer, Problem> {
    let service = writable_service(&call)?;
    let selector = selector(&call)?;

    let key = ServiceKey::new(call.authorizer().tenant(), &service.as_str().into());
    let exists = |view: &View| {
        let mut rules = view.steering(&key)?.into_iter().flat_map(|steering| &steering.weights);
        Ok(rules.any(|rule| rule.selector == selector))
    };
    let was_set = call.evaluate_current(exists).await?;

    if was_set {
        steer(&call, &service, Change::RemoveWeight(selector)).await?;
    }
    Ok(Answer::json(&was_set))
}

/// The service in the path, if the token may write it.
pub(super) fn writable_service(call: &Call) -> Result<String, Problem> {
    let service = call.required_name("service name")?;
    require_writable(call, &service)?;

    Ok(service)
}

/// Checks that the token may write a service, and that its name is short enough to be stored with a setting.
pub(super) fn require_writable(call: &Call, service: &str) -> Result<(), Problem> {
    check_length("service name", service)?;

    Problem::unless(call.authorizer().service_write(service), "service:write", service)
}

/// Changes the settings of a service, and returns whether the catalog has accepted the change.
pub(super) async fn steer(call: &Call, service: &str, change: Change) -> Result<bool, Problem> {
    let command = Command::Steer(Box::new(Steer { service: service.into(), change }));

    call.write(call.here(), &call.authorizer(), vec![command], "").await
}

fn selector(call: &Call) -> Result<Selector, Problem> {
    let part = |name| {
        let value = call.query.first(name).unwrap_or_default();
        check_length(name, value).map(|()| Folded::new(value))
    };

    Ok(Selector { id: part("id")?, node: part("node")?, tag: part("tag")? })
}

pub(super) fn check_length(what: &str, value: &str) -> Result<(), Problem> {
    if value.len() > MAX_NAME_BYTES {
        return Err(Problem::Bad(format!("the {what} is longer than {MAX_NAME_BYTES} bytes")));
    }
    Ok(())
}

fn weight(text: &str) -> Result<NonZeroU16, Problem> {
    match text.parse::<NonZeroU16>() {
        Ok(weight) if weight.get() <= MAX_WEIGHT => Ok(weight),
        _ => Err(Problem::Bad(format!(
            "the weight {text:?} is not a number from 1 to {MAX_WEIGHT}; drain an instance that should get nothing"
        ))),
    }
}
