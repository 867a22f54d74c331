//! The reads of objects and of their lists, which all support blocking queries.

use super::super::blocking::ReadKind;
use super::super::objects::ObjectFormat;
use super::scope::{Scope, noun};
use super::{admit, forbidden, shape};
use catalog::Watch;
use catalog::acl::{Stored, templates};
use model::acl::{ANONYMOUS, ANONYMOUS_SECRET, Kind, Links, Object, Secret, Token};
use rutter_http::access::DownPolicy;
use rutter_http::answer::{append, json};
use rutter_http::call::Call;
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{Body, Read, ReadInput, ReadOutput};
use rutter_http::streaming::{self, Rows};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

/// `GET /v1/acl/tokens`.
pub const TOKENS: Read = Read::new(&FORMAT, |input| list(input, Kind::Token));
/// `GET /v1/acl/token/:accessor`.
pub const TOKEN: Read = Read::new(&FORMAT, token);
/// `GET /v1/acl/token/self`.
pub const OWN_TOKEN: Read = Read::new(&FORMAT, own_token);
/// `GET /v1/acl/policies`.
pub const POLICIES: Read = Read::new(&FORMAT, |input| list(input, Kind::Policy));
/// `GET /v1/acl/policy/:id`.
pub const POLICY: Read = Read::new(&FORMAT, |input| by_id(input, Kind::Policy, "policy ID"));
/// `GET /v1/acl/policy/name/:name`.
pub const NAMED_POLICY: Read = Read::new(&FORMAT, |input| by_name(input, Kind::Policy));
/// `GET /v1/acl/roles`.
pub const ROLES: Read = Read::new(&FORMAT, |input| list(input, Kind::Role));
/// `GET /v1/acl/role/:id`.
pub const ROLE: Read = Read::new(&FORMAT, |input| by_id(input, Kind::Role, "role ID"));
/// `GET /v1/acl/role/name/:name`.
pub const NAMED_ROLE: Read = Read::new(&FORMAT, |input| by_name(input, Kind::Role));
/// `GET /v1/acl/auth-methods`.
pub const AUTH_METHODS: Read = Read::new(&FORMAT, |input| list(input, Kind::AuthMethod));
/// `GET /v1/acl/auth-method/:name`.
pub const AUTH_METHOD: Read =
    Read::new(&FORMAT, |input| by_id(input, Kind::AuthMethod, "auth method name"));
/// `GET /v1/acl/binding-rules`.
pub const BINDING_RULES: Read = Read::new(&FORMAT, |input| list(input, Kind::BindingRule));
/// `GET /v1/acl/binding-rule/:id`.
pub const BINDING_RULE: Read =
    Read::new(&FORMAT, |input| by_id(input, Kind::BindingRule, "binding rule ID"));

/// The parameters that filter the list of tokens. Consul accepts one at a time.
const TOKEN_FILTERS: [&str; 4] = ["policy", "role", "servicename", "authmethod"];

const NO_TOKEN: &str = "token does not exist: ACL not found";

const FORMAT: ObjectFormat = ObjectFormat { admit, absent, errors: ReadKind::Plain };

fn absent(call: &Call) -> String {
    let kind = call.endpoint.pattern.split('/').nth(3).unwrap_or_default();
    format!("Requested {} does not exist: ACL not found", kind.replace('-', " "))
}

fn output(scope: &Scope, body: Body) -> ReadOutput {
    let watches = vec![Watch::Acl(scope.auth.tenant())];
    ReadOutput { body, index: scope.objects.index(), watches, filtered: false }
}

fn readable<'v>(input: &ReadInput<'v>) -> Result<Scope<'v>, Problem> {
    let scope = Scope::of(input.view, input.call);
    scope.must_read()?;
    Ok(scope)
}

fn one(scope: &Scope, row: Option<&Stored>) -> ReadOutput {
    let body = row.map(|row| Body::Json(json(&shape::row(scope.objects, row, None))));
    output(scope, body.unwrap_or(Body::Absent))
}

fn by_id(input: &ReadInput, kind: Kind, what: &str) -> Result<ReadOutput, Stop> {
    let id = input.call.required_name(what)?;
    let scope = readable(input)?;
    Ok(one(&scope, scope.find(kind, &id)?))
}

fn by_name(input: &ReadInput, kind: Kind) -> Result<ReadOutput, Stop> {
    // Consul's Go client escapes the name twice.
    let name =
        gocompat::url::query_unescape(&input.call.required_name(&format!("{} Name", noun(kind)))?);
    let scope = readable(input)?;
    Ok(one(&scope, scope.objects.named(kind, &name)))
}

fn list(input: &ReadInput, kind: Kind) -> Result<ReadOutput, Stop> {
    let scope = readable(input)?;
    let filters = TOKEN_FILTERS.iter().filter(|name| input.call.query.given(name).is_some());
    if kind == Kind::Token && filters.count() > 1 {
        let text = "can only filter by one of policy, role, serviceName, or methodName at a time";
        return Err(Problem::invalid(text).into());
    }
    let shows_secrets = kind == Kind::Token && scope.auth.acl_write();
    if shows_secrets {
        // An agent that holds one secret holds all.
        scope.secret(ANONYMOUS)?;
    }
    let is_listed = |row: &&Stored| scope.is_valid(row) && is_selected(input.call, row);
    let rows: Vec<Stored> = scope.objects.all(kind).filter(is_listed).cloned().collect();
    let view = Arc::clone(input.view);
    let tenant = input.tenant();
    let render = move |row: &Stored, out: &mut Vec<u8>| {
        let token = if shows_secrets { row.token() } else { None };
        let secret = token.and_then(|token| view.secret_of(tenant, token.accessor).ok().flatten());
        append(out, &shape::listed(view.acl(tenant), row, secret));
    };
    Ok(output(&scope, streaming::body(input.call, Rows::list(rows, render))))
}

/// Whether an object matches all parameters that filter its list.
fn is_selected(call: &Call, object: &Object) -> bool {
    let matches =
        |parameter: &str, test: &dyn Fn(&str) -> bool| call.query.given(parameter).is_none_or(test);
    let has = |ids: &[Uuid], requested: &str| requested.parse().is_ok_and(|id| ids.contains(&id));
    let of_method =
        |name: &str| matches("authmethod", &|requested| name.eq_ignore_ascii_case(requested));
    match object {
        Object::Token(Token { links, auth_method, .. }) => {
            matches("policy", &|id| has(&links.policies, id))
                && matches("role", &|id| has(&links.roles, id))
                && matches("servicename", &|name| acts_as(links, name))
                && of_method(auth_method)
        }
        Object::Role(role) => matches("policy", &|id| has(&role.links.policies, id)),
        Object::BindingRule(rule) => of_method(&rule.auth_method),
        _ => true,
    }
}

fn acts_as(links: &Links, service: &str) -> bool {
    let templated = links.templated.iter().filter(|link| link.template == templates::SERVICE.name);
    let mut names =
        links.services.iter().map(|one| &one.name).chain(templated.map(|one| &one.name));
    names.any(|name| name.eq_ignore_ascii_case(service))
}

fn token(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let id = input.call.required_name("token AccessorID")?;
    let scope = readable(input)?;
    let row = scope.find(Kind::Token, &id)?.ok_or_else(|| forbidden(NO_TOKEN))?;
    let token = row.token().expect("the key is that of a token");
    let secret = scope.auth.acl_write().then(|| scope.secret(token.accessor)).transpose()?;
    let mut shape = shape::row(scope.objects, row, secret.as_ref());
    if input.call.query.has("expanded") {
        expand(&mut shape, &scope, &token.links, input.call);
    }
    Ok(output(&scope, Body::Json(json(&shape))))
}

/// Adds all roles and policies that apply to a token, and the settings of this agent.
fn expand(shape: &mut Value, scope: &Scope, own: &Links, call: &Call) {
    let objects = scope.objects;
    let roles: Vec<_> = own.roles.iter().filter_map(|id| objects.get(Kind::Role.key(id))).collect();
    let mut policies = BTreeMap::new();
    for links in roles.iter().filter_map(|role| role.links()).chain([own]) {
        let stored = links.policies.iter().filter_map(|id| objects.get(Kind::Policy.key(id)));
        let identities = [(&templates::SERVICE, &links.services), (&templates::NODE, &links.nodes)];
        let identities = identities.into_iter().flat_map(|(template, all)| {
            all.iter()
                .map(move |one| shape::synthetic(objects, template, &one.name, &one.datacenters))
        });
        let templated = links.templated.iter().filter_map(|one| {
            Some(shape::synthetic(
                objects,
                templates::named(&one.template)?,
                &one.name,
                &one.datacenters,
            ))
        });
        let all =
            stored.map(|row| shape::row(objects, row, None)).chain(identities).chain(templated);
        policies.extend(all.map(|policy| (policy["ID"].to_string(), policy)));
    }
    let allows = scope.view.acl_settings().is_some_and(|settings| settings.default_allows);
    shape["ExpandedPolicies"] = policies.into_values().collect();
    shape["ExpandedRoles"] = roles.iter().map(|role| shape::row(objects, role, None)).collect();
    shape["NamespaceDefaultPolicyIDs"] = Value::Null;
    shape["NamespaceDefaultRoleIDs"] = Value::Null;
    shape["AgentACLDefaultPolicy"] = if allows { "allow" } else { "deny" }.into();
    shape["AgentACLDownPolicy"] = match call.context.settings.access.down_policy {
        DownPolicy::ExtendCache => "extend-cache",
        DownPolicy::Deny => "deny",
        DownPolicy::Allow => "allow",
    }
    .into();
    shape["ResolvedByAgent"] = call.context.identity.node_name.as_str().into();
}

fn own_token(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let call = input.call;
    let scope = Scope::of(input.view, input.call);
    let secret = match call.token.is_anonymous() {
        false => call.token.secret().clone(),
        true if names_anonymous(call) => Secret(ANONYMOUS_SECRET.into()),
        true => return Err(forbidden(NO_TOKEN).into()),
    };
    let row = scope.objects.presented(&call.token).filter(|row| scope.is_valid(row));
    let shape = shape::row(scope.objects, row.ok_or_else(|| forbidden(NO_TOKEN))?, Some(&secret));
    Ok(output(&scope, Body::Raw(json(&shape))))
}

/// Whether the request has the secret of the anonymous token, instead of none.
fn names_anonymous(call: &Call) -> bool {
    let header = call.request.head.headers.get("x-consul-token");
    call.query.given("token") == Some(ANONYMOUS_SECRET)
        || header.is_some_and(|it| it == ANONYMOUS_SECRET)
}
