//! `/v1/rutter/route-domains/NAME`: the services that may claim a domain, or a path of another service's host.
//!
//! An operator reserves a domain, and the owner of a host hands a path over. Every response lists the rules for the name
//! in the path, or without one all rules.

use super::{needs_kept_names, parse, rights};
use crate::weights::check_length;
use catalog::names::MAX_HOLDS;
use catalog::names::effect::{self, Scope};
use catalog::routes::{Change, MAX_DOMAIN_RULES, MAX_EXEMPT_LABELS, MAX_SERVICES_OF_DOMAIN};
use catalog::{IfCached, View};
use model::Folded;
use model::route::{Host, RouteName};
use rutter_core::Consistency;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::effect::{Mode, describe};
use rutter_http::problem::Problem;
use std::collections::{BTreeMap, BTreeSet};

/// What a rule is for.
enum Subject {
    Domain(Host),
    Path(RouteName),
}

/// `GET`: lists the rules.
pub async fn list(call: Call) -> Result<Answer, Problem> {
    let only = if call.name().is_empty() { None } else { Some(Subject::of(&call)?) };

    // The teams of a handover may look it up.
    if !matches!(only, Some(Subject::Path(_))) {
        Problem::unless(call.authorizer().operator_read(), "operator:read", "")?;
    }
    call.evaluate_current(|view| Ok(Answer::json(&rules(&call, view, only.as_ref())?))).await
}

/// `PUT`: adds each `service` to the rule, which it creates if necessary.
pub async fn allow(call: Call) -> Result<Answer, Problem> {
    let subject = Subject::of(&call)?;
    let services = services(&call, &subject)?;

    let change = match &subject {
        Subject::Domain(domain) => Change::Allow(domain.clone(), services),
        Subject::Path(_) if services.is_empty() => {
            return Err(Problem::bad("Missing service name"));
        }
        Subject::Path(name) => Change::Hand(name.clone(), services),
    };
    write(&call, &subject, change).await
}

/// `DELETE`: removes each `service` from the rule. Without any, it removes the rule.
pub async fn disallow(call: Call) -> Result<Answer, Problem> {
    let subject = Subject::of(&call)?;
    let services = services(&call, &subject)?;

    let change = match &subject {
        Subject::Domain(domain) if services.is_empty() => Change::RemoveRule(domain.clone()),
        Subject::Domain(domain) => Change::Disallow(domain.clone(), services),
        Subject::Path(name) if services.is_empty() => {
            let view = call.here().reader.current(Consistency::Default).await?;
            let all = view.handovers(call.authorizer().tenant()).into_iter();
            Change::TakeBack(
                name.clone(),
                all.filter(|(path, _)| path == name).map(|(_, to)| to.clone()).collect(),
            )
        }
        Subject::Path(name) => Change::TakeBack(name.clone(), services),
    };
    write(&call, &subject, change).await
}

async fn write(call: &Call, subject: &Subject, change: Change) -> Result<Answer, Problem> {
    let permissions = call.authorizer();
    let tenant = permissions.tenant();
    let mode = Mode::of(call);
    let view = call.here().reader.current(Consistency::Default).await?;

    let (name, scope) = match subject {
        Subject::Domain(domain) => (domain.clone().into(), Scope::Domain(domain.clone())),
        Subject::Path(name) => (name.clone(), Scope::Name(name.clone())),
    };
    let command = rights::command(call, &view, &name, change)?;
    if let Subject::Path(name) = subject {
        check_handover(&view, call, name)?;
    }

    let planned = view.after(vec![command.clone()], call.here().reader.now());
    let consequences = effect::between(&view, &planned, tenant, &[scope])?;
    let effect = describe(&consequences, &permissions, |_| false);
    mode.check(&effect)?;

    let mut after = planned;
    if !mode.dry_run {
        if !call.write(call.here(), &permissions, vec![command], "").await? {
            return Err(subject.beyond_limit());
        }
        after = View::clone(&call.here().reader.view());
    }

    let mut rules = rules(call, &after, Some(subject))?;
    if !consequences.is_empty()
        && let Some(rule) = rules.first_mut()
    {
        rule.effect = Some(effect);
    }
    Ok(Answer::json(&rules))
}

fn check_handover(view: &View, call: &Call, name: &RouteName) -> Result<(), Problem> {
    let root = name.root();
    let tenant = call.authorizer().tenant();

    if root.host().and_then(|host| view.site_owner(tenant, host)).is_none() {
        return Err(Problem::Bad(format!(
            "{root} has no owner who could hand a path over; route it first"
        )));
    }
    if !view.keeps_names() {
        return Err(needs_kept_names("handing a path over"));
    }
    Ok(())
}

fn rules(call: &Call, view: &View, only: Option<&Subject>) -> IfCached<Vec<api::DomainRule>> {
    let permissions = call.authorizer();
    let mut rules: BTreeMap<RouteName, Vec<String>> = BTreeMap::new();

    for rule in view.domain_rules(permissions.tenant())? {
        rules.insert(
            rule.domain.clone().into(),
            rule.services.iter().map(Folded::to_string).collect(),
        );
    }
    for (name, service) in view.handovers(permissions.tenant()) {
        let owner = name.host().and_then(|host| view.site_owner(permissions.tenant(), host));
        let is_owner = owner.is_some_and(|owner| permissions.service_write(owner.as_str()));

        if is_owner || permissions.operator_read() || permissions.service_read(service.as_str()) {
            rules.entry(name).or_default().push(service.to_string());
        }
    }

    rules.retain(|name, _| match only {
        Some(Subject::Domain(domain)) => *name == RouteName::from(domain.clone()),
        Some(Subject::Path(path)) => name == path,
        None => true,
    });
    let shape = |(name, services): (RouteName, _)| api::DomainRule {
        domain: name.to_string(),
        services,
        effect: None,
    };
    Ok(rules.into_iter().map(shape).collect())
}

impl Subject {
    fn of(call: &Call) -> Result<Subject, Problem> {
        let given = call.required_name("domain")?;
        if given.contains('/') {
            let name: RouteName = parse(&given)?;
            return match &name {
                RouteName::Host(host, path) if path.is_root() => Subject::domain(host.clone()),
                _ => Ok(Subject::Path(name)),
            };
        }

        Subject::domain(parse(&given)?)
    }

    fn domain(domain: Host) -> Result<Subject, Problem> {
        // Taking `*.a.example` for `a.example` would silently give away that host too.
        if domain.is_wildcard() {
            return Err(Problem::Bad(format!(
                "a rule is for a whole domain with its wildcards; write {}",
                domain.without_wildcard()
            )));
        }
        Ok(Subject::Domain(domain))
    }

    fn beyond_limit(&self) -> Problem {
        Problem::Bad(match self {
            Subject::Domain(_) => format!(
                "{MAX_DOMAIN_RULES} domains can have a rule, each with {MAX_SERVICES_OF_DOMAIN} services and {MAX_EXEMPT_LABELS} hosts in the labels of other services; nothing changed"
            ),
            Subject::Path(_) => {
                format!(
                    "the host has just got another owner, or has {MAX_HOLDS} handovers; nothing changed"
                )
            }
        })
    }
}

fn services(call: &Call, subject: &Subject) -> Result<BTreeSet<Folded>, Problem> {
    let mut services = BTreeSet::new();

    for name in call.query.all("service") {
        if name.is_empty() {
            return Err(Problem::bad("Missing service name"));
        }
        check_length("service name", name)?;

        let plain = match subject {
            Subject::Domain(_) => name.strip_suffix('*').unwrap_or(name),
            Subject::Path(_) => name,
        };
        if plain.contains('*') && call.request.head.method != http::Method::DELETE {
            return Err(Problem::Bad(format!(
                "{name:?} would match no service; only a domain takes a prefix, which ends with the '*'"
            )));
        }
        services.insert(Folded::new(name));
    }
    Ok(services)
}
