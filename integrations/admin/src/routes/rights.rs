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
    let mut rights = Rights::default();
    add(&mut rights, call, view, name, &change)?;

    Ok(view.route_command(call.authorizer().tenant(), Request { change, rights })?)
}

/// Adds the rights that a change of the route `name` needs, if the caller has them.
pub(super) fn add(
    rights: &mut Rights,
    call: &Call,
    view: &View,
    name: &RouteName,
    change: &Change,
) -> Result<(), Problem> {
    // The aliases come first, so that a refusal names the one that is taken.
    if let Change::Set(route, _) = change {
        for copy in route.options.site.aliases.iter().map(|alias| route.for_alias(alias)) {
            add(rights, call, view, &copy.name.clone(), &Change::Set(copy, None))?;
        }
    }

    let permissions = call.authorizer();
    let now = call.here().reader.now();
    for requirement in view.requirements(permissions.tenant(), change, now)? {
        let services = requirement.services();

        if let Some(service) = services.iter().find(|it| permissions.service_write(it.as_str())) {
            if !rights.services.contains(service) {
                rights.services.push((*service).clone());
            }
        } else if permissions.operator_write() {
            rights.is_operator = true;
        } else if services.first().is_some_and(|it| !permissions.service_read(it.as_str())) {
            return Err(refusal_without_name(name));
        } else {
            return Err(refusal(name, &requirement));
        }
    }
    Ok(())
}

/// Tells the owner of a host, who may not publish another team's service, how both teams can agree on a path.
pub(super) fn advise_handover(
    denied: Problem,
    call: &Call,
    name: &RouteName,
    service: &str,
) -> Problem {
    let view = call.here().reader.view();
    let permissions = call.authorizer();
    let owner = name.host().and_then(|host| view.site_owner(permissions.tenant(), host));

    if name.parent().is_none() || !owner.is_some_and(|it| permissions.service_write(it.as_str())) {
        return denied;
    }
    denied.because(format!(
        "only its own team may publish a service; let that team route the path with `rutter route allow {name} {service}`"
    ))
}

fn refusal(name: &RouteName, requirement: &Requirement) -> Problem {
    let root = name.root();
    let minutes = LABEL_MEMORY.positive().unwrap_or(Duration::ZERO).as_secs() / 60;

    match requirement {
        Requirement::UnderWildcard(service) => Problem::denied("service:write", service.as_str())
            .because(format!("a wildcard of that service reserves {root}"))
            .advising(how_to_allow(&root.to_string())),
        Requirement::Owner(service) | Requirement::OwnerOrGuest { owner: service, .. } => {
            Problem::denied("service:write", service.as_str())
                .because(format!("{root} belongs to that service"))
                .advising(ASK_OWNER.to_owned())
        }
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

pub(super) fn refusal_without_name(name: &RouteName) -> Problem {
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
