//! `/v1/rutter/route-domains/DOMAIN`: the services that an operator allows to claim a domain.
//!
//! Every response lists the rules for the domain in the path, or without one all rules.

use super::parse;
use crate::weights::check_length;
use catalog::routes::{Change, MAX_DOMAIN_RULES, MAX_EXEMPT_LABELS, MAX_SERVICES_OF_DOMAIN};
use catalog::{IfCached, View};
use model::Folded;
use model::route::Host;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::collections::BTreeSet;

/// `GET`: lists the rules.
pub async fn list(call: Call) -> Result<Answer, Problem> {
    Problem::unless(call.authorizer().operator_read(), "operator:read", "")?;

    let only = if call.name().is_empty() { None } else { Some(domain(&call)?) };
    call.evaluate_current(|view| Ok(Answer::json(&rules(&call, view, only.as_ref())?))).await
}

/// `PUT`: adds each `service` to the rule, which it creates if necessary.
pub async fn allow(call: Call) -> Result<Answer, Problem> {
    let domain = domain(&call)?;
    let change = Change::Allow(domain.clone(), services(&call)?);

    write(&call, &domain, change).await
}

/// `DELETE`: removes each `service` from the rule. Without any, it removes the rule.
pub async fn disallow(call: Call) -> Result<Answer, Problem> {
    let domain = domain(&call)?;
    let change = if call.query.has("service") {
        Change::Disallow(domain.clone(), services(&call)?)
    } else {
        Change::RemoveRule(domain.clone())
    };

    write(&call, &domain, change).await
}

async fn write(call: &Call, domain: &Host, change: Change) -> Result<Answer, Problem> {
    if !call.write(call.here(), &call.authorizer(), vec![change.by_operator()], "").await? {
        return Err(Problem::Bad(format!(
            "{MAX_DOMAIN_RULES} domains can have a rule, each with {MAX_SERVICES_OF_DOMAIN} services and {MAX_EXEMPT_LABELS} hosts in the labels of other services; nothing changed"
        )));
    }

    Ok(Answer::json(&rules(call, &call.here().reader.view(), Some(domain))?))
}

fn rules(call: &Call, view: &View, only: Option<&Host>) -> IfCached<Vec<api::DomainRule>> {
    let all = view.domain_rules(call.authorizer().tenant())?;
    let selected = all.filter(|rule| only.is_none_or(|only| *only == rule.domain));

    let shapes = selected.map(|rule| api::DomainRule {
        domain: rule.domain.to_string(),
        services: rule.services.iter().map(Folded::to_string).collect(),
    });
    Ok(shapes.collect())
}

fn domain(call: &Call) -> Result<Host, Problem> {
    let domain: Host = parse(&call.required_name("domain")?)?;

    // Taking `*.a.example` for `a.example` would silently give away that host too.
    if domain.is_wildcard() {
        return Err(Problem::Bad(format!(
            "a rule is for a whole domain with its wildcards; write {}",
            domain.without_wildcard()
        )));
    }
    Ok(domain)
}

fn services(call: &Call) -> Result<BTreeSet<Folded>, Problem> {
    let mut services = BTreeSet::new();

    for name in call.query.all("service") {
        if name.is_empty() {
            return Err(Problem::bad("Missing service name"));
        }
        check_length("service name", name)?;
        services.insert(Folded::new(name));
    }
    Ok(services)
}
