//! Services and policies by the names that requests and responses use.

use catalog::View;
use catalog::acl::machines::{MAX_SERVICE_NAME_BYTES, is_plain_service_name};
use model::acl::{Kind, Object, Right};
use model::{Folded, Tenant};
use rutter_http::problem::Problem;

/// The most services of one request, and the most policies.
const MAX_NAMED: usize = 64;

/// The rights with these names. Each policy must exist.
pub fn parse(view: &View, services: &[String], policies: &[String]) -> Result<Vec<Right>, Problem> {
    if services.len() > MAX_NAMED || policies.len() > MAX_NAMED {
        return Err(Problem::Bad(format!(
            "name at most {MAX_NAMED} services and {MAX_NAMED} policies"
        )));
    }

    let services = services.iter().map(|name| service(name));
    services.chain(policies.iter().map(|name| policy(view, name))).collect()
}

fn service(name: &str) -> Result<Right, Problem> {
    if !is_plain_service_name(name) {
        return Err(Problem::Bad(format!(
            "{name:?} is no valid service name: use up to {MAX_SERVICE_NAME_BYTES} letters, digits, `-`, `_` and \
             `.`, and begin with a letter or a digit"
        )));
    }
    if Folded::same(name, "consul") {
        return Err(Problem::bad(
            "the service `consul` lists the servers, so it cannot be granted",
        ));
    }

    Ok(Right::Service(Folded::new(name).as_str().into()))
}

fn policy(view: &View, name: &str) -> Result<Right, Problem> {
    match view.acl(Tenant::DEFAULT).named(Kind::Policy, name).map(|row| &row.claim) {
        Some(Object::Policy(policy)) => Ok(Right::Policy(policy.id)),
        _ => Err(Problem::Bad(format!(
            "no policy is named {name:?}; `rutter acl policy list` shows the policies"
        ))),
    }
}

/// The names of the policies among these rights, sorted. A deleted policy has no effect, and is left out.
pub fn policy_names(view: &View, rights: impl IntoIterator<Item = Right>) -> Vec<String> {
    let mut names = Vec::new();

    for right in rights {
        if let Right::Policy(id) = right
            && let Some(row) = view.acl(Tenant::DEFAULT).get(Kind::Policy.key(id))
            && let Object::Policy(policy) = &row.claim
        {
            names.push(policy.name.to_string());
        }
    }

    names.sort();
    names
}
