//! Compares what a change of the routes needs with what the caller has, and explains the difference.

use catalog::routes::{Change, LABEL_MEMORY, Request, Requirement, Rights};
use catalog::{Command, View};
use model::route::RouteName;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::time::Duration;

/// A grant of the other service would also hand over its instances and all its routes.
const ASK_OWNER: &str = "ask the owner of that service or an operator to run this command";

/// The command for a change of the route `name`, if the caller may make it.
pub(crate) fn command(
    call: &Call,
    view: &View,
    name: &RouteName,
    change: Change,
) -> Result<Command, Problem> {
    let permissions = call.authorizer();
    let now = call.here().reader.now();
    let mut rights = Rights::default();

    for requirement in view.requirements(permissions.tenant(), &change, now)? {
        match requirement.service() {
            Some(service) if permissions.service_write(service.as_str()) => {
                rights.services.push(service.clone());
            }
            _ if permissions.operator_write() => rights.is_operator = true,
            Some(service) if !permissions.service_read(service.as_str()) => {
                return Err(refusal_without_name(name));
            }
            _ => return Err(refusal(name, &requirement)),
        }
    }

    Ok(view.route_command(permissions.tenant(), Request { change, rights })?)
}

fn refusal(name: &RouteName, requirement: &Requirement) -> Problem {
    let root = name.root();
    let minutes = LABEL_MEMORY.positive().unwrap_or(Duration::ZERO).as_secs() / 60;

    match requirement {
        Requirement::Owner(service) => Problem::denied("service:write", service.as_str())
            .because(format!("{root} belongs to that service"))
            .advising(ASK_OWNER.to_owned()),
        Requirement::Label(service) => Problem::denied("service:write", service.as_str())
            .because(format!(
                "a label of that service serves {root}, or did so in the last {minutes} minutes"
            ))
            .advising(ASK_OWNER.to_owned()),
        Requirement::Wildcard => {
            let domain = name.host().map(|host| host.without_wildcard().to_string());
            needs_operator(format!("{root} is a wildcard"))
                .advising(how_to_allow(&domain.unwrap_or_default()))
        }
        Requirement::Domain(domain) => {
            needs_operator(format!("the domain {domain} is reserved for other services"))
                .advising(how_to_allow(domain.as_str()))
        }
        Requirement::Rule => Problem::denied("operator:write", ""),
    }
}

fn refusal_without_name(name: &RouteName) -> Problem {
    let root = name.root();

    needs_operator(format!("{root} is taken by a service that the token may not read"))
        .advising("choose another name, or ask an operator to reassign it".to_owned())
}

fn needs_operator(cause: String) -> Problem {
    Problem::denied("operator:write", "").because(cause)
}

fn how_to_allow(domain: &str) -> String {
    format!("an operator can set the route, or run `rutter route allow {domain} SERVICE`")
}
