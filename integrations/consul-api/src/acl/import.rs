//! `PUT /v1/rutter/import/acl/KIND`: creates or replaces an object with the id that it has in another system.
//!
//! Consul's endpoints choose ids themselves, and create the tokens of auth methods only by logins. No issuer is contacted
//! here, and a method of any type is stored, so that its tokens stay valid.

use super::body::{self, Need};
use super::scope::{self, Scope};
use super::{auth_method, binding_rule, policy, primary, role, token};
use gocompat::json::Json;
use model::acl::{
    BindingRule, GLOBAL_MANAGEMENT, GLOBAL_READ_ONLY, Kind, Object, Policy, Role, Secret,
};
use rutter_http::dialect::{Answer, Call, Problem, Stop};
use uuid::Uuid;

pub async fn put(mut call: Call) -> Result<Answer, Problem> {
    let json =
        body::read(&mut call, "Decoding failed", Need::Required, |it| Ok(it.clone())).await?;
    let kind = call.name();
    if matches!(&*kind, "policy" | "role") || kind == "token" && token::decode(&json)?.is_global() {
        primary::go(&mut call).await?;
    }
    scope::write(&call, |scope| {
        let (object, secret) = object(scope, &kind, &json)?;
        let is_new = scope.objects.get(object.key()).is_none();
        scope.put(object, is_new, secret)
    })
    .await
}

fn object(scope: &Scope, kind: &str, json: &Json) -> Result<(Object, Option<Secret>), Stop> {
    let object = match kind {
        "token" => return token::decode(json)?.imported(scope),
        "policy" => {
            let (policy, given) = policy::decode(json)?;
            let id = id(&given)?;
            if [GLOBAL_MANAGEMENT, GLOBAL_READ_ONLY].contains(&id) {
                return Err(Problem::invalid("built-in policies cannot be imported").into());
            }
            scope.check_name(&Kind::Policy.key(id), Kind::Policy, &policy.name, true)?;
            policy::check_rules(&policy)?;
            Object::Policy(Policy { id, ..policy })
        }
        "role" => {
            let role::Given { id: given, name, description, links } = role::decode(json)?;
            let id = id(&given)?;
            scope.check_name(&Kind::Role.key(id), Kind::Role, &name, true)?;
            Object::Role(Role { id, name, description, links: links.resolve(scope, Kind::Role)? })
        }
        "auth-method" => {
            let method = auth_method::decode(json)?;
            auth_method::check_name(&method.name)?;
            Object::AuthMethod(method)
        }
        "binding-rule" => {
            let (rule, given) = binding_rule::decode(json)?;
            must_have_method(scope, &rule.auth_method)?;
            Object::BindingRule(BindingRule { id: id(&given)?, ..rule })
        }
        _ => return Err(Problem::Absent(format!("there is no kind {kind:?} of objects")).into()),
    };
    Ok((object, None))
}

pub(super) fn id(text: &str) -> Result<Uuid, Problem> {
    scope::uuid(text).ok_or_else(|| Problem::bad("the id is not a UUID"))
}

pub(super) fn must_have_method(scope: &Scope, name: &str) -> Result<(), Problem> {
    let absent = || Problem::Invalid(format!("there is no auth method {name:?}"));
    auth_method::find(scope, name).map(drop).ok_or_else(absent)
}
